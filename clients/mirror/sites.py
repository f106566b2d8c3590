"""What the suites of mirrors share: clusters with ids of their own, the commands, and the comparison of two logs."""

import base64
import json
import re
import struct
import urllib.request
import uuid

from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    ConfigResource,
    ConfigSource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from harness import client, install, proc, shares, tools
from harness.asserts import assert_same
from harness.brokers import AUTHORIZER, NODES, REPLICATED, SCRAM, SCRAM_LISTENER, write_properties
from harness.protocol import Connection

PROPERTIES = {
    "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3, "auto.create.topics.enable": "false",
    "log.cleaner.backoff.ms": 500, "log.cleaner.dedupe.buffer.size": 4 << 20,
}
# Each of two brokers goes on alone.
TWO_REPLICAS = {"default.replication.factor": 2, "offsets.topic.replication.factor": 2,
                "transaction.state.log.replication.factor": 2}
# For a site whose plain listener is the tests' own.
WITH_LOGINS = {"properties": {**AUTHORIZER, **SCRAM_LISTENER, "super.users": "User:ANONYMOUS"},
               "listeners": {"SECURED": "SASL_PLAINTEXT"}}
# All that the mirror's user may do at a source with logins.
RIGHTS = {"TOPIC": ["READ", "DESCRIBE_CONFIGS", "WRITE", "ALTER_CONFIGS"], "GROUP": ["DESCRIBE", "DESCRIBE_CONFIGS"],
          "TRANSACTIONAL_ID": ["DESCRIBE"], "BROKER": ["DESCRIBE", "DESCRIBE_CONFIGS"]}
# For share groups on one broker.
SHARES = {**shares.PROPERTIES, "share.coordinator.state.topic.replication.factor": 1,
          "share.coordinator.state.topic.min.isr": 1}
# What a broker logs when a partition fails.
FAILED = "the partition is no longer copied"


def site(servers, nodes=1, properties=None, kind="chronik", voters=3, **more):
    """Returns a cluster of one node or three, which is not started yet. A mirror refuses a source with its own id."""
    cluster_id = base64.urlsafe_b64encode(b"\0" + uuid.uuid4().bytes[1:]).decode().rstrip("=")
    properties = {**(REPLICATED if nodes > 1 else {}), **PROPERTIES, **(properties or {})}
    cluster = servers.cluster(properties, kinds=kind, controllers=NODES[:min(nodes, voters)], brokers=NODES[:nodes],
                              cluster_id=cluster_id, **more)
    if kind == "chronik":
        for node in cluster.nodes.values():
            node.with_console()
    return cluster


def kafka_site(servers, release, nodes=1, **more):
    """Returns a Kafka cluster that is not started yet. Before 4.0 it uses ZooKeeper, and has one broker or two."""
    if release >= "4":
        cluster = site(servers, nodes, kind="kafka", release=release, **more)
        for node in cluster.nodes.values():
            node.java_options = ["-XX:TieredStopAtLevel=1"]
        return cluster
    install.kafka_release(release)
    _, connect = servers.zookeeper()
    properties = {**PROPERTIES, **(TWO_REPLICAS if nodes > 1 else {}), **connect, "zookeeper.session.timeout.ms": 6000}
    cluster = servers.cluster(properties, kinds="kafka", release=release, controllers=(), brokers=NODES[:nodes], **more)
    for id_, node in cluster.nodes.items():
        node.format_options = None
        node.properties = {key: value for key, value in node.properties.items()
                           if not key.startswith(("controller.", "process.", "node."))} | {"broker.id": id_}
    return cluster


def admit_mirror(cluster, path, rights=RIGHTS):
    """Makes the mirror's user at a site WITH_LOGINS, and writes its client properties. Returns the addresses for it."""
    client.administer(cluster.bootstrap, lambda admin: admin.create_acls([
        AclBinding(ResourceType[kind], "kafka-cluster" if kind == "BROKER" else "*", ResourcePatternType.LITERAL,
                   "User:mirror", "*", AclOperation[right], AclPermissionType.ALLOW)
        for kind in rights for right in rights[kind]]))
    client.create_user(cluster.bootstrap, "mirror", "secret")
    write_properties(path, {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512",
                            "sasl.jaas.config": f'{SCRAM} username="mirror" password="secret";'})
    addresses = [node.address("SECURED") for node in cluster.nodes.values()]
    for address in addresses:
        proc.eventually(lambda: tools.chronik("topic", "list", "-b", address, "--command-config", path))
    return ",".join(addresses)


class Mirror:
    """`mirror("pause", "--topic", "orders")` runs `chronik mirror pause NAME --topic orders` on `target`."""

    def __init__(self, target, name, source, *options):
        self.target, self.name = target, name
        self("create", "--source", source, *options)

    def __call__(self, verb, *arguments, **process):
        return tools.chronik("mirror", verb, self.name, *arguments, "-b", self.target.bootstrap, **process)

    def start(self, *topics, options=()):
        return self("start", *(word for topic in topics for word in ("--topic", topic)), *options)

    def describe(self):
        return json.loads(self("describe", "-o", "json"))

    def partitions(self):
        """Returns (topic, index) -> the partition's row in `describe`."""
        return {(one["topic"], one["partition"]): one for one in self.describe()["partitions"]}

    def wait_until(self, what, condition):
        try:
            return proc.wait_until(what, condition, every=0.2)
        except proc.Failed as error:
            raise proc.Failed(f"{error}\n{self('describe', '--partitions', expect=None)}") from None

    def wait_copied(self, source, topics):
        """Waits until the topics are copied as far as they reach at the source now."""
        for topic in topics:
            wanted = ends(source, topic)
            self.wait_until(f"{topic} is copied up to {wanted}", lambda: all(
                here >= there for here, there in zip(ends(self.target, topic), wanted, strict=True)))

    def copied_bytes(self):
        return self.metric("copied_bytes_total")

    def metric(self, name):
        pages = [urllib.request.urlopen(f"{node.console}/metrics").read().decode()
                 for node in self.target.nodes.values()]
        series = rf'^chronik_mirror_{name}{{mirror="{self.name}"}} (\d+)'
        return sum(int(value) for page in pages for value in re.findall(series, page, re.M))


