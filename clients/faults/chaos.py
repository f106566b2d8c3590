"""Injects faults into an isolated cluster under load, and checks the result. `test_chaos.py` describes the checks."""

import collections
import os
import random
import re
import time

import pytest

from faults import ledger, logs, replicas
from faults.isolated import IsolatedCluster
from faults.kinds import FAULTS
from harness import client, load, transactions
from harness.brokers import NODES, QUICK_FAILURE_DETECTION, REPLICATED
from harness.options import options, sized
from harness.proc import wait_until

PROPERTIES = {**REPLICATED, "log.segment.bytes": 4 << 20, "log.index.interval.bytes": 1024,
              "replica.lag.time.max.ms": 6000, "log.retention.check.interval.ms": 300_000,
              "transaction.state.log.num.partitions": 6}
RATE = float(os.environ.get("CHRONIK_CHAOS_RATE", sized(300, 2000)))
# After an out-of-sequence error, librdkafka bumps its epoch and resends what has timed out, which may duplicate
# records whatever the broker does. With one request in flight, that happens only when a leader moves in mid-request.
WRITER_CONFIG = {**load.SHORT_BACKOFFS, **ledger.TIMEOUTS, "max.in.flight.requests.per.connection": 1}


class Chaos:
    def __init__(self, servers):
        self.servers, self.rng = servers, random.Random(options.seed)
        # With odd seeds the short faults change leaders too. Even seeds have the default failure timeout.
        detection = QUICK_FAILURE_DETECTION if options.seed % 2 else {}
        self.cluster = IsolatedCluster(servers, PROPERTIES | detection).start()
        self.watch, self.gaps = logs.Watch(self.cluster.nodes), collections.defaultdict(list)
        bootstrap = self.cluster.bootstrap
        self.topics = [client.create_topic(bootstrap, "chaos", load.PARTITIONS, 3) for _ in range(6)]
        *shared, java_topic, self.transactions_topic, probe_topic = self.topics
        client.wait_in_sync(self.cluster)
        keys = [key for topic in shared for key in load.partitions(topic)]
        self.ledger = ledger.Ledger(keys + load.partitions(java_topic))
        self.writers = [load.Writer(servers, bootstrap, keys, number, rate=RATE * 0.3, on_ack=self._on_ack,
                                    config={**WRITER_CONFIG, "compression.type": codec})
                        for number, codec in enumerate(("none", "lz4"))]
        self.writers.append(load.JavaWriter(
            servers, bootstrap, java_topic, 2, rate=max(1, int(RATE * 0.4)),
            on_ack=lambda key, sequence, offset: self._claim(key, offset, 2, sequence)))
        self.readers = [ledger.TailReader(servers, bootstrap, self.ledger),
                        ledger.Rereader(servers, bootstrap, self.ledger, random.Random(options.seed))]
        topic, count = self.transactions_topic, sized(2, 4)
        self.transactional = [transactions.JavaProducers(servers, bootstrap, topic, count, open_ms=150), *(
            transactions.Producer(servers, bootstrap, topic, ledger.TIMEOUTS, f"librdkafka-{n}", open_ms=100 * n)
            for n in range(1, count + 1))]
        self.committed_readers = [transactions.Reader(servers, ledger.consumer(bootstrap, **config), topic)
                                  for config in ({}, {"max.partition.fetch.bytes": 512})]
        self.probe = load.Probe(servers, bootstrap, probe_topic)
        self._wait_for_clients()

    def _on_ack(self, message):
        writer, _, sequence = load.parse(message.value())
        self._claim((message.topic(), message.partition()), message.offset(), writer, sequence)

    def _claim(self, key, offset, writer, sequence):
        if offset is not None and offset >= 0:
            self.ledger.claim(key, offset, ledger.record_id(writer, sequence), f"writer {writer}")

    def _wait_for_clients(self):
        # Acknowledgements from before the fault may still be on their way.
        load.wait_for_progress([*self.writers, self.probe, *self.transactional, *self.committed_readers],
                               since=time.monotonic() + 0.5)

    def _choose_victim(self):
        role = self.rng.choice(("controller", "leader", "any"))
        if role == "controller":
            return self.cluster.leader(), role
        found = sorted(client.partitions_of(self.cluster.bootstrap).items()) if role == "leader" else []
        return self.rng.choice([state.leader for _, state in found if state.leader > 0] or NODES), role

    def play(self, faults):
        """Injects the faults on different nodes, heals them after a while, and waits for full recovery."""
        names, victims = sorted(fault.name for fault in faults), []
        for one in (self.probe, *self.writers):
            one.take_longest_gap()
        for fault in faults:
            time.sleep(self.rng.uniform(0, 2))
            victim, role = self._choose_victim()
            if victim in victims:
                victim, role = victim % 3 + 1, "another"
            victims.append(victim)
            began = time.strftime("%H:%M:%S", time.gmtime())
            details = fault.inject(self.cluster, victim, self.rng) or ""
            print(f"{began} {fault.name} of node {victim} ({role}) {details}")
        seconds = min(self.rng.uniform(*max(fault.seconds for fault in faults)), sized(4, 3600))
        time.sleep(seconds)
        self.cluster.heal()
        healed = time.monotonic()
        for node in self.cluster.nodes.values():
            node.wait_ready()
        client.wait_in_sync(self.cluster)
        self._wait_for_clients()
        self.watch.scan(set(names))
        self.gaps[tuple(names)].append(gap := self.probe.take_longest_gap())
        print(f"  for {seconds:.1f} s: pause {gap:.2f} s ({max(one.take_longest_gap() for one in self.writers):.2f} s "
              f"for the load), recovered {time.monotonic() - healed:.1f} s later")
        assert self.ledger.violations[:20] == []

    def play_random(self, names, seconds):
        """Draws faults without replacement, a fifth of them in pairs."""
        deck, end = [], time.monotonic() + seconds
        while time.monotonic() < end:
            deck = deck or [FAULTS[name] for name in self.rng.sample(names, len(names))]
            drawn = [deck.pop()]
            if deck and drawn[0].combines and deck[-1].combines and self.rng.random() < 0.2:
                drawn.append(deck.pop())
            self.play(drawn)

    def finish(self):
        """Stops the producers, and waits until all their records are acknowledged and read."""
        for one in (self.probe, *self.writers, *self.transactional):
            one.stop()
        wait_until("the tail reader has reached the end", lambda: self.ledger.has_read(self.ledger))
        for reader in self.readers:
            reader.stop()
        for names, gaps in sorted(self.gaps.items()):
            reasons = "; ".join({FAULTS[name].pause_reason for name in names} - {""}) or "no long pause is expected"
            print(f"{'+'.join(names)}, {len(gaps)} rounds: pause {load.summary(gaps)} ({reasons})")
        replayed = [int(size) for node in self.cluster.nodes.values()
                    for size in re.findall(r"replayed the journal.* bytes=(\d+)", node.output())]
        print(f"{len(replayed)} journals were replayed, with {sum(replayed):,} bytes")
        return self


