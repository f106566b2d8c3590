"""The applications that run for the whole soak.

Retention deletes records after minutes, so each application checks them as they arrive. It raises from `check` as soon
as one is lost, repeated or overdue, and its `verify` waits for the last ones and returns how many it has checked.
"""

import collections
import contextlib
import itertools
import subprocess
import time
from hashlib import shake_128

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

from harness import client, install, load, proc, registry, shares
from harness.load import PARTITIONS
from harness.options import options
from harness.workers import FATES
from soak.site import ADMIN, RETENTION_MS, TABLE, TIERED

KEYS = 100 * PARTITIONS
OVERDUE_SECONDS = 120
# The lag lets a consumer at the end of the log see every record.
COMPACTED = {"cleanup.policy": "compact", "min.compaction.lag.ms": 60_000}
TOPICS = {
    "events": {}, "archive": TIERED, "ledger": COMPACTED | TIERED, "jobs": {}, "dlq.jobs": shares.TAKES_DEAD_LETTERS,
    "orders": TABLE | {"chronik.table": "append", "chronik.table.retention.ms": RETENTION_MS,
                       "chronik.value.validation": "payload"},
    "stock": COMPACTED | TABLE | {"chronik.table": "upsert"},
    "mails": {}, "mails.later": {"chronik.schedule.target": "mails"}, "receipts": {},
}
QUEUE = {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": 4, "chronik.share.order": "key",
         "chronik.share.retry.backoff.ms": 500, "share.record.lock.duration.ms": 15_000,
         shares.DEAD_LETTER_TOPIC: "dlq.jobs", shares.COPY: "true"}


def start(site):
    """Returns the running applications by name."""
    site.apply(topics=[{"name": name, "partitions": PARTITIONS, "config": config} for name, config in TOPICS.items()],
               queues=[{"name": "workers", "topics": ["jobs"], "config": QUEUE}],
               users=[{"name": "shop", "passwordFile": "password"}],
               quotas=[{"user": "shop", "limits": {"producer_byte_rate": "20MB"}}],
               acls=[{"user": "shop", "operations": ["all"], "resource": f"{kind}:events"}
                     for kind in ("topic", "group")])
    site.run(f"topic create copied -p {PARTITIONS} -b {site.source.bootstrap}")
    site.apply(mirrors=[{"name": "old", "source": site.source.bootstrap, "topics": ["copied"], "replicationFactor": 3}])
    http = registry.Registry(site.nodes[0].registry, ADMIN)
    [schema] = {http.register(f"{topic}-value", registry.ORDER) for topic in ("orders", "stock")}
    # These two never become smaller, so they would keep each of the short segments.
    for topic in ("_schemas", "__remote_log_metadata"):
        proc.eventually(lambda: site.run(f"topic alter {topic} --set segment.ms=7d"))

    def orders(topic, rate, codec, size=2):
        return Numbers(site, topic, rate, lambda n: registry.order(schema, shake_128(b"%d" % n).hexdigest(size), n),
                       {"compression.codec": codec})

    shop, source = site.login("shop"), {"bootstrap.servers": site.source.bootstrap}
    copied = Numbers(site, "copied", 100, config=source)
    # This topic fills most of the disks, so their use is only level while its writer keeps the rate. Python's work
    # is per record, so the records are few and large.
    events = Numbers(site, "events", 500, lambda n: b"%-2000d" % n, shop)
    return {
        "events": Tail(site, "events", events, shop),
        "archive": Tail(site, "archive", Numbers(site, "archive", 50)),
        "ledger": Tail(site, "ledger", orders("ledger", 50, "gzip")),
        # A merged file below 640 KiB would be merged with new rows again, and expire only with those.
        "orders": Tail(site, "orders", orders("orders", 100, "zstd", size=200)),
        "stock": Tail(site, "stock", orders("stock", 100, "lz4")),
        "mails": Tail(site, "mails", Numbers(site, "mails.later", 50, headers={"deliver-after": "15s"})),
        "copied": Tail(site, "copied", copied, {"group.protocol": "classic"}),
        "source": Tail(site, "copied", copied, source | {"group.id": "followed"}),
        "jobs": Queue(site), "words": Streams(site),
    }


def number(message):
    return int(dict(message.headers())["number"])


