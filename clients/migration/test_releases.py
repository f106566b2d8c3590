"""Every build opens the data of every release, finds all that is in it, and goes on with it.

`releases/VERSION.tar.xz` has the directory of a node that used every feature and was killed, its bucket, the directory
of its mirror's source, and what clients saw. `UPDATE_EXPECT=1 clients/run quick releases` records the present version
if it has no file. The file of a published version never changes. What is compared lasts until the year 2200.

`releases/COMMIT.tar.xz` is the same for each of COMMITS, with the features of that commit.
"""

import enum
import json
import os
import pathlib
import re
import shutil
import tarfile

import pytest

from harness import client, install, proc, protocol, registry, shares, tools
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER, NODES, REPLICATED, SCRAM_LISTENER, SLOW_FAILURE_DETECTION, Cluster
from migration import contents
from product.test_table_tools import await_table, recreate
from tables import tabling
from tiered import tiering


class Era(enum.IntEnum):
    """The features of a build. Each era also has those of the earlier ones."""

    # Topics and consumer groups.
    LOGS = 1
    # The journal, transactions, users, tokens, ACLs and quotas.
    JOURNAL = 2
    # Tiered storage, schemas, share groups and client metrics.
    TIER = 3
    # Tables, schedules, mirrors, topic rules, and the pauses and order of queues.
    TABLES = 4
    # Erasure, the balancer and groups of users.
    RELEASE = 5


# The era of each commit, and the number of its nodes.
COMMITS = {
    "fd987dbe": (Era.LOGS, 1),
    "f986df8e": (Era.JOURNAL, 1),
    "17beabf3": (Era.TIER, 1),
    "f142b7ee": (Era.TABLES, 1),
    "1578c43a": (Era.RELEASE, 3),
}
# A build before the era refuses the settings that begin like this.
SINCE = {
    Era.JOURNAL: ("chronik.", "authorizer.", "super.users", "sasl.", "listener.name.", "delegation."),
    Era.TIER: ("chronik.failure.", "chronik.tier.", "chronik.registry.", "chronik.value.", "remote.", "rlmm.",
               "local.retention.", "errors.", "group.share.", "share."),
    Era.TABLES: ("chronik.table", "chronik.schedule.", "chronik.share."),
    Era.RELEASE: ("chronik.table.columns", "chronik.leader."),
}
# State that f142b7ee describes as settings: see "Former keys" in docs/design/stored-state.md.
FORMER_KEY = re.compile(r"\w+: chronik\.mirror[.=]|: chronik\.(mirror\.old\.cluster\.id|producer\.id\.min)=")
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
         "chronik.share.retry.backoff.ms": 3_600_000, "share.record.lock.duration.ms": 2000, shares.COPY: "true"}
SCHEMAS = {"orders-value": (registry.ORDER, "AVRO"), "json": ('{"type":"object"}', "JSON"),
           "proto": ('syntax = "proto3"; message Item { string name = 1; }', "PROTOBUF")}
CLIENT_METRICS, PENDING = 16, 300
pytestmark = pytest.mark.chronik_only


