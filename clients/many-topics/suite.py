"""Thousands of topics are created and, in one request, deleted on three nodes, while a producer writes to another topic: how long each
takes, how long the producer waits at most, and whether the controller keeps its lead. Compared with Apache Kafka, in full.
"""
import threading
import time

from harness.checks import equal

NEEDS = ("kafka", "python")
PARTITIONS = 3
AT_ONCE = 500
SECONDS_MAX = 600
PROPERTIES = {"min.insync.replicas": "2", "auto.create.topics.enable": "false"}


def run(ctx):
    if ctx.quick or ctx.kind != "chronik":
        measure(ctx, ctx.kind, 200 if ctx.quick else 2000)
        return
    for kind in ("chronik", "kafka"):
        for count in (2000, 10_000):
            measure(ctx, kind, count)


def measure(ctx, kind, count):
    from confluent_kafka.admin import AdminClient

    # On two cores Kafka had not taken a record for each of 6,000 partitions after six minutes.
    is_written = ctx.quick or kind == "chronik"
    cluster = ctx.own_cluster(kinds=dict.fromkeys((1, 2, 3), kind), properties=PROPERTIES).start()
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    create(admin, ["other"])
    names = [f"topic-{number}" for number in range(count)]
    writer = Writer(cluster.bootstrap, "other")
    try:
        with ctx.check(f"{kind}: {count} topics of {PARTITIONS} partitions on three nodes are created" + ", and each is written to" * is_written):
            began = time.monotonic()
            for at in range(0, count, AT_ONCE):
                create(admin, names[at:at + AT_ONCE])
            ctx.check.note(f"created in {time.monotonic() - began:.1f} s, a producer waits {writer.longest() * 1000:.0f} ms")
            if is_written:
                began = time.monotonic()
                fill(cluster.bootstrap, names)
                ctx.check.note(f"a record in each partition after {time.monotonic() - began:.1f} s")
        writer.longest()
        with ctx.check(f"{kind}: they are deleted in one request; others are served, and the controller stays"):
            leader, began = cluster.leader(), time.monotonic()
            for future in admin.delete_topics(names, operation_timeout=SECONDS_MAX, request_timeout=SECONDS_MAX).values():
                future.result(SECONDS_MAX)
            took = time.monotonic() - began
            # What follows from it goes on after the answer.
            time.sleep(min(took, 15) + 1)
            waited = writer.longest()
            ctx.check.note(f"deleted in {took:.1f} s, a producer waits {waited * 1000:.0f} ms")
            if kind == "chronik":
                equal(cluster.leader(), leader, "the active controller")
                assert waited < 0.5 or ctx.quick, f"a producer waited {waited:.2f} s"
    finally:
        writer.close()
        cluster.close(ctx.keep)


def create(admin, names):
    from confluent_kafka.admin import NewTopic

    topics = [NewTopic(name, PARTITIONS, 3) for name in names]
    for future in admin.create_topics(topics, operation_timeout=SECONDS_MAX, request_timeout=SECONDS_MAX).values():
        future.result(SECONDS_MAX)


def fill(bootstrap, names):
    from confluent_kafka import Producer

    producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "log_level": 0, "message.timeout.ms": SECONDS_MAX * 1000})
    for name in names:
        for partition in range(PARTITIONS):
            producer.produce(name, b"x" * 100, partition=partition)
        producer.poll(0)
    equal(producer.flush(SECONDS_MAX), 0, "records not settled")


class Writer:
    """Writes to one topic, and knows the longest time in which nothing was acknowledged."""

    def __init__(self, bootstrap, topic):
        from confluent_kafka import Producer

        self._producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "enable.idempotence": True, "linger.ms": 5, "log_level": 0})
        self._topic, self._ended = topic, threading.Event()
        self._last, self._longest = time.monotonic(), 0.0
        self._thread = threading.Thread(target=self._write)
        self._thread.start()

    def _write(self):
        while not self._ended.is_set():
            self._producer.produce(self._topic, b"x" * 200, on_delivery=self._acknowledged)
            self._producer.poll(0.005)
        self._producer.flush(60)

    def _acknowledged(self, error, _):
        assert error is None, error
        now = time.monotonic()
        self._longest, self._last = max(self._longest, now - self._last), now

    def longest(self):
        """In seconds, since this was asked last."""
        longest, self._longest = max(self._longest, time.monotonic() - self._last), 0.0
        return longest

    def close(self):
        self._ended.set()
        self._thread.join()
