"""The same raw requests of the share APIs get the same answers from the broker under test and from Apache Kafka.

A script yields a name and a response for each step. Ids, messages, leader hints, the records' bytes and times are left
out of the comparison. Where Chronik differs on purpose, `share-losses` has the case, or INTENDED the reason.
"""

import time

import pytest

from harness import client, proc, protocol, shares
from harness.options import options
from harness.shares import ACCEPT, GAP, REJECT, RELEASE, RENEW, Member, Queue, acknowledgements

pytestmark = pytest.mark.long
IGNORED = {"throttle_time_ms", "error_message", "acknowledge_error_message", "member_id", "group_id", "topic_name",
           "records", "client_host", "subscribed_topic_names", "host", "port", "key", "name", "node_endpoints",
           "topic_id", "current_leader"}
UNKNOWN_ID = bytes(range(16))
FETCH, ACKNOWLEDGE = "ShareFetch", "ShareAcknowledge"
# Step -> why Chronik's answer is another.
INTENDED = {
    **{f"acknowledging: {name}": "whatever the member does not hold is INVALID_RECORD_STATE"
       for name in ("not acquired", "before the start", "across the start", "beyond the end")},
    "offsets: altered beyond the end": "the start offset is the log's end, so that no later record is skipped",
    "states: initialized again": "the leader epoch stays, so that a former leader remains fenced",
}


def joined(bootstrap, batches=(10,), **group_config):
    """Returns a member of a new queue that has batches of these sizes."""
    queue = Queue(bootstrap, {f"share.{key.replace('_', '.')}": value for key, value in group_config.items()})
    for size in batches:
        queue.write([b"value"] * size)
    return Member(queue).join()


def partition(topic_id, index, *ranges):
    return [{"topic_id": topic_id,
             "partitions": [{"partition_index": index, "acknowledgement_batches": acknowledgements(*ranges)}]}]


def heartbeats(bootstrap):
    member = joined(bootstrap)
    topics, stranger = [member.queue.topic], Member(member.queue)
    yield "again", member.heartbeat()
    yield "with the same subscription", member.heartbeat(subscribed_topic_names=topics)
    yield "a future epoch", member.heartbeat(member_epoch=99)
    yield "epoch -2", member.heartbeat(member_epoch=-2)
    yield "epoch -3", member.heartbeat(member_epoch=-3)
    yield "an empty group id", member.heartbeat(group_id="")
    yield "an empty member id", member.heartbeat(member_id="")
    yield "an empty rack", member.heartbeat(rack_id="")
    yield "an unknown member", stranger.heartbeat(member_epoch=1)
    yield "an unknown member leaves", stranger.heartbeat(member_epoch=-1)
    yield "an unknown group", stranger.heartbeat(group_id="unknown", member_epoch=1)
    yield "leaves an unknown group", stranger.heartbeat(group_id="unknown", member_epoch=-1)
    yield "joins without a subscription", stranger.heartbeat()
    yield "joins with an empty subscription", stranger.heartbeat(subscribed_topic_names=[])
    yield "joins for a missing topic", stranger.heartbeat(group_id="lonely", subscribed_topic_names=["missing"])
    call, group = member.connection.call, member.queue.group
    yield "describe", call("ShareGroupDescribe", 1, group_ids=[group], include_authorized_operations=True)
    yield "describe an unknown group", call("ShareGroupDescribe", 1, group_ids=["unknown"])
    yield "describe an empty id", call("ShareGroupDescribe", 1, group_ids=[""])
    yield "as a consumer group", call("ConsumerGroupDescribe", 1, group_ids=[group])
    yield "as a classic group", call("DescribeGroups", 6, groups=[group])
    yield "a consumer joins", call("ConsumerGroupHeartbeat", 1, group_id=group, member_id="m", topic_partitions=[],
                                   rebalance_timeout_ms=1000, subscribed_topic_names=topics)
    commit = {"generation_id_or_member_epoch": -1, "topics": [{"name": topics[0], "partitions": [{}]}]}
    yield "an offset is committed", call("OffsetCommit", 9, group_id=group, **commit)
    yield "offsets are fetched", call("OffsetFetch", 8, groups=[{"group_id": group}])
    yield "a classic group is made", call("OffsetCommit", 9, group_id="classic", **commit)
    yield "joins a classic group", stranger.heartbeat(group_id="classic", subscribed_topic_names=topics)
    yield "describe a classic group", call("ShareGroupDescribe", 1, group_ids=["classic"])
    yield "delete with a member", call("DeleteGroups", 2, groups_names=[group])
    yield "joins again", member.heartbeat(member_epoch=0, subscribed_topic_names=topics)
    yield "leaves", member.heartbeat(member_epoch=-1)
    yield "describe an empty group", call("ShareGroupDescribe", 1, group_ids=[group])
    yield "delete", call("DeleteGroups", 2, groups_names=[group])
    yield "delete again", call("DeleteGroups", 2, groups_names=[group])


