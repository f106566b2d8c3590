"""Responses have the same fields filled as Apache Kafka's, in every version of every API that clients use.

Clients act on a field that they find, also in a version in which Kafka never fills it. Each request is sent in several
situations, and of each value only its kind is compared: null, empty, -1, 0 or set. Error codes are compared exactly.
"""

import fnmatch
import time

import pytest

from harness import client, protocol
from harness.brokers import connect, receive
from harness.proc import wait_until

pytestmark = [pytest.mark.long, pytest.mark.with_kafka, pytest.mark.chronik_only]
COORDINATOR_LOAD_IN_PROGRESS, CONCURRENT_TRANSACTIONS = 14, 51
# In this order, so that the later ones find records, groups and transactions.
APIS = """ApiVersions Metadata DescribeCluster DescribeTopicPartitions Produce Fetch ListOffsets OffsetForLeaderEpoch
    DescribeProducers DescribeLogDirs FindCoordinator InitProducerId AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit
    DescribeTransactions ListTransactions EndTxn OffsetCommit OffsetFetch JoinGroup SyncGroup Heartbeat DescribeGroups
    ListGroups LeaveGroup ConsumerGroupHeartbeat ConsumerGroupDescribe ShareGroupHeartbeat ShareGroupDescribe ShareFetch
    ShareAcknowledge DescribeShareGroupOffsets AlterShareGroupOffsets DeleteShareGroupOffsets StreamsGroupDescribe
    OffsetDelete DeleteGroups DescribeConfigs AlterConfigs IncrementalAlterConfigs ListConfigResources DescribeAcls
    CreateAcls DeleteAcls DescribeClientQuotas AlterClientQuotas DescribeUserScramCredentials DescribeDelegationToken
    DescribeQuorum UpdateFeatures ElectLeaders AlterPartitionReassignments ListPartitionReassignments
    AlterReplicaLogDirs DeleteRecords CreatePartitions CreateTopics DeleteTopics""".split()
# Name -> the node that is asked, the names' prefix, and the leader epoch. Node 1 leads and coordinates all that exists.
SITUATIONS = {"right node": (1, "known", -1), "wrong node": (2, "known", -1), "unknown name": (1, "unknown", -1),
              "old epoch": (1, "known", 0), "future epoch": (1, "known", 9)}
# Pattern for APIs -> the fields that they need otherwise than the rest.
OVERRIDES = {
    "Produce": {"transactional_id": None},
    "InitProducerId": {"producer_id": -1, "producer_epoch": -1},
    "Metadata": {"topic_id": None},
    "OffsetFetch": {"member_id": None, "member_epoch": -1},
    "*GroupHeartbeat": {"member_id": "m", "topic_partitions": []},
    "Share[FA]*": {"member_id": "AAAAAAAAQACAAAAAAAAAAg"},
    "ShareAcknowledge": {"share_session_epoch": 1, "acknowledgement_batches": [{}], "acknowledge_types": [1]},
    "DescribeQuorum": {"topic_name": "__cluster_metadata"},
}
# Patterns for `API SITUATION FIELD`, each with the reason why it differs.
INTENDED = {
    "* *error_message": "beside an error code, the text is optional",
    "ShareGroupHeartbeat right node assignment.*": "a new member gets its partitions at once",
    "ShareFetch right node responses*": "the answer that opens a session lists its partitions",
    "ShareFetch unknown name *.current_leader.*": "an unknown topic has the leader -1, where Kafka names node 0",
    "ShareAcknowledge *.current_leader.*": "beside other errors than a wrong leader it is -1, where Kafka names node 0",
    "ShareAcknowledge right node *.error_code": "an offset that the member does not hold is INVALID_RECORD_STATE",
    "DescribeShareGroupOffsets wrong node *": "only the group's coordinator answers",
}


class TagDecoder(protocol.Decoder):
    """Adds the numbers of a struct's tagged fields to its values."""

    def struct(self, fields):
        values = {field.name: self.field(field) for field in fields
                  if self.version in field.versions and field.tag is None}
        for _ in range(self.varint() if self.is_flexible else 0):
            values[f"tag {self.varint()}"] = True
            self.take(self.varint())
        return values


