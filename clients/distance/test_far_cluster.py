"""Three nodes that are 70 ms apart and lose 1 % of their packets keep their leaders, and still fail over quickly."""

import dataclasses
import time

import pytest

from distance.rows import COASTS, Build, Run
from faults.probe import Probe
from harness import client, load
from harness.brokers import NODES, QUICK_FAILURE_DETECTION
from harness.options import shortened

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.chronik_only, pytest.mark.timed, pytest.mark.search]

STEADY_SECONDS, FAILOVER_SECONDS_MAX = shortened(300, 45), 5
# CUBIC gets about 1.5 MB/s through such a connection. Close to that, a pause is mostly the time to copy its backlog.
RECORDS_PER_SECOND, RECORD_BYTES = 2000, 250


class Loaded:
    """The cluster under load, with a probe for a partition of each node. The clients are near all nodes."""

    def __init__(self, servers):
        run = Run(servers, Build(settings=QUICK_FAILURE_DETECTION))
        run.connect(3, dataclasses.replace(COASTS, loss=0.01))
        self.network, self.cluster = run.network, run.cluster()
        (self.topic, _), (probed, _) = run.topic(self.cluster, 12), run.topic(self.cluster, 3)
        self.writer = load.Writer(servers, self.cluster.bootstrap, load.partitions(self.topic, 12),
                                  rate=RECORDS_PER_SECOND, size=RECORD_BYTES)
        self.probes = [Probe(servers, self.cluster, probed, index) for index in range(3)]
        load.wait_for_progress([self.writer, *self.probes])

    def leaders(self):
        """Returns the number of elections in the quorum, and each partition's leader and epoch."""
        topics = client.ask_any(self.cluster.bootstrap, "Metadata", 7, topics=None)["topics"]
        return (sum(node.output().count("became leader at term") for node in self.cluster.nodes.values()),
                {(topic["name"], one["partition_index"]): (one["leader_id"], one["leader_epoch"])
                 for topic in topics for one in topic["partitions"]})

    def verify(self):
        self.writer.stop()
        load.verify(self.cluster.bootstrap, self.topic, [self.writer])


def test_no_leader_changes_under_load(servers):
    loaded = Loaded(servers)
    before, end = loaded.leaders(), time.monotonic() + STEADY_SECONDS
    while time.monotonic() < end:
        load.wait_for_progress([loaded.writer, *loaded.probes])
        assert loaded.leaders() == before
    print(f"the longest pause of a partition: {max(probe.take_longest_gap() for probe in loaded.probes):.1f} s")
    loaded.verify()


@pytest.mark.parametrize("victim", ["controller", "another"])
def test_the_others_take_writes_soon_after_a_node_vanishes(servers, victim):
    loaded = Loaded(servers)
    controller = loaded.cluster.leader()
    gone = controller if victim == "controller" else min(set(NODES) - {controller})
    for probe in loaded.probes:
        probe.take_longest_gap()
        probe.avoid(gone)
    loaded.network.unplug(gone)
    # The first acknowledgement may be that of a record from before.
    for _ in range(3):
        load.wait_for_progress(loaded.probes)
    pauses = [round(probe.take_longest_gap(), 1) for probe in loaded.probes]
    print(f"without node {gone}, the partitions paused for {pauses} s")
    assert max(pauses) <= FAILOVER_SECONDS_MAX
    loaded.network.heal()
    client.wait_in_sync(loaded.cluster)
    loaded.verify()
