"""The cases in which Kafka's share groups lose, invent or repeat data, and what Chronik does in each.

A case makes something happen with raw requests, and returns a function that tells the outcome. The test waits for the
right outcome from Chronik. The long form also runs each case on Apache Kafka, and prints both outcomes.
"""

import contextlib
import os
import struct
import time

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic

from harness import client, compacted, proc, protocol, shares
from harness.options import sized
from harness.shares import ACCEPT, DEAD_LETTER_TOPIC, GROUP, REJECT, TAKES_DEAD_LETTERS, TOPIC, Member

pytestmark = pytest.mark.chronik_only
PROPERTIES = {**shares.PROPERTIES, "log.cleaner.backoff.ms": 200, "log.cleaner.dedupe.buffer.size": 4 << 20}
SHORT_LIVED = {"share.record.lock.duration.ms": 1000, "share.delivery.count.limit": 2}
ON_FIRST_NODE = {"assignment": [[1]]}
ONE_STATE_REPLICA = {"share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1}
# 10 kB each. The quota allows 80 of them before it throttles.
THROTTLED_RECORDS = sized(100, 120)
# Case -> the right outcome.
CASES = {}


def case(outcome):
    def register(function):
        CASES[function] = outcome
        return function

    return register


def new_queue(cluster, group_config=None, **layout):
    return shares.Queue(cluster.nodes[1].bootstrap, group_config, **ON_FIRST_NODE, **layout)


def accepted(fetched):
    return [(offset, offset, ACCEPT) for offset in fetched.acquired]


def reject_all(queue, values):
    """Rejects new records, and leaves the broker time to try their dead letters."""
    queue.write(values)
    member = Member(queue).join()
    member.acknowledge((0, max(member.take().acquired), REJECT))
    time.sleep(sized(0.3, 5))


def count_letters(queue):
    return lambda: f"dead letters: {len({letter.offset for letter in queue.letters()})}"


def let_all_locks_expire(queue):
    member = Member(queue).join()
    proc.wait_until("all records have used up their attempts", lambda: not member.fetch().acquired
                    and queue.is_finished())


@case(f"{THROTTLED_RECORDS} of {THROTTLED_RECORDS} records arrive")
def a_consumer_is_throttled(cluster):
    queue, seen, client_id = new_queue(cluster, SHORT_LIVED), set(), client.unique("throttled")
    queue.write([os.urandom(10_000) for _ in range(THROTTLED_RECORDS)], **{"batch.num.messages": 10})
    entity = [{"entity_type": "client-id", "entity_name": client_id}]
    client.ask_any(queue.bootstrap, "AlterClientQuotas", 1,
                   entries=[{"entity": entity, "ops": [{"key": "consumer_byte_rate", "value": 80_000}]}])
    member, ranges = Member(queue, client_id).join(), []
    while len(seen) < THROTTLED_RECORDS and not queue.is_finished():
        fetched = member.fetch(ranges, max_records=sized(10, 30))
        seen |= fetched.acquired.keys()
        ranges = accepted(fetched)
        time.sleep(fetched.throttle_ms / 1000)
    return lambda: f"{len(seen)} of {THROTTLED_RECORDS} records arrive"


@case("5 of 5 records arrive")
def records_are_written_between_the_first_two_members_of_a_group_with_latest(cluster):
    queue = new_queue(cluster, {"share.auto.offset.reset": "latest"})
    queue.write([b"older than the group"])
    first = Member(queue).join()
    for _ in range(3):
        assert not first.fetch().acquired
    first.leave()
    queue.write([b"between"] * 5)
    second, seen = Member(queue).join(), set()
    return lambda: seen.update(second.fetch().acquired) or f"{len(seen)} of 5 records arrive"


@case("5 of 5 records arrive")
def the_offsets_are_reset_while_a_former_member_keeps_its_session(cluster):
    queue = new_queue(cluster)
    queue.write([b"job"] * 5)
    member, seen = Member(queue).join(), set()
    member.acknowledge(*accepted(member.take()))
    member.heartbeat(member_epoch=-1)
    response = member.connection.call("AlterShareGroupOffsets", 0, group_id=queue.group, topics=[
        {"topic_name": queue.topic, "partitions": [{"partition_index": 0, "start_offset": 0}]}])
    assert response["error_code"] == 0
    member.epoch = 0
    member.join()
    return lambda: seen.update(member.fetch().acquired) or f"{len(seen)} of 5 records arrive"


@case("5 of 5 records arrive")
def the_offsets_are_reset_while_a_former_member_is_still_connected(cluster):
    queue = new_queue(cluster)
    queue.write([b"job"] * 5)
    former = Member(queue).join()
    former.acknowledge(*accepted(former.take()))
    former.request("ShareAcknowledge", topics=[], share_session_epoch=-1)
    former.heartbeat(member_epoch=-1)
    response = former.connection.call("AlterShareGroupOffsets", 0, group_id=queue.group, topics=[
        {"topic_name": queue.topic, "partitions": [{"partition_index": 0, "start_offset": 0}]}])
    assert response["error_code"] == 0
    member, seen = Member(queue).join(), set()
    # The function refers to the former member, whose connection therefore stays open.
    return lambda: former and seen.update(member.fetch().acquired) or f"{len(seen)} of 5 records arrive"


@case("dead letters: 3")
def three_records_are_rejected_before_the_dead_letter_topic_exists(cluster):
    queue = new_queue(cluster)
    queue.letters_topic = f"dlq.{queue.topic}"
    queue.configure({DEAD_LETTER_TOPIC: queue.letters_topic})
    reject_all(queue, [b"bad"] * 3)
    wanted = NewTopic(queue.letters_topic, 1, replica_assignment=[[1]], config=TAKES_DEAD_LETTERS)
    client.administer(queue.bootstrap, lambda admin: admin.create_topics([wanted]))
    return count_letters(queue)


@case("dead letters: 3")
def three_records_are_rejected_before_the_topic_takes_dead_letters(cluster):
    queue = new_queue(cluster).with_dead_letters(dict.fromkeys(TAKES_DEAD_LETTERS, "false"), **ON_FIRST_NODE)
    reject_all(queue, [b"bad"] * 3)
    shares.configure(queue.bootstrap, TOPIC, queue.letters_topic, TAKES_DEAD_LETTERS)
    return count_letters(queue)


@case("dead letters: 1")
def a_record_is_rejected_while_its_letter_is_too_large(cluster):
    queue = new_queue(cluster).with_dead_letters({"max.message.bytes": 2000}, **ON_FIRST_NODE)
    reject_all(queue, [os.urandom(1900)])
    shares.configure(queue.bootstrap, TOPIC, queue.letters_topic, {"max.message.bytes": 10_000})
    return count_letters(queue)


@case("dead letters: 3")
def three_records_are_rejected_while_the_dead_letter_topic_lacks_replicas(cluster):
    queue, follower = new_queue(cluster), cluster.nodes[2]
    # This creates the internal topics, which must not have a replica on the follower.
    Member(queue).join().leave()
    follower.start()
    cluster.nodes[1].wait_ready(2)
    queue.with_dead_letters({"min.insync.replicas": 2}, assignment=[[1, 2]])
    follower.stop()
    proc.wait_until("the follower is out of sync", lambda: [
        state.isrs for state in client.partitions_of(queue.bootstrap, queue.letters_topic).values()] == [[1]])
    reject_all(queue, [b"bad"] * 3)
    follower.start()
    return count_letters(queue)


@case("0 of 2 names are accepted")
def the_dead_letter_topic_gets_an_illegal_name_and_one_without_the_prefix(cluster):
    codes = [shares.try_to_configure(cluster.nodes[1].bootstrap, GROUP, "misnamed", {DEAD_LETTER_TOPIC: name})
             for name in ("dlq.not legal", "letters")]
    return lambda: f"{codes.count(0)} of 2 names are accepted"


@case("dead letters: 2")
def the_locks_of_two_records_in_transactions_expire(cluster):
    queue = new_queue(cluster, SHORT_LIVED).with_dead_letters(**ON_FIRST_NODE)
    producer = Producer({"bootstrap.servers": queue.bootstrap, "transactional.id": queue.topic, "log_level": 0})
    producer.init_transactions(proc.DEADLINE)
    for end in (producer.commit_transaction, producer.abort_transaction):
        producer.begin_transaction()
        producer.produce(queue.topic, b"data")
        producer.flush(proc.DEADLINE)
        end(proc.DEADLINE)
    # The last marker may be written after the abort was answered, and must come before the next record.
    client.wait_stable(queue.bootstrap, queue.topic)
    queue.write([b"last"])
    member = Member(queue).join()
    # Only the last record is accepted, so that the group has no lag when all before it are dead.
    while not queue.is_finished():
        if 4 in member.fetch().acquired:
            member.request("ShareAcknowledge", [(4, 4, ACCEPT)])
    return lambda: f"dead letters: {len({letter.offset for letter in queue.letters()} - {4})}"


@case("dead letters: 3")
def the_locks_of_three_records_of_a_compacted_topic_expire(cluster):
    queue = new_queue(cluster, SHORT_LIVED, config=compacted.CONFIG | {"segment.ms": 100})
    queue.with_dead_letters(**ON_FIRST_NODE)
    queue.write([b"first"], b"a")
    queue.write([b"replaced"] * 100, b"b")
    # A record that is this much younger starts a new segment, so that the others can be compacted.
    client.produce(queue.bootstrap, queue.topic, [{"key": b"c", "timestamp": int(time.time() * 1000) + 5000}])
    proc.wait_until("the topic is compacted", lambda: compacted.cleaned_to(cluster.nodes[1], queue.topic) >= 101)
    let_all_locks_expire(queue)
    return count_letters(queue)


@case("the copy has 1000 of 1000 bytes")
def a_record_is_rejected_whose_batch_is_larger_than_a_dead_letter_may_be(cluster):
    queue = new_queue(cluster).with_dead_letters({"max.message.bytes": 5000}, **ON_FIRST_NODE)
    queue.write([b"x" * 1000] * 20, **{"compression.type": "gzip"})
    member = Member(queue).join()
    member.take()
    member.acknowledge((0, 18, ACCEPT), (19, 19, REJECT))
    return lambda: f"the copy has {max((len(one.value or '') for one in queue.letters()), default=0)} of 1000 bytes"


@case("9 of 9 copies have their value")
def ten_records_are_rejected_after_the_first_was_deleted(cluster):
    queue = new_queue(cluster).with_dead_letters(**ON_FIRST_NODE)
    queue.write([b"bad"] * 10)
    member = Member(queue).join()
    member.take()
    member.connection.call("DeleteRecords", 2, timeout_ms=30_000,
                           topics=[{"name": queue.topic, "partitions": [{"partition_index": 0, "offset": 1}]}])
    member.request("ShareAcknowledge", [(0, 9, REJECT)])
    return lambda: f"{len({one.offset for one in queue.letters() if one.value} - {0})} of 9 copies have their value"


@case("1.1 bytes are sent for each byte of a value")
def the_records_of_one_batch_are_taken_one_at_a_time(cluster):
    queue, count = new_queue(cluster), sized(50, 500)
    queue.write([os.urandom(1000) for _ in range(count)])
    member, sent = Member(queue).join(), 0
    for offset in range(count):
        fetched = member.take(max_records=1, batch_size=1, share_acquire_mode=1)
        assert list(fetched.acquired) == [offset] and struct.unpack_from(">q", fetched.records)[0] <= offset
        sent += len(fetched.records)
        member.acknowledge(*accepted(fetched))
    return lambda: f"{sent / count / 1000:.1f} bytes are sent for each byte of a value"


@pytest.fixture(scope="module")
def clusters(module_servers):
    """Kind -> a cluster of which only the first node runs. One case starts the second, a broker."""
    made = {kind: module_servers.cluster(PROPERTIES, kinds=kind, controllers=(1,), brokers=(1, 2))
            for kind in sized(["chronik"], ["kafka", "chronik"])}
    for cluster in made.values():
        cluster.nodes[1].start()
    return made


@pytest.mark.parametrize("run", CASES)
def test_outcome(clusters, run):
    outcomes = {}
    for kind, cluster in clusters.items():
        tell = run(cluster)
        with contextlib.suppress(proc.Failed):
            proc.wait_until("the outcome is right", lambda: tell() == CASES[run], every=0.3,
                            timeout=proc.DEADLINE if kind == "chronik" else 10)
        outcomes[kind] = tell()
        cluster.nodes[2].stop()
    print(f"\n{run.__name__.replace('_', ' ')}:")
    print(*(f"    {kind:8} {text}" for kind, text in outcomes.items()), sep="\n")
    assert outcomes["chronik"] == CASES[run]


def test_a_group_that_joins_a_partition_without_a_leader_gets_all_later_records(servers):
    cluster = servers.cluster(PROPERTIES | {"offsets.topic.replication.factor": 1, **ONE_STATE_REPLICA},
                              controllers=(1,), brokers=(1, 2))
    first, second = cluster.nodes[1].start(), cluster.nodes[2]
    # The coordinators' topics are created while only the first node runs.
    Member(new_queue(cluster)).join()
    second.start()
    queue = shares.Queue(first.bootstrap, {"share.auto.offset.reset": "latest"}, assignment=[[2]])
    queue.write([b"older than the group"] * 2)
    second.stop()
    member = Member(queue).join()
    second.start()
    queue.write([b"job"] * 3)
    member.connection = protocol.Connection(second.bootstrap)
    assert sorted(member.take().acquired) == [2, 3, 4]