def sessions(bootstrap):
    member = joined(bootstrap)
    request, topic = member.request, member.queue.topic_id
    yield "fetch without a session", request(FETCH, share_session_epoch=1)
    yield "close without a session", request(FETCH, share_session_epoch=-1)
    yield "acknowledge without a session", request(ACKNOWLEDGE, share_session_epoch=1)
    yield "acknowledge and close without a session", request(ACKNOWLEDGE, share_session_epoch=-1)
    yield "acknowledge with epoch 0", request(ACKNOWLEDGE)
    yield "open with acknowledgements", request(FETCH, [(0, 0, ACCEPT)])
    for api in (FETCH, ACKNOWLEDGE):
        for field, value in [("group_id", None), ("group_id", ""), ("member_id", None), ("member_id", ""),
                             ("member_id", "m" * 37)]:
            yield f"{api} with {field} {value!r}", request(api, **{field: value}, share_session_epoch=7)
    yield "open without partitions", request(FETCH, topics=[], share_session_epoch=0)
    yield "add a partition", request(FETCH, max_wait_ms=5000)
    yield "nothing is left", request(FETCH, topics=[])
    yield "an old epoch", request(FETCH, share_session_epoch=1)
    yield "a future epoch", request(ACKNOWLEDGE, share_session_epoch=99)
    yield "acknowledge nothing", request(ACKNOWLEDGE, topics=[])
    yield "acknowledge no ranges", request(ACKNOWLEDGE)
    yield "acknowledge in an unknown topic", request(ACKNOWLEDGE, topics=partition(UNKNOWN_ID, 0, (0, 0, ACCEPT)))
    yield "acknowledge in an unknown partition", request(ACKNOWLEDGE, topics=partition(topic, 7, (0, 0, ACCEPT)))
    forget = [{"topic_id": topic, "partitions": [0]}]
    yield "forget the partition", request(FETCH, topics=[], forgotten_topics_data=forget)
    yield "acknowledge in a forgotten partition", request(ACKNOWLEDGE, [(0, 0, ACCEPT)])
    yield "open again", request(FETCH, share_session_epoch=0)
    yield "close with an acknowledgement", request(FETCH, [(1, 1, ACCEPT)], share_session_epoch=-1)
    time.sleep(1)
    yield "closing has released the rest", request(FETCH, version=1, share_session_epoch=0, max_wait_ms=5000)
    yield "an unknown topic", Member(member.queue).request(FETCH, topics=partition(UNKNOWN_ID, 0))
    yield "an unknown partition", Member(member.queue).request(FETCH, topics=partition(topic, 7))
    yield "an unknown group", Member(member.queue).request(FETCH, group_id="unknown", max_wait_ms=2000)
    member.connection.socket.close()
    yield "a lost connection releases", Member(member.queue).request(FETCH, max_wait_ms=5000)


def acknowledging(bootstrap):
    member = joined(bootstrap, (10, 10))
    request, other = member.request, Member(member.queue)
    yield "one batch", request(FETCH, max_records=5, max_wait_ms=5000)
    yield "the other batch", other.request(FETCH, max_wait_ms=5000)
    for name, *ranges in [
        ("backwards", (3, 2, ACCEPT)), ("overlapping", (0, 2, ACCEPT), (1, 3, ACCEPT)),
        ("out of order", (4, 4, ACCEPT), (2, 2, ACCEPT)), ("no type", (0, 0)), ("type 5", (0, 0, 5)),
        ("type -1", (0, 0, -1)), ("too few types", (0, 2, ACCEPT, ACCEPT)), ("too many types", (0, 0, ACCEPT, ACCEPT)),
        ("another member's", (10, 10, ACCEPT)), ("partly another member's", (9, 10, ACCEPT)),
        ("not acquired", (30, 30, ACCEPT)), ("renewal without its flag", (1, 1, RENEW)), ("accept", (1, 1, ACCEPT)),
        ("accept again", (1, 1, ACCEPT)), ("one good range and one bad", (0, 0, ACCEPT), (1, 1, ACCEPT)),
        ("the good range again", (0, 0, ACCEPT)), ("before the start", (0, 1, RELEASE)),
        ("across the start", (1, 2, ACCEPT)), ("one type for each", (3, 6, RELEASE, REJECT, GAP, RELEASE)),
        ("released", (3, 3, ACCEPT)),
    ]:
        yield name, request(ACKNOWLEDGE, ranges)
    yield "renew", request(ACKNOWLEDGE, [(7, 7, RENEW)], is_renew_ack=True)
    yield "renew in version 1", request(ACKNOWLEDGE, [(7, 7, RENEW)], version=1)
    yield "renew in a fetch that asks for records", request(FETCH, [(7, 7, RENEW)], is_renew_ack=True)
    nothing = dict.fromkeys(("max_wait_ms", "min_bytes", "max_bytes", "max_records"), 0)
    yield "renew in a fetch", request(FETCH, [(7, 7, RENEW)], is_renew_ack=True, **nothing)
    yield "accept in a fetch of nothing", request(FETCH, [(7, 7, ACCEPT)], **nothing)
    yield "a fetch with a bad acknowledgement", request(FETCH, [(7, 7, ACCEPT)])
    yield "beyond the end", other.request(ACKNOWLEDGE, [(10, 25, ACCEPT)])


