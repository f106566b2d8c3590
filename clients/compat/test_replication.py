"""Replicas under Kafka's own tools: reassignments, elections, follower fetching, and brokers that come back.

Most tests have a cluster of four nodes. Node 4 is only a broker, so the quorum does not notice when it is away.
"""

import json
import re
import shutil
import time

import pytest
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import NewPartitions, NewTopic

from harness import client
from harness.asserts import assert_contains
from harness.brokers import REPLICATED
from harness.options import sized
from harness.proc import eventually, wait_until
from harness.tools import command

# This many records take minutes at a throttle of 1 B/s, which lets 1 MiB pass whenever the quota's window expires.
SLOW = 20_000
PROPERTIES = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
              "broker.session.timeout.ms": sized(20_000, 6000), "auto.create.topics.enable": "false"}


class FourNodes:
    def __init__(self, servers):
        self.cluster = servers.cluster(PROPERTIES, brokers=(1, 2, 3, 4))
        self.nodes, self.bootstrap = self.cluster.nodes, self.cluster.bootstrap
        for id_, node in self.nodes.items():
            node.properties["broker.rack"] = f"rack-{id_}"
        self.cluster.start()
        self.tools = self.nodes[1].tools

    def topic(self, replicas, records=0, size=1000, config=None):
        """Creates a topic of one partition and writes to it."""
        topic = client.create_topic(self.bootstrap, "topic", assignment=[replicas], config=config)
        self.produce(topic, range(records), size)
        return topic

    def produce(self, topic, numbers, size=1000):
        records = ({"value": (b"%d:" % number).ljust(size, b"."), "partition": 0} for number in numbers)
        client.produce(self.bootstrap, topic, records, **{"enable.idempotence": False})

    def partition(self, topic, index=0):
        return wait_until("metadata", lambda: client.partitions_of(self.bootstrap, topic).get((topic, index)))

    def wait_leader(self, topic, id_):
        wait_until(f"the leader of {topic} is {id_}", lambda: self.partition(topic).leader == id_)

    def wait_in_sync(self, topic, replicas, index=0):
        wait_until(f"{topic}-{index} is in sync on {replicas}",
                   lambda: sorted((found := self.partition(topic, index)).replicas) == sorted(found.isrs) == replicas)

    def log_bytes(self, topic, id_):
        return b"".join(path.read_bytes() for path in sorted(self.nodes[id_].data.glob(f"{topic}-0/*.log")))

    def wait_equal_logs(self, topic, replicas):
        self.wait_in_sync(topic, replicas)
        wait_until("the logs are equal", lambda: len(logs := {self.log_bytes(topic, id_) for id_ in replicas}) == 1
                   and b"" not in logs)

    def wait_deleted(self, topic, id_):
        wait_until(f"{topic} is deleted from {id_}", lambda: not (self.nodes[id_].data / f"{topic}-0").exists())

    def wait_verified(self, topic, replicas, *parts):
        eventually(lambda: assert_contains(self.tools.reassign(topic, replicas, "--verify"), *parts))


@pytest.fixture
def four(servers):
    return FourNodes(servers)


def test_throttled_reassignment(four):
    topic, tools = four.topic([1, 2], 6000), four.tools
    began = time.monotonic()
    assert_contains(tools.reassign(topic, [3, 4], "--execute", "--throttle", 1_500_000),
                    "The inter-broker throttle limit was set to 1500000 B/s",
                    f"Successfully started partition reassignment for {topic}-0")
    tool_seconds = time.monotonic() - began
    four.wait_in_sync(topic, [3, 4])
    # Two copies of 6 MB at 1.5 MB/s. The first responses of 1 MiB each pass before the rate is known.
    assert 3 < time.monotonic() - began < tool_seconds + sized(120, 30)
    four.wait_verified(topic, [3, 4], f"Reassignment of partition {topic}-0 is completed",
                       "Clearing broker-level throttles", f"Clearing topic-level throttles on topic {topic}")
    tools.shows("configs --describe --entity-type brokers --entity-name 1", without="throttled.rate")
    four.wait_deleted(topic, 1)
    four.wait_deleted(topic, 2)
    four.wait_equal_logs(topic, [3, 4])
    tools.shows(f"get-offsets --topic {topic}", f"{topic}:0:6000")


