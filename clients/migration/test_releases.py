"""Every build opens the data of every release, finds all that is in it, and goes on with it.

`releases/VERSION.tar.xz` has the directory of a node that used every feature and was killed, its bucket, the directory
of its mirror's source, and what clients saw. `UPDATE_EXPECT=1 clients/run quick releases` records the present version
if it has no file. The file of a published version never changes. What is compared lasts until the year 2200.
"""

import json
import os
import pathlib
import shutil
import tarfile

import pytest

from harness import client, install, proc, protocol, registry, shares, tools
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER, SCRAM_LISTENER, SLOW_FAILURE_DETECTION
from migration import contents
from product.test_table_tools import await_table, recreate
from tables import tabling
from tiered import tiering

RELEASES = pathlib.Path(__file__).with_name("releases")
CENTURIES_MS = 200 * 365 * 86_400_000
LASTING = SLOW_FAILURE_DETECTION | {
    "log.retention.ms": -1, "offsets.retention.minutes": CENTURIES_MS // 60_000, "chronik.journal.bytes": 1 << 20,
    "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1, "auto.create.topics.enable": "false",
}
PROPERTIES = shares.PROPERTIES | LASTING | tiering.QUICK | AUTHORIZER | SCRAM_LISTENER | {
    "super.users": "User:ANONYMOUS", "chronik.registry.security.listener": "PLAINTEXT",
    "sasl.enabled.mechanisms": "SCRAM-SHA-512,PLAIN", "listener.name.secured.plain.sasl.jaas.config":
        'org.apache.kafka.common.security.plain.PlainLoginModule required user_owner="owner";',
    "delegation.token.secret.key": "secret", "delegation.token.expiry.time.ms": CENTURIES_MS,
    "delegation.token.max.lifetime.ms": CENTURIES_MS, "metadata.log.max.record.bytes.between.snapshots": 4000,
    "chronik.tier.upload.interval.ms": 500, "chronik.schedule.buffer.bytes": 0,
}
TOPICS = {
    "archive": tiering.AT_ONCE, "archived-table": tiering.AT_ONCE | {"cleanup.policy": "compact"},
    "orders": tabling.APPEND | tiering.AT_ONCE | {"chronik.value.validation": "payload"},
    "stock": tabling.UPSERT | {"chronik.table.columns": "count long"},
    "mails": {"max.message.bytes": 1000, "chronik.leader.rack": "a"},
    "later": {"chronik.schedule.target": "mails", "chronik.schedule.max.delay.ms": CENTURIES_MS},
    "jobs": {}, "dlq.jobs": shares.TAKES_DEAD_LETTERS,
}
QUEUE = {"share.auto.offset.reset": "earliest", "chronik.share.order": "key", shares.DEAD_LETTER_TOPIC: "dlq.jobs",
         "chronik.share.retry.backoff.ms": 3_600_000, "share.record.lock.duration.ms": 15_000, shares.COPY: "true"}
SCHEMAS = {"orders-value": (registry.ORDER, "AVRO"), "json": ('{"type":"object"}', "JSON"),
           "proto": ('syntax = "proto3"; message Item { string name = 1; }', "PROTOBUF")}
CLIENT_METRICS, PENDING = 16, 300
pytestmark = pytest.mark.chronik_only


