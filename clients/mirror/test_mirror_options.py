"""A mirror's options, and sources that lack APIs or stop answering."""

import signal
import time

import pytest
from confluent_kafka import Producer

from harness import client, load
from harness.tools import chronik
from mirror.sites import WITH_LOGINS, Mirror, assert_same_batches, create_topic, ends, offset, site

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]


def sites(servers, **more):
    clusters = site(servers), site(servers, **more)
    for cluster in clusters:
        cluster.start()
    return clusters


def write(cluster, topic, count, value=b"x", **record):
    client.produce(cluster.bootstrap, topic, [{"value": value, "partition": 0, **record}] * count)


def test_a_copy_begins_at_a_time_or_at_the_end(servers):
    source, target = sites(servers)
    now = int(time.time() * 1000)
    for topic in ("timed", "late"):
        create_topic(source, topic)
        write(source, topic, 10, timestamp=now - 7_200_000)
        write(source, topic, 10, timestamp=now - 60_000)
    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start("timed", options=("--from=-1h",))
    mirror.start("late", options=("--from", "latest"))
    write(source, "late", 5)
    mirror.wait_copied(source, ["timed", "late"])
    for topic, start in (("timed", 10), ("late", 20)):
        mirror.wait_until(f"{topic} starts at {start}", lambda: offset(target, topic, 0, -2) == start)
    node = target.nodes[1]
    node.kill()
    node.start()
    write(source, "late", 5)
    mirror.wait_copied(source, ["late"])
    assert [message.offset() for message in client.read_messages(target.bootstrap, "late")] == list(range(20, 30))


def test_new_topics_partitions_settings_and_log_starts_follow(servers):
    source, target = sites(servers)
    create_topic(source, "a-1")
    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start("a-*")
    for topic in ("a-2", "b"):
        create_topic(source, topic)
    write(source, "a-1", 10)
    chronik("topic", "alter", "a-1", "--partitions", 3, "--set", "retention.ms=7777777", "-y", "-b", source.bootstrap)
    chronik("topic", "trim", "a-1", "--before", 4, "-p", 0, "--execute", "-b", source.bootstrap)
    mirror.wait_until("a-2 and two partitions have followed", lambda: len(mirror.partitions()) == 4)
    mirror.wait_until("the start has followed", lambda: offset(target, "a-1", 0, -2) == 4)
    mirror.wait_until("the setting has followed",
                      lambda: "7777777" in chronik("topic", "describe", "a-1", "-b", target.bootstrap))
    assert {topic for topic, _ in mirror.partitions()} == {"a-1", "a-2"}


def test_a_throttle_holds(servers):
    source, target = sites(servers)
    create_topic(source, "big")
    client.produce(source.bootstrap, "big", [{"value": bytes(10_000)}] * 800, **{"batch.size": 100_000})
    mirror = Mirror(target, "old", source.bootstrap, "--throttle", 2_000_000)
    began = time.monotonic()
    mirror.start("big")
    mirror.wait_copied(source, ["big"])
    assert time.monotonic() - began > 3
    assert_same_batches(source, target, ["big"])


def test_a_source_without_most_apis(servers):
    """librdkafka's mock has no DescribeConfigs, ListGroups or ACLs, and no diverging epochs."""
    writer = Producer({"test.mock.num.brokers": 1, "log_level": 0})

    def write_to_mock():
        for _ in range(10):
            writer.produce("orders", b"x", partition=0)
        assert writer.flush(30) == 0

    write_to_mock()
    [broker] = writer.list_topics(timeout=30).brokers.values()
    target = site(servers)
    target.start()
    mirror = Mirror(target, "old", f"{broker.host}:{broker.port}", "--topic-config", "cleanup.policy=delete")
    mirror.start("orders")
    mirror.wait_until("the records are copied", lambda: ends(target, "orders")[0] == 10)
    mirror("recover", "--yes", expect=None)
    write_to_mock()
    mirror.wait_until("the copy goes on", lambda: ends(target, "orders")[0] == 20)
    mirror("forward")
    client.produce(target.bootstrap, "orders", [{"value": b"x", "partition": 0}], **{"enable.idempotence": False})
    assert ends(target, "orders")[0] == 21


def test_a_frozen_source_delays_no_local_partition(servers):
    source, target = sites(servers)
    create_topic(source, "orders", 3)
    create_topic(target, "local")
    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start("orders")
    mirror("forward")
    probe = load.Probe(servers, target.bootstrap, "local", 1)
    load.wait_for_progress([probe])
    source.nodes[1].process.send_signal(signal.SIGSTOP)
    writer = Producer({"bootstrap.servers": target.bootstrap})
    writer.produce("orders", b"held")
    probe.take_longest_gap()
    assert writer.flush(5) == 1, "a forwarded record is not acknowledged before it has come back"
    mirror("stop", "--yes")
    assert writer.flush(60) == 0
    print(f"the longest wait of a local producer: {probe.take_longest_gap():.2f} s")
    assert [message.value() for message in client.read_messages(target.bootstrap, "orders")] == [b"held"]


def test_a_mirror_needs_alter_on_the_cluster(servers, tmp_path):
    source, target = sites(servers, **WITH_LOGINS)
    client.create_user(target.bootstrap, "ops", "secret")
    chronik("acl", "add", "ops", "describe,alter-configs,describe-configs", "cluster", "-b", target.bootstrap)
    login = tmp_path / "ops.properties"
    login.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config="
                     'org.apache.kafka.common.security.scram.ScramLoginModule required username="ops" '
                     'password="secret";\n')
    for verb in (("check",), ("create", "old", "--no-check")):
        said = chronik("mirror", *verb, "--source", source.bootstrap, "-b", target.nodes[1].address("SECURED"),
                       "--command-config", login, expect=1)
        assert "Alter on the cluster" in said
