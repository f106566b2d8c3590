"""Who writes and reads while the cluster changes hands, next to the idempotent producers of the harness.

Each client has `heard_of`, when something was last heard of each partition, or of any; `feed`, which is called all the time; and an end.
"""
import json
import os
import random
import time

from harness import install, proc
from harness.checks import equal
from harness.client import read_topic
from harness.compacted import HEADERS, Last, judge
from harness.load import SHORT_BACK_OFFS

JAVA = {"KAFKA_HEAP_OPTS": "-Xmx256m", "KAFKA_JVM_PERFORMANCE_OPTS": "-XX:+UseSerialGC -XX:TieredStopAtLevel=1"}


class Keyed:
    """Writes to few keys of a compacted topic of one partition, now and then a tombstone."""

    PER_SECOND, KEYS = 1_000, 100

    def __init__(self, bootstrap, topic, seed):
        from confluent_kafka import Producer

        self.topic, self.dice, self.last, self.end = topic, random.Random(seed), Last(), 0
        self.due, self.heard_of = time.monotonic(), [time.monotonic()]
        self.producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0, "delivery.timeout.ms": 600_000,
                                  "linger.ms": 20, **SHORT_BACK_OFFS})

    def feed(self):
        self.producer.poll(0)
        now = time.monotonic()
        self.due = max(self.due, now - 1)
        while self.due < now:
            self.due += 1 / self.PER_SECOND
            value = None if self.dice.random() < 0.05 else self.dice.randbytes(1500)
            self.producer.produce(self.topic, value, b"%d" % self.dice.randrange(self.KEYS), partition=0, headers=HEADERS, on_delivery=self.on_delivery)

    def on_delivery(self, error, message):
        self.last(error, message)
        self.end, self.heard_of = message.offset() + 1, [time.monotonic()]

    def settle(self):
        equal(self.producer.flush(120), 0, "records not settled")

    def close(self):
        pass

    def judge(self, bootstrap):
        """Raises if not every key has its last value. Returns how many records are left."""
        found = read_topic(bootstrap, self.topic).get(0, [])
        judge(found, self.last)
        return len(found)


class Reader:
    """A member of a group that commits as it reads. It may read a record again; it must not skip one."""

    def __init__(self, topic, partitions):
        self.topic, self.count, self.again, self.next = topic, 0, 0, [0] * partitions
        self.heard_of = [time.monotonic()]

    def take(self, p, first, count):
        """It got `count` records from `first` on."""
        assert first <= self.next[p], f"partition {p}: {first} came, {self.next[p]} was next"
        self.count += count
        self.again += min(count, self.next[p] - first)
        self.next[p], self.heard_of = max(self.next[p], first + count), [time.monotonic()]

    def finish(self, ends):
        """Reads on to these ends."""
        deadline = time.monotonic() + 180
        while any(at < end for at, end in zip(self.next, ends)):
            assert time.monotonic() < deadline, f"read up to {self.next}, the ends are {ends}"
            self.feed()
            time.sleep(0.001)


class LibrdkafkaReader(Reader):
    def __init__(self, bootstrap, topic, partitions, protocol, options=None):
        from confluent_kafka import Consumer

        super().__init__(topic, partitions)
        self.consumer = Consumer({
            "bootstrap.servers": bootstrap, "group.id": f"{topic}-{protocol}", "group.protocol": protocol,
            "auto.offset.reset": "earliest", "auto.commit.interval.ms": 500, "log_level": 0, **SHORT_BACK_OFFS, **(options or {}),
        })
        self.consumer.subscribe([topic])

    def feed(self):
        for message in self.consumer.consume(1000, 0):
            assert message.error() is None, message.error()
            self.take(message.partition(), message.offset(), 1)

    def close(self):
        self.consumer.close()


class JavaReader(Reader):
    """Kafka's own consumer, by its tool for system tests: it tells what it got with each poll, and commits that."""

    def __init__(self, bootstrap, topic, partitions, protocol, directory, options=None):
        super().__init__(topic, partitions)
        config = directory / f"java-{protocol}.properties"
        config.write_text("".join(f"{key}={value}\n" for key, value in {"max.poll.records": 10_000, **(options or {})}.items()))
        command = [install.kafka_home() / "bin/kafka-verifiable-consumer.sh", "--bootstrap-server", bootstrap, "--topic", topic, "--group-id",
                   f"{topic}-java-{protocol}", "--group-protocol", protocol.upper(), "--command-config", config]
        self.lines = proc.Lines(command, config.with_suffix(".log"), env={**os.environ, **JAVA})

    def feed(self):
        for line in self.lines.new():
            event = json.loads(line) if line.startswith("{") else {}
            if event.get("name") == "records_consumed":
                for got in event["partitions"]:
                    equal(got["maxOffset"] - got["minOffset"] + 1, got["count"], f"records from {got['minOffset']} to {got['maxOffset']}")
                    self.take(got["partition"], got["minOffset"], got["count"])
        assert self.lines.process.poll() is None, f"the Java consumer ended: {self.lines.tail()}"

    def close(self):
        proc.kill_group(self.lines.process)
