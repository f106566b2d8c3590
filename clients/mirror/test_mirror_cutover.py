"""Applications move from Apache Kafka to Chronik under load, and nothing is lost or doubled.

Java, librdkafka and franz-go each have an idempotent producer, a transactional one, and a group of each protocol. Kafka
Streams counts words exactly once. They are either started again with the new address, or keep running while their
address is switched. Transactional producers and Streams have an address of their own, since they move last.
"""

import datetime
import re
import subprocess
import time

import pytest

from harness import client, install, load, proc, readers, transactions
from harness.load import PARTITIONS
from harness.options import options
from mirror import sites
from mirror.switch import Switch

pytestmark = [pytest.mark.chronik_only, pytest.mark.long]
LISTENERS = {"EARLY": "PLAINTEXT", "LATE": "PLAINTEXT"}
RATE, OPEN_MS = 200, 50
# The longest wait of a producer, in seconds.
WAIT_MAX = 2
# After a switch, librdkafka finds its transaction coordinator in up to four steps, each on a timer of 500 ms.
OWN_PAUSES = {transactions.Producer: 2}
# How each client words the refusal of the source's fence.
TOO_LARGE = re.compile("TOO_LARGE|RecordTooLarge")
READERS = [(kind, protocol) for kind in (readers.JavaReader, readers.LibrdkafkaReader, readers.GoReader)
           for protocol in ("classic", "consumer")]
TRANSACTIONAL = [transactions.JavaProducers, transactions.Producer, transactions.GoProducers]


@pytest.fixture(scope="module")
def switches(module_servers):
    return [Switch(module_servers, listener) for listener in LISTENERS]


