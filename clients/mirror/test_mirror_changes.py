"""A source that loses records or makes a topic again never changes the mirror, and Kafka serves a stopped mirror."""

import pytest
from confluent_kafka import KafkaException

from harness import client, install, load, proc, transactions
from harness.asserts import assert_contains
from harness.load import PARTITIONS
from harness.readers import LibrdkafkaReader
from mirror import sites
from mirror.sites import values, write

pytestmark = [pytest.mark.chronik_only, pytest.mark.long]


# A lone broker with ZooKeeper keeps its leader epoch over a restart, and 1.1 has no topic ids.
@pytest.mark.parametrize("release", ["1.1.1", "2.8.2", install.KAFKA_VERSION])
def test_a_changed_source_leaves_the_partition_failed_and_readable(servers, release):
    source, target = sites.kafka_site(servers, release).start(), sites.site(servers).start()
    broker, target.nodes[1].expected_errors = source.nodes[1], [sites.FAILED]
    changed = ["truncated", "recreated"]
    for topic in [*changed, "untouched"]:
        write(source, sites.create_topic(source, topic), "first", 20)
    mirror = sites.Mirror(target, "old", source.bootstrap)
    mirror.start("*ed")
    mirror.wait_copied(source, [*changed, "untouched"])
    copied = values(target, "truncated")

    # Both logs have grown past the mirror's end when it sees them again, so no offset is out of range.
    mirror("pause")
    client.administer(source.bootstrap, lambda admin: admin.delete_topics(["recreated"]))
    proc.wait_until("the topic is deleted", lambda: not (broker.data / "recreated-0").exists())
    kept = sum(len(batch) for (first, _), batch in sites.batches(source, "truncated", 0).items() if first < 10)
    broker.stop()
    lose_tail(broker, "truncated-0", kept)
    broker.start()
    proc.eventually(lambda: sites.create_topic(source, "recreated"), retry_on=KafkaException)
    for topic in [*changed, "untouched"]:
        write(source, topic, "second", 30)
    mirror("resume")

    mirror.wait_copied(source, ["untouched"])
    mirror.wait_until("both have failed", lambda: all(mirror.partitions()[topic, 0]["failure"] for topic in changed))
    assert_contains(mirror("describe"), "mirror recover")
    assert [values(target, topic) for topic in changed] == [copied, copied]

    if release >= "4":
        mirror("recover", "--topic", "truncated", "--yes")
    else:
        assert_contains(mirror("recover", "--topic", "truncated", "--yes", expect="failure"), "--anew")
        assert values(target, "truncated") == copied
    mirror("recover", "--anew", "--yes")
    mirror.wait_copied(source, changed)
    sites.assert_same_batches(source, target, [*changed, "untouched"])


def lose_tail(broker, partition, kept):
    """Leaves a stopped broker as a power failure would: a log is shorter, and nothing says that it was closed."""
    with open(broker.data / partition / f"{0:020}.log", "r+b") as segment:
        segment.truncate(kept)
    for path in [broker.data / ".kafka_cleanshutdown", broker.data / "recovery-point-offset-checkpoint",
                 *(broker.data / partition).glob("*.snapshot")]:
        path.unlink()


def test_a_copy_that_has_missed_a_tombstone_goes_on_only_if_gaps_are_accepted(servers):
    def keys(cluster):
        return {message.key() for message in client.read_messages(cluster.bootstrap, "prices")}

    def put(key, value):
        client.produce(source.bootstrap, "prices", [{"key": key, "value": value}])

    source, target = sites.site(servers).start(), sites.site(servers).start()
    target.nodes[1].expected_errors = [sites.FAILED]
    sites.create_topic(source, "prices", config={"cleanup.policy": "compact", "delete.retention.ms": 500,
                                                 "segment.ms": 100, "min.cleanable.dirty.ratio": 0.01})
    put("deleted", "1")
    mirror = sites.Mirror(target, "old", source.bootstrap)
    mirror.start("prices")
    mirror.wait_copied(source, ["prices"])
    mirror("pause")
    put("deleted", None)
    proc.wait_until("the tombstone is gone", lambda: put("kept", "2") or keys(source) == {b"kept"})
    mirror("resume")
    mirror.wait_until("the partition has failed", lambda: mirror.partitions()["prices", 0]["failure"])
    assert_contains(mirror("describe"), "--accept-gaps")
    assert keys(target) == {b"deleted"}

    mirror("recover", "--accept-gaps", "--yes")
    mirror.wait_copied(source, ["prices"])
    assert keys(target) == {b"deleted", b"kept"}


def test_kafka_serves_a_stopped_mirror(servers):
    source, target = sites.site(servers).start(), sites.site(servers).start()
    orders = sites.create_topic(source, "orders", PARTITIONS)
    transfers = sites.create_topic(source, "transfers", transactions.PARTITIONS)
    mirror = sites.Mirror(target, "old", source.bootstrap)
    mirror.start(orders, transfers)
    writers, producers, readers = [], [], [None]

    def take_turn(cluster):
        writers.append(load.Writer(servers, cluster.bootstrap, load.partitions(orders), len(writers), rate=500))
        producers.append(transactions.Producer(servers, cluster.bootstrap, transfers,
                                               first=sum(len(one.history) for one in producers)))
        readers.append(LibrdkafkaReader(servers, cluster.bootstrap, orders, "classic", after=readers[-1]))
        for _ in range(3):
            load.wait_for_progress([writers[-1], producers[-1], readers[-1]])
        for one in (readers[-1], writers[-1], producers[-1]):
            one.stop()
        assert readers[-1].repeated == 0 and producers[-1].errors == []
        load.verify(cluster.bootstrap, orders, writers)
        transactions.verify(cluster.bootstrap, transfers, producers)

    take_turn(source)
    mirror.wait_copied(source, [orders, transfers])
    mirror.wait_until("the group has followed", lambda: readers[-1].next == sites.committed(
        target, readers[-1].group, orders))
    mirror("stop", "--yes")
    target.nodes[1].stop()
    target.nodes[1] = kafka = servers.successor(target.nodes[1], "kafka").start()
    sites.assert_same_batches(source, target, [orders, transfers])
    take_turn(target)
    assert kafka.errors() == []
