"""Delivery at a given time, with unmodified clients: alone, under kills, and together with the other features."""

import json
import time

import pytest
from confluent_kafka import KafkaError, Producer

from harness import client, proc
from harness.asserts import assert_contains
from harness.options import sized
from harness.protocol import batch
from harness.tools import chronik
from mirror import sites
from tiered import tiering

pytestmark = pytest.mark.chronik_only
# A few records then fill the buffer, so that they are delivered from tables.
SMALL = {"chronik.schedule.buffer.bytes": 100_000, "log.retention.check.interval.ms": 100}
FAR = "365d"


def topics(bootstrap, replicas=1, config=None, target_config=None, partitions=1):
    target = client.create_topic(bootstrap, "due", 3, replicas, target_config)
    config = {"chronik.schedule.target": target, **(config or {})}
    return client.create_topic(bootstrap, "later", partitions, replicas, config), target


def after(delay, value, id_=None, **more):
    headers = {"deliver-after": delay, "deliver-id": id_}
    return {"value": value, "headers": {name: text for name, text in headers.items() if text}, **more}


def delivered(bootstrap, target, count):
    """Waits for so many records, and returns all that a read_uncommitted consumer sees."""
    def read():
        found = list(client.read_messages(bootstrap, target, **{"isolation.level": "read_uncommitted"}))
        return len(found) >= count and found

    return proc.wait_until(f"{target} has {count} records", read, every=0.3)


def values(messages):
    return sorted(message.value().decode() for message in messages)


def schedule_command(bootstrap, *arguments):
    return chronik("schedule", *arguments, "-b", bootstrap)


def test_records_arrive_as_they_were_sent_in_order_and_not_early(broker):
    later, target = topics(broker.bootstrap)
    beside = client.create_topic(broker.bootstrap, "beside", 3)
    due = int(time.time() * 1000) + 1000
    records = [{"key": f"k{at % 7}", "value": str(at) if at else None, "headers": [("trace", b"t"), ("empty", None)]}
               for at in range(50)]
    client.produce(broker.bootstrap, beside, records, partitioner="murmur2")
    timed = [record | {"headers": [*record["headers"], ("deliver-at", str(due))]} for record in records]
    client.produce(broker.bootstrap, later, [after(FAR, "far"), *timed], **{"compression.type": "lz4"})
    assert all(message.timestamp()[1] >= due for message in delivered(broker.bootstrap, target, 50))
    here, there = ({index: [(one.key(), one.value(), one.headers()) for one in found]
                    for index, found in client.read_topic(broker.bootstrap, topic).items()}
                   for topic in (target, beside))
    assert here == there


def test_aborted_replaced_and_cancelled_records_never_arrive(servers):
    broker = servers.broker(SMALL).start()
    later, target = topics(broker.bootstrap)
    client.produce(broker.bootstrap, later, [after(FAR, "first", f"id-{at}") for at in range(2000)])
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "shop"})
    producer.init_transactions()
    for end, value in ((producer.abort_transaction, "aborted"), (producer.commit_transaction, "second")):
        producer.begin_transaction()
        for at in range(1000):
            producer.produce(later, **after("0s", value, f"id-{at}"))
        producer.flush()
        end()
    client.produce(broker.bootstrap, later, [after(None, None, f"id-{at}") for at in range(1000, 1999)])
    assert values(delivered(broker.bootstrap, target, 1000)) == ["second"] * 1000
    broker.restart()
    # A round whose end was not yet noted is pending until it has been sent again.
    proc.eventually(lambda: assert_contains(schedule_command(broker.bootstrap, "describe", later), "id-1999"))
    assert "id-1998" not in schedule_command(broker.bootstrap, "describe", later)
    assert len(delivered(broker.bootstrap, target, 1000)) == 1000


