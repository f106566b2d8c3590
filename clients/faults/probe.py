"""Measures a partition's pauses as a client sees them that gives up quickly on a silent leader."""

import contextlib
import itertools

from harness import load
from harness.options import sized
from harness.protocol import Connection

REQUEST_SECONDS = sized(3, 1)


def describe(node, topic):
    """Returns partition -> (leader, leader epoch, ISR), as this node reports them."""
    connection = Connection(node.bootstrap, timeout=REQUEST_SECONDS)
    [found] = connection.call("Metadata", 7, topics=[{"name": topic}])["topics"]
    return {one["partition_index"]: (one["leader_id"], one["leader_epoch"], set(one["isr_nodes"]))
            for one in found["partitions"]}


class Probe(load.Background):
    """Sends one raw Produce request after the other. After an error, it asks the next node for the leader."""

    def __init__(self, servers, cluster, topic, index):
        self.nodes, self.topic, self.index, self.acked = cluster.nodes, topic, index, 0
        self.informants = itertools.cycle(cluster.nodes.values())
        super().__init__(servers)

    def avoid(self, id_):
        """Opens no further connection to a node, so that a pause has none of the probe's own timeouts for it."""
        self.nodes = {other: node for other, node in self.nodes.items() if other != id_}
        self.informants = itertools.cycle(self.nodes.values())

    def step(self):
        with contextlib.suppress(OSError, KeyError):
            leader = self.nodes[describe(next(self.informants), self.topic)[self.index][0]]
            connection = Connection(leader.bootstrap, timeout=REQUEST_SECONDS)
            while connection.produce(self.topic, self.index, REQUEST_SECONDS * 1000) == 0:
                self.acked += 1
                self.progressed()
                if self.stopping.wait(sized(0.1, 0.02)):
                    return
        self.stopping.wait(0.05)
