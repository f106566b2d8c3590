"""Ways to make the partitions of a `NetworkedCluster` change their leaders. Each returns when all is in sync again."""

import time

from harness import client, proc
from harness.brokers import NODES

PAUSE_SECONDS, CUT_SECONDS = 4, 5


def reassign(cluster, choose):
    """Gives every partition the replicas `choose(partition)`, and waits until it has them."""
    def is_done():
        topics = {}
        for (topic, index), replicas in wanted.items():
            topics.setdefault(topic, []).append({"partition_index": index, "replicas": replicas})
        now = client.partitions_of(cluster.bootstrap)
        if all(key in now and now[key].replicas == replicas for key, replicas in wanted.items()):
            return True
        client.ask_any(cluster.bootstrap, "AlterPartitionReassignments", 0, timeout_ms=30_000,
                       topics=[{"name": name, "partitions": partitions} for name, partitions in topics.items()])
        return False

    wanted = {key: choose(partition) for key, partition in client.partitions_of(cluster.bootstrap).items()}
    proc.wait_until("the partitions have their new replicas", is_done, every=0.2)


def elect_preferred(cluster):
    def is_done():
        views = [client.partitions_of(node.bootstrap) for node in cluster.nodes.values()]
        if all(view and all(one.leader == one.replicas[0] for one in view.values()) for view in views):
            return True
        client.ask_any(cluster.bootstrap, "ElectLeaders", 2, timeout_ms=30_000)
        return False

    client.wait_in_sync(cluster)
    proc.wait_until("the preferred replicas lead", is_done, every=0.2)


def elect(cluster, _victim=None):
    """Every partition is led by its next replica, after a preferred election."""
    reassign(cluster, lambda partition: partition.replicas[1:] + partition.replicas[:1])
    elect_preferred(cluster)


def move(cluster, _victim=None):
    """Every partition's leader loses its replica, and then gets a new one."""
    reassign(cluster, lambda partition: [id_ for id_ in partition.replicas if id_ != partition.leader])
    reassign(cluster, lambda partition: partition.replicas + sorted({*NODES} - {*partition.replicas}))
    elect_preferred(cluster)


def recover(cluster, after):
    """Ends the fault after so many seconds, and gives the node its partitions back."""
    time.sleep(after)
    cluster.heal()
    for node in cluster.nodes.values():
        node.wait_ready(len(NODES))
    client.wait_in_sync(cluster)
    # Clients get a moment with the node back as a follower.
    time.sleep(1)
    elect_preferred(cluster)


def restart(cluster, victim):
    cluster.nodes[victim].stop()
    recover(cluster, after=1)


def kill(cluster, victim):
    cluster.nodes[victim].kill()
    recover(cluster, after=1)


def pause(cluster, victim):
    cluster.pause(victim)
    recover(cluster, after=PAUSE_SECONDS)


def cut(cluster, victim):
    cluster.cut_off(victim)
    recover(cluster, after=CUT_SECONDS)
