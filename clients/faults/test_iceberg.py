"""Apache Iceberg's sink for Kafka Connect writes each record to a table once, while worker and brokers are killed.

The sink commits its consumer's offsets and the names of its data files in one transaction, through a control topic.
"""

import json
import time

import pytest

from faults.connect_worker import BROKER_PROPERTIES, SECONDS_MAX, put_connector, start_worker
from harness import client, install, proc
from harness.asserts import assert_same

# After a kill, the sink takes minutes to continue.
pytestmark = pytest.mark.long
ROUNDS, RECORDS_PER_ROUND = 3, 20_000


def rows(table):
    """Returns the row count of the table's latest snapshot, or 0 if there is none yet."""
    try:
        version = (table / "metadata/version-hint.text").read_text().strip()
        snapshots = json.loads((table / f"metadata/v{version}.metadata.json").read_text())["snapshots"]
        return int(snapshots[-1]["summary"]["total-records"])
    except (OSError, ValueError, LookupError):
        return 0


def test_each_record_becomes_one_row(servers, rng):
    libs, table, total = install.jars("iceberg-sink"), servers.directory / "db/numbers", ROUNDS * RECORDS_PER_ROUND
    cluster = servers.cluster(BROKER_PROPERTIES).start()
    topic = client.create_topic(cluster.bootstrap, "numbers", 4, 3)
    worker = start_worker(servers, cluster, libs=libs)
    config = {
        "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector", "tasks.max": "2", "topics": topic,
        "iceberg.tables": "db.numbers", "iceberg.tables.auto-create-enabled": "true", "iceberg.catalog.type": "hadoop",
        "iceberg.catalog.warehouse": f"file://{servers.directory}",
        "iceberg.control.topic": client.create_topic(cluster.bootstrap, "control", 1, 3),
        "iceberg.control.commit.interval-ms": "2000", "iceberg.control.commit.timeout-ms": "10000",
        # The sink uses new transactional ids in each run, so only a timeout ends the transactions of a killed one.
        "iceberg.kafka.transaction.timeout.ms": "10000",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false",
    }
    for first in range(0, total, RECORDS_PER_ROUND):
        client.produce(cluster.bootstrap, topic, ({"value": json.dumps({"id": number}), "partition": number % 4}
                                                  for number in range(first, first + RECORDS_PER_ROUND)))
        if first == 0:
            put_connector(worker, "numbers", config)
        else:
            time.sleep(rng.uniform(0, 3))
            worker.restart()
            cluster.crash_one(rng)
        wanted = min(rows(table) + 1, first + RECORDS_PER_ROUND)
        worker.wait_until("the table grows", lambda: rows(table) >= wanted, timeout=SECONDS_MAX, every=0.5)
    worker.wait_until("all records are rows", lambda: rows(table) >= total, timeout=SECONDS_MAX, every=0.5)
    worker.kill()
    lines = proc.run(install.java_with(libs, "Rows", table)).splitlines()
    assert_same(sorted(int(id_) for line in lines if line.startswith("ids:") for id_ in line.split()[1:]), range(total))
