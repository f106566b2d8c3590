"""Transactional producers of both protocols and a reader of committed records, which record their history.

A producer keeps each transaction open for `open_ms` after its records are acknowledged, and aborts every third one.
Transactions are numbered from `first`, so that a producer can continue the history of another.

After an error a producer is `replaced`. One that has a `gate`, which is a path, first tries to abort and go on. While
that file exists, the producers in seats 0, 1 and 2 are `waiting` after none, one and all of a transaction's records.
Each of the `errors` begins with the seat.
"""

import collections
import itertools
import subprocess
import time

import confluent_kafka
from confluent_kafka import KafkaException, TopicPartition

from . import install, proc
from .client import read_committed, unique, wait_stable
from .history import PARTITIONS, Read, Transaction, anomalies
from .load import SHORT_BACKOFFS, Background


class _ProgramProducers(Background):
    """`count` producers in the program `command(bootstrap, *arguments)`. Their keys start with `KEY`."""

    def __init__(self, servers, bootstrap, topic, count=1, open_ms=5, first=0, gate=None):
        command = self.command(bootstrap, topic, count, open_ms, first, *[gate] if gate else [])
        self.program = servers.program(unique(f"{self.KEY}-transactions"), command, split_stderr=True,
                                       stdin=subprocess.PIPE)
        self.history, self.errors, self.replaced, self.waiting = {}, [], 0, 0
        super().__init__(servers, range(count))

    def step(self):
        self.program.assert_alive()
        self._read_lines()
        self.stopping.wait(0.02)

    def _read_lines(self):
        for line in self.program.new_lines():
            outcome, _, rest = line.partition(" ")
            if outcome in ("committed", "aborted", "unknown"):
                producer, number, nanos = map(int, rest.split())
                self.history[f"{self.KEY}-{producer}", number] = Transaction(outcome, nanos / 1e9)
                if outcome == "committed":
                    self.progressed(producer, nanos / 1e9)
            elif outcome == "error":
                self.errors.append(rest)
            self.replaced += outcome == "replaced"
            self.waiting += outcome == "waiting"

    def finish(self):
        if not self.aborted:
            self.program.process.stdin.close()
            self.program.finish()
            self._read_lines()


class JavaProducers(_ProgramProducers):
    """Kafka's Java producers, which use the newer protocol (KIP-890)."""

    KEY = "java"

    @staticmethod
    def command(bootstrap, *arguments):
        return install.java("Transactions", bootstrap, "load", *arguments)


class GoProducers(_ProgramProducers):
    KEY = "go"

    @staticmethod
    def command(bootstrap, *arguments):
        return [install.franz_go() / "load", "transact", bootstrap, *arguments]


class Producer(Background):
    """A librdkafka producer, which uses the older protocol."""

    def __init__(self, servers, bootstrap, topic, config=None, key="librdkafka", open_ms=5, first=0, gate=None, seat=0):
        self.config = {"bootstrap.servers": bootstrap, "transactional.id": f"{topic}-{key}", "log_level": 0,
                       **SHORT_BACKOFFS, **(config or {})}
        self.topic, self.key, self.open_ms, self.first = topic, key, open_ms, first
        self.producer, self.history, self.errors = None, {}, []
        self.gate, self.seat, self.replaced, self.waiting = gate, seat, 0, 0
        super().__init__(servers)

    def step(self):
        number = self.first + len(self.history)
        self.history[self.key, number] = Transaction("aborted", 0)
        try:
            if self.producer is None:
                self.producer = confluent_kafka.Producer(self.config)
                retry(self.producer.init_transactions)
            self._transact(number)
        except KafkaException as error:
            self.errors.append(f"{self.seat} {error}")
            if self.gate and error.args[0].txn_requires_abort():
                retry(self.producer.abort_transaction)
                self.history[self.key, number] = Transaction("aborted", 0)
            else:
                self.producer, self.replaced = None, self.replaced + 1

    def _pass_gate(self, sent):
        if self.gate and sent == [0, 1, PARTITIONS][self.seat] and self.gate.exists():
            self.producer.flush(60)
            self.waiting += 1
            while self.gate.exists() and not self.stopping.wait(0.01):
                pass

    def _transact(self, number):
        self.producer.begin_transaction()
        failures = []
        for index in range(PARTITIONS):
            self._pass_gate(index)
            self.producer.produce(self.topic, b"%d" % number, self.key, partition=index,
                                  on_delivery=lambda error, _: error and failures.append(error))
        self._pass_gate(PARTITIONS)
        # An abort before any delivery can be fatal for librdkafka: see findings/librdkafka-abort-after-commit.sh.
        # After a failure, the other records stay queued until the abort.
        deadline = time.monotonic() + 60
        while self.producer.flush(0.05) and not failures and time.monotonic() < deadline:
            pass
        self.stopping.wait(self.open_ms / 1000)
        if number % 3 == 2:
            retry(self.producer.abort_transaction)
            return
        ending = time.monotonic()
        self.history[self.key, number] = Transaction("unknown", ending)
        retry(self.producer.commit_transaction)
        self.history[self.key, number] = Transaction("committed", ending)
        self.progressed(at=ending)


class Reader(Background):
    """Follows the end of every partition."""

    def __init__(self, servers, consumer, topic):
        self.consumer, self.reads = consumer, []
        consumer.assign([TopicPartition(topic, index, 0) for index in range(PARTITIONS)])
        super().__init__(servers)

    def step(self):
        message = self.consumer.poll(0.2)
        if message is not None and not message.error():
            self.reads.append(_read(message))
            self.progressed()

    def finish(self):
        self.consumer.close()


def _read(message):
    return Read(message.partition(), message.offset(), (message.key().decode(), int(message.value())), time.monotonic())


def retry(step):
    """Repeats a step of a transaction while its error is retriable."""
    deadline = time.monotonic() + proc.DEADLINE
    while True:
        try:
            return step(30)
        except KafkaException as error:
            if not error.args[0].retriable() or time.monotonic() > deadline:
                raise


def verify(bootstrap, topic, producers, readers=()):
    """Checks the history of stopped producers against a new reader, and against readers that ran all the time."""
    history = {name: transaction for producer in producers for name, transaction in producer.history.items()}
    wait_stable(bootstrap, topic)
    final = [_read(message) for message in read_committed(bootstrap, topic)]
    assert list(itertools.islice(anomalies(history, final), 20)) == []
    for reader in readers:
        proc.wait_until(f"a reader has all {len(final)} records", lambda: len(reader.reads) >= len(final))
        reader.stop()
        assert list(itertools.islice(anomalies(history, reader.reads), 20)) == []
        assert not {read[:3] for read in reader.reads} ^ {read[:3] for read in final}
    print("transactions:", dict(collections.Counter(transaction.outcome for transaction in history.values())))
