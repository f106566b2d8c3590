"""A table reflects each record once, and leaves no file behind, while nodes are killed and the store is away.

That holds in the built-in catalog, and in Iceberg's own REST catalog while Spark compacts the same tables.
CHRONIK_KILLS is the number of kills, and CHRONIK_COMMITS that of the commits after which a table must still be small.
"""

import http.server
import itertools
import json
import os
import shutil
import threading
import time
import urllib.parse

import pytest

from harness import client, install, load, proc, stores
from harness.asserts import assert_contains, assert_same
from harness.brokers import REPLICATED
from harness.registry import ORDER, Registry, order
from harness.tools import chronik
from mirror import sites
from product.test_table_tools import with_store
from tables import rows, tabling
from tables.tabling import APPEND, UPSERT, Catalog, Reader, ReaderFailed
from tiered import tiering

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]
KILLS, COMMITS = int(os.environ.get("CHRONIK_KILLS", 20)), int(os.environ.get("CHRONIK_COMMITS", 1000))
EXPIRING = {"chronik.table.snapshot.retention.ms": 5000}
FILES_MAX, METADATA_BYTES_MAX = 1000, 100_000


def assert_equal(reader, catalog, topic, wanted):
    """A query fails if its snapshot expires meanwhile, and is then repeated."""
    found = proc.eventually(lambda: reader(catalog, "rows", topic, ["_kafka_partition", "_kafka_offset", "value"]),
                            retry_on=ReaderFailed, timeout=30)
    assert_same(*(sorted((*rows.position(row), row["value"]) for row in table) for table in (found, wanted)))


def start_rest_catalog(servers, store):
    [port] = proc.free_ports(1)
    properties = {"s3.endpoint": f"http://127.0.0.1:{store.port}", "s3.path-style-access": "true",
                  "s3.access-key-id": store.KEY, "s3.secret-access-key": store.SECRET, "client.region": "us-east-1"}
    own = {"uri": f"jdbc:sqlite:{servers.directory}/catalog.db", "warehouse": "s3://tier/warehouse", "clients": "1",
           "io-impl": "org.apache.iceberg.aws.s3.S3FileIO", "jdbc.schema-version": "V1"}
    command = install.java_with(install.jars("rest-catalog"), "RestCatalog", port,
                                *map("=".join, (properties | own).items()))
    servers.program("catalog", command).wait_for_output("listening")
    return Catalog(f"http://127.0.0.1:{port}", None, tuple(properties.items()))


class Compactor(load.Background):
    """Has Spark rewrite all files of the tables in turn. It loses many races with the committer."""

    def __init__(self, servers, catalog, topics):
        self.spark, self.catalog, self.topics = Reader(servers, "Spark"), catalog, itertools.cycle(topics)
        self.rewrites, self.last_error = dict.fromkeys(topics, 0), None
        super().__init__(servers)

    def step(self):
        topic = next(self.topics)
        try:
            self.rewrites[topic] += self.spark(self.catalog, "compact", topic) > 0
        except ReaderFailed as error:
            self.last_error = error
        self.stopping.wait(2)