def test_a_cancellation_counts_behind_an_open_transaction(broker):
    later, target = topics(broker.bootstrap)
    # A closed target keeps due records pending.
    chronik("topic", "alter", target, "--set", "max.message.bytes=1", "-b", broker.bootstrap)
    ids = ["cancelled", "replaced", "by command", "kept", "in a transaction"]
    client.produce(broker.bootstrap, later, [after("0s", id_, id_) for id_ in ids])
    stranger, shop = (Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": client.unique("writer")})
                      for _ in range(2))
    for producer, id_ in ((stranger, "unrelated"), (shop, "in a transaction")):
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce(later, **after(None, None, id_))
        producer.flush()
    shop.commit_transaction()
    client.produce(broker.bootstrap, later, [after(None, None, "cancelled"), after("0s", "new", "replaced")])
    schedule_command(broker.bootstrap, "cancel", later, "--id", "by command")
    chronik("topic", "alter", target, "--unset", "max.message.bytes", "-b", broker.bootstrap)
    assert values(delivered(broker.bootstrap, target, 1)) == ["kept"]
    stranger.abort_transaction()
    assert values(delivered(broker.bootstrap, target, 2)) == ["kept", "new"]


def test_an_id_is_refused_where_its_cancellation_could_miss_it(broker):
    def produce(options, **process):
        return chronik("produce", later, "--delay", "1h", "--deliver-id", "a", *options.split(), "-b", broker.bootstrap,
                       stdin="21:x\n", **process)

    later, _ = topics(broker.bootstrap, partitions=2)
    assert_contains(produce("", expect="failure"), "needs a key")
    assert_contains(produce("--key-separator : --partition 1", expect="failure"), "which is 0 by murmur2")
    produce("--key-separator :")


@pytest.mark.parametrize(("setting", "partitions", "partitioner"),
                         [("auto", 3, "consistent_random"), ("crc32", 2, "consistent_random"), ("fnv1a", 2, "fnv1a")])
def test_a_key_arrives_where_its_producer_would_have_sent_it(broker, setting, partitions, partitioner):
    later, target = topics(broker.bootstrap, config={"chronik.schedule.partitioner": setting}, partitions=partitions)
    records = [after("0s", "x", setting != "auto" and f"id-{at}", key=f"k{at}") for at in range(30)]
    for topic in (later, target):
        client.produce(broker.bootstrap, topic, records, partitioner=partitioner)
    assert len({(one.key(), one.partition()) for one in delivered(broker.bootstrap, target, 60)}) == 30


def test_no_client_can_fence_a_schedule_in_its_target(broker):
    later, target = topics(broker.bootstrap)
    client.produce(broker.bootstrap, later, [after("0s", "first")])
    delivered(broker.bootstrap, target, 1)
    found = client.ask_any(broker.bootstrap, "DescribeProducers", 0,
                           topics=[{"name": target, "partition_indexes": [0]}])
    [schedule] = found["topics"][0]["partitions"][0]["active_producers"]
    forged = batch([(None, b"forged")], int(time.time() * 1000), (schedule["producer_id"], 32000, 0))
    client.ask_any(broker.bootstrap, "Produce", 3, acks=-1, timeout_ms=5000,
                   topic_data=[{"name": target, "partition_data": [{"index": 0, "records": forged}]}])
    client.produce(broker.bootstrap, later, [after("0s", "second")])
    assert values(delivered(broker.bootstrap, target, 2)) == ["first", "second"]


def test_a_bad_header_is_refused_with_the_reason(broker):
    later, _ = topics(broker.bootstrap)
    for headers, reason in (({}, "needs the header"), ({"deliver-after": "soon"}, "with a unit"),
                            ({"deliver-after": "401d"}, "chronik.schedule.max.delay.ms"),
                            ({"deliver-id": "a", "deliver_after": "1s"}, "misspelt"),
                            ({"deliver-id": "a", "after": "1s"}, "a cancellation has no value")):
        errors = []
        producer = Producer({"bootstrap.servers": broker.bootstrap, "log_level": 0})
        producer.produce(later, "x", headers=headers, on_delivery=lambda error, _, to=errors: to.append(error))
        producer.flush()
        assert errors[0].code() == KafkaError.INVALID_RECORD
        options = [word for name, text in headers.items() for word in ("--header", f"{name}={text}")]
        refusal = chronik("produce", later, *options, "-b", broker.bootstrap, stdin="x\n", expect="failure")
        assert_contains(refusal, reason)