class Numbers(load.Writer):
    """Writes records whose header `number` counts from 0. The number decides the partition and the key."""

    def __init__(self, site, topic, rate, value=lambda n: b"%-500d" % n, config=None, headers=None):
        def record():
            return {"key": b"%d" % (self.sent % KEYS), "value": value(self.sent),
                    "headers": {"number": str(self.sent), **(headers or {})}}

        self.value = value
        super().__init__(site.servers, site.bootstrap, load.partitions(topic), rate=rate, record=record,
                         config=config or {})

    def step(self):
        super().step()
        self.stopping.wait(0.05 if self.rate >= 500 else 0.5)


class Application(load.Background):
    """Reads what `writer` writes. It has all numbers below `complete()`."""

    def __init__(self, site, writer):
        self.writer, self._due = writer, collections.deque()
        super().__init__(site.servers)

    def check(self):
        super().check()
        self.writer.check()
        self._due.append((time.monotonic() + OVERDUE_SECONDS, self.writer.sent))
        while self._due[0][0] < time.monotonic():
            assert self.complete() >= self._due.popleft()[1], f"{self.writer.partitions[0][0]}: a record is overdue"

    def verify(self):
        self.writer.stop()
        proc.wait_until(f"the last records of {self.writer.partitions[0][0]} arrive",
                        lambda: self.check() or self.complete() == self.writer.sent)
        self.stop()
        return self.complete()


class Tail(Application):
    """A member of a group, which must find each number at one offset, in order."""

    def __init__(self, site, topic, writer, config=None):
        self.next, self.offsets = list(range(PARTITIONS)), [-1] * PARTITIONS
        self.consumer = client.consumer(site.bootstrap, **{
            "group.id": topic, "group.protocol": "consumer", "auto.offset.reset": "earliest",
            "enable.auto.commit": True, "check.crcs": True, **(config or {})})
        self.consumer.subscribe([topic])
        super().__init__(site, writer)

    def step(self):
        for message in self.consumer.consume(2000, 0.5):
            assert message.error() is None, message.error()
            # After a rebalance, a member reads again from its last commit.
            if message.offset() > self.offsets[index := message.partition()]:
                expected = self.next[index], self.writer.value(self.next[index])
                assert (number(message), message.value()) == expected, f"{message.topic()}-{index}"
                self.next[index], self.offsets[index] = self.next[index] + PARTITIONS, message.offset()

    def complete(self):
        return min(self.next)

    def finish(self):
        self.consumer.close()


class Queue(Application):
    """One worker after another. Each job must be accepted, or become a dead letter."""

    def __init__(self, site):
        self.bootstrap, self.finished, self._complete = site.bootstrap, set(), 0
        self.letters = client.consumer(site.bootstrap, **{"group.id": "letters", "auto.offset.reset": "earliest"})
        self.letters.subscribe(["dlq.jobs"])
        super().__init__(site, Numbers(site, "jobs", 20))

    def step(self):
        with ShareConsumer({"bootstrap.servers": self.bootstrap, "group.id": "workers", "log_level": 0,
                            "share.acknowledgement.mode": "explicit"}) as worker:
            worker.subscribe(["jobs"])
            end = time.monotonic() + 40
            while time.monotonic() < end and not self.stopping.is_set():
                # A broker's restart shows as an error. One that lasts makes the jobs overdue.
                with contextlib.suppress(KafkaException):
                    self._work(worker)
                self.finished.update(int(letter.value()) for letter in self.letters.consume(1000, 0.05))

    def _work(self, worker):
        for job in worker.poll(0.5):
            fate = FATES[number(job) % len(FATES)]
            if fate == "retry":
                fate = "release" if job.delivery_count() == 1 else "accept"
            worker.acknowledge(job, AcknowledgeType[fate.upper()])
            if fate == "accept":
                self.finished.add(number(job))
        worker.commit_sync()

    def complete(self):
        self._complete = next(n for n in itertools.count(self._complete) if n not in self.finished)
        return self._complete

    def finish(self):
        self.letters.close()


class Streams:
    """`WordCount.java` in a streams group, with transactions. Its judge ends at the first wrong count."""

    def __init__(self, site):
        def launch(role, *arguments):
            command = install.java("WordCount", site.bootstrap, "words", role, *arguments)
            return site.servers.program(role, command, stdin=subprocess.PIPE)

        self.judge = launch("judge", options.seed, 2)
        self.judge.wait_for_output("topics are there")
        self.instance = launch("count", site.servers.directory / "state", "streams")

    def check(self):
        self.judge.assert_alive()
        self.instance.assert_alive()

    def verify(self):
        self.judge.process.communicate(b"enough\n", timeout=300)
        return int(self.judge.finish().splitlines()[-1].split()[0])