def test_cancelled_reassignment(four):
    topic, tools = four.topic([1, 2], SLOW), four.tools
    tools.reassign(topic, [1, 4], "--execute", "--throttle", 1)
    tools.shows("configs --describe --entity-type brokers --entity-name 1",
                "leader.replication.throttled.rate=1", "follower.replication.throttled.rate=1")
    tools.shows(f"configs --describe --entity-type topics --entity-name {topic}",
                "leader.replication.throttled.replicas=0:1,0:2", "follower.replication.throttled.replicas=0:4")
    tools.shows("reassign-partitions --list", f"{topic}-0: replicas: 1,4,2. adding: 4. removing: 2.")
    four.wait_verified(topic, [1, 4], f"Reassignment of partition {topic}-0 is still in progress")
    assert f"Successfully cancelled partition reassignment for: {topic}-0" in tools.reassign(topic, [1, 4], "--cancel")
    four.wait_in_sync(topic, [1, 2])
    four.wait_deleted(topic, 4)
    tools.shows("reassign-partitions --list", "No partition reassignments found.")


@pytest.mark.long
def test_additional_reassignment(four):
    first, second, tools = four.topic([1, 2], SLOW), four.topic([2, 1]), four.tools
    tools.reassign(first, [1, 3], "--execute", "--throttle", 1)
    assert "--additional" in tools.reassign(second, [2, 4], "--execute", expect=1)
    out = tools.reassign(second, [2, 4], "--execute", "--additional", "--throttle", 100_000_000)
    assert f"Successfully started partition reassignment for {second}-0" in out
    for topic, replicas in ((first, [1, 3]), (second, [2, 4])):
        four.wait_in_sync(topic, replicas)
        four.wait_verified(topic, replicas, "is completed")


@pytest.mark.long
def test_generate_reassignment(four):
    topics = {"topics": [{"topic": four.topic([1, 3])}]}
    out = four.tools.with_json("reassign-partitions", "--topics-to-move-json-file", topics, "--broker-list", "2,4",
                               "--generate")
    assert sorted(json.loads(out.strip().splitlines()[-1])["partitions"][0]["replicas"]) == [2, 4]


@pytest.mark.long
def test_reassignment_continues_after_its_target_restarts(four):
    topic, tools = four.topic([1, 2], SLOW), four.tools
    tools.reassign(topic, [2, 4], "--execute", "--throttle", 1)
    four.nodes[4].kill()
    four.produce(topic, range(SLOW, SLOW + 100))
    assert f"{topic}-0: replicas: 2,4,1. adding: 4. removing: 1." in tools("reassign-partitions", "--list")
    four.nodes[4].start()
    tools.reassign(topic, [2, 4], "--execute", "--additional", "--throttle", 100_000_000)
    four.wait_equal_logs(topic, [2, 4])
    four.wait_deleted(topic, 1)
    four.wait_verified(topic, [2, 4], "is completed")


@pytest.mark.long
def test_describe_and_elect_while_a_broker_is_down(four):
    two = four.topic([1, 4], 10, config={"min.insync.replicas": 2})
    one, alone, tools = four.topic([4, 1], 10), four.topic([4], 10), four.tools
    four.nodes[4].kill()
    wait_until("node 4 is fenced", lambda: four.partition(one).isrs == [1] and four.partition(alone).leader == -1)
    # Since KIP-966 the last replica also leaves the ISR when its broker dies.
    for flag, topics in {"under-replicated": {two, one, alone}, "at-min-isr": {one}, "under-min-isr": {two, alone},
                         "unavailable": {alone}}.items():
        listed = set(re.findall(r"Topic: (\S+)\t", tools("topics", "--describe", f"--{flag}-partitions")))
        assert listed & {two, one, alone} == topics, flag
    elect = ("leader-election", "--partition", 0, "--election-type")
    assert "EligibleLeadersNotAvailableException" in tools(*elect, "unclean", "--topic", alone, expect=None)
    four.nodes[4].start()
    four.wait_in_sync(two, [1, 4])
    four.wait_in_sync(one, [1, 4])
    tools(*elect, "preferred", "--topic", one, expect=None)
    four.wait_leader(one, 4)