def acquiring(bootstrap):
    member = joined(bootstrap, (10,) * 12, partition_max_record_locks=100)
    yield "a limit within a batch", member.request(FETCH, max_records=15, max_wait_ms=5000)
    yield "a strict limit", member.request(FETCH, max_records=3, share_acquire_mode=1)
    yield "the rest of a batch", member.request(FETCH, max_records=1)
    yield "a small batch size", member.request(FETCH, max_records=30, batch_size=10)
    yield "one byte", member.request(FETCH, max_bytes=1)
    yield "up to the limit of locks", member.request(FETCH, max_records=30)
    yield "at the limit of locks", member.request(FETCH)
    yield "after the first records are finished", member.request(FETCH, [(0, 19, ACCEPT)], max_wait_ms=2000)
    member = joined(bootstrap, (8,))
    for attempt in range(1, 13):
        yield f"fetch {attempt} of records that are always released", (
            response := member.request(FETCH, max_wait_ms=1000))
        for one in (one for topic in response["responses"] for one in topic["partitions"][0]["acquired_records"]):
            member.acknowledge((one["first_offset"], one["last_offset"], RELEASE))
    member = joined(bootstrap, record_lock_duration_ms=1000, renew_acknowledge_enable="false")
    yield "a short lock", member.request(FETCH, max_wait_ms=5000)
    yield "renewal is switched off", member.request(ACKNOWLEDGE, [(0, 0, RENEW)], is_renew_ack=True)
    time.sleep(2)
    yield "after the lock's end", member.request(ACKNOWLEDGE, [(0, 0, ACCEPT)])
    yield "the second delivery", member.request(FETCH, max_wait_ms=5000)
    client.administer(bootstrap, lambda admin: admin.delete_topics([member.queue.topic]))
    time.sleep(2)
    yield "acknowledge in a deleted topic", member.request(ACKNOWLEDGE, [(0, 0, ACCEPT)])
    yield "fetch from a deleted topic", member.request(FETCH)


def offsets(bootstrap):
    def describe(group_id, name=None, *indexes, version=1):
        topics = name and [{"topic_name": name, "partitions": indexes}]
        return call("DescribeShareGroupOffsets", version, groups=[{"group_id": group_id, "topics": topics}])

    def alter(group_id, name, index, offset):
        return call("AlterShareGroupOffsets", 0, group_id=group_id, topics=[
            {"topic_name": name, "partitions": [{"partition_index": index, "start_offset": offset}]}])

    def delete(group_id, *names):
        return call("DeleteShareGroupOffsets", 0, group_id=group_id, topics=[{"topic_name": name} for name in names])

    member = joined(bootstrap)
    call, group, topic = protocol.Connection(bootstrap).call, member.queue.group, member.queue.topic
    unread = client.create_topic(bootstrap, "unread")
    yield "before the first fetch", describe(group)
    member.take()
    member.acknowledge((2, 4, ACCEPT))
    yield "with finished records in the middle", describe(group)
    yield "version 0", describe(group, topic, 0, version=0)
    yield "an unknown partition", describe(group, topic, 7)
    yield "an unknown topic", describe(group, "missing", 0)
    yield "a topic that is not read", describe(group, unread, 0)
    yield "an unknown group", describe("unknown")
    yield "a topic of an unknown group", describe("unknown", topic, 0)
    yield "an empty group id", describe("")
    yield "alter with a member", alter(group, topic, 0, 3)
    yield "delete with a member", delete(group, topic)
    member.leave()
    time.sleep(1)
    yield "alter", alter(group, topic, 0, 3)
    yield "altered", describe(group)
    successor = Member(member.queue).join()
    yield "fetch from the new start", successor.request(FETCH, max_wait_ms=5000)
    successor.leave()
    yield "alter beyond the end", alter(group, topic, 0, 99)
    yield "altered beyond the end", describe(group)
    yield "alter an unknown topic", alter(group, "missing", 0, 0)
    yield "alter an unknown partition", alter(group, topic, 7, 0)
    yield "alter with an empty group id", alter("", topic, 0, 0)
    yield "alter a new group", alter("made", topic, 0, 4)
    yield "the new group", describe("made")
    yield "delete an unknown topic", delete(group, "missing")
    yield "delete a topic that is not read", delete(group, unread)
    yield "delete no topic", delete(group)
    yield "delete in an unknown group", delete("unknown", topic)
    yield "delete with an empty group id", delete("", topic)
    yield "delete", delete(group, topic)
    yield "deleted", describe(group)
    yield "deleted, by name", describe(group, topic, 0)