@pytest.mark.parametrize("where", ["built-in", "outside"])
def test_each_record_is_one_row_after_kills_and_an_outage(servers, rng, where):
    def keyed():
        return {"key": b"%d" % rng.randrange(500), "value": None if rng.random() < 0.2 else str(rng.random())}

    def commits():
        return catalog.metadata(append)["last-sequence-number"]

    proxy = stores.Proxy(servers, (store := stores.SeaweedFs(servers)).port)
    outside = start_rest_catalog(servers, store) if where == "outside" else None
    cluster = servers.cluster(REPLICATED | store.properties(proxy.port) | tiering.BROKER
                              | ({"chronik.tables.catalog.url": outside.url} if outside else {}))
    for node in cluster.nodes.values():
        node.with_registry()
    catalog = outside or Catalog.of(cluster.nodes[1])
    cluster.start()
    topics = append, upsert = [client.create_topic(cluster.bootstrap, name, 2, 3, config | EXPIRING)
                               for name, config in (("events", APPEND), ("stock", UPSERT))]
    writers = [load.Writer(servers, cluster.bootstrap, load.partitions(topic, 2), rate=100, record=record)
               for topic, record in ((append, None), (upsert, keyed))]
    compactor = outside and Compactor(servers, catalog, topics)
    for kill in range(KILLS):
        before = commits()
        proc.wait_until("the table grows", lambda: commits() > before + 2, every=0.2)
        proxy.is_down = kill == KILLS // 2
        cluster.crash_one(rng)
        load.wait_for_progress(writers)
        client.wait_in_sync(cluster)
        time.sleep(10 if proxy.is_down else rng.uniform(0, 0.3))
        proxy.is_down = False
    if compactor:
        # Spark can win only against a committer that pauses.
        for topic in topics:
            tabling.alter(cluster.bootstrap, topic, {"chronik.table.interval.ms": 8000,
                                                     "chronik.table.snapshot.retention.ms": 60_000})
        before = dict(compactor.rewrites)
        try:
            proc.wait_until("Spark has compacted both",
                            lambda: all(compactor.rewrites[it] > before[it] for it in topics))
        finally:
            print(f"Spark's rewrites: {compactor.rewrites}; its last error: {compactor.last_error!s:.500}")
        compactor.stop()
        for topic in topics:
            tabling.alter(cluster.bootstrap, topic, {"chronik.table.interval.ms": 100} | EXPIRING)
    before = commits()
    proc.wait_until(f"{COMMITS} commits", lambda: commits() >= max(COMMITS, before + 20), every=1, timeout=3000)
    sizes = {topic: (len(json.dumps(catalog.metadata(topic))), catalog.summary(topic)) for topic in topics}
    for writer, topic in zip(writers, topics):
        writer.stop()
        catalog.wait_current(cluster.bootstrap, topic, every=0.5)

    pyiceberg = Reader(servers, "PyIceberg")
    load.verify(cluster.bootstrap, append, writers[:1])
    for topic in topics:
        assert_equal(pyiceberg, catalog, topic, rows.expected(cluster.bootstrap, topic, is_upsert=topic == upsert))
        # Another engine's files are swept only after days, and a catalog's metadata is its own.
        stored = tabling.wait_no_orphans(pyiceberg, catalog, topic, store.keys,
                                         lambda key: outside and not key.rsplit("/", 1)[1].startswith("v"))
        own = [key for key in stored if not outside or key.rsplit("/", 1)[1].startswith("v")]
        size, summary = sizes[topic]
        print(f"{topic}: {catalog.metadata(topic)['last-sequence-number']} commits, {summary['total-data-files']} data "
              f"files, {summary['total-delete-files']} delete files, {len(own)} objects, {size} bytes of metadata")
        assert int(summary["total-data-files"]) <= 60 and len(own) <= FILES_MAX and size <= METADATA_BYTES_MAX


def fill(bootstrap, topic, count=100):
    client.produce(bootstrap, topic, ({"value": os.urandom(10).hex()} for _ in range(count)))


def test_retention_waits_while_the_store_is_down(servers):
    def start(topic):
        return tiering.offset(node.bootstrap, topic, tiering.EARLIEST)

    proxy = stores.Proxy(servers, (store := stores.SeaweedFs(servers)).port)
    node = servers.broker(store.properties(proxy.port) | tiering.BROKER).with_registry().start()
    short, catalog = {"retention.ms": 500, "segment.ms": 500}, Catalog.of(node)
    topic, plain = (client.create_topic(node.bootstrap, "short", config=config) for config in (APPEND | short, short))
    catalog.load(topic)
    proxy.is_down = True
    fill(node.bootstrap, topic)
    # The topic without a table shows that retention has run, twice.
    for end in (100, 200):
        fill(node.bootstrap, plain)
        proc.wait_until("the other topic loses its records", lambda: start(plain) == end)
    assert start(topic) == 0
    wanted, proxy.is_down = rows.expected(node.bootstrap, topic), False
    proc.wait_until("retention goes on", lambda: start(topic) == 100)
    assert_equal(Reader(servers, "DuckDB"), catalog, topic, wanted)