def test_consumer_fetches_from_the_replica_in_its_rack(four):
    topic, source, offsets = four.topic([1, 2, 3], 500, size=100), {}, []

    def on_statistics(text):
        source.update(json.loads(text)["topics"].get(topic, {}).get("partitions", {}).get("0", {}))

    def poll():
        offsets.extend(message.offset() for message in consumer.consume(100, 0.1) if not message.error())
        return len(offsets)

    consumer = client.consumer(four.bootstrap, stats_cb=on_statistics,
                               **{"client.rack": "rack-3", "statistics.interval.ms": 100})
    consumer.assign([TopicPartition(topic, 0, 0)])
    wait_until("node 3 serves it", lambda: poll() >= 500 and (source.get("leader"), source.get("broker")) == (1, 3))
    four.produce(topic, range(500, 700), size=100)
    wait_until("200 more records", lambda: poll() >= 700)
    consumer.close()
    assert offsets == list(range(700))


def test_broker_returns_after_topics_were_deleted_recreated_and_grown(four):
    deleted, recreated, grown = (four.topic(replicas, 300, size=100) for replicas in ([1, 4], [4, 1], [1, 4]))
    client.wait_in_sync(four.cluster)
    four.nodes[4].kill()
    four.wait_leader(recreated, 1)
    for change in (lambda admin: admin.delete_topics([deleted, recreated]),
                   lambda admin: admin.create_topics([NewTopic(recreated, 1, replica_assignment=[[1, 4]])]),
                   lambda admin: admin.create_partitions([NewPartitions(grown, 2, [[4, 1]])])):
        client.administer(four.nodes[1].bootstrap, change)
    # A broker that knows the newest change no longer takes records for the deleted topic.
    for id_ in (1, 2, 3):
        wait_until(f"{id_} is up to date", lambda: len(client.partitions_of(four.nodes[id_].bootstrap, grown)) == 2)
    four.produce(recreated, range(7000, 7050), size=100)
    four.produce(grown, range(300, 400), size=100)
    four.nodes[4].start()
    four.wait_equal_logs(recreated, [1, 4])
    four.wait_equal_logs(grown, [1, 4])
    four.wait_in_sync(grown, [1, 4], index=1)
    four.wait_deleted(deleted, 4)
    wait_until("the new records are in the file", lambda: b"7000:" in four.log_bytes(recreated, 4))
    assert b"299:" not in four.log_bytes(recreated, 4)


@pytest.mark.long
def test_broker_with_an_empty_disk_fetches_everything_again(four):
    topic = four.topic([4, 1], 2000)
    four.wait_in_sync(topic, [1, 4])
    four.nodes[4].kill()
    four.wait_leader(topic, 1)
    shutil.rmtree(four.nodes[4].data)
    four.nodes[4].start()
    four.wait_equal_logs(topic, [1, 4])


@pytest.mark.long
def test_lost_only_replica_stays_offline_until_the_operator_confirms(four):
    topic, node = four.topic([4], 100), four.nodes[4]
    node.kill()
    four.wait_leader(topic, -1)
    lost = node.directory_id
    shutil.rmtree(node.data)
    if node.kind == "chronik":
        node.expected_errors.append("a log directory is missing")
        node.start().wait_for_output(f"chronik.log.dirs.lost={lost}")
        assert four.partition(topic).leader == -1
        node.stop()
        node.properties["chronik.log.dirs.lost"] = lost
    node.start()
    four.wait_leader(topic, 4)
    four.produce(topic, range(50))
    assert four.tools.offsets(topic) == {0: 50}


