"""Kafka's own tools on three nodes: the quorum, features, topics, configs, reassignments, elections and voters.

The topics stay empty, because these tests are about the controller's decisions.
"""

import json
import re

import pytest

from harness.asserts import assert_contains
from harness.brokers import CLUSTER_ID, NODES
from harness.client import create_topic, unique, wait_in_sync
from harness.proc import eventually, wait_until
from harness.tools import Tools, dump_log

PROPERTIES = {"metadata.log.max.record.bytes.between.snapshots": 1000, "broker.session.timeout.ms": 60_000,
              "auto.leader.rebalance.enable": "false"}


@pytest.fixture(scope="module")
def cluster(module_servers):
    return start(module_servers)


@pytest.fixture(scope="module")
def tools(cluster):
    return {id_: node.tools for id_, node in cluster.nodes.items()}


def start(servers, **more):
    cluster = servers.cluster(PROPERTIES, **more).start()
    for node in cluster.nodes.values():
        node.tools.shows("broker-api-versions", *(f"(id: {id_} " for id_ in NODES))
    return cluster


def controller(cluster, id_):
    return Tools(cluster.nodes[id_].address("CONTROLLER"), "--bootstrap-controller")


def quorum_status(tools):
    return dict(re.findall(r"^(\w+):\s+(.*)$", tools("metadata-quorum", "describe", "--status"), re.M))


def test_every_node_describes_the_same_quorum(cluster, tools):
    def check():
        statuses = [quorum_status(one) for one in [*tools.values(), *(controller(cluster, id_) for id_ in NODES)]]
        assert len({status["LeaderId"] for status in statuses}) == 1
        for status in statuses:
            assert (status["ClusterId"], status["CurrentObservers"]) == (CLUSTER_ID, "[]")
            assert {voter["id"]: voter["endpoints"] for voter in json.loads(status["CurrentVoters"])} == {
                id_: [node.urls(["CONTROLLER"])] for id_, node in cluster.nodes.items()}

    eventually(check)


def test_describe_quorum_replication(tools):
    rows = [line.split("\t") for line in tools[1].shows("metadata-quorum describe --replication").splitlines()[1:]]
    assert sorted(row[-2].strip() for row in rows) == ["Follower", "Follower", "Leader"]
    assert sorted(int(row[0]) for row in rows) == list(NODES)


def test_brokers_and_controllers_describe_the_same_features(cluster, tools):
    def levels(one):
        return re.findall(r"^Feature: (\S+)\s.*FinalizedVersionLevel: (\S+)", one("features", "describe"), re.M)

    tools[1].shows("features describe", "Feature: metadata.version", "SupportedMaxVersion: 4.4-IV2",
                   "FinalizedVersionLevel: 4.4-IV2", "Feature: kraft.version")
    wait_until("the levels are equal", lambda: levels(controller(cluster, 2)) == levels(tools[1]))


def test_upgrade_and_downgrade_features(cluster, tools):
    for one, arguments, code, text in [
        (tools[2], "upgrade --metadata 4.4 --dry-run", 0, "metadata.version can be upgraded to 33"),
        (tools[2], "downgrade --metadata 4.0-IV0 --dry-run", 1, "not downgrade metadata.version"),
        (tools[2], "upgrade --feature group.version=9", 1, "not upgrade group.version"),
        (tools[3], "downgrade --feature share.version=0", 0, "share.version was downgraded to 0"),
        (controller(cluster, 1), "upgrade --feature share.version=1", 0, "share.version was upgraded to 1"),
    ]:
        assert text in one("features", *arguments.split(), expect=code)


def test_cluster_id_and_endpoints(cluster, tools):
    for one in (tools[1], controller(cluster, 3)):
        assert CLUSTER_ID in one("cluster", "cluster-id")
    out = tools[2]("cluster", "list-endpoints", "--include-fenced-brokers")
    assert re.findall(r"^(\d+)\s+127.0.0.1\s+(\d+)\s+null\s+unfenced\s+broker", out, re.M) == [
        (str(id_), str(node.port)) for id_, node in cluster.nodes.items()]
    ports = [(str(id_), str(node.ports["CONTROLLER"])) for id_, node in cluster.nodes.items()]
    wait_until("all controllers are listed", lambda: ports == re.findall(
        r"^(\d+)\s+127.0.0.1\s+(\d+)\s+null\s+controller", controller(cluster, 1)("cluster", "list-endpoints"), re.M))


def test_unregister_unknown_broker(tools):
    assert "BrokerIdNotRegisteredException" in tools[1]("cluster", "unregister", "--id", 77, expect=1)