def test_a_stuck_table_does_not_defeat_a_rule_on_retention(servers):
    rule = {"chronik.topic.rules": "short: retention.ms<=1000"}
    node = servers.broker(tiering.folder(servers) | tiering.BROKER | rule).with_registry().start()
    stuck = APPEND | {"retention.ms": 500, "chronik.table.bad.records": "stop", "chronik.table.value": "string"}
    topic = client.create_topic(node.bootstrap, "stuck", config=stuck)
    client.produce(node.bootstrap, topic, [{"value": b"\xff"}])
    proc.wait_until("retention goes on", lambda: tiering.offset(node.bootstrap, topic, tiering.EARLIEST) == 1)


def test_a_round_that_keeps_failing_does_not_fill_the_store(servers):
    def files():
        return set((servers.directory / "bucket").glob("**/data/*.parquet"))

    node = servers.broker(tiering.folder(servers) | {"chronik.tables.cache.bytes": 0}).with_registry().start()
    topic, catalog = client.create_topic(node.bootstrap, "stock", config=UPSERT), Catalog.of(node)
    client.produce(node.bootstrap, topic, [{"key": "tea", "value": "7"}])
    catalog.wait_current(node.bootstrap, topic)
    [old] = files()
    good = old.read_bytes()
    old.write_bytes(bytes(len(good)))
    client.produce(node.bootstrap, topic, [{"key": "tea", "value": "6"}])
    seen = set()
    proc.wait_until("five attempts have failed", lambda: seen.update(files()) or len(seen) > 5)
    assert len(files()) <= 2
    assert_contains(chronik("table", "verify", topic, "-b", node.bootstrap, expect="failure"), "cannot read")
    old.write_bytes(good)
    catalog.wait_current(node.bootstrap, topic)
    assert_equal(Reader(servers, "DuckDB"), catalog, topic, rows.expected(node.bootstrap, topic, is_upsert=True))


def test_one_round_reads_all_partitions_of_large_records(servers):
    node = servers.broker(tiering.folder(servers)).with_registry().start()
    topic, catalog = client.create_topic(node.bootstrap, "videos", 12), Catalog.of(node)
    client.produce(node.bootstrap, topic, ({"partition": at % 12, "value": b"x" * 900_000} for at in range(36)))
    tabling.alter(node.bootstrap, topic, APPEND | {"chronik.table.interval.ms": 3_600_000})
    catalog.wait_current(node.bootstrap, topic)


def test_a_table_is_filled_from_the_remote_part_and_survives_a_restore(servers):
    def start():
        properties = tiering.QUICK | tiering.folder(servers) | {"chronik.tier.upload.interval.ms": 100}
        return servers.broker(properties).with_registry().start()

    old, duckdb = start(), Reader(servers, "DuckDB")
    topic = client.create_topic(old.bootstrap, "orders", config=tiering.AT_ONCE)
    for _ in range(3):
        fill(old.bootstrap, topic)
        tiering.wait_offloaded(old.bootstrap, topic)
    tabling.alter(old.bootstrap, topic, APPEND | {"chronik.table.interval.ms": 123})
    Catalog.of(old).wait_current(old.bootstrap, topic)
    assert_equal(duckdb, Catalog.of(old), topic, before := rows.expected(old.bootstrap, topic))
    # From here on only the table has the first records.
    chronik("topic", "alter", topic, "--set", "retention.bytes=1", "-y", "-b", old.bootstrap)
    proc.wait_until("records are deleted", lambda: tiering.offset(old.bootstrap, topic, tiering.EARLIEST) > 0)
    chronik("topic", "alter", topic, "--set", "retention.bytes=987654321", "-y", "-b", old.bootstrap)
    fill(old.bootstrap, topic)
    tiering.wait_offloaded(old.bootstrap, topic)
    proc.wait_until("the topic is saved", lambda: tiering.is_saved(servers, "987654321"))
    proc.eventually(lambda: assert_contains(tiering.tier(old, "restore", "--dry-run"), topic))
    old.kill()
    shutil.rmtree(old.data)

    tiering.tier(new := start(), "restore")
    fill(new.bootstrap, topic)
    Catalog.of(new).wait_current(new.bootstrap, topic)
    later = [{"_kafka_partition": 0, "_kafka_offset": message.offset(), "value": message.value()}
             for message in client.read_messages(new.bootstrap, topic) if message.offset() >= len(before)]
    assert len(later) == 200
    assert_equal(duckdb, Catalog.of(new), topic, before + later)