def states(bootstrap):
    def state(verb, index=0, group="raw", topic_id=None, **values):
        api = "ReadShareGroupStateSummary" if verb == "Summary" else f"{verb}ShareGroupState"
        topics = [{"topic_id": topic_id or member.queue.topic_id, "partitions": [{"partition": index, **values}]}]
        return call(api, int(verb in ("Write", "Summary")), group_id=group, topics=topics)

    def batches(*rows):
        return [dict(zip(("first_offset", "last_offset", "delivery_state", "delivery_count"), row)) for row in rows]

    member = joined(bootstrap)
    call = member.connection.call
    some_id = "AAECAwQFBgcICQoLDA0ODw"
    for key in ("group", f"group:{some_id}:0", f"group:{some_id}:x", f"a:b:{some_id}:0"):
        yield f"find {key}", call("FindCoordinator", 6, key_type=2, coordinator_keys=[key])
    yield "find in version 5", call("FindCoordinator", 5, key_type=2, coordinator_keys=[f"group:{some_id}:0"])
    for verb in ("Read", "Summary", "Write", "Delete"):
        yield f"{verb} before the initialization", state(verb)
    for verb in ("Initialize", "Read", "Summary", "Write", "Delete"):
        yield f"{verb} with an empty group id", state(verb, group="")
        yield f"{verb} with a negative partition", state(verb, -1)
        yield f"{verb} with an unknown partition", state(verb, 7)
        yield f"{verb} with an unknown topic", state(verb, topic_id=UNKNOWN_ID)
    yield "initialize", state("Initialize", state_epoch=5, start_offset=-1)
    yield "initialize with an old epoch", state("Initialize", state_epoch=4, start_offset=0)
    yield "initialized", state("Summary")
    yield "read as a new leader", state("Read", leader_epoch=3)
    yield "read as an old leader", state("Read", leader_epoch=2)
    yield "read without a leader epoch", state("Read", leader_epoch=-1)
    current = {"state_epoch": 5, "leader_epoch": 3}
    yield "write as an old leader", state("Write", state_epoch=5, leader_epoch=2)
    yield "write with an old state epoch", state("Write", state_epoch=4, leader_epoch=3)
    yield "write", state("Write", **current, start_offset=2, delivery_complete_count=3,
                         state_batches=batches((2, 9, 0, 1), (12, 14, 2, 1)))
    yield "write over it", state("Write", **current, start_offset=-1, delivery_complete_count=5,
                                 state_batches=batches((4, 5, 4, 2), (8, 13, 0, 2)))
    yield "written", state("Read", leader_epoch=3)
    yield "move the start", state("Write", **current, start_offset=5, delivery_complete_count=2)
    yield "moved", state("Read", leader_epoch=3)
    yield "move the start back", state("Write", **current, start_offset=3, delivery_complete_count=2)
    yield "the summary", state("Summary", leader_epoch=3)
    yield "initialize again", state("Initialize", state_epoch=6, start_offset=1)
    yield "initialized again", state("Summary")
    yield "delete", state("Delete")
    yield "deleted", state("Summary")


def comparable(value):
    if isinstance(value, dict):
        return {key: comparable(one) for key, one in value.items() if key not in IGNORED}
    return [comparable(one) for one in value] if isinstance(value, list) else value


@pytest.fixture(scope="module")
def brokers(module_servers):
    started = [module_servers.broker(shares.PROPERTIES, kind=kind).start() for kind in ("kafka", options.kind)]
    for broker in started:
        # The first group makes the internal topics, whose shards then load one after the other.
        joined(broker.bootstrap).take()
        proc.wait_until("all shards have loaded",
                        lambda: not client.ask_any(broker.bootstrap, "ListGroups", 5)["error_code"])
    return started


@pytest.mark.parametrize("script", [heartbeats, sessions, acknowledging, acquiring, offsets, states])
def test_same_answers(brokers, script):
    expected, found = ({f"{script.__name__}: {name}": comparable(response)
                        for name, response in script(broker.bootstrap)} for broker in brokers)
    differences = [f"{name}\n    kafka: {answer}\n    {options.kind}: {found[name]}"
                   for name, answer in expected.items() if (found[name] != answer) != (name in INTENDED)]
    assert not differences, "\n".join(differences)