class Site:
    def __init__(self, servers):
        self.servers = servers
        self.node = servers.broker(PROPERTIES | tiering.folder(servers), listeners={"SECURED": "SASL_PLAINTEXT"})
        # The mirror keeps this address. On a host of its own, that is never the broker of another test.
        self.source = servers.broker(LASTING, host="127.0.0.75")
        self.bootstrap, self.run = self.node.bootstrap, tiering.commands(self.node.with_registry())

    def start(self):
        self.source.launch()
        self.node.start()
        self.source.wait_ready()
        return self

    def shows(self, line, *parts):
        proc.eventually(lambda: assert_contains(self.run(line), *parts))

    def write(self, topic, pairs, bootstrap=None):
        """Writes the words of `pairs`, each of which is KEY=VALUE."""
        tools.chronik("produce", topic, "-k", "=", "-b", bootstrap or self.bootstrap, stdin=pairs.replace(" ", "\n"))

    def order(self, *items):
        schema = registry.Registry(self.node.registry).ask("GET", "/subjects/orders-value/versions/1")["id"]
        client.produce(self.bootstrap, "orders", [{"value": registry.order(schema, item)} for item in items])

    def schemas(self):
        return [json.loads(line) for line in self.run("schema export").splitlines()]

    def describe(self):
        found = contents.state(self.node)
        # A schedule's leader appends records of its own.
        topics = {name: topic for name, topic in found["topics"].items() if name != "later"}
        owner = protocol.Connection(self.node.address("SECURED"), "owner")
        with owner.socket:
            tokens = owner.call("DescribeDelegationToken", 2)["tokens"]
        subscription = {"resource_type": CLIENT_METRICS, "resource_name": "all", "configuration_keys": ["metrics"]}
        [metrics] = client.ask_any(self.bootstrap, "DescribeConfigs", 4, resources=[subscription])["results"]
        return found | {"records": contents.records(self.node, topics), "schemas": self.schemas(),
                        "tokens": [token["hmac"].hex() for token in tokens], "metrics": metrics["configs"][0]["value"]}


def fill(site):
    run, source, http = site.run, site.source.bootstrap, registry.Registry(site.node.registry)
    for subject, schema in SCHEMAS.items():
        http.register(subject, *schema)
    run("schema config orders-value --compatibility FULL")
    for name, config in TOPICS.items():
        tiering.create(site.node, name, config)
    run("config set chronik.balance=auto")
    tools.chronik("config", "set", "chronik.topic.rules=small: partitions<=12", "-b", site.bootstrap)
    shares.configure(site.bootstrap, CLIENT_METRICS, "all", {"metrics": "org.apache.kafka."})
    owner = protocol.Connection(site.node.address("SECURED"), "owner")
    assert owner.call("CreateDelegationToken", 2, max_lifetime_ms=-1)["error_code"] == 0

    for turn in range(3):
        for topic in ("archive", "archived-table", "stock"):
            site.write(topic, f'tea={{"count":{turn}}} new-{turn}={{"count":1}}')
        tiering.wait_offloaded(site.bootstrap, "archived-table")
    run("consume archive --group billing -n 5")
    site.order("tea", "jam", "bun")
    site.shows("table verify orders", "read 3 rows")
    run("table erase orders --offsets 0:1 --yes")
    # Only the table has this record now.
    run("topic trim orders --before 1 --execute")

    client.produce(site.bootstrap, "later", [
        {"value": f"mail-{n}".ljust(300), "headers": {"deliver-at": "2200-01-01T00:00:00Z", "deliver-id": str(n)}}
        for n in range(PENDING + 1)])
    run("produce later --delay 0s", stdin=f"delivered\n{os.urandom(1500).hex()}\n")
    site.shows("consume mails", "delivered")
    run("schedule cancel later --id 0 --yes")

    run("group alter workers --topic jobs " + " ".join(f"--set {key}={value}" for key, value in QUEUE.items()))
    for job, fate in (("ann=paused", "--release"), ("bob=accepted", ""), ("eve=dead", "--reject")):
        site.write("jobs", job)
        run(f"consume jobs --share workers -n 1 {fate}")
    site.write("jobs", "ann=blocked")

    tools.chronik("topic", "create", "copied", "moved", "-b", source)
    run(f"mirror create old --source {source}")
    for topic in ("copied", "moved"):
        site.write(topic, "a=first", source)
        run(f"mirror start old --topic {topic}")
        site.shows(f"consume {topic}", "first")
    run("mirror cutover old --topic moved --yes")

    # A clean stop writes the checkpoints and snapshots. What follows is in the journal.
    site.node.stop()
    site.node.start()
    contents.fill(site.node, 1)
    run("acl add Group:analysts read topic:stock")
    run("user join user-1 analysts")
    for topic in ("archive", "orders"):
        tiering.wait_offloaded(site.bootstrap, topic)
    proc.wait_until("the offsets are in the bucket", lambda: tiering.is_saved(site.servers, "billing"))