def test_what_the_target_can_never_take_is_rejected_and_stops_nothing(broker, rng):
    later, target = topics(broker.bootstrap, target_config={"cleanup.policy": "compact", "max.message.bytes": 5000})
    good = [after("0s", "good", key=str(at)) for at in range(20)]
    bad = [after("0s", "keyless"), after("0s", rng.randbytes(6000), key="large")]
    client.produce(broker.bootstrap, later, [*good[:10], *bad, after("0s", "z" * 9000, key="packs"), *good[10:]])
    assert values(delivered(broker.bootstrap, target, 21)) == ["good"] * 20 + ["z" * 9000]
    proc.eventually(lambda: assert_contains(schedule_command(broker.bootstrap, "describe", later, "--rejected"),
                                            "keyless", "large"))


@pytest.mark.parametrize("limit", [{"retention.ms": 1}, {"retention.bytes": 1, "cleanup.policy": "compact"}])
def test_retention_spares_a_far_record_and_deletes_the_log_behind_it(servers, limit):
    broker = servers.broker(SMALL).start()
    later, target = topics(broker.bootstrap, config={"segment.ms": 100, **limit})
    client.produce(broker.bootstrap, later, [after(FAR, "far", "far")])

    def has_moved(beyond):
        client.produce(broker.bootstrap, later, [after("0s", "near")] * 100)
        return tiering.offset(broker.bootstrap, later, -2) > beyond

    # The second time, the start passes the table into which the record was written.
    for _ in range(2):
        end = tiering.offset(broker.bootstrap, later, -1)
        proc.wait_until("the log's start moves", lambda end=end: has_moved(end), every=0.2)
    broker.restart()
    proc.eventually(lambda: schedule_command(broker.bootstrap, "deliver", later, "--id", "far"))
    proc.wait_until("it arrives", lambda: values(delivered(broker.bootstrap, target, 1)).count("far") == 1)


def test_each_record_arrives_once_while_leaders_are_killed(servers, rng):
    cluster = servers.cluster(SMALL | {"min.insync.replicas": 2}).start()
    later, target = topics(cluster.bootstrap, 3)
    kills, rate = sized(2, 20), 500
    count = 2 * kills * rate
    client.produce(cluster.bootstrap, later,
                   [after(f"{at * 1000 // rate}ms", str(at), key=str(at)) for at in rng.sample(range(count), count)])
    for _ in range(kills):
        client.wait_in_sync(cluster)
        time.sleep(rng.uniform(0, 1))
        topic = rng.choice((later, later, target))
        leader = proc.wait_until("it has a leader", lambda topic=topic: cluster.nodes.get(
            client.partitions_of(cluster.bootstrap, topic)[topic, 0].leader))
        leader.restart(rng.uniform(0, 1))
    client.wait_in_sync(cluster)
    assert values(delivered(cluster.bootstrap, target, count)) == sorted(map(str, range(count)))


def deliver_all(bootstrap, later, target, count):
    client.produce(bootstrap, later, [after("0s", "again", f"id-{at}") for at in range(count - 1)])
    proc.eventually(lambda: schedule_command(bootstrap, "deliver", later, "--id", f"id-{count - 1}"))
    assert values(delivered(bootstrap, target, count)) == ["again"] * (count - 1) + ["pending"]
    assert "id-" not in schedule_command(bootstrap, "describe", later)