def test_a_mirrored_topic_has_a_table_and_its_log_start_waits_for_it(servers):
    def write(counts):
        client.produce(source.bootstrap, topic, ({"partition": count % 2, "value": order(schema_id, count=count)}
                                                 for count in counts))

    def starts():
        return [sites.offset(target, topic, index, tiering.EARLIEST) for index in range(2)]

    proxy = stores.Proxy(servers, (store := stores.SeaweedFs(servers)).port)
    source, target = sites.site(servers), sites.site(servers, properties=store.properties(proxy.port) | tiering.BROKER)
    registry, catalog = Registry(source.nodes[1].with_registry().registry), Catalog.of(target.nodes[1].with_registry())
    topic, schema_id = sites.create_topic(source.start(), "orders", 2), registry.register("orders-value", ORDER)
    write(range(100))
    (mirror := sites.Mirror(target.start(), "old", source.bootstrap)).start(topic, "_schemas")
    mirror.wait_copied(source, [topic, "_schemas"])
    tabling.alter(target.bootstrap, topic, {"chronik.table": "append", "chronik.table.interval.ms": 100})
    catalog.wait_current(target.bootstrap, topic)
    proxy.is_down = True
    write(range(100, 200))
    mirror.wait_copied(source, [topic])
    chronik("topic", "trim", topic, "--before", "end", "--execute", "-b", source.bootstrap)
    mirror.wait_until("the records that the table has are deleted", lambda: min(starts()) >= 50)
    assert starts() == [50, 50]
    proxy.is_down = False
    mirror.wait_until("the others are deleted too", lambda: starts() == [100, 100])
    found = Reader(servers, "DuckDB")(catalog, "rows", topic)
    assert_same(sorted((*rows.position(row), row["count"], row["_kafka_error"]) for row in found),
                sorted((count % 2, count // 2, count, None) for count in range(200)))


class Login(http.server.ThreadingHTTPServer):
    """Stands before a REST catalog, gives a token for CREDENTIAL, and forwards only the requests that have `token`."""

    CREDENTIAL = "broker:a secret+with:signs&such"

    def __init__(self, servers, catalog):
        super().__init__(("127.0.0.1", 0), LoginHandler)
        self.catalog, self.token, self.url = catalog, "first", f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()
        servers.defer(self.server_close)
        servers.defer(self.shutdown)


class LoginHandler(http.server.BaseHTTPRequestHandler):
    def answer(self, path, body):
        if path == "oauth/tokens":
            form = dict(urllib.parse.parse_qsl(body))
            if (form["grant_type"], "{client_id}:{client_secret}".format(**form)) != ("client_credentials",
                                                                                      Login.CREDENTIAL):
                return 401, {"error": "invalid_client"}
            return 200, {"access_token": self.server.token, "token_type": "bearer"}
        if self.headers["Authorization"] != f"Bearer {self.server.token}":
            return 401, {"error": {"message": "unknown token", "type": "NotAuthorizedException", "code": 401}}
        return self.server.catalog.send(self.command, path, json.loads(body or "null"))

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        status, answer = self.answer(self.path.removeprefix("/v1/"), body)
        self.send_response(status)
        self.send_header("Content-Length", len(page := json.dumps(answer).encode()))
        self.end_headers()
        self.wfile.write(page)

    do_GET = do_POST

    def log_message(self, *_):
        pass


def test_an_outside_catalog_refuses_a_secret_and_revokes_a_token(servers):
    def describe():
        return chronik("table", "describe", topic, "-b", node.bootstrap, expect=None)

    login = Login(servers, catalog := start_rest_catalog(servers, store := stores.SeaweedFs(servers)))
    node = servers.broker(store.properties() | tiering.BROKER | {
        "chronik.tables.catalog.url": login.url, "chronik.tables.catalog.credential": "broker:hunter2"}).start()
    topic = client.create_topic(node.bootstrap, "orders", config=APPEND)
    proc.eventually(lambda: assert_contains(describe(), "chronik.tables.catalog.credential (401): invalid_client"))
    assert "hunter2" not in describe() + node.output()
    node.stop()
    node.properties["chronik.tables.catalog.credential"] = Login.CREDENTIAL
    node.start()
    for login.token in ("first", "second"):
        fill(node.bootstrap, topic)
        catalog.wait_current(node.bootstrap, topic)
    assert_equal(Reader(servers, "PyIceberg"), catalog, topic, rows.expected(node.bootstrap, topic))


def test_a_location_from_the_catalog_does_not_reach_another_table(servers):
    def move(location):
        updates = [{"action": "set-location", "location": location}]
        assert catalog.send("POST", "namespaces/kafka/tables/mine", {"requirements": [], "updates": updates})[0] == 200

    catalog = start_rest_catalog(servers, store := stores.SeaweedFs(servers))
    node = servers.broker(store.properties() | tiering.BROKER | {"chronik.tables.catalog.url": catalog.url}).start()
    for topic in "mine", "theirs":
        tabling.create(node.bootstrap, topic, APPEND | {"chronik.table.snapshot.retention.ms": 0})
        fill(node.bootstrap, topic)
        catalog.wait_current(node.bootstrap, topic)
    own = catalog.metadata("mine")["location"]
    move(catalog.metadata("theirs")["location"])
    fill(node.bootstrap, "mine")
    proc.eventually(lambda: assert_contains(chronik("table", "list", "-b", node.bootstrap), "not in the table's"))
    move(own)
    catalog.wait_current(node.bootstrap, "mine")
    reader = Reader(servers, "PyIceberg")
    for topic in "mine", "theirs":
        assert_equal(reader, catalog, topic, rows.expected(node.bootstrap, topic))


def test_a_table_catches_up_after_kafka_has_had_the_directory(servers):
    node = servers.broker(tiering.folder(servers)).with_registry().start()
    topic, catalog = client.create_topic(node.bootstrap, "orders", config=APPEND), Catalog.of(node)
    fill(node.bootstrap, topic)
    catalog.wait_current(node.bootstrap, topic)
    table = catalog.metadata(topic)["table-uuid"]
    tabling.alter(node.bootstrap, topic, {"chronik.table": "off"})
    node.stop()
    kafka = servers.successor(node, "kafka")
    kafka.properties = {key: value for key, value in kafka.properties.items() if not key.startswith("chronik.")}
    fill(kafka.start().bootstrap, topic)
    assert len(wanted := rows.expected(kafka.bootstrap, topic)) == 200
    kafka.stop()
    tabling.alter(node.start().bootstrap, topic, APPEND)
    catalog.wait_current(node.bootstrap, topic)
    assert catalog.metadata(topic)["table-uuid"] == table
    assert_equal(Reader(servers, "DuckDB"), catalog, topic, wanted)


def test_no_table_is_begun_in_a_store_that_is_not_the_clusters(servers):
    own, other = (servers.directory / name for name in ("own", "other"))
    node = servers.broker(tiering.BROKER | with_store(own)).start()
    topic = client.create_topic(node.bootstrap, "tiered", config={"remote.storage.enable": "true", "segment.ms": 100})
    proc.wait_until("a segment is uploaded", lambda: fill(node.bootstrap, topic, 1) or any(own.rglob("*.log")))
    node.stop()
    node.properties |= with_store(other)
    node.start()
    client.create_topic(node.bootstrap, "orders", config=APPEND)
    proc.eventually(lambda: assert_contains(chronik("table", "list", "-b", node.bootstrap, expect=None),
                                            "not the one that the cluster uses"))
    assert not list(other.rglob("*.metadata.json"))
