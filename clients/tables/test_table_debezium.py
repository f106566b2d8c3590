"""PostgreSQL, Debezium, Chronik, DuckDB: after random changes and an added column, the table equals the database's.

Meanwhile the leaders of the topic and of `__tables`, among them the committer, are killed in turn.
"""

import datetime
import decimal
import json

import pytest

from faults.connect_worker import BROKER_PROPERTIES, SECONDS_MAX, put_connector, start_worker
from faults.postgres import start_postgres
from harness import client, install
from harness.asserts import assert_same
from mirror import sites
from tables.tabling import UPSERT, Catalog, Reader, ReaderFailed
from tiered import tiering

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.chronik_only]
TOPIC, ROUNDS, CHANGES = "shop.public.orders", 5, 100_000
COLUMNS = {"id": int, "amount": decimal.Decimal, "note": str, "day": datetime.date.fromisoformat, "priority": int}


def statements(rng, ids, count, has_priority):
    """Yields statements that each change one row. `ids` are those of the table's rows."""
    for _ in range(count):
        values = {"amount": f"{rng.randrange(-10**6, 10**6) / 100:.2f}",
                  "day": f"DATE '2027-01-01' + {rng.randrange(99)}",
                  "note": rng.choice(["NULL", f"'note {rng.randrange(1000)}'"])}
        values |= {"priority": str(rng.randrange(9))} if has_priority else {}
        if (id_ := rng.randrange(20_000)) not in ids:
            ids.add(id_)
            yield f"INSERT INTO orders (id, {', '.join(values)}) VALUES ({id_}, {', '.join(values.values())});"
        elif rng.random() < 0.3:
            ids.remove(id_)
            yield f"DELETE FROM orders WHERE id = {id_};"
        else:
            yield f"UPDATE orders SET {', '.join(map(' = '.join, values.items()))} WHERE id = {id_};"


def test_the_table_equals_the_databases(servers, rng):
    def wait_marked(mark):
        """Changes a row in each partition, most likely, and waits until the table has all of them."""
        def has_arrived():
            try:
                return len(duckdb(catalog, "positions", TOPIC, [(("note",), "=", mark)])) == 50
            except ReaderFailed:
                return False

        sql(f"UPDATE orders SET note = '{mark}' WHERE id < 0")
        worker.wait_until(f"the table has {mark}", has_arrived, timeout=SECONDS_MAX, every=1)

    libs, converter = install.jars("debezium"), install.jars("avro-converter")
    port, sql = start_postgres(servers)
    sql("CREATE TABLE orders (id int PRIMARY KEY, amount numeric(10, 2), note text, day date);"
        "INSERT INTO orders (id) SELECT generate_series(-50, -1)")
    cluster = servers.cluster(BROKER_PROPERTIES | tiering.folder(servers))
    urls = ",".join(node.with_registry().registry for node in cluster.nodes.values())
    sites.create_topic(cluster.start(), TOPIC, 3, UPSERT | {
        "chronik.table.unwrap": "debezium", "chronik.table.interval.ms": 1000, "cleanup.policy": "compact"})
    catalog, duckdb, ids = Catalog.of(cluster.nodes[1]), Reader(servers, "DuckDB"), set()
    worker = start_worker(servers, cluster, f"{install.java_classes('AvroConverter', converter)}:{converter}/*",
                          {"plugin.path": libs.parent})
    put_connector(worker, "shop", {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
        "database.hostname": "127.0.0.1", "database.port": port, "database.user": "postgres",
        "database.dbname": "postgres", "topic.prefix": "shop", "key.converter": "AvroConverter",
        "key.converter.urls": urls, "value.converter": "AvroConverter", "value.converter.urls": urls})
    wait_marked("the snapshot")
    for round_ in range(ROUNDS):
        if round_ == ROUNDS // 2:
            sql("ALTER TABLE orders ADD COLUMN priority int")
        changes = statements(rng, ids, CHANGES // ROUNDS, round_ >= ROUNDS // 2)
        before = catalog.next_offsets(TOPIC)
        sql(f"BEGIN; {''.join(changes)} COMMIT;")
        worker.wait_until("the table grows", lambda: catalog.next_offsets(TOPIC) != before, timeout=SECONDS_MAX)
        cluster.nodes[round_ % 3 + 1].restart(rng.uniform(0, 2))
        client.wait_in_sync(cluster)
    wait_marked("the end")

    out = sql("\\pset tuples_only\n\\pset format unaligned\nSELECT json_agg(orders) FROM orders")
    wanted = json.loads(out[out.index("[{"):], parse_float=decimal.Decimal)
    found = duckdb(catalog, "rows", TOPIC, list(COLUMNS))
    assert_same(sorted(found, key=lambda row: row["id"]), sorted(
        ({name: None if row[name] is None else read(row[name]) for name, read in COLUMNS.items()} for row in wanted),
        key=lambda row: row["id"]))
    print(f"{len(found):,} rows after {sum(catalog.next_offsets(TOPIC)):,} offsets")
