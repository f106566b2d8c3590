"""A node pauses, is cut off, or has its disk frozen, for two to six seconds. Brokers and clients have their defaults.

Clients have adapted to a broker that sits such faults out. So no partition may change its leader, and no record may be
lost, duplicated or reordered. The suite prints the table of `histories.py`, and makes the same demands of Kafka.
"""

import contextlib
import signal
import time

import pytest
from confluent_kafka.admin import NewTopic

from faults import histories
from faults.isolated import IsolatedCluster
from harness import client, proc
from harness.brokers import NODES, REPLICATED
from harness.options import shortened, sized

pytestmark = [pytest.mark.root, pytest.mark.timed, pytest.mark.search]
CLIENTS = sized(["librdkafka", "kafkajs", "aiokafka"],
                ["java", "librdkafka", "franz-go", "kafkajs", "sarama", "aiokafka", "kafka-python"])
# Each fault has these lengths, and hits the next node each time. A busy machine adds to them, so the short form stays
# far below the session timeout.
SECONDS = sized([2.5], shortened([2, 3, 4, 6, 6, 6], [2, 6, 6]))
FAULTS = ["pause", "cut", "unplug", "freeze"]


@contextlib.contextmanager
def fault_of(cluster, fault, victim):
    if fault == "freeze":
        with cluster.disks[victim].frozen():
            yield
        return
    {"pause": cluster.pause, "cut": cluster.cut_off, "unplug": cluster.drop_all_packets}[fault](victim)
    yield
    cluster.heal()


def leaders(cluster):
    topics = client.ask_any(cluster.bootstrap, "Metadata", 7, topics=None)["topics"]
    return {(topic["name"], one["partition_index"]): (one["leader_id"], one["leader_epoch"])
            for topic in topics for one in topic["partitions"]}


def test_short_faults_change_no_leader_and_harm_no_client(servers):
    commands = {name: histories.CLIENTS[name]() for name in CLIENTS}
    cluster = IsolatedCluster(servers, REPLICATED)
    for node in cluster.nodes.values():
        node.java_options = ["-XX:TieredStopAtLevel=1"]
    cluster.start()
    topics = [NewTopic(f"{name}-default", histories.PARTITIONS, 3) for name in CLIENTS]
    client.administer(cluster.bootstrap, lambda admin: admin.create_topics(topics))
    client.wait_in_sync(cluster)
    running = [histories.History(servers, cluster.bootstrap, name, command, roles=["default"])
               for name, command in commands.items()]
    assert not histories.wait_for_progress(running, proc.DEADLINE)
    before, starts, turn = leaders(cluster), {}, cluster.leader()
    for fault in FAULTS:
        starts[fault] = time.time()
        for seconds in SECONDS:
            with fault_of(cluster, fault, NODES[(turn - 1) % len(NODES)]):
                time.sleep(seconds)
            assert not histories.wait_for_progress(running, proc.DEADLINE)
            assert before.items() <= leaders(cluster).items(), f"after a {fault} of {seconds} s"
            turn += 1
    table = histories.Table(starts, end=time.time())
    assert not histories.wait_for_progress(running, proc.DEADLINE)
    for history in running:
        history.program.process.send_signal(signal.SIGSTOP)
    for history in running:
        history.idle_roles(0)
    # A record with `acks=1` is acknowledged before consumers see it. One with `acks=all` shows that they do.
    for topic in topics:
        client.produce(cluster.bootstrap, topic.topic,
                       [{"value": None, "partition": index} for index in range(histories.PARTITIONS)])
    for history in running:
        table.judge(history, cluster.bootstrap)
    print("", histories.render(table.cells), sep="\n")
    assert all(cell["acknowledged"] for cell in table.cells.values())
    assert not [f"{key}: {cell[count]} {count}" for key, cell in table.cells.items()
                for count in ("lost", "duplicated", "reordered") if cell[count]]
