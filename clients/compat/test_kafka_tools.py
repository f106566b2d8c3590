"""Kafka's own tools against one broker. The expected output is Apache Kafka's, as `--broker kafka` shows."""

import json
import re
import time

import pytest

from harness.asserts import assert_contains
from harness.client import CODECS, coordinator_of, create_topic, produce, unique
from harness.marks import short_form
from harness.options import sized
from harness.proc import wait_until
from harness.protocol import Connection

# The newest version that Kafka 4.4.0 serves, for the APIs that a single node needs.
NEWEST = {
    "Produce": 13, "Fetch": 18, "ListOffsets": 11, "Metadata": 13, "CreateTopics": 7, "DeleteTopics": 6,
    "DeleteRecords": 2, "InitProducerId": 5, "OffsetForLeaderEpoch": 4, "DescribeConfigs": 4, "AlterConfigs": 2,
    "DescribeLogDirs": 5, "CreatePartitions": 3, "IncrementalAlterConfigs": 1, "DescribeCluster": 2,
    "DescribeProducers": 0, "DescribeTopicPartitions": 0, "ApiVersions": 5, "ListConfigResources": 1,
    "AlterReplicaLogDirs": 2,
}
BROKER_1 = "--entity-type brokers --entity-name 1"


@pytest.fixture(scope="module")
def tools(broker):
    return broker.tools


@pytest.fixture
def topic(broker):
    return create_topic(broker.bootstrap, "tools")


def consume(tools, topic, count, *args, partition=0, show=("offset",)):
    properties = [word for name in show for word in ("--property", f"print.{name}=true")]
    return tools("console-consumer", "--topic", topic, "--partition", partition, "--max-messages", count,
                 "--timeout-ms", 120_000, *args, *properties)


def offsets_in(out):
    return [int(offset) for offset in re.findall(r"Offset:(\d+)", out)]


def test_api_versions_are_kafkas_newest(tools):
    found = dict(re.findall(r"(\w+)\(\d+\): (?:\d+ to )?(\d+) \[usable", tools("broker-api-versions")))
    assert {api: int(found[api]) for api in NEWEST} == NEWEST


def test_cluster_id_and_endpoints(broker, tools):
    cluster_id = re.search(r"Cluster ID: ([\w-]{22})", tools("cluster", "cluster-id"))[1]
    if broker.data:
        assert f"cluster.id={cluster_id}" in (broker.data / "meta.properties").read_text()
    assert_contains(tools("cluster", "list-endpoints"), "127.0.0.1", broker.bootstrap.rsplit(":", 1)[1])


def test_create_list_and_describe_topic(tools):
    topic = unique("created")
    configs = ("--config", "retention.ms=86400000", "--config", "segment.bytes=1048576")
    assert f"Created topic {topic}." in tools.create_topic(topic, "--partitions", 3, *configs)
    assert topic in tools("topics", "--list").split()
    out = tools.shows(f"topics --describe --topic {topic}", "PartitionCount: 3", "ReplicationFactor: 1", *configs[1::2],
                      "Partition: 2\tLeader: 1\tReplicas: 1\tIsr: 1")
    assert re.search(r"TopicId: [\w-]{22}", out)
    for flag in ("--under-replicated-partitions", "--unavailable-partitions"):
        assert tools("topics", "--describe", flag).strip() == ""


def test_create_existing_topic(tools, topic):
    assert_contains(tools("topics", "--create", "--topic", topic, expect=1), "TopicExistsException", "already exists")
    tools("topics", "--create", "--topic", topic, "--if-not-exists")


@pytest.mark.parametrize(("arguments", "error"), [
    ("--topic not/valid", "InvalidTopicException"),
    ("--topic invalid --config no.such.config=1", "InvalidConfigurationException"),
    ("--topic invalid --config retention.ms=soon", "retention.ms"),
    ("--topic invalid --replication-factor 2", "InvalidReplicationFactorException"),
    ("--topic invalid --partitions 0", "partitions"),
])
def test_create_invalid_topic(tools, arguments, error):
    assert error in tools("topics", "--create", *arguments.split(), expect=1)


def test_create_topic_with_replica_assignment(tools):
    topic = unique("placed")
    tools.create_topic(topic, "--replica-assignment", "1,1")
    tools.shows(f"topics --describe --topic {topic}", "PartitionCount: 2", "Replicas: 1\tIsr: 1")


