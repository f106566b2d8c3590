"""Eight real clients write and read while leaders change, and what they were told is compared with the topics.

The suite prints a table of client by fault. A cell has the records that were acknowledged (for a group: read), what
went wrong, and the longest stall. The table is kept in `target/histories`, so after a run with `--broker kafka` the
next one also lists each figure that is worse than Kafka's. `histories.py` describes the clients' roles.
"""

import json
import os
import signal
import time

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic

from faults import histories, leader_changes
from faults.histories import wait_for_progress
from faults.isolated import NetworkedCluster
from harness import client, install, load, proc
from harness.brokers import NODES, REPLICATED
from harness.options import options, shortened

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.search]
FAULTS = os.environ.get("CHRONIK_FAULTS", shortened("elect=10,restart=3,pause=3,cut=3,kill=3",
                                                    "elect=3,restart=1,pause=1,cut=1,kill=1"))
PROPERTIES = {**REPLICATED, "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
# This one can hang for minutes after a broker has stopped, with Kafka too.
MAY_HANG = {"kafka-python transactional"}
RACE_PARTITIONS = 6
RESULTS = install.ROOT / "target/histories"


@pytest.fixture
def cluster(servers):
    made = NetworkedCluster(servers, PROPERTIES)
    for node in made.nodes.values():
        # After each start, Kafka's optimizing compiler would take the processors from the clients.
        node.java_options = ["-XX:TieredStopAtLevel=1"]
    return made.start()


def is_promised(key, count):
    """Whether a count must be 0. KafkaJS drops records whose leader changes, with any broker."""
    name, role, _ = key.split()
    if role == "group":
        return count in ("lost", "reordered", "uncommitted")
    return role != "default" and count not in ("acknowledged", "errors") and name != "kafkajs"


def report(table):
    RESULTS.mkdir(parents=True, exist_ok=True)
    (RESULTS / f"{options.kind}.json").write_text(json.dumps(table.cells))
    print("", histories.render(table.cells), sep="\n")
    for occurrences in table.errors.values():
        print(f"{len(occurrences)} errors like {occurrences[0]}")
    if options.kind == "chronik" and (kafkas := RESULTS / "kafka.json").exists():
        print("Worse than Kafka:", *histories.worse(table.cells, json.loads(kafkas.read_text())), sep="\n")


@pytest.mark.timed
def test_what_clients_are_told_is_true(servers, cluster):
    commands = {name: command() for name, command in histories.CLIENTS.items()}
    topics = [NewTopic(f"{name}-{role}", histories.PARTITIONS, 3) for name in commands for role in histories.WRITERS]
    client.administer(cluster.bootstrap, lambda admin: admin.create_topics(topics))
    running = [histories.History(servers, cluster.bootstrap, name, command) for name, command in commands.items()]
    assert not wait_for_progress(running, proc.DEADLINE)
    client.wait_in_sync(cluster)
    starts, idle = {}, set()
    for fault, times in (entry.split("=") for entry in FAULTS.split(",")):
        starts[fault] = time.time()
        for turn in range(int(times)):
            print(f"{time.time():.1f} {fault}")
            getattr(leader_changes, fault)(cluster, NODES[turn % len(NODES)])
            # A client may be stuck for minutes, by a fault of its own.
            idle = wait_for_progress(running, 12, excused=idle)
    table = histories.Table(starts, end=time.time())
    # What was written up to the table's end gets time to arrive everywhere.
    for _ in range(4):
        idle = wait_for_progress(running, 180, excused=MAY_HANG) - MAY_HANG
        if idle:
            break
    for history in running:
        history.program.process.send_signal(signal.SIGSTOP)
    for history in running:
        history.idle_roles(0)
        table.judge(history, cluster.bootstrap)
    report(table)
    broken = [f"{key}: {cell[count]} {count}" for key, cell in table.cells.items() for count in histories.COUNTS
              if cell[count] and is_promised(key, count)]
    if options.kind == "chronik":
        assert not broken and not idle


class Racer(load.Background):
    """Makes one idempotent librdkafka producer after the other. Each learns the leaders and waits, so that it may send
    its first batches to a former one. It then sends `count` records to each partition, one in a batch."""

    def __init__(self, servers, bootstrap, topic, count):
        self.bootstrap, self.topic, self.count, self.delivered, self.failed = bootstrap, topic, count, set(), 0
        super().__init__(servers)

    def step(self):
        name = client.unique("racer")
        producer = Producer({"bootstrap.servers": self.bootstrap, "enable.idempotence": True, "linger.ms": 0,
                             "batch.num.messages": 1, "log_level": 0})
        producer.produce(self.topic, b"warm-up", partition=RACE_PARTITIONS)
        producer.flush(proc.DEADLINE)
        self.stopping.wait(0.3)
        for number in range(self.count):
            for index in range(RACE_PARTITIONS):
                producer.produce(self.topic, f"{name} {index} {number}", partition=index, on_delivery=self.note)
            time.sleep(0.001 * number)
        proc.wait_until("all records are answered", lambda: producer.poll(0) is not None and not len(producer))
        self.progressed()

    def note(self, error, message):
        self.failed += bool(error)
        self.delivered.update([] if error else [message.value()])


def test_librdkafka_keeps_its_order_while_its_threads_race(servers, cluster):
    """librdkafka has a thread for each broker. After a change of leader, one may send newer batches before the other
    has put a refused one back into the queue (findings/librdkafka-idempotent-duplicate.sh shows the harm)."""
    topic = client.create_topic(cluster.bootstrap, "race", RACE_PARTITIONS + 1, replicas=3)
    client.wait_in_sync(cluster)
    racers = [Racer(servers, cluster.bootstrap, topic, count) for count in (8, 8, 8, 30)]
    for _ in range(int(os.environ.get("CHRONIK_KILLS", shortened(300, 60)))):
        leader_changes.elect(cluster)
        time.sleep(0.3)
    for racer in racers:
        racer.stop()
    log = [message.value() for message in client.read_messages(cluster.bootstrap, topic)
           if message.partition() < RACE_PARTITIONS]
    delivered, highest, reordered = set().union(*(racer.delivered for racer in racers)), {}, 0
    for writer, number in (value.rsplit(b" ", 1) for value in dict.fromkeys(log)):
        reordered += int(number) < highest.get(writer, 0)
        highest[writer] = max(int(number), highest.get(writer, 0))
    wrong = {"lost": len(delivered - {*log}), "duplicated": len(log) - len({*log}), "reordered": reordered,
             "failed": sum(racer.failed for racer in racers)}
    print(f"{len(delivered):,} records of {len(highest) // RACE_PARTITIONS} producers are delivered: {wrong}")
    assert options.kind == "kafka" or not any(wrong.values())
