"""What comes and goes during the soak. Each chore uses new clients and new names, and checks what it reads."""

import contextlib
import threading
import time
import urllib.error
import urllib.request

from confluent_kafka import KafkaException, Producer, TopicPartition

from harness import client, install, load, proc, protocol, registry, transactions
from harness.load import PARTITIONS
from soak.site import ADMIN, TABLE, TIERED
from soak.steady import KEYS, number
from tables.tabling import Catalog, Reader
from tiered import tiering

PAGES = ["", "topics", "groups", "schedules", "tables", "transactions", "mirrors", "schemas", "history", "users",
         "balance", "zones", "rates", "records?topic=orders", "metrics"]
KERBEROS = ["-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.kerberos.min.time.before.relogin=0",
            "-Xbroker.address.family=v4"]


class Chore(load.Background):
    """Calls `work` once in `SECONDS`, with the nodes in turn. Whoever holds `lock` keeps it from doing so."""

    def __init__(self, site, applications):
        self.site, self.applications, self.lock, self.rounds = site, applications, threading.Lock(), 0
        self._due = time.monotonic() + self.SECONDS
        self.prepare()
        super().__init__(site.servers)

    def prepare(self):
        pass

    def step(self):
        if not self.stopping.wait(max(0.1, self._due - time.monotonic())):
            with self.lock:
                self._due = time.monotonic() + self.SECONDS
                self.work(self.site.nodes[self.rounds % len(self.site.nodes)])
                self.rounds += 1

    def check(self):
        super().check()
        assert time.monotonic() < self._due + 300, f"{type(self).__name__} hangs"

    def verify(self):
        self.stop()
        assert self.rounds
        return self.rounds


def take(consumer, count):
    """Returns the consumer's next messages."""
    found = []

    def have_arrived():
        for message in consumer.consume(count, 0.2):
            assert message.error() is None, message.error()
            found.append(message)
        return len(found) >= count

    proc.wait_until("the records arrive", have_arrived)
    return found


class Tenants(Chore):
    """A team gets a topic with a schema, tiering, a table, a schedule and a queue. It uses them, and all is deleted."""

    SECONDS = 20

    def work(self, node):
        name, site, http = f"tenant{self.rounds:04}", self.site, registry.Registry(node.registry, ADMIN)
        config = TIERED | TABLE | {"chronik.table": "append", "chronik.value.validation": "payload"}
        declared = {
            "topics": [{"name": name, "partitions": 1, "replicationFactor": 2, "config": config},
                       {"name": f"{name}.later", "config": {"chronik.schedule.target": name}}],
            "queues": [{"name": f"{name}.queue", "topics": [name], "config": {"share.auto.offset.reset": "earliest"}}],
            "users": [{"name": name, "passwordFile": "password"}],
            "quotas": [{"user": name, "limits": {"consumer_byte_rate": "1MB"}}],
            "acls": [{"user": f"Group:{name}", "operations": ["all"], "resource": f"{kind}:{name}*"}
                     for kind in ("topic", "group")],
        }
        site.apply(userGroups=[{"name": name, "members": [name]}], **declared)
        schema = http.register(f"{name}-value", registry.ORDER.replace("shop", name))
        self.write(name, http, schema)
        site.run(f"topic alter {name} --replication-factor 3")
        self.read(name, node, schema)
        site.run(f"table drop {name} --yes")
        site.run(f"user leave {name} {name}")
        site.apply(f"--prune {','.join(declared)} --prefix {name}", **dict.fromkeys(declared, ()))
        for query in ("", "?permanent=true"):
            http.ask("DELETE", f"/subjects/{name}-value{query}")

    def write(self, name, http, schema):
        """Writes the counts 0 to 29: ten directly, ten through the schedule, and ten over HTTP."""
        def later(count, delay):
            return {"topic": f"{name}.later", "value": registry.order(schema, count=count),
                    "headers": {"deliver-after": delay, "deliver-id": str(count)}}

        records = [{"value": registry.order(schema, count=count)} for count in range(10)]
        records += [later(count, delay) for delay in ("1h", "1s") for count in range(10, 20)]
        client.produce(None, name, [*records, later(-1, "1h")], timeout=60, **self.site.login(name))
        body = {"value_schema_id": schema, "records": [{"value": {"item": "tea", "count": n}} for n in range(20, 30)]}
        http.ask("POST", f"/topics/{name}", body, content_type="application/vnd.kafka.avro.v2+json")

    def read(self, name, node, schema):
        site, token = self.site, self.site.provider.token(sub=f"guest-{name}", groups=[name])
        config = {"group.id": name, "group.protocol": ["classic", "consumer"][self.rounds % 2],
                  "auto.offset.reset": "earliest", "enable.auto.commit": True, "sasl.mechanism": "OAUTHBEARER",
                  "oauth_cb": lambda _: (token, time.time() + 600)}
        # Nobody deletes this group: it must expire.
        with contextlib.closing(client.consumer(None, **site.login(name) | config)) as member:
            member.subscribe([name])
            values = {message.value() for message in take(member, 30)}
        assert values == {registry.order(schema, count=count) for count in range(30)}
        assert site.run(f"consume {name} --share {name}.queue -n 30 --raw --print offset").split() == [
            str(offset) for offset in range(30)]
        Catalog.of(node, ADMIN).wait_current(site.bootstrap, name, every=0.5)
        assert "read 30 rows" in site.run(f"table verify {name}")
        tiering.wait_uploaded(site.bootstrap, name)