def test_api_versions_lists_every_broker(cluster, tools):
    tools[1].shows("broker-api-versions", *(f"{node.bootstrap} (id: {id_}" for id_, node in cluster.nodes.items()))


@pytest.mark.parametrize("id_", NODES)
def test_topic_changes_reach_other_brokers(tools, id_):
    here, there, topic = tools[id_], tools[id_ % 3 + 1], unique("topic")
    here.create_topic(topic, "--partitions", 3, "--replication-factor", 3)
    out = there.shows(f"topics --describe --topic {topic}", "PartitionCount: 3", "ReplicationFactor: 3")
    rows = re.findall(r"Leader: (\d)\tReplicas: ([\d,]+)\tIsr: ([\d,]+)", out)
    assert sorted(leader for leader, _, _ in rows) == ["1", "2", "3"]
    assert all((leader, isr) == (replicas[0], replicas) for leader, replicas, isr in rows)
    assert "TopicExistsException" in here("topics", "--create", "--topic", topic, expect=1)
    there("topics", "--alter", "--topic", topic, "--partitions", 5)
    here.shows(f"topics --describe --topic {topic}", "PartitionCount: 5")
    there("topics", "--delete", "--topic", topic)
    here.shows("topics --list", without=f"{topic}\n")


def test_more_replicas_than_brokers(tools):
    assert "InvalidReplicationFactorException" in tools[1]("topics", "--create", "--topic", "invalid",
                                                           "--replication-factor", 4, expect=1)


def test_broker_config_set_through_a_controller(cluster, tools):
    entity = "--entity-type brokers --entity-name 2"
    controller(cluster, 3)("configs", "--alter", *entity.split(), "--add-config", "log.cleaner.threads=2")
    tools[2].shows(f"configs --describe {entity}", "log.cleaner.threads=2")
    tools[1]("configs", "--alter", *entity.split(), "--delete-config", "log.cleaner.threads")
    tools[3].shows(f"configs --describe {entity}", without="log.cleaner.threads")


def test_topic_config_reaches_other_brokers(cluster, tools):
    entity = f"--entity-type topics --entity-name {create_topic(cluster.bootstrap, 'configured', replicas=3)}"
    tools[2]("configs", "--alter", *entity.split(), "--add-config", "retention.ms=1000")
    tools[3].shows(f"configs --describe {entity}", "retention.ms=1000")


def test_log_dirs_of_every_broker(cluster, tools):
    def check():
        found = {broker["broker"]: broker["logDirs"][0] for broker in tools[1].log_dirs(topic)}
        assert {id_: (one["logDir"], [p["partition"] for p in one["partitions"]]) for id_, one in found.items()} == {
            id_: (str(node.data), [f"{topic}-0"]) for id_, node in cluster.nodes.items()}

    topic = create_topic(cluster.bootstrap, "dirs", replicas=3)
    eventually(check)


def wait_reassigned(tools, topic, replicas):
    done = f"Reassignment of partition {topic}-0 is completed"
    wait_until(done, lambda: done in tools.reassign(topic, replicas, "--verify", expect=None))


def test_reorder_replicas_and_elect_the_preferred_leader(cluster, tools):
    topic = create_topic(cluster.bootstrap, "reordered", assignment=[[1, 2, 3]])
    wait_in_sync(cluster)
    assert f"started partition reassignment for {topic}-0" in tools[2].reassign(topic, [3, 1, 2], "--execute")
    wait_reassigned(tools[1], topic, [3, 1, 2])
    tools[3].shows(f"topics --describe --topic {topic}", "Leader: 1\tReplicas: 3,1,2")
    assert "9" in tools[1].reassign(topic, [1, 9], "--execute", expect=1)

    elect = ("leader-election", "--election-type", "preferred")
    out = tools[2](*elect, "--topic", topic, "--partition", 0)
    assert f"Successfully completed leader election (PREFERRED) for partitions {topic}-0" in out
    tools[1].shows(f"topics --describe --topic {topic}", "Leader: 3\tReplicas: 3,1,2")
    out = tools[3](*elect, "--topic", topic, "--partition", 0)
    assert f"Valid replica already elected for partitions {topic}-0" in out
    tools[1](*elect, "--all-topic-partitions")
    assert "UnknownTopicOrPartitionException" in tools[1](*elect, "--topic", topic, "--partition", 9, expect="failure")