def kinds(value, path=""):
    """Yields the path and the kind of each value in a response."""
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from kinds(inner, f"{path}.{name}")
    elif isinstance(value, list) and value:
        for inner in value:
            yield from kinds(inner, path)
    elif path.endswith(("producer_id", "producer_epoch")):
        yield path, "set" if value >= 0 else "-1"
    elif path.endswith("error_code") or value in (None, -1, 0, -2**31):
        yield path, str(value)
    else:
        yield path, "set" if value and value != bytes(16) else "empty"


def request(api, version, prefix, topic_id, epoch, producer):
    """Fills a request by the names of its fields. An array of structs gets one element."""
    topic, group = f"{prefix}-topic", f"{prefix}-{api.name if 'Group' in api.name and 'Heart' in api.name else 'group'}"
    known = {
        "name": topic, "topic": topic, "topic_name": topic, "topic_names": [topic], "topic_id": topic_id,
        "resource_name": topic, "resource_type": 2, "subscribed_topic_names": [topic], "partitions": [0],
        "partition_indexes": [0], "group_id": group, "group_ids": [group], "groups": [group], "groups_names": [group],
        "key": group, "coordinator_keys": [group], "member_id": "", "generation_id_or_member_epoch": -1,
        "generation_id": -1, "session_timeout_ms": 600_000, "rebalance_timeout_ms": 1000, "protocol_type": "other",
        "transactional_id": f"{prefix}-id", "transactional_ids": [f"{prefix}-id"], "transaction_timeout_ms": 600_000,
        "producer_id": producer[0], "producer_epoch": producer[1], "duration_filter": -1, "acks": -1, "replica_id": -1,
        "timeout_ms": 10_000, "max_bytes": 1 << 20, "partition_max_bytes": 1 << 20, "current_leader_epoch": epoch,
        "session_epoch": -1, "last_fetched_epoch": -1, "timestamp": -1, "validate_only": True, "endpoint_type": 1,
        "client_software_name": "a", "client_software_version": "1", "node_id": -1, "response_partition_limit": 100,
        "records": protocol.batch([(None, b"a")], int(time.time() * 1000)), "configuration_keys": ["retention.ms"],
        "count": 2, "num_partitions": 1, "replication_factor": 1, "max_records": 10, "batch_size": 10,
        "resource_type_filter": 1, "pattern_type_filter": 1, "operation": 2, "permission_type": 3,
        "resource_pattern_type": 3, "principal": "User:a", "host": "*", "forgotten_topics_data": [],
        "assignments": None, "configs": [], "cursor": None, "components": [], "entries": [], "users": None,
        "owners": None, "feature_updates": [], "acknowledgement_batches": [], "allow_replication_factor_change": True,
        **{name: value for pattern, values in OVERRIDES.items() if fnmatch.fnmatch(api.name, pattern)
           for name, value in values.items()},
    }
    known |= {f"v3_and_below_{name}": known[name] for name in ("transactional_id", "producer_id", "producer_epoch")}
    if api.name == "JoinGroup" and version > 0:
        # A second member would wait for the first.
        known |= {"group_id": f"{group}-{version}", "group_instance_id": "a"}
    if api.name == "CreateTopics" and prefix == "unknown":
        known |= {"validate_only": False, "name": f"new-{version}"}
    if api.name == "DeleteTopics":
        name = f"new-{version + 1}" if prefix == "known" else topic
        known |= {"name": name, "topic_names": [name], "topic_id": None}

    def fill(fields):
        def value(field):
            if not field.fields or known.get(field.name, True) in (None, []):
                return known.get(field.name)
            return [fill(field.fields)] if field.is_array else fill(field.fields)

        return {field.name: value(field) for field in fields if field.tag is None}

    return fill(api.request)


