"""What a table costs beside Iceberg's sink for Kafka Connect, how fresh it is, and what a backfill does to a producer.

Both convert a backlog of CHRONIK_TABLE_ROWS records to warm up, and are measured over a second one. The table's cost is
what the broker then takes more than before. The sink's is its worker's alone, without the broker that serves it.
"""

import json
import os
import random
import statistics
import struct
import sys
import time

import pytest

from harness import client, install, proc
from harness.brokers import write_properties
from harness.registry import Registry, framed, long
from tables import cases, tabling
from tables.tabling import APPEND, Catalog, Reader
from tiered import tiering

pytestmark = [pytest.mark.long, pytest.mark.chronik_only, pytest.mark.benchmark]
ROWS = int(os.environ.get("CHRONIK_TABLE_ROWS", 1_000_000))
SCHEMA = json.dumps(cases.record("Request", id="long", time="long", user="string", country="string", url="string",
                                 agent="string", status="long", bytes="long", seconds="double", trace="string"))
ENCODERS = {int: long, float: struct.Struct("<d").pack, str: lambda text: long(len(text)) + text.encode()}
# The options of Kafka's own start script.
SHIPPED_JVM = ("-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35")
# Computes and pauses as a conversion does between its fetches.
BUSY = """
import time
while True:
    end = time.monotonic() + 0.02
    while time.monotonic() < end:
        pass
    time.sleep(0.001)
"""


def requests(schema_id, first):
    """Yields web requests of about 190 bytes, the same ones in every run."""
    rng = random.Random(first)
    for number in range(first, first + ROWS):
        bits = rng.getrandbits(64)
        row = (number, 1_767_225_600_000 + number, f"user-{bits % 100_000}", ("DE", "US", "FR", "JP", "BR")[bits % 5],
               f"https://shop.example/products/{(bits >> 17) % 5000}?page={(bits >> 30) % 20}",
               f"Mozilla/5.0 (X11; Linux x86_64) Example/{(bits >> 35) % 40}.0 (like another browser)",
               500 if bits % 97 == 0 else 200, (bits >> 41) % 50_000, (bits >> 53) / 1000,
               f"{rng.getrandbits(128):032x}")
        yield {"value": framed(schema_id, b"".join([ENCODERS[type(one)](one) for one in row]))}


def fill(node, topic, first):
    schema_id = Registry(node.registry).register("requests-value", SCHEMA)
    client.produce(node.bootstrap, topic, requests(schema_id, first), **{"linger.ms": 100})


def start_sink(servers, node, topic):
    """The sink's release does not start on Connect 4.4.0, so its jars include an older one."""
    libs, [port] = install.jars("iceberg-sink"), proc.free_ports(1)
    worker = {"bootstrap.servers": node.bootstrap, "listeners": f"http://127.0.0.1:{port}",
              # A task without records takes part in a commit only when this wakes it.
              "offset.flush.interval.ms": 2000,
              "plugin.discovery": "service_load", "offset.storage.file.filename": servers.directory / "offsets",
              **dict.fromkeys(["key.converter", "value.converter"], "org.apache.kafka.connect.storage.StringConverter")}
    sink = {"name": "sink", "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector", "tasks.max": 1,
            "topics": topic, "iceberg.tables": "db.requests", "iceberg.tables.auto-create-enabled": "true",
            "iceberg.catalog.type": "hadoop", "iceberg.catalog.warehouse": f"file://{servers.directory}",
            "iceberg.control.topic": client.create_topic(node.bootstrap, "control"),
            "iceberg.control.commit.interval-ms": 10_000, "iceberg.kafka.bootstrap.servers": node.bootstrap,
            "iceberg.kafka.auto.offset.reset": "earliest", "value.converter": "FixedAvro",
            "value.converter.schema": SCHEMA}
    path = [install.java_classes("FixedAvro", libs), f"{libs}/*", *(install.kafka_home() / "libs").glob("log4j-*.jar")]
    return servers.program("sink", [
        "java", *SHIPPED_JVM, "-Dlog4j2.level=WARN", "-cp", ":".join(map(str, path)),
        "org.apache.kafka.connect.cli.ConnectStandalone",
        *(write_properties(servers.directory / name, it) for name, it in (("worker", worker), ("connector", sink)))])


def sink_summary(servers, count):
    """Returns the summary of the sink's last snapshot, if that has `count` rows."""
    folder = servers.directory / "db/requests/metadata"
    try:
        version = (folder / "version-hint.text").read_text().strip()
        summary = json.loads((folder / f"v{version}.metadata.json").read_text())["snapshots"][-1]["summary"]
    except (OSError, ValueError, LookupError):
        return None
    return summary if int(summary["total-records"]) == count else None


