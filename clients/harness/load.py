"""Clients that run in the background while a test injects faults, and the check of what they wrote.

`Writer` is the one load generator. Each record carries its writer's number, its partition and its sequence number
there, so `verify` can tell whether an acknowledged record was lost, duplicated, moved or reordered.
"""

import array
import collections
import functools
import struct
import subprocess
import sys
import threading
import time

from confluent_kafka import Producer

from . import install, proc
from .client import read_messages, unique
from .options import sized

PARTITIONS = 4
# In place of an offset: acknowledged without one (a duplicate that the broker recognized), or not acknowledged.
UNKNOWN, UNACKED = -1, -2
# With these, a pause that a client sees is the cluster's and not the client's own back-off.
SHORT_BACKOFFS = {"reconnect.backoff.ms": 5, "reconnect.backoff.max.ms": 100, "retry.backoff.ms": 10,
                  "retry.backoff.max.ms": 200, "socket.timeout.ms": 10_000}


class Background(threading.Thread):
    """A client that calls `step` on its own thread until it is stopped, and then `finish`.

    It tracks progress by key, usually by partition. An exception in the thread is raised by `check` and `stop`.
    """

    def __init__(self, servers, keys=(None,)):
        super().__init__(daemon=True)
        self.stopping, self.aborted, self.failure = threading.Event(), False, None
        self.last_progress = dict.fromkeys(keys, time.monotonic())
        self.gaps = dict.fromkeys(keys, 0.0)
        servers.defer(self.abort)
        self.start()

    def run(self):
        try:
            while not self.stopping.is_set():
                self.step()
            self.finish()
        except Exception as error:
            self.failure = error

    def finish(self):
        pass

    def progressed(self, key=None, at=None):
        at = at or time.monotonic()
        self.gaps[key] = max(self.gaps[key], at - self.last_progress[key])
        self.last_progress[key] = max(self.last_progress[key], at)

    def take_longest_gap(self, keys=None):
        """Returns the longest time without progress of one of these keys since the previous call, in seconds."""
        gaps, self.gaps = self.gaps, dict.fromkeys(self.gaps, 0.0)
        return max(max(gaps[key], time.monotonic() - self.last_progress[key]) for key in keys or gaps)

    def check(self):
        if self.failure:
            raise self.failure

    def stop(self):
        self.stopping.set()
        self.join(400)
        assert not self.is_alive(), f"{type(self).__name__} does not end"
        self.check()

    def abort(self):
        """Stops without waiting for outstanding work, at the end of a test that may have failed."""
        self.aborted = True
        self.stopping.set()
        self.join(5)


class Probe(Background):
    """Runs `probe.py`, which measures each partition's pauses without a client library's own delays."""

    def __init__(self, servers, bootstrap, topic, partitions=PARTITIONS):
        script = install.PROGRAMS / "python/probe.py"
        self.program = servers.program(unique("probe"), [sys.executable, script, bootstrap, topic, partitions,
                                                         sized(0.5, 0.05)])
        super().__init__(servers, range(partitions))

    def step(self):
        self.program.assert_alive()
        for index, at in map(str.split, self.program.new_lines()):
            self.progressed(int(index), float(at))
        self.stopping.wait(0.02)

    def finish(self):
        self.program.kill()


def wait_for_progress(clients, since=None):
    """Waits until every client has made progress on every key, after `since` or from now on."""
    since = since or time.monotonic()
    for client in clients:
        proc.wait_until(f"{type(client).__name__} makes progress", every=0.02, timeout=180,
                        condition=lambda: client.check() or min(client.last_progress.values()) > since)