def test_this_version_is_recorded(servers):
    path = RELEASES / f"{tools.chronik('--version').split()[1]}.tar.xz"
    if os.environ.get("UPDATE_EXPECT") and not path.exists():
        fill(site := Site(servers).start())
        (servers.directory / "contents.json").write_text(json.dumps(proc.eventually(site.describe)))
        site.node.kill()
        site.source.stop()
        with tarfile.open(path, "w:xz", format=tarfile.GNU_FORMAT) as archive:
            for name in ("contents.json", "bucket", "node-1/data", "node-2/data"):
                archive.add(servers.directory / name, name)
    assert path.exists(), "record it with `UPDATE_EXPECT=1 clients/run quick releases`"


@pytest.fixture(params=sorted(RELEASES.glob("*.tar.xz")), ids=lambda path: path.name.removesuffix(".tar.xz"))
def recorded(request, servers):
    """Unpacks a release's files, and returns what its clients saw."""
    shutil.unpack_archive(request.param, servers.directory)
    return json.loads((servers.directory / "contents.json").read_text())


def test_a_node_goes_on_with_the_directory(servers, recorded):
    def compare():
        found = site.describe()
        for part, expected in recorded.items():
            assert found[part] == expected, part

    run = (site := Site(servers).start()).run
    proc.eventually(compare)
    admin = client.admin_client(site.node.address("SECURED"), **client.sasl("user-1", "secret"))
    assert set(admin.list_topics(timeout=proc.DEADLINE).topics) == {"turn-1", "stock"}
    assert "small" in run("topic create wide -p 13", expect="failure")

    run(f"mirror alter old --source {site.source.bootstrap}")
    site.write("copied", "a=second", site.source.bootstrap)
    site.write("moved", "a=second")

    site.order("pie")
    site.write("stock", 'tea={"count":9}')
    for topic, rows in (("orders", 3), ("stock", 4)):
        tabling.Catalog.of(site.node).wait_current(site.bootstrap, topic)
        assert_contains(run(f"table verify {topic}"), f"read {rows} rows")
    # The new table has neither the erased row, nor the one whose record is gone.
    former = recreate(run, "orders")
    await_table(run, "orders", rows=2, lag=0)
    await_table(run, former, rows=3)

    proc.wait_until("all records are pending, and one is rejected",
                    lambda: f"later mails {PENDING} 1 " in " ".join(run("schedule list", expect=None).split()))
    run("schedule deliver later --id 7")
    assert run("consume mails --follow -n 2").split() == ["delivered", "mail-7"]

    worker = servers.program("worker", [install.chronik_binary(), "consume", "jobs", "--share=workers", "-n2",
                                        "-b", site.bootstrap])
    # The leader knows of the pause once a worker has fetched. Depending on the date, it has ended by itself.
    proc.wait_until("the worker is done", lambda: run("group deliver workers --all") and not worker.alive, every=0.2)
    assert worker.finish().split() == ["paused", "blocked"]
    assert "put 1 dead letter" in run("group redrive workers")
    for topic in ("copied", "moved"):
        site.shows(f"consume {topic}", "first\nsecond\n")


def test_a_cluster_is_restored_from_the_bucket(servers, recorded):
    site = Site(servers)
    shutil.rmtree(site.node.data)
    tiering.tier(site.node.start(), "restore")
    tiered = {name: recorded["topics"][name] for name, config in TOPICS.items() if "remote.storage.enable" in config}
    assert contents.records(site.node, tiered) == {name: recorded["records"][name] for name in tiered}
    assert site.schemas() == recorded["schemas"]
    assert site.run("consume archive --group billing --print key").split() == ["new-2"]
    site.shows("table verify orders", "read 2 rows")