def test_beside_the_connect_sink(servers):
    def convert(count):
        """Returns the broker's CPU seconds for the records that the table lacks."""
        before = proc.cpu_seconds(node.pid)
        tabling.alter(node.bootstrap, topic, APPEND | {"chronik.table.interval.ms": 10_000})
        catalog.wait_current(node.bootstrap, topic, every=0.2)
        seconds = proc.cpu_seconds(node.pid) - before
        assert int(catalog.summary(topic)["total-records"]) == count
        tabling.alter(node.bootstrap, topic, {"chronik.table": "off"})
        return seconds

    node = servers.broker(tiering.folder(servers)).with_registry().start()
    topic, catalog = client.create_topic(node.bootstrap, "requests"), Catalog.of(node)
    fill(node, topic, 0)
    without = proc.memory_kib(node.pid)
    convert(ROWS)
    sink = start_sink(servers, node, topic)
    sink.wait_until("the sink is warm", lambda: sink_summary(servers, ROWS), timeout=600, every=0.5)
    warm = proc.cpu_seconds(sink.process.pid)
    fill(node, topic, ROWS)
    summary = sink.wait_until("the sink is done", lambda: sink_summary(servers, 2 * ROWS), timeout=600, every=0.2)
    theirs = proc.cpu_seconds(sink.process.pid) - warm, proc.memory_kib(sink.process.pid, "VmHWM"), summary
    sink.kill()
    ours = convert(2 * ROWS), proc.memory_kib(node.pid, "VmHWM") - without, catalog.summary(topic)
    for name, (seconds, kib, summary) in (("the sink", theirs), ("the table", ours)):
        print(f"\n{name}: {seconds / ROWS * 1e6:.1f} CPU seconds for a million rows, {kib >> 10} MiB, "
              f"{int(summary['total-files-size']) / ROWS / 2:.1f} bytes a row")
    assert ours[0] <= theirs[0] / 3 and ours[1] <= theirs[1] / 10
    assert int(ours[2]["total-files-size"]) <= int(theirs[2]["total-files-size"])


def test_a_record_can_be_queried_within_two_intervals(servers):
    node, duckdb = servers.broker(tiering.folder(servers)).with_registry().start(), Reader(servers, "DuckDB")
    topic = client.create_topic(node.bootstrap, "fresh", config=APPEND | {"chronik.table.interval.ms": 5000})
    (catalog := Catalog.of(node)).load(topic)
    assert duckdb(catalog, "count", topic) == 0
    # From the second on, each record is written just after a commit, which is the worst moment.
    for count in range(1, 4):
        began = time.monotonic()
        client.produce(node.bootstrap, topic, [{"value": "tea"}])
        proc.wait_until("DuckDB has the record", lambda: len(duckdb(catalog, "rows", topic)) == count, every=0.2)
        print(f"\nqueried after {(seconds := time.monotonic() - began):.1f} s")
        assert seconds < 10


def test_a_producer_of_another_topic_keeps_its_latency_during_a_backfill(servers):
    """A process that never talks to the broker shows what the machine's scheduler adds to any such work."""
    def start_producer(seconds):
        command = [install.paced(), node.bootstrap, hot, 100, 500, int(500 * seconds), "all"]
        return servers.program(client.unique("paced"), command)

    def p99_ms(producer):
        return statistics.quantiles(map(int, producer.finish().split()), n=100)[-1] / 1000

    def backfill():
        """Fills a new table, and returns how long that took."""
        began = time.monotonic()
        tabling.alter(node.bootstrap, topic, APPEND)
        Catalog.of(node).wait_current(node.bootstrap, topic, every=0.2)
        return time.monotonic() - began

    def drop():
        tabling.alter(node.bootstrap, topic, {"chronik.table": "off"})
        tiering.commands(node)(f"table drop {topic} --yes")

    node = servers.broker(tiering.folder(servers)).with_registry().start()
    topic, hot = (client.create_topic(node.bootstrap, name) for name in ("requests", "hot"))
    fill(node, topic, 0)
    seconds, alone, floor, beside = backfill(), [], [], []
    for _ in range(5):
        drop()
        os.sync()
        alone.append(p99_ms(start_producer(seconds)))
        busy = servers.program(client.unique("busy"), ["nice", "-n", 15, sys.executable, "-c", BUSY])
        floor.append(p99_ms(start_producer(seconds)))
        busy.kill()
        producer = start_producer(seconds)
        backfill()
        beside.append(p99_ms(producer))
    alone, floor, beside = map(statistics.median, (alone, floor, beside))
    print(f"\na producer's p99: {alone:.1f} ms alone, {floor:.1f} ms beside another busy process, "
          f"{beside:.1f} ms during backfills of {seconds:.1f} s")
    assert beside <= 2 * max(alone, floor)