class Site:
    """The nodes of an archive, and their mirror's source. `binary` is another build than the one under test."""

    def __init__(self, servers, name, binary=None):
        self.servers, self.binary = servers, binary or install.chronik_binary()
        self.era, count = COMMITS.get(name, (Era.RELEASE, 1))
        properties = self.known((REPLICATED if count > 1 else {}) | PROPERTIES | tiering.folder(servers))
        listeners = {"SECURED": "SASL_PLAINTEXT"} if self.era >= Era.JOURNAL else {}
        # The nodes of a cluster keep each other's addresses, so they have hosts of their own, as the source has.
        hosts = [f"127.0.0.{75 + id_}" for id_ in NODES] if count > 1 else ["127.0.0.1"]
        self.nodes = [servers.broker(properties, listeners=listeners, host=host) for host in hosts]
        self.cluster = Cluster(servers.directory, dict(zip(NODES, self.nodes))) if count > 1 else None
        # The mirror keeps this address. On a host of its own, that is never the broker of another test.
        self.source = servers.broker(LASTING, host="127.0.0.75")
        self.node, self.bootstrap = self.nodes[0], ",".join(node.bootstrap for node in self.nodes)
        # The first turn of `contents.fill` would create its topics with one replica.
        self.turn = 2 if self.cluster else 1
        for node in (*self.nodes, self.source):
            node.binary = self.binary
        if self.era >= Era.TIER:
            for node in self.nodes:
                address = f"{node.host}:{proc.free_ports(1)[0]}"
                node.properties["chronik.registry.listener"], node.registry = address, f"http://{address}"

    def known(self, settings):
        unknown = tuple(prefix for era, prefixes in SINCE.items() if era > self.era for prefix in prefixes)
        return {key: value for key, value in settings.items() if not key.startswith(unknown)}

    def start(self):
        for node in self.nodes:
            node.launch()
        for node in self.nodes:
            node.wait_ready(len(self.nodes))
        return self

    def chronik(self, *args, bootstrap=None, **process):
        return proc.run([self.binary, *args, "-b", bootstrap or self.bootstrap], **process)

    def run(self, line, **process):
        return self.chronik(*line.split(), **process)

    def shows(self, line, *parts):
        proc.eventually(lambda: assert_contains(self.run(line), *parts))

    def write(self, topic, pairs, bootstrap=None):
        """Writes the words of `pairs`, each of which is KEY=VALUE."""
        self.chronik("produce", topic, "-k", "=", bootstrap=bootstrap, stdin=pairs.replace(" ", "\n"))

    def call(self, api, version, **values):
        """Asks the coordinator of all transactions, or that of all groups."""
        found = client.ask_any(self.bootstrap, "FindCoordinator", 1, key="any", key_type=int("Transaction" in api))
        assert found and not found["error_code"], found
        return client.ask_any(f"{found['host']}:{found['port']}", api, version, **values)

    def order(self, *items):
        schema = registry.Registry(self.node.registry).ask("GET", "/subjects/orders-value/versions/1")["id"]
        client.produce(self.bootstrap, "orders", [{"value": registry.order(schema, item)} for item in items])

    def schemas(self):
        return [json.loads(line) for line in self.run("schema export").splitlines()]

    def state(self):
        """Is `contents.state`, also for a cluster, and for a build without transactions and security."""
        connection = protocol.Connection(self.node.bootstrap)
        with connection.socket:
            found = contents._metadata(connection)
            if self.era >= Era.JOURNAL:
                found |= contents._groups(self) | contents._security(connection)
            else:
                found |= {f"offsets of {group}": contents._call(self, "OffsetFetch", 7, group_id=group)["topics"]
                          for group in ("billing", "classic", "consumer")}
        return contents._sorted(found)

    def describe(self):
        found = self.state()
        # A schedule's leader appends records of its own.
        topics = {name: topic for name, topic in found["topics"].items() if name != "later"}
        found["records"] = contents.records(self.node, topics)
        if self.era >= Era.JOURNAL:
            owner = protocol.Connection(self.node.address("SECURED"), "owner")
            with owner.socket:
                found["tokens"] = [token["hmac"].hex() for token in owner.call("DescribeDelegationToken", 2)["tokens"]]
        if self.era >= Era.TIER:
            wanted = {"resource_type": CLIENT_METRICS, "resource_name": "all", "configuration_keys": ["metrics"]}
            [metrics] = client.ask_any(self.bootstrap, "DescribeConfigs", 4, resources=[wanted])["results"]
            found |= {"schemas": self.schemas(), "metrics": metrics["configs"][0]["value"]}
        if self.cluster:
            found["replicas"] = {f"{name}-{index}": partition.replicas for (name, index), partition
                                 in client.partitions_of(self.bootstrap).items() if name in found["topics"]}
        return found


