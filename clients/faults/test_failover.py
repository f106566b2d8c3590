"""The active controller is killed while clients create topics. Another one takes over, and no topic is lost.

Controllers and brokers are separate nodes, so no client loses its own connection.
"""

import os
import time

import pytest
from confluent_kafka import KafkaError, KafkaException, TopicCollection
from confluent_kafka.admin import NewTopic

from harness import client, load
from harness.options import shortened, sized
from harness.proc import free_ports, wait_until

pytestmark = pytest.mark.search


class Creator(load.Background):
    """Creates one topic after the other."""

    def __init__(self, servers, bootstrap):
        self.admin, self.created = client.admin_client(bootstrap), {}
        super().__init__(servers)

    def step(self):
        name = client.unique("failover")
        try:
            client.results(self.admin.create_topics([NewTopic(name, 1, 1)], request_timeout=100, operation_timeout=90))
        except KafkaException as error:
            if error.args[0].code() in client.OUTCOME_UNKNOWN:
                return
            # A request that is retried after a broken connection may find its own topic.
            if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
                raise
        self.created[name] = time.monotonic()
        self.progressed()
        self.stopping.wait(sized(0.02, 0))


def test_every_acknowledged_topic_exists_on_all_brokers(servers):
    cluster, gaps = servers.cluster(brokers=(4, 5)).start(), []
    creators = [Creator(servers, cluster.nodes[id_].bootstrap) for id_ in (4, 5, 4)]
    for _ in range(int(os.environ.get("CHRONIK_KILLS", sized(3, shortened(50, 10))))):
        for _ in range(4):
            load.wait_for_progress(creators)
        victim, killed = cluster.nodes[cluster.leader()], time.monotonic()
        victim.kill()
        load.wait_for_progress(creators)
        gaps.append(min(at for creator in creators for at in list(creator.created.values()) if at > killed) - killed)
        victim.start()
    print(f"kill to the next acknowledged creation: {load.summary(gaps)}")
    for creator in creators:
        creator.stop()
    created, ids = sorted(name for creator in creators for name in creator.created), []
    for id_ in cluster.brokers:
        admin = client.admin_client(cluster.nodes[id_].bootstrap)
        wait_until(f"broker {id_} has every topic", lambda: admin.list_topics(timeout=60).topics.keys() >= set(created))
        ids.append([str(one.topic_id) for one in client.results(admin.describe_topics(TopicCollection(created[:200])))])
    assert ids[0] == ids[1]


@pytest.mark.long
@pytest.mark.parametrize("hazard", ["an address that refuses", "a second process with the same id"])
def test_a_new_controller_leaves_living_brokers_alone(servers, hazard):
    def epochs():
        [found] = client.ask_any(cluster.bootstrap, "Metadata", 7, topics=[{"name": topic}])["topics"]
        return sorted((one["partition_index"], one["leader_epoch"], one["isr_nodes"]) for one in found["partitions"])

    cluster = servers.cluster(brokers=(4, 5), listeners={"INTERNAL": "PLAINTEXT"})
    for id_, node in cluster.nodes.items():
        if id_ in cluster.brokers and "address" in hazard:
            # Controllers know the inter-broker listener only by its default name.
            node.properties |= {"inter.broker.listener.name": "INTERNAL", "advertised.listeners": ",".join(
                [f"PLAINTEXT://localhost:{free_ports(1)[0]}", node.urls(["INTERNAL"])])}
    cluster.bootstrap = ",".join(cluster.nodes[id_].address("INTERNAL") for id_ in cluster.brokers)
    topic = client.create_topic(cluster.start().bootstrap, "steady", assignment=[[4, 5], [5, 4]])
    if "process" in hazard:
        copied = ("node.id", "process.roles", "cluster.id", "controller.quorum.voters",
                  "controller.quorum.bootstrap.servers")
        twin = servers.broker({key: value for key, value in cluster.nodes[4].properties.items() if key in copied})
        twin.properties["listeners"] = twin.urls(["PLAINTEXT"])
        twin.format_options = []
        twin.launch()
    before = epochs()
    for _ in range(10):
        (node := cluster.nodes[cluster.leader()]).stop()
        node.start()
        client.create_topic(cluster.bootstrap, "later")
    assert epochs() == before