def test_partition_count_only_grows(tools, topic):
    tools("topics", "--alter", "--topic", topic, "--partitions", 5)
    tools.shows(f"topics --describe --topic {topic}", "PartitionCount: 5")
    for count in (4, 5):
        assert "InvalidPartitionsException" in tools("topics", "--alter", "--topic", topic, "--partitions", count,
                                                     expect=1)


def test_delete_topic(tools, topic):
    tools("topics", "--delete", "--topic", topic)
    wait_until("the topic is not listed", lambda: topic not in tools("topics", "--list").split())
    for action in ("--delete", "--describe"):
        assert "does not exist" in tools("topics", action, "--topic", topic, expect=1)


def test_console_producer_and_consumer_with_keys_and_headers(broker, tools):
    topic = create_topic(broker.bootstrap, "console", 2)
    lines, found = [f"h{i}:v{i}\tk{i}\tvalue {i} äöü" for i in range(50)], []
    tools("console-producer", "--topic", topic, "--property", "parse.key=true", "--property", "parse.headers=true",
          stdin="\n".join(lines) + "\n")
    assert sum(tools.offsets(topic).values()) == 50
    for partition, end in tools.offsets(topic).items():
        out = consume(tools, topic, end, "--from-beginning", partition=partition,
                      show=("key", "headers", "offset", "partition"))
        rows = [line.split("\t", 2) for line in out.splitlines() if line.startswith("Partition:")]
        assert [row[:2] for row in rows] == [[f"Partition:{partition}", f"Offset:{at}"] for at in range(end)]
        found += [row[2] for row in rows]
    assert sorted(found) == sorted(lines)


def test_console_consumer_from_an_offset_and_from_the_end(broker, tools, topic):
    produce(broker.bootstrap, topic, [{"value": b"x"}] * 20)
    assert offsets_in(consume(tools, topic, 17, "--offset", 3)) == list(range(3, 20))
    assert "Processed a total of 0 messages" in tools("console-consumer", "--topic", topic, "--partition", 0,
                                                      "--offset", "latest", "--timeout-ms", 1500, expect=None)


@pytest.mark.parametrize("codec", short_form(CODECS[1:], "gzip"))
def test_console_producer_with_compression_and_an_empty_value(tools, topic, codec):
    tools("console-producer", "--topic", topic, "--compression-codec", codec, "--request-required-acks", 1,
          "--command-property", "enable.idempotence=false", "--timeout", 0, stdin=f"{codec}\n\n")
    wait_until("both records are committed", lambda: tools.offsets(topic) == {0: 2})


def test_get_offsets_of_an_empty_partition(tools, topic):
    assert tools.offsets(topic, "-2") == tools.offsets(topic, "-1") == {0: 0}
    for special in ("-3", int(time.time() - 7200) * 1000):
        assert not re.search(rf"{topic}:0:\d", tools("get-offsets", "--topic", topic, "--time", special))