def fill(site):
    run, era = site.run, site.era
    if era >= Era.TIER:
        http = registry.Registry(site.node.registry)
        for subject, schema in SCHEMAS.items():
            http.register(subject, *schema)
        run("schema config orders-value --compatibility FULL")
        shares.configure(site.bootstrap, CLIENT_METRICS, "all", {"metrics": "org.apache.kafka."})
    for name, config in (TOPICS | {"journaled": {}}).items():
        site.chronik("topic", "create", name, *(f"--config={key}={value}" for key, value in site.known(config).items()))
    run("config set log.cleaner.delete.retention.ms=100000000")
    if era >= Era.RELEASE:
        run("config set chronik.balance=auto")
    if era >= Era.TABLES:
        site.chronik("config", "set", "chronik.topic.rules=small: partitions<=12")
    if era >= Era.JOURNAL:
        owner = protocol.Connection(site.node.address("SECURED"), "owner")
        assert owner.call("CreateDelegationToken", 2, max_lifetime_ms=-1)["error_code"] == 0

    for turn in range(3):
        for topic in ("archive", "archived-table", "stock"):
            site.write(topic, f'tea={{"count":{turn}}} new-{turn}={{"count":1}}')
        if era >= Era.TIER:
            tiering.wait_offloaded(site.bootstrap, "archived-table")
    # The earliest builds cannot consume in a group.
    tools.chronik("consume", "archive", "--group=billing", "-n5", "-b", site.bootstrap)
    site.write("journaled", "a=synced")
    if era >= Era.TIER:
        site.order("tea", "jam", "bun")
        fill_queue(site)
    if era >= Era.TABLES:
        fill_table(site)
        fill_schedule(site)
        fill_mirror(site)
    if site.cluster:
        fill_cluster(site)

    # A clean stop writes the checkpoints and snapshots. What follows is in the journal.
    for node in site.nodes:
        node.stop()
    site.start()
    if era >= Era.JOURNAL:
        contents.fill(site.node, site.turn)
    else:
        fill_logs(site)
    if era >= Era.RELEASE:
        run("acl add Group:analysts read topic:stock")
        run(f"user join user-{site.turn} analysts")
    if era >= Era.TIER:
        for topic in ("archive", "orders"):
            tiering.wait_offloaded(site.bootstrap, topic)
        proc.wait_until("the offsets are in the bucket", lambda: tiering.is_saved(site.servers, "billing"))


def fill_logs(site):
    """Does the part of `contents.fill` that needs neither transactions nor security."""
    contents.create(site.node, {"events": (3, {}), "table": (1, contents.COMPACTED), "turn-1": (1, {})})
    contents._write_records(site.node, 1)
    contents._consume(site.node, 1)
    tools.chronik("topic", "trim", "events", "--before=1", "--execute", "-b", site.bootstrap)


def fill_table(site):
    site.shows("table verify orders", "read 3 rows")
    if site.era >= Era.RELEASE:
        site.run("table erase orders --offsets 0:1 --yes")
    # Only the table has this record now.
    site.run("topic trim orders --before 1 --execute")


def fill_schedule(site):
    client.produce(site.bootstrap, "later", [
        {"value": f"mail-{n}".ljust(300), "headers": {"deliver-at": "2200-01-01T00:00:00Z", "deliver-id": str(n)}}
        for n in range(PENDING + 1)])
    site.run("produce later --delay 0s", stdin=f"delivered\n{os.urandom(1500).hex()}\n")
    site.shows("consume mails", "delivered")
    site.run("schedule cancel later --id 0 --yes")


def fill_queue(site):
    topic = "--topic jobs" if site.era >= Era.TABLES else ""
    settings = " ".join(f"--set {key}={value}" for key, value in site.known(QUEUE).items())
    site.run(f"group alter workers {topic} {settings}")
    jobs = [("ann=paused", "--release"), ("bob=accepted", ""), ("eve=dead", "--reject")]
    # Without a pause, a released record comes again at once, so it must be the last.
    for job, fate in jobs if site.era >= Era.TABLES else reversed(jobs):
        site.write("jobs", job)
        site.run(f"consume jobs --share workers -n 1 {fate}")
    site.write("jobs", "ann=blocked")


def fill_mirror(site):
    source = site.source.start().bootstrap
    site.run("topic create copied moved", bootstrap=source)
    site.run(f"mirror create old --source {source}")
    for topic in ("copied", "moved"):
        site.write(topic, "a=first", source)
        site.run(f"mirror start old --topic {topic}")
        site.shows(f"consume {topic}", "first")
    site.run("mirror cutover old --topic moved --yes")


