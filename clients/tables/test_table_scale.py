"""What a commit costs does not follow the table's rows, days or snapshots.

With CHRONIK_BASELINE, a build of commit f142b7ee, which had no index of keys, is measured beside the one under test.
"""

import hashlib
import os
import pathlib
import statistics
import time

import pytest
from confluent_kafka import Producer

from harness import client, proc
from tables import tabling
from tables.tabling import APPEND, UPSERT, Catalog, Reader
from tiered import tiering

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]
KEYS, COMMITS, UPDATES = int(os.environ.get("CHRONIK_TABLE_KEYS", 20_000_000)), 12, 100


def key(number):
    return hashlib.md5(b"%d" % number).hexdigest()


def load(node, topic):
    """Writes all keys. A callback for each, as in `client.produce`, would take several times as long."""
    producer = Producer({"bootstrap.servers": node.bootstrap, "enable.idempotence": True, "linger.ms": 100,
                         "delivery.report.only.error": True})
    for first in range(0, KEYS, 50_000):
        for number in range(first, min(first + 50_000, KEYS)):
            producer.produce(topic, b"old", key(number))
        assert producer.flush(300) == 0


def usage(node):
    """Returns the bytes that a node has read from all files, the store's among them, and its CPU seconds."""
    return int(pathlib.Path(f"/proc/{node.pid}/io").read_text().split()[1]), proc.cpu_seconds(node.pid)


def measure(servers, rng, binary):
    """Returns the mean bytes and CPU seconds of a commit, and the most anonymous memory after one, in KiB."""
    def commit():
        numbers = rng.sample(range(KEYS), UPDATES)
        updated.update(numbers)
        before = usage(node)
        client.produce(node.bootstrap, topic, [{"key": key(one), "value": b"new"} for one in numbers],
                       **{"linger.ms": 1000})
        catalog.wait_current(node.bootstrap, topic, every=1, timeout=600)
        return *(now - then for now, then in zip(usage(node), before)), proc.memory_kib(node.pid, "RssAnon")

    node, updated = servers.broker(tiering.folder(servers, client.unique("bucket"))).with_registry(), set()
    node.binary = binary
    topic, catalog = client.create_topic(node.start().bootstrap, "keys"), Catalog.of(node)
    load(node, topic)
    _, start = usage(node)
    tabling.alter(node.bootstrap, topic, UPSERT | {"chronik.table.interval.ms": 1000})
    catalog.wait_current(node.bootstrap, topic, every=2, timeout=3600)
    # The merges that follow a backfill take turns with these.
    for _ in range(3):
        commit()
    backfill = usage(node)[1] - start
    node.stop()
    node.start()
    cold = commit()
    read, seconds, memory = zip(*(commit() for _ in range(COMMITS)))
    duckdb, summary = Reader(servers, "DuckDB"), catalog.summary(topic)
    assert duckdb(catalog, "count", topic) == KEYS
    assert len(duckdb(catalog, "positions", topic, [(("_kafka_offset",), ">=", KEYS)])) == len(updated)
    node.stop()
    cost = statistics.mean(read), statistics.mean(seconds), max(memory)
    print(f"{binary or 'under test'}: {KEYS:,} keys in {summary['total-data-files']} files of "
          f"{int(summary['total-files-size']):,} bytes, after {backfill:.0f} CPU s")
    for name, figures in (("the first commit after a start", cold), ("a later one", cost)):
        print("  {} reads {:,.0f} bytes in {:.2f} CPU s and {:,} KiB".format(name, *figures), flush=True)
    return cost


@pytest.mark.benchmark
def test_a_few_updates_of_many_keys(servers, rng):
    read, seconds, memory = measure(servers, rng, None)
    assert read < UPDATES * 20_000
    if baseline := os.environ.get("CHRONIK_BASELINE"):
        former_read, former_seconds, former_memory = measure(servers, rng, baseline)
        assert read <= former_read / 10 and seconds <= former_seconds / 5 and memory <= former_memory


def test_a_backfill_in_random_order_writes_a_file_for_each_day(servers, rng):
    node = servers.broker(tiering.folder(servers)).with_registry().start()
    topic, catalog = client.create_topic(node.bootstrap, "days", config={"retention.ms": -1}), Catalog.of(node)
    days, now = [rng.randrange(1500) for _ in range(5000)], int(time.time() * 1000)
    client.produce(node.bootstrap, topic, ({"value": b"x", "timestamp": now - day * 86_400_000} for day in days))
    tabling.alter(node.bootstrap, topic, APPEND | {"chronik.table.maintenance": "false"})
    catalog.wait_current(node.bootstrap, topic, timeout=300)
    assert int(catalog.summary(topic)["total-data-files"]) == len(set(days))


def test_metadata_does_not_grow_with_the_snapshots(servers):
    node = servers.broker(tiering.folder(servers)).with_registry().start()
    topic, catalog = client.create_topic(node.bootstrap, "often", config=APPEND), Catalog.of(node)
    for number in range(100):
        client.produce(node.bootstrap, topic, [{"value": b"x"}])
        catalog.wait_current(node.bootstrap, topic)
        if number == 70:
            node.restart()
    numbers = [snapshot["sequence-number"] for snapshot in catalog.metadata(topic)["snapshots"]]
    assert len(numbers) >= 100 and numbers == list(range(1, len(numbers) + 1))
    assert Reader(servers, "DuckDB")(catalog, "count", topic) == 100
    node.stop()
    assert max(path.stat().st_size for path in servers.directory.glob("bucket/**/*.metadata.json")) < 32_000
