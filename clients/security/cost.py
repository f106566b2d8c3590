"""What encryption costs, and whom a quota holds back: MB/s and MB for each CPU second of the broker, without and with TLS; then the
latencies of a client above its quota and of another client. Compared with Apache Kafka unless `--broker` names one broker.

The figures are notes, not verdicts; a check fails when something does not work at all.
"""
import collections
import os
import statistics
import threading
import time

from harness import install, proc
from harness.checks import Skip, contains, equal
from harness.client import create_topic
from harness.tools import Tools

NEEDS = ("kafka", "python", "rdkafka_performance")
STORES = install.ROOT / "crates/security/tests/fixtures"
RECORDS = 2_000_000
RECORD_BYTES = 1024
READ_TIMES = 10
SEGMENT_BYTES = 64 << 20
TURNS = 3


def run(ctx):
    if ctx.quick:
        raise Skip("a measurement: in full only")
    if ctx.kind == "remote":
        raise Skip("this suite measures a broker of its own")
    ctx.check.note(f"load of this machine before: {os.getloadavg()[0]:.1f} on {os.cpu_count()} processors")
    peers = {kind: start(ctx, kind) for kind in dict.fromkeys((ctx.kind, "kafka"))}
    figures = collections.defaultdict(list)
    # A JVM is slow at first: the first turn does not count.
    for turn in range(TURNS + 1):
        for name, (broker, secure) in peers.items():
            with ctx.check(f"{name}, turn {turn} with TLS: {RECORDS} records written and read"):
                figures[name].append(move(ctx, broker, secure, {"security.protocol": "SSL", "ssl.ca.location": STORES / "ca.pem"}))
    for name, (broker, _) in peers.items():
        with ctx.check(f"{name} without TLS"):
            move(ctx, broker, broker.bootstrap, {})
        with ctx.check(f"{name}: a client above its quota, and another client"):
            throttle(ctx, broker)
        broker.stop()
    medians = {name: [statistics.median(column) for column in zip(*turns[1:])] for name, turns in figures.items()}
    for name, own in medians.items():
        ratios = (f"{what} {ours:.0f} ({ours / theirs:.2f}x)" for what, ours, theirs in zip(("written", "read", "both"), own, medians["kafka"]))
        ctx.check.note(f"{name} with TLS, median MB for each CPU second: {', '.join(ratios)}")


def start(ctx, kind):
    """The broker, and the address of its listener with TLS."""
    ports = proc.free_ports(3)
    listeners = f"PLAINTEXT://127.0.0.1:{ports[0]},SECURE://127.0.0.1:{ports[2]}"
    broker = ctx.broker_of(kind, ports=ports[:2], properties={
        "listeners": f"{listeners},CONTROLLER://127.0.0.1:{ports[1]}", "advertised.listeners": listeners,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SSL",
        "inter.broker.listener.name": "PLAINTEXT",
        "ssl.keystore.location": STORES / "openssl.p12", "ssl.keystore.password": "secret",
        "log.retention.check.interval.ms": "500", "log.segment.delete.delay.ms": "0",
    }).start()
    return broker, f"127.0.0.1:{ports[2]}"


def move(ctx, broker, bootstrap, options):
    """What is written soon makes room again, and what is read is read several times: on a virtual machine a page that the host has yet to
    give costs more than anything that is done with it."""
    options = [word for key, value in options.items() for word in ("-X", f"{key}={value}")]
    topic = ctx.topic("cost")
    create_topic(broker.bootstrap, topic, **{"segment.bytes": str(SEGMENT_BYTES), "retention.bytes": str(SEGMENT_BYTES)})
    with Figure(ctx, broker, "written", RECORDS) as written:
        performance(bootstrap, topic, "-P", "-s", RECORD_BYTES, "-a", "-1", "-c", RECORDS, "-X", "linger.ms=20", *options)
    few = ctx.topic("cost")
    create_topic(broker.bootstrap, few)
    performance(broker.bootstrap, few, "-P", "-s", RECORD_BYTES, "-a", "-1", "-c", RECORDS // READ_TIMES)
    with Figure(ctx, broker, "read", RECORDS) as read:
        for _ in range(READ_TIMES):
            performance(bootstrap, few, "-C", "-o", "beginning", "-c", RECORDS // READ_TIMES, "-X", "fetch.queue.backoff.ms=1", *options)
    return written.per_cpu_second, read.per_cpu_second, statistics.harmonic_mean((written.per_cpu_second, read.per_cpu_second))


def performance(bootstrap, topic, *arguments):
    command = [install.rdkafka_performance(), *arguments, "-b", bootstrap, "-t", topic, "-p", "0", "-q"]
    contains(proc.run(command, timeout=600), "delivered" if "-P" in arguments else "consumed")


class Figure:
    """Notes what the broker did in a time, and spent on it."""

    def __init__(self, ctx, broker, what, records):
        self._ctx, self._pid, self._what, self._megabytes = ctx, broker.pid, what, records * RECORD_BYTES / 1e6

    def __enter__(self):
        self._began, self._before = time.monotonic(), proc.cpu_seconds(self._pid)
        return self

    def __exit__(self, failed, *_):
        if failed is None:
            spent, took = proc.cpu_seconds(self._pid) - self._before, time.monotonic() - self._began
            self.per_cpu_second = self._megabytes / spent
            self._ctx.check.note(f"{self._what}: {self._megabytes / took:.0f} MB/s, {self._megabytes / spent:.0f} MB for each CPU second")


def throttle(ctx, broker):
    """One client sends twice as much as its quota allows."""
    Tools(broker.bootstrap)("configs", "--alter", "--entity-type", "clients", "--entity-name", "greedy",
                            "--add-config", "producer_byte_rate=1000000")
    topics = [ctx.topic("quota") for _ in range(2)]
    for topic in topics:
        create_topic(broker.bootstrap, topic)
    note(ctx, "the neighbour alone", latencies(broker, topics[0], "modest", 100, 0.01))
    greedy = []
    other = threading.Thread(target=lambda: greedy.extend(latencies(broker, topics[1], "greedy", 50_000, 0.025)))
    other.start()
    note(ctx, "the other client meanwhile", latencies(broker, topics[0], "modest", 100, 0.01))
    other.join()
    note(ctx, "the client that sends 2 MB/s and may write 1", greedy)


def latencies(broker, topic, client, size, pause, seconds=10):
    """Milliseconds until each record was acknowledged, in order of length."""
    from confluent_kafka import Producer

    producer = Producer({"bootstrap.servers": broker.bootstrap, "client.id": client, "linger.ms": 0, "acks": "all"})
    found, end = [], time.monotonic() + seconds
    while (sent := time.monotonic()) < end:
        producer.produce(topic, b"x" * size, on_delivery=lambda error, _, sent=sent: found.append(
            (time.monotonic() - sent) * 1000 if error is None else None))
        while (left := sent + pause - time.monotonic()) > 0:
            producer.poll(left)
    equal(producer.flush(60), 0, "left in the queue")
    assert None not in found, "records were refused"
    return sorted(found)


def note(ctx, who, found):
    ctx.check.note(f"{who}: {found[len(found) // 2]:.1f} ms, one in a hundred above {found[len(found) * 99 // 100]:.1f} ms")