def fill_cluster(site):
    site.run("topic create events payments -p 3")
    site.run("topic create unfinished kept")
    tiering.create(site.node, "table", contents.COMPACTED)
    site.write("kept", "a=first")
    site.run(f"config set chronik.topic.undelete.ms={CENTURIES_MS}")
    site.run("topic delete kept")


def deletions(site):
    return [note for topic in ("orders", "kept") for note in json.loads(site.run(f"why {topic} -o json"))["deletions"]]


def record(site, path):
    fill(site.start())
    if site.cluster:
        client.wait_in_sync(site.cluster)
        for node in site.nodes:
            for name in ("deletions", "table-0/in-sync-checkpoint"):
                proc.wait_until(f"{node.data} has {name}", (node.data / name).exists)
    found = proc.eventually(site.describe) | ({"deletions": deletions(site)} if site.cluster else {})
    segments = [node.data / f"journaled-0/{0:020}.log" for node in site.nodes]
    synced = segments[0].stat().st_size
    site.write("journaled", "a=last-before-the-kill")
    found["records"] |= contents.records(site.node, {"journaled": found["topics"]["journaled"]})
    for node in site.nodes:
        node.kill()
    site.source.stop()
    if site.era >= Era.JOURNAL:
        # As after a power failure, only the journal has the last record.
        for node, segment in zip(site.nodes, segments):
            assert any(b"last-before-the-kill" in file.read_bytes() for file in node.data.glob("chronik-journal/*"))
            os.truncate(segment, synced)
    directory = site.servers.directory
    (directory / "contents.json").write_text(json.dumps(found))
    with tarfile.open(path, "w:xz", format=tarfile.GNU_FORMAT) as archive:
        for part in (directory / "contents.json", directory / "bucket", *sorted(directory.glob("node-*/data"))):
            archive.add(part, part.relative_to(directory))


def test_this_version_is_recorded(servers):
    path = RELEASES / f"{(version := tools.chronik('--version').split()[1])}.tar.xz"
    if os.environ.get("UPDATE_EXPECT") and not path.exists():
        record(Site(servers, version), path)
    assert path.exists(), "record it with `UPDATE_EXPECT=1 clients/run quick releases`"


@pytest.mark.parametrize("commit", COMMITS)
def test_the_commit_is_recorded(servers, commit):
    path = RELEASES / f"{commit}.tar.xz"
    if os.environ.get("UPDATE_EXPECT") and not path.exists():
        record(Site(servers, commit, os.environ["CHRONIK_BASELINE"]), path)
    assert path.exists(), "record it as clients/README.md says under CHRONIK_BASELINE"


def archives(since):
    names = {*COMMITS, *(path.name.removesuffix(".tar.xz") for path in RELEASES.glob("*.tar.xz"))}
    return sorted(name for name in names if name not in COMMITS or COMMITS[name][0] >= since)


@pytest.fixture
def recorded(servers, name):
    """Unpacks a release's files, and returns what its clients saw."""
    shutil.unpack_archive(RELEASES / f"{name}.tar.xz", servers.directory)
    found = json.loads((servers.directory / "contents.json").read_text())
    return found | {"settings": [line for line in found["settings"] if not FORMER_KEY.match(line)]}


@pytest.mark.parametrize("name", archives(Era.LOGS))
def test_a_node_goes_on_with_the_directory(servers, name, recorded):
    def compare():
        found = site.describe()
        for part, expected in recorded.items():
            assert found[part] == expected, part

    site, notes = Site(servers, name).start(), recorded.pop("deletions", [])
    proc.eventually(compare)
    site.write("archive", "a=more")
    assert site.run("consume archive --group billing --print key").split() == ["new-2", "a"]
    if site.era >= Era.JOURNAL:
        admin = client.admin_client(site.node.address("SECURED"), **client.sasl(f"user-{site.turn}", "secret"))
        of_group = {"stock"} if site.era >= Era.RELEASE else set()
        assert set(admin.list_topics(timeout=proc.DEADLINE).topics) == {f"turn-{site.turn}", *of_group}
        # This aborts the transaction that was open at the kill.
        contents._transact(site.node, site.turn + 1)
        site.shows("consume unfinished --read-committed", f"committed {site.turn}\ncommitted {site.turn + 1}\n")
    if site.era >= Era.TABLES:
        assert "small" in site.run("topic create wide -p 13", expect="failure")
        # The source may have its former port again, and then the mirror follows its settings at once.
        site.run(f"mirror alter old --source {site.source.start().bootstrap}")
        site.write("copied", "a=second", site.source.bootstrap)
        site.write("moved", "a=second")
        go_on_with_tables(site)
        go_on_with_schedule(site)
    if site.era >= Era.TIER:
        go_on_with_queue(site)
    if site.era >= Era.TABLES:
        for topic in ("copied", "moved"):
            site.shows(f"consume {topic}", "first\nsecond\n")
    if site.era == Era.TABLES:
        go_on_with_former_mirror(site)
    if site.cluster:
        client.wait_in_sync(site.cluster)
        assert notes and [note for note in deletions(site) if note in notes] == notes
        site.run("topic undelete kept")
        assert site.run("consume kept").split() == ["first"]


