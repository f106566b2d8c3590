"""ClickHouse's Kafka engine reads Avro records in a group, with their schema from the registry, and writes sums."""

import json
import sys

import pytest
from confluent_kafka import TopicPartition

from harness import client, install, proc
from harness.tools import chronik

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]
SCHEMA = {"type": "record", "name": "Order",
          "fields": [{"name": "item", "type": "string"}, {"name": "count", "type": "int"}]}
ITEMS, COUNT = ["tea", "coffee", "milk", "water"], 10_000


def test_orders_are_summed(servers):
    packages = install.clickhouse()
    broker = servers.broker().with_registry().start()
    orders, sums = (client.create_topic(broker.bootstrap, name, 3) for name in ("orders", "sums"))
    schema = servers.directory / "order.avsc"
    schema.write_text(json.dumps(SCHEMA))
    chronik("schema", "register", f"{orders}-value", schema, "-b", broker.bootstrap)
    lines = (json.dumps({"item": ITEMS[number % len(ITEMS)], "count": number}) for number in range(COUNT))
    chronik("produce", orders, "--value-schema", "latest", "-b", broker.bootstrap, stdin="\n".join(lines))

    proc.run([sys.executable, install.PROGRAMS / "python/clickhouse.py", servers.directory / "clickhouse",
              broker.bootstrap, broker.registry, orders, sums, COUNT], env={"PYTHONPATH": packages}, timeout=60)
    rows = [json.loads(message.value()) for message in client.read_messages(broker.bootstrap, sums)]
    assert sorted((row["item"], int(row["total"])) for row in rows) == sorted(
        (item, sum(range(at, COUNT, len(ITEMS)))) for at, item in enumerate(ITEMS))
    group = client.consumer(broker.bootstrap, **{"group.id": orders})
    committed = group.committed([TopicPartition(orders, index) for index in range(3)], proc.DEADLINE)
    assert sum(max(partition.offset, 0) for partition in committed) == COUNT