def test_a_tiered_schedule_delivers_from_the_store_also_after_a_restore(servers):
    properties = SMALL | tiering.QUICK | tiering.folder(servers)
    first = servers.broker(properties).start()
    later, target = topics(first.bootstrap, config=tiering.AT_ONCE, target_config=tiering.TOPIC)
    client.produce(first.bootstrap, later, [after(FAR, "pending", f"id-{at}") for at in range(1000)])
    assert_contains(schedule_command(first.bootstrap, "describe", later), "id-0")
    client.produce(first.bootstrap, target, [{"value": "old"}])
    tiering.wait_offloaded(first.bootstrap, later)
    off = ["--set", "remote.storage.enable=false", "--set", "remote.log.delete.on.disable=true"]
    assert_contains(chronik("topic", "alter", later, *off, "-b", first.bootstrap, expect="failure"), "pending records")
    first.restart()
    proc.eventually(lambda: assert_contains(schedule_command(first.bootstrap, "describe", later), "id-0"))
    proc.eventually(lambda: assert_contains(tiering.tier(first, "restore", "--dry-run"), later, "can be restored"))
    first.kill()
    second = servers.broker(properties).start()
    tiering.tier(second, "restore")
    fresh = client.create_topic(second.bootstrap, "fresh")
    assert_contains(chronik("topic", "describe", later, "-b", second.bootstrap), target)
    chronik("topic", "alter", later, "--set", f"chronik.schedule.target={fresh}", "-b", second.bootstrap)
    deliver_all(second.bootstrap, later, fresh, 1000)


def test_a_mirror_delivers_only_after_its_failover(servers):
    first, second = (sites.site(servers, properties=SMALL).start() for _ in range(2))
    later, target = topics(first.bootstrap, config={"chronik.schedule.partitioner": "crc32"})
    client.produce(first.bootstrap, later, [after(FAR, "pending", f"id-{at}") for at in range(1000)])
    assert_contains(schedule_command(first.bootstrap, "describe", later), "id-0")
    mirror = sites.Mirror(second, "dr", first.bootstrap)
    # The source can neither keep a schedule that it has ended, nor aim one at a topic of the second site.
    ended, _ = topics(first.bootstrap)
    local = client.create_topic(second.bootstrap, "local")
    aimed = client.create_topic(first.bootstrap, "aimed", config={"chronik.schedule.target": local})
    mirror.start(later, target, ended, aimed)
    mirror.wait_copied(first, [later])
    chronik("topic", "alter", ended, "--unset", "chronik.schedule.target",
            "--set", "chronik.schedule.delete.on.disable=true", "-b", first.bootstrap)
    proc.wait_until("neither is a schedule", lambda: not any(
        "chronik.schedule.target" in chronik("topic", "describe", topic, "-b", second.bootstrap)
        for topic in (ended, aimed)), every=0.3)
    first.kill()
    mirror("stop", "--yes")
    assert_contains(chronik("topic", "describe", later, "-b", second.bootstrap), "crc32")
    deliver_all(second.bootstrap, later, target, 1000)


@pytest.mark.long
def test_the_quota_of_the_target_applies(broker):
    later, target = topics(broker.bootstrap)
    chronik("quota", "set", "--client-id", f"chronik-schedule-{target}", "producer_byte_rate=100000",
            "-b", broker.bootstrap)
    began = time.monotonic()
    client.produce(broker.bootstrap, later, [after("0s", bytes(10_000))] * 300)
    delivered(broker.bootstrap, target, 300)
    assert time.monotonic() - began > 5


@pytest.mark.long
@pytest.mark.with_kafka
def test_kafka_starts_on_a_schedule_and_chronik_goes_on_after_it(servers):
    broker = servers.broker(SMALL).start()
    later, target = topics(broker.bootstrap)
    client.produce(broker.bootstrap, later, [after(FAR, "pending", f"id-{at}") for at in range(1000)])
    assert json.loads(schedule_command(broker.bootstrap, "list", "-o", "json"))
    stored = len(list(client.read_messages(broker.bootstrap, later)))
    # After a kill, Kafka checks every batch.
    broker.kill()
    chronik("log", "replay", "--config", broker.write_config())
    kafka = servers.successor(broker, "kafka").start()
    assert len(list(client.read_messages(kafka.bootstrap, later))) == stored > 1000
    kafka.stop()
    deliver_all(servers.successor(broker).start().bootstrap, later, target, 1000)