@pytest.fixture(scope="module")
def source(module_servers, switches):
    """The mirror uses the plain listener, which is never switched."""
    cluster = sites.kafka_site(module_servers, install.KAFKA_VERSION, listeners=LISTENERS, properties={
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": 1000})
    for switch in switches:
        switch.advertise(cluster.nodes[1])
    return cluster.start()


class Move:
    """The applications, running at the source, and a mirror of their topics that forwards."""

    def __init__(self, servers, source, switches):
        self.servers, self.source, self.target = servers, source, sites.site(servers, 3, listeners=LISTENERS)
        self.early, self.late = switches
        for switch in switches:
            switch.advertise(self.target.nodes[1])
            switch.lead_to(source.nodes[1])
        self.target.start()
        self.name = client.unique("shop")
        self.orders = sites.create_topic(source, f"{self.name}-orders", PARTITIONS)
        self.transfers = sites.create_topic(source, f"{self.name}-transfers", transactions.PARTITIONS)
        # The judge compares all that it has written with the counts, so it is never started again.
        self.judge = servers.program("judge", self.word_count(self.early.address, "judge", options.seed, 20),
                                     stdin=subprocess.PIPE)
        self.judge.wait_for_output("topics are there")
        self.streams = self.start_streams(self.late.address)
        self.writers = [self.start_writer(number, self.early.address) for number in range(3)]
        self.readers = [kind(servers, self.early.address, self.orders, protocol) for kind, protocol in READERS]
        self.transactional = [kind(servers, self.late.address, self.transfers, open_ms=OPEN_MS,
                                   gate=servers.directory / "gate") for kind in TRANSACTIONAL]
        self.stopped_writers, self.stopped_transactional = [], []
        self.judge.wait_for_output("counting")
        self.wait_for_progress()
        self.mirror = sites.Mirror(self.target, "old", source.bootstrap)
        self.mirror.start(f"{self.name}-*")
        self.mirror.wait_copied(source, {topic for topic, _ in self.mirror.partitions()})
        self.mirror("forward")

    def word_count(self, bootstrap, *arguments):
        return install.java("WordCount", bootstrap, self.name, *arguments, level="WARN")

    def start_streams(self, bootstrap):
        return self.servers.program("streams", self.word_count(bootstrap, "count", self.servers.directory / "state"))

    def start_writer(self, number, bootstrap):
        if kind := [load.JavaWriter, None, load.GoWriter][number % 3]:
            return kind(self.servers, bootstrap, self.orders, number, rate=RATE)
        return load.Writer(self.servers, bootstrap, load.partitions(self.orders), number, rate=RATE)

    def wait_for_progress(self):
        load.wait_for_progress([*self.writers, *self.readers, *self.transactional])

    def measure(self, what, producers, action):
        """Prints and returns the longest wait of each producer, from before `action` until they go on."""
        load.wait_for_progress(producers)
        for one in producers:
            one.take_longest_gap()
        began = time.monotonic()
        action()
        took = time.monotonic() - began
        for _ in range(3):
            load.wait_for_progress(producers)
        waits = {type(one).__name__: one.take_longest_gap() for one in producers}
        print(f"{what} took {took:.2f} s; longest waits:", ", ".join(f"{key} {at:.2f} s" for key, at in waits.items()))
        return list(waits.values())

    def wait_until_moved(self):
        self.mirror.wait_until("only transactional producers write to the source", lambda: all(
            one["transactional"] or one["idleMs"] > 5000 for one in self.mirror.describe()["unmoved"]))

    def cut_over(self):
        print(self.mirror("cutover", "--yes"))

    def time_of(self, state):
        """Returns when the topics got this state, on the clock of `time.time`."""
        [line] = [line for node in self.target.nodes.values() for line in node.output().splitlines()
                  if f"the topics are {state}" in line]
        return datetime.datetime.fromisoformat(line.split()[0]).timestamp()

    def verify(self):
        # Such a transaction would stay open at the source.
        assert "while sending txn marker" not in self.source.nodes[1].output()
        self.wait_for_progress()
        assert self.mirror.describe()["problems"] == []
        self.judge.process.stdin.write(b"\n")
        self.judge.process.stdin.flush()
        for one in [*self.transactional, *self.writers]:
            one.stop()
        ends = load.verify(self.target.bootstrap, self.orders, self.writers + self.stopped_writers)
        transactions.verify(self.target.bootstrap, self.transfers, self.transactional + self.stopped_transactional)
        for reader in self.readers:
            reader.wait_for(ends)
            reader.stop()
            print(f"{type(reader).__name__} ({reader.group_protocol}) has read {reader.repeated} records again")
        for one in self.transactional:
            print(f"{type(one).__name__} has had {len(one.errors)} errors", *sorted(set(one.errors))[:3], sep="\n    ")
        assert [one.replaced for one in self.transactional] == [0] * len(TRANSACTIONAL)
        print("Streams:", self.judge.finish().splitlines()[-1],
              f"; {self.streams.output().count('a thread is replaced')} threads were replaced")


@pytest.mark.timed
def test_applications_are_started_again_one_by_one(servers, source, switches):
    move = Move(servers, source, switches)
    bootstrap = move.target.bootstrap
    assert "--force" in move.mirror("cutover", "--yes", expect="failure")
    for at, reader in enumerate(move.readers):
        reader.stop()
        move.readers[at] = type(reader)(servers, bootstrap, move.orders, reader.group_protocol, after=reader)
    for at, writer in enumerate(move.writers):
        writer.stop()
        move.stopped_writers.append(writer)
        move.writers[at] = move.start_writer(at + 3, bootstrap)
    move.early.lead_to(move.target.nodes[1])
    move.wait_for_progress()
    move.wait_until_moved()

    for one in move.transactional:
        one.stop()
    # The cut-over waits until the source has aborted the transaction that this leaves open.
    move.streams.kill()
    waits = move.measure("the cut-over", move.writers, move.cut_over)
    move.stopped_transactional = move.transactional
    move.transactional = [type(one)(servers, bootstrap, move.transfers, open_ms=OPEN_MS, first=len(one.history))
                          for one in move.transactional]
    move.streams = move.start_streams(bootstrap)
    move.verify()
    assert [reader.repeated for reader in move.readers] == [0] * len(READERS)
    assert [error for one in move.transactional for error in one.errors] == []
    assert max(waits) < WAIT_MAX


@pytest.mark.parametrize("moment", ["before", "after"])
@pytest.mark.timed
def test_applications_keep_running_while_their_address_is_switched(servers, source, switches, moment):
    def switch():
        move.late.lead_to(node)
        switched.append(time.time())

    def cut_over():
        for step in [switch, move.cut_over] if moment == "before" else [move.cut_over, switch]:
            step()

    move, switched = Move(servers, source, switches), []
    node = move.target.nodes[1]
    waits = move.measure("the switch", move.writers, lambda: move.early.lead_to(node))
    move.wait_until_moved()
    waits += move.measure("the cut-over", [*move.writers, *move.transactional], cut_over)
    # A transactional producer also waits for the operator's second step, and before the fence for open transactions.
    beyond = move.time_of("fencing") - switched[0] if moment == "before" else switched[0] - move.time_of("moved")
    print(f"of those, {beyond:.2f} s lay between the switch and the fence, or between the move and the switch")
    move.verify()
    for one in move.transactional:
        assert len([error for error in one.errors if moment == "before" or not TOO_LARGE.search(error)]) <= 1
    assert moment == "after" or "a thread is replaced" not in move.streams.output()
    assert max(waits[:-len(TRANSACTIONAL)]) < WAIT_MAX
    assert beyond < 30, "a transaction was left to time out"
    for kind, wait in zip(TRANSACTIONAL, waits[-len(TRANSACTIONAL):], strict=True):
        assert wait - beyond - OWN_PAUSES.get(kind, 0) < WAIT_MAX, kind


@pytest.mark.parametrize("release", ["3.9.1", install.KAFKA_VERSION])
def test_only_a_transaction_that_the_switch_divides_is_aborted(servers, release):
    switch, gate, listeners = Switch(servers, "LATE"), servers.directory / "gate", {"LATE": "PLAINTEXT"}
    source, target = sites.kafka_site(servers, release, listeners=listeners), sites.site(servers, listeners=listeners)
    for cluster in [source, target]:
        switch.advertise(cluster.nodes[1])
        cluster.start()
    switch.lead_to(source.nodes[1])
    topic = sites.create_topic(source, "transfers", transactions.PARTITIONS)
    gated = {"open_ms": OPEN_MS, "gate": gate}
    producers = [kind(servers, switch.address, topic, count=3, **gated)
                 for kind in (transactions.JavaProducers, transactions.GoProducers)]
    producers += [transactions.Producer(servers, switch.address, topic, key=f"librdkafka-{seat}", seat=seat, **gated)
                  for seat in range(3)]
    load.wait_for_progress(producers)
    mirror = sites.Mirror(target, "old", source.bootstrap)
    mirror.start(topic)
    mirror.wait_copied(source, [topic])
    mirror("forward")
    gate.touch()
    proc.wait_until("all wait at the gate", lambda: sum(one.waiting for one in producers) == 9)
    switch.lead_to(target.nodes[1])
    gate.unlink()
    # The transactions time out after a minute.
    mirror("cutover", "--yes", "--timeout", "30s")
    for _ in range(3):
        load.wait_for_progress(producers)
    for one in producers:
        one.stop()
    transactions.verify(target.bootstrap, topic, producers)
    errors = [error for one in producers for error in one.errors]
    print(*errors, sep="\n")
    assert [one.replaced for one in producers] == [0] * len(producers)
    assert all(error.startswith("1 ") for error in errors) and len(errors) <= 3
    here, there = (producer_ids(cluster, topic) for cluster in (target, source))
    kept = {key for key in there if here[key] == there[key]}
    # A producer that finds the newer protocol here may ask for a new id.
    kinds = ["go", "librdkafka", "java"] if release >= "4" else ["librdkafka"]
    assert kept >= {f"{kind}-{seat}" for kind in kinds for seat in (0, 2)}, kept


def producer_ids(cluster, topic):
    """Returns a record key -> the producer ids of its batches in the first partition."""
    found = {}
    for batch in sites.batches(cluster, topic, 0).values():
        for key in re.findall(rb"(?:java|go|librdkafka)-\d", batch):
            found.setdefault(key.decode(), set()).add(batch[43:51])
    return found
