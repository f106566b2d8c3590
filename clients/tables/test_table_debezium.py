"""A database, Debezium, Chronik, DuckDB: after random changes of rows and columns, the table equals the database's.

One connector writes Avro and another Connect's JSON, each to three partitions, and a broker is killed in each step.
Where the events do not tell what a step has done, the table must warn, and be equal after the guide's remedy.
"""

import pytest

from faults.connect_worker import BROKER_PROPERTIES, SECONDS_MAX, put_connector, start_worker
from harness import client, install, proc
from harness.asserts import assert_same
from harness.registry import Registry
from mirror import sites
from tables import tabling
from tables.databases import MARKED_ROWS, MariaDb, Postgres
from tables.tabling import UPSERT, Catalog, Reader, ReaderFailed
from tiered import tiering

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.chronik_only]
TABLE = UPSERT | {"chronik.table.unwrap": "debezium", "chronik.table.interval.ms": 1000}
CHANGES = 100
DETERMINED = ["truncate", "update_keys", "add_column", "drop_column", "widen_columns", "widen_key"]
UNDETERMINED = ["rename_column", "add_default", "rename_key"]
# These steps span partitions. If a commit of the table falls between their events, it warns.
RACES = {"update_keys": {"unavailable values"}, "widen_key": {"key order", "unavailable values"}}


class Pipeline:
    def __init__(self, servers, database):
        self.database, self.duckdb, self.topics = database, Reader(servers, "DuckDB"), []
        self.cluster = servers.cluster(BROKER_PROPERTIES | tiering.folder(servers))
        urls = [node.with_registry().registry for node in self.cluster.nodes.values()]
        self.catalog = Catalog.of(self.cluster.start().nodes[1])
        proc.eventually(lambda: Registry(urls[0]).ask("PUT", "/config", {"compatibility": "NONE"}))
        libs, avro = install.jars("debezium"), install.jars("avro-converter")
        self.worker = start_worker(servers, self.cluster, f"{install.java_classes('AvroConverter', avro)}:{avro}/*",
                                   {"plugin.path": libs.parent})
        self.connect("avro", {"": "AvroConverter", ".urls": ",".join(urls)})
        self.connect("json", {"": "org.apache.kafka.connect.json.JsonConverter", ".replace.null.with.default": "false"})

    def connect(self, name, converter):
        schema = self.database.SCHEMA
        self.topics.append(sites.create_topic(self.cluster, f"{name}.{schema}.orders", 3, TABLE))
        for other in (f"{name}.{schema}.signals", f"{name}-history"):
            sites.create_topic(self.cluster, other, 1, {"retention.ms": -1})
        put_connector(self.worker, name, self.database.connector(name, self.cluster.bootstrap) | {
            "database.hostname": "127.0.0.1", "database.port": self.database.port, "topic.prefix": name,
            "skipped.operations": "none", "signal.data.collection": f"{schema}.signals",
            **{f"{part}.converter{key}": value for part in ("key", "value") for key, value in converter.items()}})

    def wait_current(self):
        def has_arrived(topic):
            try:
                return len(self.duckdb(self.catalog, "positions", topic, [(("mark",), "=", mark)])) >= MARKED_ROWS
            except ReaderFailed:
                return False

        mark = self.database.mark()
        self.worker.wait_until("the tables have the mark", lambda: all(map(has_arrived, self.topics)),
                               timeout=SECONDS_MAX, every=1)

    def assert_equal(self):
        wanted, key = self.database.rows(), self.database.key
        for topic in self.topics:
            found = sorted(self.duckdb(self.catalog, "rows", topic, list(wanted[0])), key=lambda row: row[key])
            assert [row[key] for row in found] == [row[key] for row in wanted], topic
            wrong = {name: f"{self.database.columns.get(name)} of {row[key]}: {own[name]!r:.60} is not {value!r:.60}"
                     for own, row in zip(found, wanted) for name, value in row.items() if own[name] != value}
            assert not wrong, f"{topic}: {wrong}"
        return len(wanted)

    def warnings(self):
        return [set(self.catalog.warnings(topic)) for topic in self.topics]

    def take_snapshot(self):
        def has_only_new_rows(topic):
            rows = self.duckdb(self.catalog, "rows", topic, ["_kafka_partition", "_kafka_offset"])
            return sum(row["_kafka_offset"] >= ends[topic][row["_kafka_partition"]] for row in rows) >= count

        ends = {topic: [tiering.offset(self.cluster.bootstrap, topic, tiering.LATEST, index) for index in range(3)]
                for topic in self.topics}
        count = len(self.database.rows())
        self.database.request_snapshot()
        self.worker.wait_until("the tables have the snapshot", lambda: all(map(has_only_new_rows, self.topics)),
                               timeout=SECONDS_MAX, every=1)
        self.wait_current()

    def refresh(self):
        self.take_snapshot()
        for topic in self.topics:
            sites.command(self.cluster, "table", "rebuild", topic)

    def load_anew(self):
        for topic in self.topics:
            sites.command(self.cluster, "table", "drop", topic, "--yes")
            sites.command(self.cluster, "topic", "trim", topic, "--before", "end", "--execute")
            tabling.alter(self.cluster.bootstrap, topic, TABLE)
            self.catalog.wait_current(self.cluster.bootstrap, topic)
        self.take_snapshot()


@pytest.mark.parametrize("dialect", [Postgres, MariaDb])
def test_the_table_equals_the_databases(servers, rng, dialect):
    database = dialect(servers, rng)
    database.change_rows(3 * CHANGES)
    pipeline = Pipeline(servers, database)
    # The first mark may be a part of the initial snapshot, and come before its other rows.
    pipeline.wait_current()
    pipeline.wait_current()
    pipeline.assert_equal()
    steps = DETERMINED + UNDETERMINED
    for number, step in enumerate(rng.sample(steps, len(steps))):
        database.change_rows(CHANGES)
        getattr(database, step)()
        database.change_rows(CHANGES)
        before = pipeline.catalog.next_offsets(pipeline.topics[0])
        database.change_rows(CHANGES)
        pipeline.worker.wait_until("a table grows", lambda: pipeline.catalog.next_offsets(pipeline.topics[0]) != before,
                                   timeout=SECONDS_MAX)
        pipeline.cluster.nodes[number % 3 + 1].restart()
        client.wait_in_sync(pipeline.cluster)
        pipeline.wait_current()
        warnings = pipeline.warnings()
        assert all(own if step in UNDETERMINED else own <= RACES.get(step, set()) for own in warnings), (step, warnings)
        if any("key fields" in own for own in warnings):
            pipeline.load_anew()
        elif any(warnings):
            pipeline.refresh()
        print(f"{step}: warnings {warnings}, {pipeline.assert_equal()} equal rows", flush=True)
        proc.eventually(lambda: assert_same([own for own in pipeline.warnings() if own], []))
        for topic in pipeline.topics:
            sites.command(pipeline.cluster, "table", "verify", topic)
