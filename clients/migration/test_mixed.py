"""Chronik and Apache Kafka nodes in one quorum: either kind can lead, and all nodes agree on its decisions."""

import itertools
import json
import re

import pytest

from faults import leader_changes
from harness import client, load, shares, workers
from harness.brokers import NODES, REPLICATED
from harness.client import unique
from harness.proc import eventually, wait_until
from harness.tools import chronik

pytestmark = [pytest.mark.chronik_only, pytest.mark.with_kafka]
TURNS_MAX = 6
SHARE_STATE = "__share_group_state"


def leader(node):
    return int(re.search(r"LeaderId:\s+(\d+)", node.tools.shows("metadata-quorum describe --status", "LeaderId"))[1])


def wait_complete(cluster):
    """Waits until every node knows all three as brokers and as voters."""
    for node in cluster.nodes.values():
        node.tools.shows("broker-api-versions", *(f"(id: {id_} " for id_ in NODES))
        status = node.tools.shows("metadata-quorum describe --status")
        assert sorted(voter["id"] for voter in json.loads(re.search(r"CurrentVoters:\s+(.*)", status)[1])) == [*NODES]
    wait_until("one leader and two followers", lambda: sorted(re.findall(
        r"\b(Leader|Follower)\b", node.tools.shows("metadata-quorum describe --replication"))) == [
        "Follower", "Follower", "Leader"])


def check_decisions(cluster):
    """Creates and configures a topic through a node of each kind. All nodes must then describe it in the same way."""
    def assert_agreement(arguments, *parts):
        texts = {re.sub(r"Epoch: \d+", "", node.tools.shows(arguments, *parts)) for node in cluster.nodes.values()}
        assert len(texts) == 1

    for node in {node.kind: node for node in cluster.nodes.values()}.values():
        topic = unique(f"through-{node.kind}")
        node.tools.create_topic(topic, "--partitions", 3, "--replication-factor", 3)
        eventually(lambda: assert_agreement(f"topics --describe --topic {topic}", "PartitionCount: 3",
                                            "ReplicationFactor: 3"))
        entity = f"--entity-type topics --entity-name {topic}"
        node.tools("configs", "--alter", *entity.split(), "--add-config", "retention.ms=7")
        for other in cluster.nodes.values():
            other.tools.shows(f"configs --describe {entity}", "retention.ms=7")
    eventually(lambda: assert_agreement("features describe"))


def check_calls(cluster):
    """A command tells the kinds apart, and sends Kafka no call."""
    node = next(node for node in cluster.nodes.values() if node.kind == "chronik")
    status = chronik("tier", "status", "-b", node.bootstrap)
    for id_, one in cluster.nodes.items():
        note = "it is Kafka" if one.kind == "kafka" else "has no object store"
        assert re.search(rf"(?m)^\s*{id_}\s.*{note}", status)
        if one.kind == "kafka":
            check = chronik("mirror", "check", "--source", node.bootstrap, "-b", one.bootstrap, expect=1)
            assert "CheckMirror needs Chronik" in check


def replace_leader(cluster, id_):
    """Restarts the leader so that a node of the other kind succeeds it."""
    old = cluster.nodes[id_]
    rivals = [node for node in cluster.nodes.values() if node.kind == old.kind and node is not old]
    for rival in rivals:
        # A voter that has missed a metadata record cannot win the election.
        rival.stop()
        old.tools("topics", "--create", "--topic", unique("missed"), "--replica-assignment", id_)
    old.stop()
    for rival in rivals:
        rival.start()
    wait_until("another node leads", lambda: leader(cluster.nodes[id_ % 3 + 1]) != id_)
    old.start()


# Kafka refuses pre-votes until it is about to send its own, so a single Chronik node rarely wins against it.
@pytest.mark.parametrize(("kinds", "must_lead"), [
    pytest.param(("chronik", "kafka", "chronik"), {"chronik", "kafka"}, id="one Kafka node"),
    pytest.param(("kafka", "chronik", "kafka"), {"kafka"}, id="two Kafka nodes", marks=pytest.mark.long)])
def test_each_kind_leads(servers, kinds, must_lead):
    cluster, have_led = servers.cluster(kinds=dict(zip(NODES, kinds))).start(), set()
    for _ in range(TURNS_MAX):
        wait_complete(cluster)
        id_ = leader(cluster.nodes[1])
        print(f"node {id_} ({cluster.nodes[id_].kind}) leads")
        if cluster.nodes[id_].kind not in have_led:
            have_led.add(cluster.nodes[id_].kind)
            check_decisions(cluster)
            check_calls(cluster)
        if have_led >= must_lead:
            return
        replace_leader(cluster, id_)
    pytest.fail(f"only {have_led} led in {TURNS_MAX} elections")


@pytest.mark.long
def test_each_kind_replicates_from_the_others(servers):
    """Only two Chronik nodes stream to each other."""
    cluster = servers.cluster(REPLICATED, kinds={1: "chronik", 2: "kafka", 3: "chronik"}).start()
    topic = client.create_topic(cluster.bootstrap, "copied", assignment=[[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    writer = load.Writer(servers, cluster.bootstrap, load.partitions(topic, 3), rate=1000)
    for fault in leader_changes.elect, leader_changes.move, leader_changes.elect:
        load.wait_for_progress([writer])
        fault(cluster)
    load.wait_for_progress([writer])
    writer.stop()
    client.wait_in_sync(cluster)
    load.verify(cluster.bootstrap, topic, [writer])


@pytest.mark.long
def test_each_kind_is_the_share_coordinator_of_the_other(servers):
    """Node 2 is Kafka. Every node leads a partition of the queue, and sends its dead letters to the next node."""
    def elect(id_):
        """Makes the node the coordinator, which then loads what the other kind has written."""
        order = [id_, *(other for other in NODES if other != id_)]
        client.ask_any(cluster.bootstrap, "AlterPartitionReassignments", 0, timeout_ms=30_000, topics=[
            {"name": SHARE_STATE, "partitions": [{"partition_index": 0, "replicas": order}]}])
        client.ask_any(cluster.bootstrap, "ElectLeaders", 2, timeout_ms=30_000,
                       topic_partitions=[{"topic": SHARE_STATE, "partitions": [0]}])
        return [one.leader for one in client.partitions_of(cluster.bootstrap, SHARE_STATE).values()] == [id_]

    properties = {**REPLICATED, **shares.PROPERTIES, "share.coordinator.state.topic.num.partitions": 1,
                  "share.coordinator.snapshot.update.records.per.snapshot": 7,
                  "share.coordinator.state.topic.prune.interval.ms": 1000,
                  "share.coordinator.cold.partition.snapshot.interval.ms": 1000}
    cluster = servers.cluster(properties, kinds=dict(zip(NODES, ("chronik", "kafka", "chronik")))).start()
    queue = shares.Queue(cluster.bootstrap, assignment=[[1], [2], [3]]).with_dead_letters(assignment=[[2], [3], [1]])
    worker, values = workers.Worker(servers, "franz-go", queue, limit=5), workers.values()
    wait_until("the group has share state", queue.offsets)
    for id_ in (2, 1, 2, 3):
        wait_until(f"node {id_} is the share coordinator", lambda id_=id_: elect(id_), every=0.5)
        client.produce(cluster.bootstrap, queue.topic, [
            {"value": value, "partition": at % 3} for at, value in enumerate(itertools.islice(values, 200))])
        print(f"node {id_} ({cluster.nodes[id_].kind}) coordinates:", workers.verify(queue, [worker]))
    worker.leave()