def prepare(servers, kind):
    """Returns a cluster, and the id of a topic whose leader is in its second epoch."""
    properties = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1,
                  "share.coordinator.state.topic.num.partitions": 1, "auto.create.topics.enable": "false"}
    cluster = servers.cluster(properties, kinds=kind, controllers=(1,), brokers=(1, 2))
    first = cluster.nodes[1].start().bootstrap
    for key_type, key in enumerate(["group", "id", "group:AAAAAAAAQACAAAAAAAAAAg:0"]):
        wait_until("there is a coordinator", lambda: not client.ask_any(
            first, "FindCoordinator", 6, key_type=key_type, coordinator_keys=[key])["coordinators"][0]["error_code"])
    cluster.nodes[2].launch().wait_ready(2)
    topic = {"name": "known-topic", "num_partitions": -1, "replication_factor": -1,
             "assignments": [{"broker_ids": [2]}]}
    [created] = client.ask_any(first, "CreateTopics", 7, timeout_ms=30_000, topics=[topic])["topics"]
    client.ask_any(first, "AlterPartitionReassignments", 0, timeout_ms=30_000,
                   topics=[{"name": "known-topic", "partitions": [{"replicas": [1]}]}])
    for node in cluster.nodes.values():
        wait_until("the partition has moved", lambda: client.partitions_of(node.bootstrap, "known-topic") == {
            ("known-topic", 0): (1, [1], [1])})
    return cluster, created["topic_id"]


def survey(servers, kind):
    """Returns (API, situation, field) -> version -> the kinds of its values."""
    cluster, topic_id = prepare(servers, kind)
    announced = {one["api_key"]: range(one["min_version"], one["max_version"] + 1)
                 for one in client.ask_any(cluster.bootstrap, "ApiVersions", 0)["api_keys"]}
    found, connections, producer = {}, {}, (-1, -1)
    for api in map(protocol.APIS.get, APIS):
        # Produce is announced from version 0, but served from 3.
        for version in announced[api.key][3 if api.name == "Produce" else 0:]:
            for situation, (node, prefix, epoch) in SITUATIONS.items():
                if epoch >= 0 and api.name not in ("Fetch", "ListOffsets", "OffsetForLeaderEpoch"):
                    continue
                values = request(api, version, prefix, topic_id if prefix == "known" else b"\7" * 16, epoch, producer)
                response = wait_until("the node is ready",
                                      lambda: ask(connections, cluster.nodes[node], api, version, values))
                if api.name == "InitProducerId" and situation == "right node":
                    producer = response["producer_id"], response["producer_epoch"]
                for path, value in kinds(response):
                    found.setdefault((api.name, situation, path[1:]), {}).setdefault(version, set()).add(value)
    cluster.kill()
    return found


def ask(connections, node, api, version, values):
    """Returns the response, or None if it only says to try again. Connections stay, as share sessions end with them."""
    if node not in connections:
        connections[node] = connect(node.bootstrap)
    connections[node].sendall(protocol.frame(api, version, values))
    try:
        decoder = TagDecoder(api, version, receive(connections[node])[4:])
    except ConnectionError:
        connections.pop(node).close()
        return {"connection": None}
    if api.name != "ApiVersions":
        decoder.skip_tags()
    response = decoder.struct(api.response)
    return None if response.get("error_code") in (COORDINATOR_LOAD_IN_PROGRESS, CONCURRENT_TRANSACTIONS) else response


def test_the_same_fields_are_filled_as_by_kafka(servers):
    kafkas, ours = survey(servers, "kafka"), survey(servers, "chronik")
    differences = {}
    for key in kafkas | ours:
        theirs, own = kafkas.get(key, {}), ours.get(key, {})
        for version in theirs | own:
            if theirs.get(version) != own.get(version):
                both = f"Kafka {sorted(theirs.get(version, ''))}, Chronik {sorted(own.get(version, ''))}"
                differences.setdefault((" ".join(key), both), []).append(version)
    unexplained = [f"{name}, versions {versions}: {both}" for (name, both), versions in differences.items()
                   if not any(fnmatch.fnmatch(name, pattern) for pattern in INTENDED)]
    if unexplained:
        pytest.fail("\n".join(unexplained), pytrace=False)