class Writer(Background):
    """An idempotent librdkafka producer that writes to `partitions`, a list of (topic, index), in turn.

    It sends `rate` records of `size` bytes a second, or as many as the brokers take. While too many wait for their
    acknowledgement it sends nothing, so an outage of any length cannot overflow librdkafka's queue.
    `record()` may replace the numbered records, and `on_ack(message)` sees each acknowledged one.
    """

    OUTSTANDING_MAX = 8_000
    OUTSTANDING_BYTES_MAX = 8 << 20

    def __init__(self, servers, bootstrap, partitions, number=0, *, rate=None, size=100, config=None, record=None,
                 on_ack=None):
        self.partitions, self.number, self.rate, self.record, self.on_ack = partitions, number, rate, record, on_ack
        self.offsets = {key: array.array("q") for key in partitions}
        self.size = size
        self.sent = self.acked = 0
        self.errors, self._due = collections.Counter(), time.monotonic()
        self.producer = Producer({
            "bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 2 + 3 * number, "log_level": 0,
            "error_cb": lambda error: error.fatal() and self.errors.update([str(error)]),
            # With more, a new Kafka leader can cause duplicates (findings/librdkafka-idempotent-duplicate.sh).
            "max.in.flight": 1 if servers.has_kafka() else 5,
            "delivery.timeout.ms": 900_000, **(SHORT_BACKOFFS if config is None else config),
        })
        super().__init__(servers, partitions)

    def step(self):
        outstanding_max = min(self.OUTSTANDING_MAX, self.OUTSTANDING_BYTES_MAX // self.size)
        count = min(500, outstanding_max - (self.sent - self.acked))
        if self.rate:
            # After a pause, the writer catches up on at most one second.
            self._due = max(self._due, time.monotonic() - 1)
            count = min(count, int((time.monotonic() - self._due) * self.rate))
            self._due += count / self.rate
        for _ in range(count):
            key = topic, index = self.partitions[self.sent % len(self.partitions)]
            sequence = len(self.offsets[key])
            numbered = (b"%d %d %d " % (self.number, index, sequence)).ljust(self.size, b".")
            self.producer.produce(topic, partition=index, on_delivery=functools.partial(self._delivered, key, sequence),
                                  **(self.record() if self.record else {"value": numbered}))
            self.offsets[key].append(UNACKED)
            self.sent += 1
        self.producer.poll(0)
        if count < 500:
            self.stopping.wait(sized(0.05, 0.002))
        assert not self.errors

    def _delivered(self, key, sequence, error, message):
        if error:
            self.errors[str(error)] += 1
            return
        self.offsets[key][sequence] = UNKNOWN if message.offset() is None else max(message.offset(), UNKNOWN)
        self.acked += 1
        if self.on_ack:
            self.on_ack(message)
        self.progressed(key)

    def finish(self):
        proc.wait_until("all records are acknowledged", lambda: self.producer.flush(0.5) == 0 or self.aborted,
                        timeout=300)
        assert not self.errors


class _ProgramWriter(Background):
    """The same load from the program `command(*arguments)`, which reports its acknowledgements in a file."""

    ACK = struct.Struct(">iqq")

    def __init__(self, servers, bootstrap, topic, number, *, rate, config=None, on_ack=None):
        self.topic, self.number, self.on_ack, self.acked = topic, number, on_ack, 0
        self.offsets = {key: array.array("q") for key in partitions(topic)}
        self._acks = servers.directory / f"{unique('writer')}.acks"
        self._acks.touch()
        settings = [f"{key}={value}" for key, value in (config or {}).items()]
        command = self.command(bootstrap, number, topic, PARTITIONS, rate, self._acks, *settings)
        self.program = servers.program(self._acks.stem, command, stdin=subprocess.PIPE)
        super().__init__(servers, self.offsets)

    def step(self):
        self.program.assert_alive()
        self._read_acks()
        self.stopping.wait(0.02)

    def _read_acks(self):
        with open(self._acks, "rb") as file:
            file.seek(self.acked * self.ACK.size)
            data = file.read()
        for index, sequence, offset in self.ACK.iter_unpack(data[:len(data) - len(data) % self.ACK.size]):
            key = self.topic, index
            # A batch that was retried may be acknowledged after later ones.
            self.offsets[key].extend([UNACKED] * (sequence + 1 - len(self.offsets[key])))
            self.offsets[key][sequence] = offset
            self.acked += 1
            if self.on_ack:
                self.on_ack(key, sequence, offset)
            self.progressed(key)

    def finish(self):
        if not self.aborted:
            self.program.process.stdin.close()
            self.program.finish()
            self._read_acks()


class JavaWriter(_ProgramWriter):
    @staticmethod
    def command(*arguments):
        return install.java("Load", *arguments)


class GoWriter(_ProgramWriter):
    @staticmethod
    def command(*arguments):
        return [install.franz_go() / "load", "write", *arguments]


def partitions(topic, count=PARTITIONS):
    return [(topic, index) for index in range(count)]


def parse(value):
    """Returns a record's writer number, partition and sequence number."""
    return tuple(map(int, value.split(b" ", 3)[:3]))


def verify(bootstrap, topic, writers, **config):
    """Checks that the topic holds each acknowledged record once, at its reported offset, in order.

    A record that was not acknowledged may be there once. Returns partition -> end offset.
    """
    reported = {(writer.number, index): column for writer in writers for (_, index), column in writer.offsets.items()}
    found = {key: bytearray(len(column)) for key, column in reported.items()}
    last, ends, moved = dict.fromkeys(reported, -1), collections.Counter(), []
    for message in read_messages(bootstrap, topic, **config):
        number, index, sequence = parse(message.value())
        key, offset = (number, index), message.offset()
        assert (message.partition(), offset) == (index, ends[index])
        assert sequence > last[key], f"writer {number}, partition {index}, offset {offset}: duplicated or reordered"
        if reported[key][sequence] not in (UNKNOWN, UNACKED, offset):
            moved.append((*key, sequence, reported[key][sequence], offset))
        found[key][sequence], last[key], ends[index] = 1, sequence, offset + 1
    lost = [(*key, sequence) for key, column in reported.items()
            for sequence, offset in enumerate(column) if offset != UNACKED and not found[key][sequence]]
    assert not lost, f"{len(lost)} acknowledged records are lost; (writer, partition, sequence): {lost[:5]}"
    assert not moved, f"(writer, partition, sequence, reported offset, offset): {moved[:5]}"
    print(f"{ends.total():,} records in the log, {sum(writer.acked for writer in writers):,} acknowledged")
    return ends


def summary(seconds):
    ms = sorted(value * 1000 for value in seconds)
    return f"median {ms[len(ms) // 2]:.1f} ms, p99 {ms[len(ms) * 99 // 100]:.1f} ms, max {ms[-1]:.1f} ms"