class Visitors(Chore):
    """Leaves a transactional id, a producer, offsets, a delegation token and a Kerberos login, which must expire."""

    SECONDS = 4

    def prepare(self):
        self.keytab = self.site.kdc.add("visitor")

    def work(self, node):
        name, index, bootstrap = f"visitor-{self.rounds}", self.rounds % PARTITIONS, self.site.bootstrap
        place = TopicPartition("receipts", index, tiering.offset(bootstrap, "receipts", tiering.LATEST, index))
        producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name, "client.id": name,
                             "log_level": 0})
        transactions.retry(producer.init_transactions)
        producer.list_topics("receipts", proc.DEADLINE)
        with contextlib.closing(client.consumer(bootstrap, **{"group.id": name, "client.id": name})) as reader:
            for value, end in (("aborted", producer.abort_transaction), (name, producer.commit_transaction)):
                producer.begin_transaction()
                producer.produce("receipts", value, partition=index)
                assert producer.flush(proc.DEADLINE) == 0
                transactions.retry(lambda timeout: producer.send_offsets_to_transaction(
                    [place], reader.consumer_group_metadata(), timeout))
                transactions.retry(end)
            # It begins at the offset that the transaction has committed.
            reader.assign([TopicPartition("receipts", index)])
            assert take(reader, 1)[0].value().decode() == name
        connection = protocol.Connection(node.address("SECURED"), "admin")
        with connection.socket:
            assert connection.call("CreateDelegationToken", 2, max_lifetime_ms=60_000)["error_code"] == 0
        proc.run([install.kcat(), "-L", "-t", "receipts", "-m", 60, "-b", f"localhost:{node.ports['KERBEROS']}",
                  *KERBEROS], env=self.site.kdc.kinit("visitor", self.keytab))


class Cutovers(Chore):
    """A topic moves here through a mirror of its own."""

    SECONDS = 45

    def work(self, _):
        name, run, source = f"moved{self.rounds:04}", self.site.run, self.site.source.bootstrap
        run(f"topic create {name} -b {source}")
        run(f"produce {name} -b {source}", stdin="before\n")
        run(f"mirror create {name} --source {source} --replication-factor 3")
        run(f"mirror start {name} --topic {name}")
        run(f"consume {name} --follow -n 1")
        run(f"mirror cutover {name} --yes")
        run(f"produce {name}", stdin="after\n")
        assert run(f"consume {name}").split() == ["before", "after"]
        run(f"mirror delete {name}")
        for bootstrap in (self.site.bootstrap, source):
            run(f"topic delete {name} --execute -b {bootstrap}")


class Replays(Chore):
    """Reads each record of the tiered topic once it has left the leader's disk, and all of the compacted topics."""

    SECONDS = 30

    def prepare(self):
        self.next = [0] * PARTITIONS

    def work(self, _):
        bootstrap = self.site.bootstrap
        for index, first in enumerate(self.next):
            end = tiering.offset(bootstrap, "archive", tiering.EARLIEST_LOCAL, index)
            if end > first:
                with contextlib.closing(client.consumer(bootstrap, **{"auto.offset.reset": "error"})) as reader:
                    reader.assign([TopicPartition("archive", index, first)])
                    found = [number(message) for message in take(reader, end - first)][:end - first]
                assert found == [offset * PARTITIONS + index for offset in range(first, end)]
                self.next[index] = end
        for topic in ("ledger", "stock"):
            complete = self.applications[topic].complete()
            # Compaction may move the log's start between the question for it and the fetch.
            last = proc.eventually(retry_on=KafkaException, action=lambda: {
                message.key(): number(message) for message in client.read_messages(bootstrap, topic)})
            assert len(last) == KEYS and min(last.values()) >= complete - KEYS, topic


class Queries(Chore):
    """DuckDB must find each record in the append table once, and the last of each key in the upsert table."""

    SECONDS = 30

    def prepare(self):
        self.duckdb, self.checked = Reader(self.site.servers, "DuckDB"), 0

    def counts(self, node, topic):
        complete, catalog = self.applications[topic].complete(), Catalog.of(node, ADMIN)
        catalog.wait_current(self.site.bootstrap, topic, every=0.5)
        return complete, sorted(row["count"] for row in self.duckdb(catalog, "rows", topic, ["count"]))

    def work(self, node):
        complete, counts = self.counts(node, "orders")
        assert len(counts) == len(set(counts)) and not set(range(self.checked, complete)) - set(counts)
        self.checked = complete
        complete, counts = self.counts(node, "stock")
        assert sorted(count % KEYS for count in counts) == list(range(KEYS)) and counts[0] >= complete - KEYS


class Operators(Chore):
    """Looks at the console, the metrics and the commands' reports."""

    SECONDS = 10

    def prepare(self):
        self.browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor(),
                                                   urllib.request.ProxyHandler({}))

    def open(self, node, page, form=None):
        request = urllib.request.Request(f"{node.console}/{page}", form, {"Origin": node.console})
        with self.browser.open(request, timeout=60) as response:
            return response.read().decode()

    def work(self, node):
        try:
            self.open(node, "")
        except urllib.error.HTTPError as error:
            error.close()
            self.open(node, "login", b"user=admin&password=admin")
        pages = {page: self.open(node, page) for page in PAGES}
        assert "\nchronik_panics_total 0\n" in pages["metrics"]
        # Its verdict does not count: a test's cluster has much that production should not.
        assert "balance" in self.site.run("doctor", expect=None)


ALL = [Tenants, Visitors, Cutovers, Replays, Queries, Operators]