@pytest.mark.root
@pytest.mark.chronik_only
class Checks:
    """What must hold after any run. A subclass provides the module-scoped fixture `chaos`."""

    def test_no_offset_ever_showed_two_records_and_nothing_was_reordered(self, chaos):
        assert chaos.ledger.violations[:20] == []

    def test_transaction_history_has_no_anomaly(self, chaos):
        errors = collections.Counter(error[:250] for producer in chaos.transactional for error in producer.errors)
        print("producers were replaced after:", errors.most_common(8))
        transactions.verify(chaos.cluster.bootstrap, chaos.transactions_topic, chaos.transactional,
                            chaos.committed_readers)

    def test_a_new_reader_finds_every_acknowledged_record_at_its_offset(self, servers, chaos):
        fresh = ledger.Ledger(chaos.ledger.records)
        reader = ledger.TailReader(servers, chaos.cluster.bootstrap, fresh)
        wait_until("everything is read again", lambda: reader.check() or fresh.has_read(chaos.ledger), timeout=600)
        reader.stop()
        assert fresh.violations[:20] == []
        assert fresh.duplicates == chaos.ledger.duplicates
        for key, column in chaos.ledger.records.items():
            changed = [at for at, record in enumerate(column) if record not in (ledger.NOTHING, fresh.records[key][at])]
            present = set(fresh.records[key])
            lost = [(writer.number, sequence) for writer in chaos.writers
                    for sequence, offset in enumerate(writer.offsets.get(key, ()))
                    if offset != load.UNACKED and ledger.record_id(writer.number, sequence) not in present]
            assert (changed[:5], lost[:5]) == ([], []), key

    def test_replicas_are_equal_after_a_clean_stop(self, chaos):
        cluster = chaos.cluster
        chaos.watch.scan(set())
        try:
            for node in cluster.nodes.values():
                node.stop()
            for name in (f"{topic}-{index}" for topic in chaos.topics for index in range(load.PARTITIONS)):
                # A flipped bit remains for as long as no one reads it.
                replicas.compare([node.data / name for id_, node in cluster.nodes.items()
                                  if (id_, name) not in cluster.flipped])
            chaos.watch.scan(set())
            assert chaos.watch.unexpected[:40] == []
        finally:
            client.wait_in_sync(cluster.start())
            chaos.watch.scan({"KillAll"})

    def test_only_librdkafka_duplicated_records_and_only_under_a_new_epoch(self, chaos):
        """librdkafka may resend an unacknowledged record after an epoch bump. Any other duplicate is the cluster's.

        This does not excuse a broker that forgets a producer: librdkafka would then stop with a fatal error.
        """
        for (key, offset), record in sorted(chaos.ledger.duplicates.items()):
            first, (writer, sequence) = chaos.ledger.records[key].index(record), ledger.split(record)
            found = replicas.producers(chaos.cluster.nodes[1].data / f"{key[0]}-{key[1]}", (first, offset))
            (first_id, first_epoch), (second_id, second_epoch) = found[first], found[offset]
            assert isinstance(chaos.writers[writer], load.Writer), (key, first, offset)
            assert first_id == second_id and first_epoch < second_epoch, (key, first, offset)
            assert chaos.writers[writer].offsets[key][sequence] in (offset, load.UNKNOWN)

    def test_the_faults_explain_every_warning_and_error(self, chaos):
        chaos.watch.scan(set())
        print("expected lines:", dict(chaos.watch.expected))
        assert chaos.watch.unexpected[:40] == []
