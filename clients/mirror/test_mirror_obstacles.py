"""What must keep a cut-over from happening, and what must not."""

import pytest
from confluent_kafka import Producer

from harness import client, install, load, proc
from harness.asserts import assert_contains
from mirror import sites
from mirror.sites import Mirror, create_topic, site, values, write

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]


def test_a_moved_producer_without_idempotence_hides_no_other(servers):
    source, target = site(servers).start(), site(servers).start()
    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start(*(create_topic(source, topic) for topic in ("both", "moved", "unmoved")))
    mirror("forward")
    for cluster, topic in ((target, "moved"), (source, "both"), (source, "unmoved"), (target, "both")):
        client.produce(cluster.bootstrap, topic, [{"value": "x"}], **{"enable.idempotence": False})
    mirror.wait_copied(source, ["both", "unmoved"])
    assert [one["topic"] for one in mirror.describe()["unmoved"]] == ["both", "unmoved"]


def test_a_cutover_just_after_forward_sees_a_slow_producer(servers):
    source, target = site(servers).start(), site(servers).start()
    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start(create_topic(source, "orders"))
    load.Writer(servers, source.bootstrap, [("orders", 0)], 0, rate=1)
    mirror("forward")
    assert_contains(mirror("cutover", "--yes", expect="failure"), "producers still write to the source")


def test_a_cutover_watches_only_a_source_that_has_had_records_lately(servers):
    source, target = site(servers).start(), site(servers).start()
    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start(*(create_topic(source, topic) for topic in ("busy", "quiet")))
    load.Writer(servers, source.bootstrap, [("busy", 0)], 0, rate=1)
    # Two refusals take longer than the five seconds for which the other topic has to be quiet.
    for _ in range(2):
        refusal = mirror("cutover", "--topic", "busy", "--yes", expect="failure")
        assert_contains(refusal, "watching the source")
        assert_contains(refusal, "producers still write to the source")
    assert "watching the source" not in mirror("cutover", "--topic", "quiet", "--yes")


def test_new_topics_forward_like_the_others(servers):
    def state_of_new(topic):
        create_topic(source, topic)
        return mirror.wait_until(f"{topic} is copied", lambda: [
            one["state"] for one in mirror.describe()["topics"] if one["name"] == topic])[0]

    source, target = site(servers).start(), site(servers).start()
    create_topic(source, "orders")
    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start("*")
    mirror("forward")
    assert state_of_new("refunds") == "forwarding"
    assert write(target, "refunds", "moved", 1) == values(source, "refunds")
    mirror("resume", "--topic", "*")
    assert state_of_new("offers") == "mirroring"


def test_a_compacted_source_that_ends_in_a_gap_is_cut_over(servers):
    def put(key):
        # The cleaner would keep the last batch of an idempotent producer.
        client.produce(source.bootstrap, topic, [{"key": key, "value": key}], **{"enable.idempotence": False})

    def await_leader(id_):
        proc.wait_until(f"{id_} leads", lambda: sites.leaders(source, topic) == {0: id_})

    source, target = site(servers, 3, voters=1).start(), site(servers).start()
    topic = client.create_topic(source.bootstrap, "prices", assignment=[[2, 3]], config={
        "cleanup.policy": "compact", "segment.ms": 100, "min.cleanable.dirty.ratio": 0.001, "min.insync.replicas": 1,
        "unclean.leader.election.enable": "true"})
    put("kept")
    put("replaced")
    source.nodes[3].stop()
    proc.wait_until("offset 1 is gone", lambda: put("replaced") or (1, 2) not in sites.batches(source, topic, 0))
    source.nodes[2].stop()
    source.nodes[3].start()
    await_leader(3)
    source.nodes[2].start()
    client.wait_in_sync(source)
    source.nodes[3].stop()
    await_leader(2)

    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start(topic)
    mirror.wait_copied(source, [topic])
    mirror("cutover", "--yes")
    assert [one.value() for one in client.read_committed(target.bootstrap, topic)] == [b"kept"]


@pytest.mark.parametrize("is_at_source", [True, False])
def test_offsets_follow_beside_a_partition_without_a_leader(servers, is_at_source):
    damaged, whole = site(servers, 3, voters=1).start(), site(servers).start()
    source, target = (damaged, whole) if is_at_source else (whole, damaged)
    write(source, create_topic(source, "orders"), "order", 10)
    sites.commit(source, "billing", "orders", 1)
    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start("orders")
    mirror("alter", "--replication-factor", 1)
    mirror.start(client.create_topic(source.bootstrap, "scratch", partitions=3))
    mirror.wait_until("the group follows", lambda: sites.committed(target, "billing", "orders") == [1])
    damaged.nodes[3].stop()
    sites.commit(source, "billing", "orders", 9)
    mirror.wait_until("it still follows", lambda: sites.committed(target, "billing", "orders") == [9])


def test_a_source_that_lists_each_transactional_id_on_every_broker(servers):
    """That is franz-go's kfake. Only the id's coordinator describes it."""
    source = servers.program("kfake", [install.kfake(), "orders"])
    address = source.wait_until("it listens", source.output).strip()
    producer = Producer({"bootstrap.servers": address, "transactional.id": "payments", "log_level": 0})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("orders", "paid")
    producer.commit_transaction()
    target = site(servers).start()
    mirror = Mirror(target, "old", address)
    mirror.start("orders")
    mirror("cutover", "--yes", "--exclude", "topic-setting:*")
    assert [one.value() for one in client.read_committed(target.bootstrap, "orders")] == [b"paid"]
    listed = client.ask_any(target.bootstrap, "ListTransactions", 0)["transaction_states"]
    assert [one["transactional_id"] for one in listed] == ["payments"]