def _ask_leader(cluster, topic, index, ask):
    """Returns the partition's part of a response, as `ask(connection)` gives it, once that has no error."""
    def attempt():
        connection = Connection(cluster.nodes[leaders(cluster, topic)[index]].bootstrap)
        with connection.socket:
            assert (answer := ask(connection))["error_code"] == 0, f"{topic}-{index}: {answer}"
            return answer

    return proc.eventually(attempt, retry_on=(AssertionError, OSError, KeyError))


def describe(cluster, topic):
    """Returns index -> a partition's metadata, in a version that Kafka 1.1 has."""
    def attempt():
        response = client.ask_any(cluster.bootstrap, "Metadata", 4, topics=[{"name": topic}])
        return response and {one["partition_index"]: one for one in response["topics"][0]["partitions"]}

    return proc.wait_until(f"{topic} exists", attempt)


def create_topic(cluster, name, partitions=1, config=None):
    """Creates a topic of exactly this name, with a replica on each broker."""
    config = {key: str(value) for key, value in (config or {}).items()}
    wanted = NewTopic(name, partitions, len(cluster.brokers), config=config)
    client.administer(cluster.bootstrap, lambda admin: admin.create_topics([wanted]))
    ends(cluster, name)
    return name


def command(cluster, *arguments):
    return tools.chronik(*arguments, "-b", cluster.bootstrap)


def write(cluster, topic, text, count, **record):
    """Writes a batch for each record, and returns their values."""
    written = [f"{text} {at}" for at in range(count)]
    client.produce(cluster.bootstrap, topic, [{"value": one, **record} for one in written], **{"batch.num.messages": 1})
    return written


def values(cluster, topic):
    return [message.value().decode() for message in client.read_messages(cluster.bootstrap, topic)]


def set_aside(cluster):
    return tools.chronik("salvage", *(node.data for node in cluster.nodes.values()), "--print")


def overrides(cluster, topic):
    admin = client.admin_client(cluster.bootstrap)
    [described] = admin.describe_configs([ConfigResource("topic", topic)]).values()
    return {key: one.value for key, one in described.result(proc.DEADLINE).items()
            if one.source == ConfigSource.DYNAMIC_TOPIC_CONFIG.value}


def leaders(cluster, topic):
    return {index: one["leader_id"] for index, one in describe(cluster, topic).items()}


def offset(cluster, topic, index, timestamp):
    topics = [{"name": topic, "partitions": [{"partition_index": index, "timestamp": timestamp}]}]
    return _ask_leader(cluster, topic, index, lambda connection: connection.call(
        "ListOffsets", 2, replica_id=-1, topics=topics)["topics"][0]["partitions"][0])["offset"]


def ends(cluster, topic):
    return [offset(cluster, topic, index, -1) for index in sorted(describe(cluster, topic))]


def commit(cluster, group, topic, offset):
    """Commits an offset in partition 0."""
    member = client.consumer(cluster.bootstrap, **{"group.id": group})
    proc.eventually(lambda: member.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False),
                    retry_on=KafkaException)
    member.close()


def committed(cluster, group, topic):
    """Returns a group's offset in each partition, or 0."""
    def attempt():
        address = cluster.nodes[client.coordinator_of(cluster.bootstrap, group)].bootstrap
        response = client.ask_any(address, "OffsetFetch", 3, group_id=group, topics=topics)
        assert response["error_code"] == 0
        return [max(one["committed_offset"], 0) for one in response["topics"][0]["partitions"]]

    topics = [{"name": topic, "partition_indexes": sorted(describe(cluster, topic))}]
    return proc.eventually(attempt)


def batches(cluster, topic, index):
    """Returns (first offset, next offset) -> bytes, for the batches that a consumer gets."""
    found, at, end = {}, offset(cluster, topic, index, -2), offset(cluster, topic, index, -1)
    while at < end:
        topics = [{"topic": topic, "partitions": [{"partition": index, "fetch_offset": at,
                                                   "partition_max_bytes": 4 << 20}]}]
        data = memoryview(_ask_leader(cluster, topic, index, lambda connection: connection.call(
            "Fetch", 4, replica_id=-1, max_bytes=4 << 20, topics=topics)["responses"][0]["partitions"][0])["records"])
        assert data, f"{topic}-{index} has nothing from offset {at} to its end, {end}"
        # The last batch may be cut off.
        while len(data) >= 12 and len(data) >= (size := 12 + struct.unpack_from(">i", data, 8)[0]):
            first, last_delta = struct.unpack_from(">q15xi", data)
            at = first + last_delta + 1
            found[first, at], data = bytes(data[:size]), data[size:]
    return found


def assert_same_batches(source, target, topics):
    """Compares topics that are not compacted, byte for byte. Returns their number of bytes."""
    size = 0
    for topic in topics:
        for index in describe(source, topic):
            theirs = batches(source, topic, index)
            assert theirs, f"{topic}-{index} is empty"
            assert_same(batches(target, topic, index).items(), theirs.items())
            size += sum(map(len, theirs.values()))
    return size