def go_on_with_former_mirror(site):
    topics = json.loads(site.run("mirror describe old -o json", expect=None))["topics"]
    assert {one["name"]: one["state"] for one in topics} == {"copied": "mirroring", "moved": "moved"}
    site.run("mirror cutover old --topic copied --yes")
    site.write("copied", "a=third")
    assert site.run("consume copied").split() == ["first", "second", "third"]


def go_on_with_tables(site):
    run, orders = site.run, 3 if site.era >= Era.RELEASE else 4
    site.order("pie")
    site.write("stock", 'tea={"count":9}')
    for topic, rows in (("orders", orders), ("stock", 4)):
        tabling.Catalog.of(site.node).wait_current(site.bootstrap, topic)
        assert_contains(run(f"table verify {topic}"), f"read {rows} rows")
    # The new table has neither the erased row, nor the one whose record is gone.
    former = recreate(run, "orders")
    await_table(run, "orders", rows=orders - 1, lag=0)
    await_table(run, former, rows=orders)


def go_on_with_schedule(site):
    run = site.run
    proc.wait_until("all records are pending, and one is rejected",
                    lambda: f"later mails {PENDING} 1 " in " ".join(run("schedule list", expect=None).split()))
    run("schedule deliver later --id 7")
    assert run("consume mails --follow -n 2").split() == ["delivered", "mail-7"]


def go_on_with_queue(site):
    run = site.run
    worker = site.servers.program("worker", [site.binary, "consume", "jobs", "--share=workers", "-n2",
                                             "-b", site.bootstrap])
    # A new leader waits for one lock duration. After that, the worker's locks must not expire on a saturated machine.
    proc.wait_until("the worker has fetched", lambda: "jobs" in run("group waiting workers") or not worker.alive)
    run("group alter workers --set share.record.lock.duration.ms=15000")
    # The leader knows of the pause once a worker has fetched. Depending on the date, it has ended by itself.
    proc.wait_until("the worker is done", lambda: run("group deliver workers --all") and not worker.alive, every=0.2)
    assert worker.finish().split() == ["paused", "blocked"]
    # Only releases mark the dead letters that a broker wrote.
    assert "put 1 dead letter" in run("group redrive workers" + (" --unverified" if site.era < Era.RELEASE else ""))


@pytest.mark.parametrize("name", archives(Era.TIER))
def test_a_cluster_is_restored_from_the_bucket(servers, name, recorded):
    site = Site(servers, name)
    for node in site.nodes:
        shutil.rmtree(node.data)
    report = tiering.tier(site.start().node, "restore")
    tiered = {name: recorded["topics"][name] for name, config in TOPICS.items() if "remote.storage.enable" in config}
    assert contents.records(site.node, tiered) == {name: recorded["records"][name] for name in tiered}
    assert site.run("consume archive --group billing --print key").split() == ["new-2"]
    # Earlier builds saved only topics and offsets in the bucket.
    if site.era >= Era.TABLES:
        assert site.schemas() == recorded["schemas"]
        assert_contains(report, "not restored: 1 delegation token;", "not restored: 1 client metrics subscription;")
        site.shows("table verify orders", f"read {2 if site.era >= Era.RELEASE else 3} rows")
