"""Producers that number what they send, and the judgement of what has become of it.

Each record says who sent it, to which partition, and its number there. In the end, in every partition and for every producer: each acked
record is there exactly once, at the offset that was reported; what is there is in order; a record that was not acked is there once or not at all.
"""
import array
import pathlib
import struct
import subprocess
import time

from . import install, proc
from .checks import equal
from .client import read_messages

PARTITIONS = 4
OUTSTANDING_MAX = 8_000
UNKNOWN, UNACKED = -1, -2
# What is measured is the broker, not how long a client waits of its own accord.
SHORT_BACK_OFFS = {"reconnect.backoff.ms": 5, "reconnect.backoff.max.ms": 100,
                   "retry.backoff.ms": 10, "retry.backoff.max.ms": 200, "socket.timeout.ms": 10_000}


class Load:
    """An idempotent producer (librdkafka, acks=all), and what it knows of each record: the acked offset, acked at an unknown offset, or not
    acked. It sends as much as is taken, or `rate` records a second."""

    def __init__(self, bootstrap, topic, number, options=None, rate=None):
        from confluent_kafka import Producer

        self.topic, self.number = topic, number
        self.offsets = [array.array("q") for _ in range(PARTITIONS)]
        self.acked = self.refused = self.sent = 0
        self.rate = rate
        self.last_ack = self.due = time.monotonic()
        self.heard_of = [self.last_ack] * PARTITIONS
        self.errors = {}
        self.producer = Producer({
            "bootstrap.servers": bootstrap, "enable.idempotence": True, "acks": "all", "linger.ms": number * 3,
            "delivery.timeout.ms": 600_000, "log_level": 0, "error_cb": self._on_error,
            **(SHORT_BACK_OFFS if options is None else options),
        })

    def _on_error(self, error):
        if error.fatal():
            self.errors[str(error)] = self.errors.get(str(error), 0) + 1

    def _on_delivery(self, error, message):
        if error is not None:
            self.refused += 1
            self.errors[str(error)] = self.errors.get(str(error), 0) + 1
            return
        _, p, sequence = parse(message.value())
        self.offsets[p][sequence] = message.offset() if message.offset() is not None and message.offset() >= 0 else UNKNOWN
        self.acked += 1
        self.last_ack = self.heard_of[p] = time.monotonic()

    def feed(self):
        """Sends until enough records are on their way; serves the reports."""
        self.producer.poll(0)
        room = min(500, OUTSTANDING_MAX - (self.sent - self.acked - self.refused))
        if self.rate:
            # What was not sent in a second is not made up for.
            self.due = max(self.due, time.monotonic() - 1)
            room = min(room, int((time.monotonic() - self.due) * self.rate))
            self.due += room / self.rate
        for _ in range(room):
            p = self.sent % PARTITIONS
            value = b"%d %d %d " % (self.number, p, len(self.offsets[p]))
            self.producer.produce(self.topic, value.ljust(100, b"."), partition=p, on_delivery=self._on_delivery)
            self.offsets[p].append(UNACKED)
            self.sent += 1

    def settle(self):
        """Everything on its way is acked, and nothing was refused."""
        equal(self.producer.flush(120), 0, "records not settled")
        equal(self.errors, {}, "errors")


class JavaLoad:
    """Kafka's own idempotent producer (`Load.java`), `rate` records a second. It writes what it was told to a file, which is read on the
    way. `options` are the producer's."""

    ENTRY = struct.Struct(">iqq")

    def __init__(self, bootstrap, topic, number, partitions, rate, directory, options=None):
        self.number = number
        self.offsets = [array.array("q") for _ in range(partitions)]
        self.heard_of = [time.monotonic()] * partitions
        self.log = pathlib.Path(directory) / "java-producer.log"
        acks = pathlib.Path(directory) / "java-producer.acks"
        acks.touch()
        self._acks, self._rest = open(acks, "rb"), b""
        classes = install.java_program(pathlib.Path(__file__).with_name("Load.java"))
        more = [f"{key}={value}" for key, value in (options or {}).items()]
        with open(self.log, "wb") as log:
            self.process = proc.spawn(
                ["java", "-Xmx192m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{classes}:{install.kafka_home()}/libs/*",
                 "Load", bootstrap, number, topic, partitions, rate, acks, *more], stdin=subprocess.PIPE, stdout=log, stderr=log)

    @property
    def acked(self):
        return sum(map(len, self.offsets))

    def feed(self):
        """Takes what it was told since the last call, and returns that: partition, sequence number and offset of each record."""
        data = self._rest + self._acks.read()
        whole = len(data) // self.ENTRY.size * self.ENTRY.size
        told = list(self.ENTRY.iter_unpack(data[:whole]))
        self._rest = data[whole:]
        now = time.monotonic()
        for p, sequence, offset in told:
            # What was refused before it has no entry, and a batch that was sent again may be acknowledged after later ones.
            self.offsets[p].extend([UNACKED] * (sequence + 1 - len(self.offsets[p])))
            self.offsets[p][sequence] = offset
            self.heard_of[p] = now
        return told

    def settle(self):
        """Ends it, after everything on its way is acked and nothing was refused."""
        self.process.stdin.close()
        equal(self.process.wait(300), 0, f"the Java producer's exit code; it said {self.log.read_text()[-2000:]}")
        self.feed()

    def close(self):
        proc.kill_group(self.process)


def parse(value):
    """Producer, partition and sequence number of a record."""
    number, p, sequence = value.split(b" ", 3)[:3]
    return int(number), int(p), int(sequence)


def verify(ctx, bootstrap, topic, loads):
    """Reads the topic from its beginning, and raises if it does not hold what the producers were told. Returns the partitions' ends."""
    last = {(x.number, p): -1 for x in loads for p in range(PARTITIONS)}
    columns = {(x.number, p): x.offsets[p] for x in loads for p in range(PARTITIONS)}
    found = {key: bytearray(len(column)) for key, column in columns.items()}
    next_offset = [0] * PARTITIONS
    for message in read_messages(bootstrap, topic, timeout=300):
        number, p, sequence = parse(message.value())
        where = f"partition {p}, producer {number}, sequence {sequence}, offset {message.offset()}"
        equal((message.partition(), message.offset()), (p, next_offset[p]), f"{where}: place")
        next_offset[p] += 1
        assert not found[number, p][sequence], f"{where}: there twice"
        assert sequence > last[number, p], f"{where}: after {last[number, p]}"
        reported = columns[number, p][sequence]
        assert reported in (UNKNOWN, UNACKED, message.offset()), f"{where}: was reported at offset {reported}"
        found[number, p][sequence] = 1
        last[number, p] = sequence
    lost = [(number, p, s) for (number, p), there in found.items()
            for s, offset in enumerate(columns[number, p]) if offset != UNACKED and not there[s]]
    assert not lost, f"{len(lost)} acked records lost, first (producer, partition, sequence): {lost[:5]}"
    unacked = sum(1 for key, there in found.items() for s, o in enumerate(columns[key]) if o == UNACKED and there[s])
    ctx.check.note(f"{sum(next_offset):,} records in the log, {unacked:,} of them never acked")
    return next_offset
