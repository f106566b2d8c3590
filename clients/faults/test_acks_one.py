"""What producers with `acks=1` lose when leaders change, and how long they wait.

The producers send raw requests and stay with a leader for as long as it accepts them, as real clients do. Kafka
promises none of this, so with `--broker kafka` the figures are only printed.
"""

import collections
import contextlib
import itertools
import os
import time

import pytest

from faults import leader_changes
from faults.isolated import NetworkedCluster
from harness import client, load, protocol
from harness.brokers import NODES, QUICK_FAILURE_DETECTION, REPLICATED
from harness.options import options, shortened

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.timed, pytest.mark.search]
SESSION_SECONDS = 9
PRODUCERS_PER_PARTITION = 2
Ack = collections.namedtuple("Ack", "value sent at")


class Producer(load.Background):
    """Writes numbered records to one partition, one request at a time, and never repeats one."""

    def __init__(self, servers, cluster, topic, index, name):
        self.cluster, self.topic, self.index, self.acks = cluster, topic, index, []
        self.values = (b"%d %d" % (name, number) for number in itertools.count())
        super().__init__(servers)

    def step(self):
        with contextlib.suppress(OSError, KeyError):
            leader = client.partitions_of(self.cluster.bootstrap, self.topic)[self.topic, self.index].leader
            connection = protocol.Connection(self.cluster.nodes[leader].bootstrap, timeout=30)
            with connection.socket:
                while not self.stopping.wait(0.002):
                    value, sent = next(self.values), time.monotonic()
                    if not self.send(connection, value):
                        break
                    self.acks.append(Ack(value, sent, time.monotonic()))
                    self.progressed()
        self.stopping.wait(0.01)

    def send(self, connection, value):
        data = [{"index": self.index, "records": protocol.batch([(None, value)], int(time.time() * 1000))}]
        response = connection.call("Produce", 3, acks=1, timeout_ms=30_000,
                                   topic_data=[{"name": self.topic, "partition_data": data}])
        return response["responses"][0]["partition_responses"][0]["error_code"] == 0


class Workload:
    """A topic of which each node leads one partition, with its producers."""

    def __init__(self, servers):
        self.cluster = NetworkedCluster(servers, REPLICATED | QUICK_FAILURE_DETECTION).start()
        self.topic = client.create_topic(self.cluster.bootstrap, "one", assignment=[[1, 2, 3], [2, 3, 1], [3, 1, 2]])
        client.wait_in_sync(self.cluster)
        self.producers = [Producer(servers, self.cluster, self.topic, name % len(NODES), name)
                          for name in range(PRODUCERS_PER_PARTITION * len(NODES))]
        load.wait_for_progress(self.producers)

    def disturb(self, fault, turn):
        fault(self.cluster, NODES[turn % len(NODES)])
        load.wait_for_progress(self.producers)

    def lost(self):
        """Stops the producers, and returns the acknowledgements of the records that are lost."""
        stall = max(producer.take_longest_gap() for producer in self.producers)
        for producer in self.producers:
            producer.stop()
        # Only a record with `acks=all` shows that those before it can be read.
        client.produce(self.cluster.bootstrap, self.topic, [{"value": b"", "partition": index} for index in range(3)])
        kept = {message.value() for message in client.read_messages(self.cluster.bootstrap, self.topic)}
        acks = [ack for producer in self.producers for ack in producer.acks]
        lost = [ack for ack in acks if ack.value not in kept]
        print(f"{len(lost)} of {len(acks):,} acknowledged records are lost; the longest stall was {stall:.2f} s")
        return lost if options.kind == "chronik" else []


@pytest.fixture
def workload(servers):
    return Workload(servers)


# An election or a move changes three leaders, and a restart two.
@pytest.mark.parametrize(("fault", "times"), [*zip(["elect", "move", "restart"], shortened([40, 15, 18], [10, 3, 3]))])
def test_planned_changes_of_leader_lose_nothing(workload, fault, times):
    for turn in range(times):
        workload.disturb(getattr(leader_changes, fault), turn)
    assert not workload.lost()


def test_a_leader_that_wakes_up_loses_nothing_that_it_then_acknowledges(workload):
    def pause(cluster, victim):
        cluster.pause(victim)
        os.waitid(os.P_PID, cluster.nodes[victim].pid, os.WSTOPPED)
        pauses.append(time.monotonic())
        leader_changes.recover(cluster, after=leader_changes.PAUSE_SECONDS)

    pauses = []
    for turn in range(int(os.environ.get("CHRONIK_KILLS", shortened(20, 3)))):
        workload.disturb(pause, turn)
    lost = workload.lost()
    print(f"{sum(ack.at - ack.sent > 1 for ack in lost)} of them were on their way during a whole pause")
    # A process can be stopped between deciding on an answer and writing it, so a record that came earlier may be lost.
    wrong = [ack for ack in lost if not any(began - 1 < ack.sent < began for began in pauses)]
    for ack in wrong:
        began = min(pauses, key=lambda at, ack=ack: abs(at - ack.sent))
        print(f"{ack.value}: sent {ack.sent - began:+.3f} s from a pause, acknowledged at {ack.at - began:+.3f} s")
    assert not wrong


def test_a_leader_that_is_cut_off_loses_only_the_first_half_second(workload):
    def cut(cluster, victim):
        cluster.cut_off(victim)
        cuts.append(time.monotonic())
        leader_changes.recover(cluster, after=leader_changes.CUT_SECONDS)

    cuts = []
    for turn in range(len(NODES)):
        workload.disturb(cut, turn)
    delays = [min((ack.at - began for began in cuts), key=abs) for ack in workload.lost()]
    print(f"the last of them was acknowledged {max(delays, default=0):.2f} s after its cut")
    assert max(delays, default=0) <= 0.5


@pytest.mark.parametrize("survivor", ["controller", "follower"])
def test_writes_resume_after_the_session_timeout_with_two_of_three_nodes_dead(workload, survivor):
    cluster = workload.cluster
    alive = cluster.leader() if survivor == "controller" else cluster.leader() % len(NODES) + 1
    producers = [producer for producer in workload.producers if producer.index == alive - 1]
    for id_ in {*NODES} - {alive}:
        cluster.pause(id_)
    for id_ in {*NODES} - {alive}:
        cluster.nodes[id_].kill()
    load.wait_for_progress(producers, since=time.monotonic() + SESSION_SECONDS + 3)
    stall = max(producer.take_longest_gap() for producer in producers)
    print(f"the longest stall was {stall:.1f} s")
    assert stall < SESSION_SECONDS + 2
