"""Apache Kafka and the broker under test take turns on one data directory, with the same configuration and ports."""

import os
import signal
import time

import pytest
from confluent_kafka import KafkaException, Producer, TopicCollection, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions

from harness import client, shares, transactions
from harness.asserts import assert_contains, assert_same
from harness.client import CODECS, create_topic, produce, read_topic, results
from harness.marks import short_form
from harness.options import options
from harness.proc import DEADLINE, eventually, wait_until
from harness.protocol import Connection, batch
from harness.tools import chronik, run_tool

PROPERTIES = {"log.segment.bytes": 1 << 20, "log.index.interval.bytes": 1024, "num.partitions": 2,
              "log.flush.start.offset.checkpoint.interval.ms": 200, **shares.PROPERTIES}


class Contents:
    """What the next broker must find: every acknowledged record, and the ids, offsets and configs of the topics."""

    def __init__(self, broker):
        self.bootstrap, self.data, self.records = broker.bootstrap, broker.data, {}
        self.grown, self.truncated = self.topics = [
            create_topic(self.bootstrap, name, 2, config={"retention.ms": 864_000_000}) for name in ("grown", "cut")]

    def change(self, turn):
        """Creates a topic and writes to all, changes a config, adds a partition, and deletes records and a topic."""
        def acknowledge(message):
            self.records.setdefault((message.topic(), message.partition()), []).append(
                (message.offset(), message.key(), message.value()))

        self.topics.append(create_topic(self.bootstrap, "turn", config={"max.message.bytes": 500_000 + turn}))
        for codec in CODECS:
            produce(self.bootstrap, None, (
                {"topic": topic, "key": b"%d" % i, "value": f"{turn} {codec} {i} ".encode() + b"x" * 200,
                 "partition": int(i % 3 == 0 and at < 2)} for at, topic in enumerate(self.topics) for i in range(600)
            ), acknowledge, **{"compression.codec": codec})
        admin, retention = client.admin_client(self.bootstrap), str(900_000_000 + turn)
        entry = ConfigEntry("retention.ms", retention, incremental_operation=AlterConfigOpType.SET)
        results(admin.incremental_alter_configs([ConfigResource("topic", self.grown, incremental_configs=[entry])]))
        results(admin.create_partitions([NewPartitions(self.grown, 3 + turn)]))
        wait_until("the new partition", lambda: len(client.partitions_of(self.bootstrap, self.grown)) == 3 + turn)
        self.start = 100 * (turn + 1)
        results(admin.delete_records([TopicPartition(self.truncated, 0, self.start)]))
        del self.records[self.truncated, 0][:100]
        if turn:
            results(admin.delete_topics([self.topics.pop(2)]))
        self.description = self.describe()

    def describe(self):
        admin, consumer = client.admin_client(self.bootstrap), client.consumer(self.bootstrap)
        lines = {line for line in (self.data / "meta.properties").read_text().splitlines() if not line.startswith("#")}
        for topic in results(admin.describe_topics(TopicCollection(self.topics))):
            lines.add(f"{topic.name}: id {topic.topic_id}")
            lines |= {f"{topic.name}-{one.id}: offsets {client.watermarks(consumer, topic.name, one.id)}, replicas "
                      f"{[n.id for n in one.replicas]}, ISR {[n.id for n in one.isr]}" for one in topic.partitions}
            [configs] = results(admin.describe_configs([ConfigResource("topic", topic.name)]))
            lines |= {f"{topic.name}: {one.name}={one.value} from {one.source}"
                      for one in configs.values() if not one.is_default}
        consumer.close()
        return lines

    def verify(self):
        def check_description():
            assert self.describe() == self.description

        eventually(check_description, retry_on=(AssertionError, KafkaException), timeout=60)
        for topic in self.topics:
            found = read_topic(self.bootstrap, topic)
            for index in (index for name, index in self.records if name == topic):
                assert_same(((m.offset(), m.key(), m.value()) for m in found[index]), self.records[topic, index])


