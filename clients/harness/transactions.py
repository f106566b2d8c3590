"""Transactional producers of both protocols and a reader of committed records, which run for as long as a suite wants and keep their history.

Each has `heard_of`, when it last got something done; `feed`, to be called now and then; `settle` and `close`. A producer leaves each
transaction open for `open_ms` after its records were acknowledged, and aborts every third.
"""
import collections
import itertools
import threading
import time

from . import install, proc
from .checks import equal
from .client import read_committed
from .history import PARTITIONS, Read, Transaction, anomalies, check_the_checker
from .load import SHORT_BACK_OFFS


def java_command(*arguments):
    """The command that runs `transactions/Transactions.java`."""
    classes = install.java_program(install.CLIENTS / "transactions/Transactions.java")
    return ["java", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{classes}:{install.kafka_home()}/libs/*", "Transactions", *arguments]


class JavaProducers:
    """Kafka's own producer (the newer protocol), `count` of them in one process."""

    def __init__(self, bootstrap, topic, directory, count=1, open_ms=5):
        self.lines = proc.Lines(java_command(bootstrap, "load", topic, count, open_ms), directory / "java-transactions.log")
        self.history, self.errors, self.heard_of = {}, [], [time.monotonic()] * count

    def feed(self):
        for line in self.lines.new():
            what, _, rest = line.partition(" ")
            if what in ("committed", "aborted", "unknown"):
                producer, number, nanos = map(int, rest.split())
                self.history[f"java-{producer}", number] = Transaction(what, nanos / 1e9)
                if what == "committed":
                    self.heard_of[producer] = nanos / 1e9
            elif what == "error":
                self.errors.append(rest)

    def settle(self):
        self.lines.process.stdin.close()
        equal(self.lines.process.wait(180), 0, f"exit code; it said {self.lines.tail()}")
        self.feed()

    def close(self):
        proc.kill_group(self.lines.process)


class _Client(threading.Thread):
    def __init__(self, topic):
        super().__init__(daemon=True)
        self.topic, self.stopping, self.errors, self.heard_of = topic, threading.Event(), [], [time.monotonic()]

    def feed(self):
        pass

    def settle(self):
        self.stopping.set()
        self.join(180)
        assert not self.is_alive(), f"it does not end; errors so far: {self.errors}"

    def close(self):
        self.stopping.set()


class Producer(_Client):
    """librdkafka (the older protocol)."""

    def __init__(self, bootstrap, topic, options, name="librdkafka", open_ms=5):
        super().__init__(topic)
        self.options = {"bootstrap.servers": bootstrap, "transactional.id": f"{topic}-{name}", "log_level": 0, **SHORT_BACK_OFFS, **options}
        self.name, self.open_ms, self.history = name, open_ms, {}
        self.start()

    def run(self):
        from confluent_kafka import KafkaException
        from confluent_kafka import Producer as Client

        producer, number = None, 0
        while not self.stopping.is_set():
            self.history[self.name, number] = Transaction("aborted", 0)
            try:
                if producer is None:
                    producer = Client(self.options)
                    insist(producer.init_transactions)
                self.one(producer, number)
            except KafkaException as error:
                self.errors.append(str(error))
                producer = None
            number += 1

    def one(self, producer, number):
        producer.begin_transaction()
        for p in range(PARTITIONS):
            producer.produce(self.topic, b"%d" % number, self.name, partition=p)
        # To abort before anything is delivered may end this client for good (`findings/librdkafka-abort-after-commit.sh`).
        producer.flush(60)
        self.stopping.wait(self.open_ms / 1000)
        if number % 3 == 2:
            return insist(producer.abort_transaction)
        ending = time.monotonic()
        self.history[self.name, number] = Transaction("unknown", ending)
        insist(producer.commit_transaction)
        self.history[self.name, number], self.heard_of = Transaction("committed", ending), [ending]


class Reader(_Client):
    """Follows the end of every partition."""

    def __init__(self, consumer, topic):
        super().__init__(topic)
        self.consumer, self.reads = consumer, []
        self.start()

    def run(self):
        from confluent_kafka import TopicPartition

        self.consumer.assign([TopicPartition(self.topic, p, 0) for p in range(PARTITIONS)])
        while not self.stopping.is_set():
            message = self.consumer.poll(0.2)
            if message is not None and message.error():
                self.errors.append(str(message.error()))
            elif message is not None:
                self.reads.append(_read(message))
                self.heard_of = [time.monotonic()]
        self.consumer.close()


def _read(message):
    return Read(message.partition(), message.offset(), (message.key().decode(), int(message.value())), time.monotonic())


def insist(step):
    """Calls a step of a transaction until it is done, or cannot be."""
    from confluent_kafka import KafkaException

    deadline = time.monotonic() + 120
    while True:
        try:
            return step(30)
        except KafkaException as error:
            if not error.args[0].retriable() or time.monotonic() > deadline:
                raise


def judge(bootstrap, topic, producers, readers=()):
    """Checks the history of producers that have settled: for a new reader, and for those that were there all the time. Returns a summary."""
    check_the_checker()
    history = {name: transaction for producer in producers for name, transaction in producer.history.items()}
    proc.wait_until("every transaction has ended", lambda: _is_stable(bootstrap, topic), timeout=120, every=0.2)
    final = [_read(message) for message in read_committed(bootstrap, topic)]
    _refuse_anomalies(history, final)
    for reader in readers:
        proc.wait_until(f"a reader has all {len(final)} records", lambda reader=reader: len(reader.reads) >= len(final), timeout=120)
        reader.settle()
        _refuse_anomalies(history, reader.reads)
        equal({read[:3] for read in reader.reads} ^ {read[:3] for read in final}, set(), "records that only one of two readers got")
    counts = collections.Counter(transaction.outcome for transaction in history.values())
    return ", ".join(f"{count:,} {outcome}" for outcome, count in sorted(counts.items()))


def _refuse_anomalies(history, reads):
    wrong = [f"{kind}: {what}" for kind, what in itertools.islice(anomalies(history, reads), 20)]
    assert not wrong, "\n".join(wrong)


def _is_stable(bootstrap, topic):
    """Whether the last stable offset of every partition is its high watermark."""
    from confluent_kafka import IsolationLevel, KafkaException, TopicPartition
    from confluent_kafka.admin import AdminClient, OffsetSpec

    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    wanted = {TopicPartition(topic, p): OffsetSpec.latest() for p in range(PARTITIONS)}
    try:
        stable, ends = ([found.result().offset for found in admin.list_offsets(wanted, isolation_level=level).values()]
                        for level in (IsolationLevel.READ_COMMITTED, IsolationLevel.READ_UNCOMMITTED))
    except KafkaException:
        return False
    return stable == ends