def test_get_offsets_by_time(tools, topic):
    # kafka-verifiable-producer lets its timestamps drift by seconds, so the runs are ten minutes apart.
    base, gap = (int(time.time()) - 7200) * 1000, 600_000
    for run in range(3):
        out = tools("verifiable-producer", "--topic", topic, "--max-messages", 10, "--acks", -1,
                    "--message-create-time", base + run * gap, "--throughput", -1)
        events = [json.loads(line) for line in out.splitlines() if line.startswith("{")]
        assert [event["name"] for event in events].count("producer_send_success") == 10
        assert [event["acked"] for event in events if event["name"] == "tool_data"] == [10]
    for at, offset in {"earliest": 0, "latest": 30, "-4": 0, base - 1: 0, base + gap // 2: 10,
                       base + gap + gap // 2: 20}.items():
        assert tools.offsets(topic, at) == {0: offset}, at
    assert 20 <= tools.offsets(topic, "max-timestamp")[0] < 30
    assert tools.offsets(topic, base + 3 * gap) == {}
    assert f"{topic}:0:30" in tools("get-offsets", "--topic-partitions", f"{topic}:0")
    assert f"{topic}:0:30" in tools("get-offsets", "--topic", topic[:-1] + ".*", "--time", -1)


def test_delete_records_only_moves_the_log_start_forward(broker, tools, topic):
    def delete(offset, expect=0):
        plan = {"partitions": [{"topic": topic, "partition": 0, "offset": offset}]}
        return tools.with_json("delete-records", "--offset-json-file", plan, expect=expect)

    produce(broker.bootstrap, topic, [{"value": b"x"}] * 100)
    assert_contains(delete(40), f"partition: {topic}-0", "low_watermark: 40")
    assert tools.offsets(topic, "-2") == {0: 40}
    assert "low_watermark: 40" in delete(10)
    assert "OffsetOutOfRangeException" in delete(200, expect=None)
    assert offsets_in(consume(tools, topic, 60, "--from-beginning")) == list(range(40, 100))
    assert "low_watermark: 100" in delete(-1)
    assert tools.offsets(topic, "-2") == {0: 100}


def test_topic_config_takes_effect_and_is_deleted(tools, topic):
    entity = f"--entity-type topics --entity-name {topic}"
    tools("configs", "--alter", *entity.split(), "--add-config",
          "max.message.bytes=2000,cleanup.policy=[delete],compression.type=lz4")
    tools.shows(f"configs --describe {entity}", "cleanup.policy=delete", "compression.type=lz4",
                "max.message.bytes=2000 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:max.message.bytes=2000",
                "DEFAULT_CONFIG:message.max.bytes=1048588")
    assert "RecordTooLargeException" in tools("producer-perf-test", "--topic", topic, "--num-records", 3,
                                              "--record-size", 3000, "--throughput", -1, expect=None)
    assert tools.offsets(topic) == {0: 0}
    tools("configs", "--alter", *entity.split(), "--delete-config", "max.message.bytes")
    tools.shows(f"configs --describe {entity}", without="max.message.bytes")


def test_describe_all_topic_configs(tools, topic):
    out = tools("configs", "--describe", "--all", "--entity-type", "topics", "--entity-name", topic)
    assert set(re.findall(r"^  ([\w.]+)=", out, re.M)) >= {
        "retention.ms", "segment.bytes", "flush.messages", "min.insync.replicas", "compression.type",
        "message.timestamp.type", "unclean.leader.election.enable", "remote.storage.enable"}


def test_invalid_topic_configs(tools, topic):
    alter = ("configs", "--alter", "--entity-type", "topics", "--entity-name", topic, "--add-config")
    assert "InvalidConfigurationException" in tools(*alter, "no.such=1", expect="failure")
    assert "retention.ms" in tools(*alter, "retention.ms=x", expect="failure")
    assert "doesn't exist" in tools("configs", "--describe", "--entity-type", "topics", "--entity-name", "missing")


def test_describe_all_broker_configs(tools):
    tools.shows(f"configs --describe {BROKER_1} --all", "All configs for broker 1 are:", "node.id=1",
                "STATIC_BROKER_CONFIG:node.id=1", "log.retention.hours=168")


def test_broker_config_overrides_the_cluster_default(tools):
    default = "--entity-type brokers --entity-default"
    tools("configs", "--alter", *default.split(), "--add-config", "message.max.bytes=2000000")
    tools.shows(f"configs --describe {default}", "message.max.bytes=2000000")
    tools("configs", "--alter", *BROKER_1.split(), "--add-config", "message.max.bytes=1900000")
    tools.shows(f"configs --describe {BROKER_1}", "DYNAMIC_BROKER_CONFIG:message.max.bytes=1900000",
                "DYNAMIC_DEFAULT_BROKER_CONFIG:message.max.bytes=2000000", "DEFAULT_CONFIG:message.max.bytes=1048588")
    for entity in (BROKER_1, default):
        tools("configs", "--alter", *entity.split(), "--delete-config", "message.max.bytes")
    tools.shows(f"configs --describe {BROKER_1}", without="message.max.bytes")


def test_read_only_broker_config(tools):
    assert "node.id" in tools("configs", "--alter", *BROKER_1.split(), "--add-config", "node.id=7", expect="failure")


def test_log_dirs(broker, tools):
    topic = create_topic(broker.bootstrap, "log-dirs", 2)
    produce(broker.bootstrap, topic, [{"value": b"record"}] * 100)
    [described] = tools.log_dirs(topic)
    [directory] = described["logDirs"]
    sizes = {partition["partition"]: partition["size"] for partition in directory["partitions"]}
    assert (described["broker"], directory["error"], sorted(sizes)) == (1, None, [f"{topic}-0", f"{topic}-1"])
    assert sum(sizes.values()) > 800
    if broker.data:
        assert directory["logDir"] == str(broker.data)
        # The last batches may still be in write buffers.
        wait_until("the files have the reported sizes", lambda: sizes == {
            name: sum(log.stat().st_size for log in (broker.data / name).glob("*.log")) for name in sizes})


@pytest.mark.parametrize(("codec", "acks", "idempotent"), [
    *((codec, "all", "true") for codec in CODECS[2:]), ("none", "0", "false"),
    *short_form([("none", "all", "true"), ("gzip", "all", "true"), ("none", "1", "false"), ("none", "all", "false")])])
def test_producer_perf_test(broker, tools, codec, acks, idempotent):
    topic, count = create_topic(broker.bootstrap, "perf", 3), sized(5_000, 100_000)
    out = tools("producer-perf-test", "--topic", topic, "--num-records", count, "--record-size", 200,
                "--throughput", -1, "--command-property", f"compression.type={codec}", f"acks={acks}",
                f"enable.idempotence={idempotent}")
    assert f"{count} records sent" in out and "Exception" not in out
    wait_until("all records are committed", lambda: sum(tools.offsets(topic).values()) == count)


def test_recompression_and_log_append_time(tools):
    topic, began = unique("recompressed"), time.time()
    tools.create_topic(topic, "--config", "compression.type=zstd", "--config", "message.timestamp.type=LogAppendTime")
    tools("verifiable-producer", "--topic", topic, "--max-messages", 50, "--throughput", -1,
          "--message-create-time", 1000)
    stamps = re.findall(r"LogAppendTime:(\d+)", consume(tools, topic, 50, "--from-beginning", show=["timestamp"]))
    assert len(stamps) == 50
    assert min(map(int, stamps)) > (began - 600) * 1000


def test_streams_groups(broker, tools, topic):
    def beat(epoch, **values):
        response = connection.call("StreamsGroupHeartbeat", 1, group_id=group, member_id="thread", member_epoch=epoch,
                                   rebalance_timeout_ms=60_000, process_id="process", **values)
        return response["active_tasks"] and response["member_epoch"]

    def join():
        subtopology = {"subtopology_id": "0", "source_topics": [topic], "state_changelog_topics": [{"name": changelog}]}
        return beat(0, topology={"subtopologies": [subtopology]}, active_tasks=[], standby_tasks=[], warmup_tasks=[])

    group, connection = unique("app"), Connection(broker.bootstrap)
    changelog = f"{group}-store-changelog"
    produce(broker.bootstrap, topic, [{"value": b"word"}] * 10)
    coordinator_of(broker.bootstrap, group)
    epoch = wait_until("the member has its task", join, every=0.5)
    offsets = [{"name": topic, "partitions": [{"committed_offset": 7}]}]
    connection.call("OffsetCommit", 9, group_id=group, member_id="thread", generation_id_or_member_epoch=epoch,
                    topics=offsets)
    assert re.search(rf"{group} +Stable", tools("streams-groups", "--list", "--state", "stable"))
    # On a saturated machine, the tools together may take longer than the member's session.
    beat(epoch)
    assert re.search(rf"{topic} +0 +3\b", tools("streams-groups", "--describe", "--group", group))
    beat(epoch)
    assert_contains(tools("streams-groups", "--describe", "--group", group, "--members"), "thread", "ACTIVE: 0:[0]")
    assert group not in tools("consumer-groups", "--list")
    beat(-1)
    out = tools("streams-groups", "--reset-offsets", "--group", group, "--all-input-topics", "--to-offset", 2,
                "--execute")
    assert re.search(rf"{topic} +0 +2\b", out)
    fetched = connection.call("OffsetFetch", 7, group_id=group)
    assert fetched["topics"][0]["partitions"][0]["committed_offset"] == 2
    assert "was successful" in tools("streams-groups", "--delete", "--group", group, "--delete-all-internal-topics")
    tools.shows("topics --list", topic, without=changelog)
    assert group not in tools("groups", "--list")
