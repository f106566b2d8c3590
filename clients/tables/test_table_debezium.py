"""A database, Debezium, Chronik, DuckDB: after random changes of rows and columns, the table equals the database's.

The connectors have the settings of docs/use/debezium.md. One writes Avro and the other Connect's JSON, each to three
partitions, and a broker is killed in each step. If the records do not tell of a step, the guide's remedy follows.
"""

import re

import pytest

from faults.connect_worker import BROKER_PROPERTIES, SECONDS_MAX, put_connector, start_worker
from harness import client, install, proc
from harness.registry import Registry
from mirror import sites
from product.test_table_tools import await_table, commands, recreate
from tables.databases import MARKED_ROWS, MariaDb, Postgres
from tables.tabling import UPSERT, Catalog, Reader, ReaderFailed
from tiered import tiering

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.chronik_only]
GUIDE = install.ROOT / "docs/use/debezium.md"
TABLE = UPSERT | {"chronik.table.interval.ms": 1000}
CHANGES = 100
REMEDIES = {"update_keys": None, "add_column": None, "drop_column": None, "widen_columns": None,
            "rename_column": "take_snapshot", "add_default": "take_snapshot",
            "truncate": "reload", "widen_key": "reload", "rename_key": "reload"}
# How the columns are declared for JSON, in which other types are numbers or base64.
DECLARED = {**dict.fromkeys(["smallint", "int", "integer", "bigint"], "long"), "boolean": "boolean",
            **dict.fromkeys(["varchar(20)", "text", "json", "jsonb", "uuid"], "string"), "float4": "double",
            "float8": "double", **dict.fromkeys(["numeric(10,2)", "numeric(14,2)"], "decimal(14, 2)"),
            "timestamptz": "timestamptz", "int[]": "list<int>", "text[]": "list<string>"}


class Pipeline:
    def __init__(self, servers, database):
        self.database, self.duckdb, self.topics = database, Reader(servers, "DuckDB"), []
        self.cluster = servers.cluster(BROKER_PROPERTIES | tiering.folder(servers))
        urls = [node.with_registry().registry for node in self.cluster.nodes.values()]
        self.catalog = Catalog.of(self.cluster.start().nodes[1])
        proc.eventually(lambda: Registry(urls[0]).ask("PUT", "/config", {"compatibility": "NONE"}))
        self.run = commands(self.cluster)
        libs, avro = install.jars("debezium"), install.jars("avro-converter")
        self.worker = start_worker(servers, self.cluster, f"{install.java_classes('AvroConverter', avro)}:{avro}/*",
                                   {"plugin.path": libs.parent})
        self.connect("avro", {"": "AvroConverter", ".urls": ",".join(urls)})
        self.connect("json", {"": "org.apache.kafka.connect.json.JsonConverter"})
        self.declare()

    def connect(self, name, converter):
        schema = self.database.SCHEMA
        self.topics.append(sites.create_topic(self.cluster, f"{name}.{schema}.orders", 3, TABLE))
        for other in (f"{name}.{schema}.signals", f"{name}-history"):
            sites.create_topic(self.cluster, other, 1, {"retention.ms": -1})
        settings = dict(re.findall(r"(?m)^([\w.]+)=(.*)", GUIDE.read_text()))
        put_connector(self.worker, name, settings | self.database.connector(name, self.cluster.bootstrap) | {
            "database.hostname": "127.0.0.1", "database.port": self.database.port, "topic.prefix": name,
            "signal.data.collection": f"{schema}.signals",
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
        for topic, names in zip(self.topics, (list(wanted[0]), list(self.declared()))):
            found = sorted(self.duckdb(self.catalog, "rows", topic, names), key=lambda row: row[key])
            assert [row[key] for row in found] == [row[key] for row in wanted], topic
            wrong = {name: f"{self.database.columns.get(name)} of {row[key]}: {value!r:.60} is not {row[name]!r:.60}"
                     for own, row in zip(found, wanted) for name, value in own.items() if value != row[name]}
            assert not wrong, f"{topic}: {wrong}"
        return len(wanted)

    def declared(self):
        return {self.database.key: "long", "mark": "int"} | {
            name: DECLARED[kind] for name, kind in self.database.columns.items() if kind in DECLARED}

    def declare(self):
        """Gives the table of JSON the database's columns, also in its earlier rows."""
        self.recreate(self.topics[1], f"--columns '{', '.join(map(' '.join, self.declared().items()))}'")

    def recreate(self, topic, options=""):
        await_table(self.run, topic, state="active")
        self.run(f"table drop {recreate(self.run, topic, options)} --yes")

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

    def reload(self):
        for topic in self.topics:
            self.run(f"topic trim {topic} --before end --execute")
            self.recreate(topic)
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
    for number, step in enumerate(rng.sample(list(REMEDIES), len(REMEDIES))):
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
        if step in ("add_column", "add_default", "rename_column", "rename_key"):
            pipeline.declare()
            pipeline.wait_current()
        if REMEDIES[step]:
            getattr(pipeline, REMEDIES[step])()
        print(f"{step}: {pipeline.assert_equal()} equal rows", flush=True)
        for topic in pipeline.topics:
            await_table(pipeline.run, topic, warnings=[], badRecords=0)
            pipeline.run(f"table verify {topic}")