@pytest.mark.long
def test_eligible_replica_leads_when_the_isr_is_empty(four):
    topic, tools = four.topic([1, 4], 100, config={"min.insync.replicas": 2}), four.nodes[2].tools
    four.nodes[4].stop()
    tools.shows(f"topics --describe --topic {topic}", "Isr: 1\t", "Elr: 4")
    four.nodes[1].kill()
    four.wait_leader(topic, -1)
    four.nodes[4].start()
    four.wait_leader(topic, 4)
    four.nodes[1].start()
    four.wait_in_sync(topic, [1, 4])
    four.produce(topic, range(100, 200))
    four.wait_equal_logs(topic, [1, 4])
    assert tools.offsets(topic) == {0: 200}


@pytest.mark.chronik_only
def test_second_process_with_the_same_node_id_is_refused(servers, four):
    second = servers.broker(four.nodes[4].properties)
    second.properties |= {"listeners": second.urls(["PLAINTEXT"]), "advertised.listeners": second.urls(["PLAINTEXT"]),
                          "initial.broker.registration.timeout.ms": sized(10_000, 2000)}
    second.expected_errors.append("DUPLICATE_BROKER_REGISTRATION")
    assert second.launch().process.wait(120) != 0
    assert_contains(second.output(), "DUPLICATE_BROKER_REGISTRATION", "another node.id")
    assert four.nodes[4].alive


@pytest.mark.long
def test_replica_verification(servers, four):
    topic = four.topic([1, 2, 3], 500)
    tool = servers.program("verification", command("replica-verification", "--broker-list", four.nodes[1].bootstrap,
                                                   "--topics-include", topic, "--report-interval-ms", 500))
    tool.wait_until("no lag", lambda: re.search("max lag is 0 for partition .* at offset 500 among 1 ", tool.output()))


@pytest.mark.chronik_only
@pytest.mark.parametrize("ids", [(1, 2, 3), (1,)], ids=["three replicas", "one replica"])
def test_group_keeps_its_offset_after_a_bit_flips_in_the_coordinators_log(servers, ids):
    cluster = servers.cluster({"offsets.topic.num.partitions": 1, "offsets.topic.replication.factor": len(ids),
                               "log.index.interval.bytes": 1}, controllers=ids, brokers=ids).start()
    topic = client.create_topic(cluster.bootstrap, "topic", replicas=len(ids))
    consumer = client.consumer(cluster.bootstrap)
    for offset in range(1, 21):
        eventually(lambda: consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False),
                   retry_on=KafkaException)
    consumer.close()
    client.wait_in_sync(cluster)
    found = client.partitions_of(cluster.bootstrap)["__consumer_offsets", 0]
    # The victim is the next leader. It does not read this log before it leads.
    victim = cluster.nodes[next((id_ for id_ in found.replicas if id_ != found.leader), found.leader)]
    victim.stop()
    segment = victim.data / f"__consumer_offsets-0/{0:020}.log"
    content = bytearray(segment.read_bytes())
    content[70] ^= 1
    segment.write_bytes(content)
    victim.expected_errors += ["records cannot be read", "damaged"]
    victim.start()
    if len(ids) > 1:
        client.wait_in_sync(cluster)
        cluster.nodes[found.leader].stop()
    consumer = client.consumer(cluster.bootstrap)
    [committed] = eventually(lambda: consumer.committed([TopicPartition(topic, 0)], 10), retry_on=KafkaException)
    consumer.close()
    assert committed.offset == 20
    victim.wait_for_output("records cannot be read")


@pytest.mark.chronik_only
def test_confirmations_are_read_while_producers_hold_all_request_memory(servers):
    """Otherwise each commit would wait until all of a stream's parked fetches have timed out, which takes minutes."""
    limits = {"queued.max.request.bytes": 1_000_000, "socket.request.max.bytes": 1_000_000,
              "replica.fetch.wait.max.ms": 10_000}
    nodes = servers.cluster(REPLICATED | limits).start()
    topic = client.create_topic(nodes.bootstrap, "large", 1, 3)
    client.produce(nodes.bootstrap, topic, [{"value": bytes(600_000)}] * 12, timeout=25)