def work_on(queue, turn):
    """Takes ten new records and the one that the previous turn released. Rejects one, and releases another."""
    first, member, taken = 10 * turn, shares.Member(queue), {}
    queue.write([b"job"] * 10)
    member.join()
    while first + 9 not in taken:
        taken |= member.take().acquired
    assert taken == ({first - 5: 2} if turn else {}) | dict.fromkeys(range(first, first + 10), 1)
    special = {first + 2: shares.REJECT, first + 5: shares.RELEASE}
    member.acknowledge(*((offset, offset, special.get(offset, shares.ACCEPT)) for offset in sorted(taken)))
    member.leave()
    # Both steps of the rejection are stored when only the released record is left.
    wait_until("the lag is one record", lambda: (queue.offsets() or {0: (0, 0)})[0][1] == 1)
    wait_until("there is a letter from each turn",
               lambda: {letter.offset for letter in queue.letters()} == set(range(2, first + 3, 10)))


def replay(broker, **process):
    return chronik("log", "replay", "--config", broker.write_config(), **process)


@pytest.mark.parametrize(("first", "ending"), short_form(
    [("kafka", "stop"), ("kafka", "kill"), ("under-test", "stop"), ("under-test", "kill")], ("kafka", "stop")))
def test_four_turns(servers, first, ending):
    kinds = ("kafka", options.kind) if first == "kafka" else (options.kind, "kafka")
    origin = servers.broker(PROPERTIES, kind=kinds[0]).start()
    contents = Contents(origin)
    queue = shares.Queue(origin.bootstrap, {"share.record.lock.duration.ms": 60_000}).with_dead_letters()
    for turn, broker in enumerate([origin, servers.successor(origin, kinds[1])] * 2):
        if turn:
            broker.start()
            contents.verify()
        contents.change(turn)
        work_on(queue, turn)
        if (broker.kind, ending) == ("kafka", "kill"):
            # Kafka answers DeleteRecords before it has written the checkpoint.
            checkpoint, line = broker.data / "log-start-offset-checkpoint", f"{contents.truncated} 0 {contents.start}\n"
            wait_until("Kafka's checkpoint", lambda: checkpoint.exists() and line in checkpoint.read_text())
        getattr(broker, ending)()
        if (broker.kind, ending) == ("chronik", "kill"):
            replay(broker)


def derived_state(broker, topic, began):
    """What a broker derives from the batches of partition 0: producers, epochs, times and transactions."""
    def ask(name, version, **values):
        response = connection.call(name, version, **values)
        [answer] = (response.get("topics") or response["responses"])[0]["partitions"]
        assert answer["error_code"] == 0, answer
        return answer

    def offset_at(timestamp):
        wanted = {"partition_index": 0, "current_leader_epoch": -1, "timestamp": timestamp}
        return ask("ListOffsets", 7, replica_id=-1, isolation_level=1, topics=[{"name": topic, "partitions": [wanted]}])

    connection = Connection(broker.bootstrap)
    producers = ask("DescribeProducers", 0, topics=[{"name": topic, "partition_indexes": [0]}])["active_producers"]
    first_epoch = ask("OffsetForLeaderEpoch", 3, replica_id=-1, topics=[
        {"topic": topic, "partitions": [{"partition": 0, "current_leader_epoch": -1, "leader_epoch": 0}]}])
    fetched = ask("Fetch", 4, replica_id=-1, max_bytes=1 << 20, isolation_level=1, topics=[
        {"topic": topic, "partitions": [{"partition": 0, "partition_max_bytes": 1 << 20}]}])
    return {"producers": sorted(producers, key=lambda producer: producer["producer_id"]), "first epoch": first_epoch,
            "by time": [offset_at(timestamp) for timestamp in (began + 1, -2, -3)], "fetched": fetched}


