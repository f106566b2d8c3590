"""Kafka and Chronik nodes share a tiered topic in the folder of Kafka's LocalTieredStorage, under load.

The long form turns three Kafka nodes into Chronik nodes one by one, and back. The short form keeps one Kafka node.
After each change every node leads a partition and uploads, and in the end every node serves every offset.
"""

import pytest

from harness import client, install, load
from harness.brokers import NODES, REPLICATED
from harness.options import options, sized
from migration.live import prefer
from tiered import tiering

pytestmark = [pytest.mark.chronik_only, pytest.mark.with_kafka]
PARTITIONS = len(NODES)


def local_tiered_storage(folder):
    folder.mkdir()
    return {"remote.log.storage.system.enable": "true", "rsm.config.dir": folder,
            "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
            "remote.log.storage.manager.class.path": install.local_tiered_storage(),
            "remote.log.metadata.manager.listener.name": "PLAINTEXT"}


def rotate_leaders(cluster, topic, turn):
    for index in range(PARTITIONS):
        prefer(cluster.nodes[NODES[(index + turn) % PARTITIONS]], topic, index)


def test_every_offset_is_read_by_both_kinds_whoever_uploaded_it(servers):
    def upload(turn):
        client.wait_in_sync(cluster)
        rotate_leaders(cluster, topic, turn)
        load.wait_for_progress([writer])
        tiering.wait_offloaded(cluster.bootstrap, topic, PARTITIONS)

    def read_through_every_node():
        writer.stop()
        for turn in range(PARTITIONS):
            rotate_leaders(cluster, topic, turn)
            load.verify(cluster.bootstrap, topic, writers)

    def start_writer():
        writers.append(load.Writer(servers, cluster.bootstrap, load.partitions(topic, PARTITIONS), len(writers),
                                   rate=300))
        return writers[-1]

    properties = REPLICATED | tiering.BROKER | local_tiered_storage(servers.directory / "store")
    cluster = servers.cluster(properties, kinds=sized({1: "chronik", 2: "kafka", 3: "chronik"}, "kafka")).start()
    topic, writers = client.create_topic(cluster.bootstrap, "tiered", PARTITIONS, 3, tiering.TOPIC), []
    writer = start_writer()
    upload(0)
    for kind in ("chronik", "kafka") if options.long else ():
        for id_ in NODES:
            cluster.nodes[id_].stop()
            cluster.nodes[id_] = servers.successor(cluster.nodes[id_], kind).start()
            upload(id_)
            print(f"node {id_} became {kind}; the writer's longest pause: {writer.take_longest_gap():.2f} s")
        read_through_every_node()
        writer = start_writer()

    # Each kind builds a new replica from what the other has uploaded.
    for id_ in sized([1], NODES[:2]):
        cluster.nodes[id_].stop()
        if options.long and id_ == 1:
            cluster.nodes[id_] = servers.successor(cluster.nodes[id_], "chronik")
        upload_without(cluster, topic, id_, writer)
        cluster.nodes[id_].start()
        upload(id_)
    read_through_every_node()


def upload_without(cluster, topic, id_, writer):
    """Lets a stopped node's replicas fall behind their leaders' local logs."""
    load.wait_for_progress([writer])
    others = ",".join(node.bootstrap for other, node in cluster.nodes.items() if other != id_)
    tiering.wait_offloaded(others, topic, PARTITIONS)
