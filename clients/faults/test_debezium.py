"""Debezium copies a PostgreSQL table and each later change exactly once, while its worker and brokers are killed."""

import json
import os

import pytest

from faults.connect_worker import BROKER_PROPERTIES, SECONDS_MAX, put_connector, start_worker
from faults.postgres import start_postgres
from harness import client, install
from harness.asserts import assert_same

pytestmark = [pytest.mark.long, pytest.mark.root]
ROWS_PER_ROUND = 2000
TOPIC = "shop.public.orders"


def test_each_row_and_change_is_copied_once(servers, rng):
    def changes():
        events = (json.loads(message.value()) for message in client.read_committed(cluster.bootstrap, TOPIC))
        return [(event["op"], (event["after"] or event["before"])["id"]) for event in events]

    def change(operation, statement, ids):
        """Runs the statement for each id, in transactions of their own."""
        sql("SET synchronous_commit = off;" + "".join(statement.format(id_) for id_ in ids))
        expected.extend((operation, id_) for id_ in ids)

    def wait_copied():
        worker.wait_until("all changes are copied", lambda: expected[-1] in changes(), timeout=SECONDS_MAX, every=1)

    libs, expected = install.jars("debezium"), []
    port, sql = start_postgres(servers)
    sql("CREATE TABLE orders (id int PRIMARY KEY, amount numeric(10, 2))")
    change("r", "INSERT INTO orders VALUES ({}, 12.34);", range(ROWS_PER_ROUND))
    cluster = servers.cluster(BROKER_PROPERTIES).start()
    worker = start_worker(servers, cluster, settings={"plugin.path": libs.parent})
    put_connector(worker, "shop", {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "exactly.once.support": "required",
        "plugin.name": "pgoutput", "database.hostname": "127.0.0.1", "database.port": port, "topic.prefix": "shop",
        "database.user": "postgres", "database.dbname": "postgres", "tombstones.on.delete": "false",
        "topic.creation.default.partitions": 1, "topic.creation.default.replication.factor": 3,
        "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false"})
    # A snapshot that is interrupted begins again, so nothing is killed before a later change has been copied.
    wait_copied()
    change("u", "UPDATE orders SET amount = 56.78 WHERE id = {};", range(100))
    change("d", "DELETE FROM orders WHERE id = {};", range(100))
    wait_copied()
    for round_ in range(1, 1 + int(os.environ.get("CHRONIK_KILLS", 5))):
        first = round_ * ROWS_PER_ROUND
        change("c", "INSERT INTO orders VALUES ({}, 1);", range(first, first + ROWS_PER_ROUND))
        worker.restart()
        cluster.crash_one(rng)
        wait_copied()
    assert_same(changes(), expected)