@pytest.mark.long
@pytest.mark.chronik_only
def test_kafka_rebuilds_what_small_logs_leave_out(servers):
    def send(to, sequence):
        data = [{"index": 0, "records": batch([(None, b"once")], began + sequence, (producer_id, 0, sequence))}]
        response = Connection(to.bootstrap).call("Produce", 3, acks=-1, timeout_ms=30_000,
                                                 topic_data=[{"name": topic, "partition_data": data}])
        [answer] = response["responses"][0]["partition_responses"]
        assert answer["error_code"] == 0, answer
        return answer["base_offset"]

    broker, began = servers.broker().start(), int(time.time() * 1000)
    topic, producer_id = create_topic(broker.bootstrap, "bare", 1100), 1 << 40
    assert eventually(lambda: [send(broker, sequence) for sequence in range(3)]) == [0, 1, 2]
    produce(broker.bootstrap, topic, ({"value": b"small", "partition": index} for index in range(1, 1100)))
    # A restart begins a new leader epoch.
    broker.stop()
    broker.start()
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "bare", "log_level": 0,
                         "transaction.timeout.ms": 900_000})
    transactions.retry(producer.init_transactions)
    for end in producer.abort_transaction, producer.commit_transaction, None:
        producer.begin_transaction()
        producer.produce(topic, b"in a transaction", partition=0)
        assert producer.flush(DEADLINE) == 0
        if end:
            transactions.retry(end)
    state = derived_state(broker, topic, began)
    assert state["first epoch"]["end_offset"] == 3 and len(state["fetched"]["aborted_transactions"]) == 1
    assert state["fetched"]["last_stable_offset"] == 7
    broker.stop()
    assert sorted(os.listdir(broker.data / f"{topic}-0")) == ["00000000000000000000.log", "partition.metadata"]

    kafka = servers.successor(broker, "kafka")
    kafka.expected_errors = [*kafka.expected_errors, "Could not find offset index file"]
    kafka.start()
    assert eventually(lambda: derived_state(kafka, topic, began)) == state
    assert [send(kafka, 2), send(kafka, 3)] == [2, 8], "the first is a duplicate"
    assert kafka.output().count("Could not find offset index file") >= 1100


@pytest.mark.chronik_only
@pytest.mark.with_kafka
def test_kafka_needs_the_journal_replayed_after_a_crash(servers):
    def write_to_the_journal():
        values.append(b"record %d." % len(values))
        produce(broker.bootstrap, topic, [{"value": values[-1]}], **{"enable.idempotence": False})
        broker.process.send_signal(signal.SIGSTOP)
        # If the first block has the generation of the header, the journal has not been emptied since.
        journals = (path.read_bytes() for path in broker.data.glob("chronik-journal/*.journal"))
        return (any(values[-1] in journal and journal[4:12] == journal[1028:1036] for journal in journals)
                or broker.process.send_signal(signal.SIGCONT))

    broker = servers.broker({"log.retention.check.interval.ms": 300_000}).start()
    kafka, topic, values = servers.successor(broker, "kafka"), create_topic(broker.bootstrap, "crashed"), []
    assert "in use by another process" in replay(broker, expect="failure")
    wait_until("a record goes through the journal", write_to_the_journal)
    broker.kill()
    # As after a power failure, the last record is now only in the journal.
    segment = broker.data / f"{topic}-0/{0:020}.log"
    os.truncate(segment, segment.stat().st_size - 20)
    assert "'chronik-journal' is not in the form of topic-partition" in run_tool("server-start", kafka.write_config(),
                                                                                 expect="failure")
    assert "no journal is left" in replay(broker)
    assert [message.value() for message in read_topic(kafka.start().bootstrap, topic)[0]] == values


@pytest.mark.chronik_only
@pytest.mark.with_kafka
def test_adopt_examines_kafkas_directory_without_changing_it(servers):
    kafka = servers.broker(PROPERTIES | {"socket.send.buffer.bytes": 102_400}, kind="kafka").start()
    config = kafka.write_config()
    produce(kafka.bootstrap, create_topic(kafka.bootstrap, "adopted"), [{"value": b"x"}])
    assert_contains(chronik("adopt", "--config", config), "the cluster of node 1: 1 broker", f"{kafka.data}: ",
                    "unavailable while this node is stopped", f"chronik start --config {config}",
                    f"kafka-server-start.sh {config}", "with socket.send.buffer.bytes=102400, a connection carries")
    # Kafka closes its ports long before its logs, so only the directory's lock can keep Chronik out.
    listeners = "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"
    assert "in use by another process" in chronik("start", "--config", config, "--set", listeners, expect="failure")

    kafka.stop()
    (kafka.data / "moved-0.0123456789abcdef0123456789abcdef-future").mkdir()
    before = {path: path.stat().st_mtime_ns for path in kafka.data.rglob("*")}
    assert_contains(chronik("adopt", "--config", config), "moved-0 is being moved")
    assert {path: path.stat().st_mtime_ns for path in kafka.data.rglob("*")} == before