def test_move_a_replica(cluster, tools):
    topic = create_topic(cluster.bootstrap, "moved", assignment=[[1, 2]])
    wait_in_sync(cluster)
    tools[2].reassign(topic, [3, 2], "--execute")
    wait_reassigned(tools[2], topic, [3, 2])
    tools[1].shows(f"topics --describe --topic {topic}", "Replicas: 3,2\tIsr: ")
    tools[3].shows("reassign-partitions --list", "No partition reassignments found.")


def test_stopped_broker_unregisters_and_rejoins_and_the_metadata_log_is_readable(servers):
    def states():
        out = tools("cluster", "list-endpoints", "--include-fenced-brokers")
        return [state for _, state in sorted(re.findall(r"^(\d+)\s.*\s(\S+)\s+broker\s*$", out, re.M))]

    cluster = start(servers)
    topic = create_topic(cluster.bootstrap, "stopped", assignment=[[3, 1], [1, 2]], config={"retention.ms": 10**9})
    wait_in_sync(cluster)
    cluster.nodes[3].stop()
    tools = cluster.nodes[1].tools
    wait_until("broker 3 is fenced", lambda: states() == ["unfenced", "unfenced", "fenced"])
    tools.shows(f"topics --describe --topic {topic}", "Leader: 1\tReplicas: 3,1\tIsr: 1")
    tools.shows("topics --describe --under-replicated-partitions", f"Topic: {topic}\tPartition: 0")
    tools.shows("topics --describe --unavailable-partitions", without="Topic")
    assert "Broker 3 is no longer registered." in cluster.nodes[2].tools("cluster", "unregister", "--id", 3)
    wait_until("broker 3 is gone", lambda: states() == ["unfenced"] * 2)
    cluster.nodes[3].start()
    wait_until("broker 3 is back", lambda: states() == ["unfenced"] * 3)

    # With a deleted topic, the metadata log has all the record types below.
    tools("topics", "--delete", "--topic", topic)
    tools.shows("topics --list", without=topic)
    folder = cluster.nodes[1].data / "__cluster_metadata-0"
    wait_until("a snapshot", lambda: any(int(path.name[:20]) for path in folder.glob("*.checkpoint")))
    cluster.nodes[1].stop()
    snapshots = [path for path in folder.glob("*.checkpoint") if int(path.name[:20])]
    common = ("FEATURE_LEVEL_RECORD", "REGISTER_BROKER_RECORD", "TOPIC_RECORD")
    assert_contains(dump_log(folder.glob("*.log"), "--cluster-metadata-decoder"), *common, "LeaderChange",
                    "PARTITION_RECORD", "PARTITION_CHANGE_RECORD", "CONFIG_RECORD", "REMOVE_TOPIC_RECORD",
                    "UNREGISTER_BROKER_RECORD")
    assert_contains(dump_log(snapshots, "--cluster-metadata-decoder"), *common, "SnapshotHeader", "SnapshotFooter")


def test_add_and_remove_voters(servers):
    def wait_for(voters, observers):
        def check():
            status = quorum_status(tools[2])
            assert [sorted(node["id"] for node in json.loads(status[key]))
                    for key in ("CurrentVoters", "CurrentObservers")] == [voters, observers]

        eventually(check)

    def add(through, id_, text="Added controller {}|DuplicateVoterException"):
        # The tool does not retry while the previous change is uncommitted or the leader changes. An attempt that
        # timed out may still have added the voter.
        config = cluster.nodes[id_].directory / "server.properties"
        wait_until(text, every=0.2, condition=lambda: re.search(text.format(id_), through(
            "metadata-quorum", "--command-config", config, "add-controller", expect=None)))

    cluster = start(servers, dynamic=True)
    tools = {id_: node.tools for id_, node in cluster.nodes.items()}
    wait_for([1], [2, 3])
    assert re.search(r"kraft.version\s+SupportedMinVersion: 0\s+SupportedMaxVersion: 1\s+FinalizedVersionLevel: 1",
                     tools[3]("features", "describe"))
    add(tools[1], 2)
    add(controller(cluster, 1), 3)
    wait_for([1, 2, 3], [])
    add(tools[1], 3, "DuplicateVoterException")

    remove = ("metadata-quorum", "remove-controller", "-i", 1, "-d", cluster.nodes[1].directory_id)
    tools[3](*remove)
    wait_for([2, 3], [1])
    eventually(lambda: assert_contains(tools[2](*remove, expect=1), "VoterNotFoundException"))
    tools[1]("topics", "--create", "--topic", "after", "--replication-factor", 3)
    tools[2].shows("topics --describe --topic after", "ReplicationFactor: 3")
    add(tools[3], 1)
    wait_for([1, 2, 3], [])
