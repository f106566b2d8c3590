"""Runs ClickHouse in this process: it sums the Avro orders of one topic by item, and writes the sums to another."""

import sys
import time

from chdb.session import Session

directory, bootstrap, registry, orders, sums, count = sys.argv[1:]
session = Session(directory)
for statement in [
    f"""CREATE TABLE source (item String, count Int32)
        ENGINE = Kafka('{bootstrap}', '{orders}', '{orders}', 'AvroConfluent')
        SETTINGS format_avro_schema_registry_url = '{registry}', kafka_flush_interval_ms = 500""",
    "CREATE TABLE orders (item String, count Int32) ENGINE = MergeTree ORDER BY item",
    "CREATE MATERIALIZED VIEW copy TO orders AS SELECT * FROM source",
    f"CREATE TABLE sink (item String, total Int64) ENGINE = Kafka('{bootstrap}', '{sums}', '{sums}', 'JSONEachRow')",
]:
    try:
        session.query(statement)
    except Exception as error:
        # See findings/chdb-kafka-table-error.sh.
        if "Shutdown was called" not in str(error):
            raise
while int(session.query("SELECT count() FROM orders", "CSV").bytes()) < int(count):
    time.sleep(0.2)
session.query("INSERT INTO sink SELECT item, toInt64(sum(count)) FROM orders GROUP BY item")
session.close()
