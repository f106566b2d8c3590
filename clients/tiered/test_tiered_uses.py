"""Remote records in the ways that people use them: transactions, queues, old formats, compaction, a second cluster."""

import json
import shutil

import pytest
from confluent_kafka import Producer

from harness import client, install, proc
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER
from harness.tools import chronik
from migration.origins import ORIGINS
from migration.test_origins import AGED
from tiered import tiering
from tiered.tiering import AT_ONCE, QUICK, commands, create, folder

pytestmark = pytest.mark.chronik_only


def test_transactions_are_read_from_an_encrypted_store_and_a_second_cluster_follows(servers):
    def transact(value, end):
        producer.begin_transaction()
        producer.produce(topic, value)
        producer.flush()
        end()
        tiering.wait_offloaded(first.bootstrap, topic)

    private, public = servers.directory / "private.pem", servers.directory / "public.pem"
    proc.run(["openssl", "genpkey", "-algorithm", "RSA", "-out", private])
    proc.run(["openssl", "pkey", "-in", private, "-pubout", "-out", public])
    encryption = {"enabled": "true", "key.pair.id": "a", "key.pairs": "a", "key.pairs.a.public.key.file": public,
                  "key.pairs.a.private.key.file": private}
    properties = QUICK | folder(servers) | {f"rsm.config.encryption.{key}": value for key, value in encryption.items()}
    first, second = servers.broker(properties).start(), servers.broker(properties).start()
    topic = create(first, "orders", AT_ONCE)
    producer = Producer({"bootstrap.servers": first.bootstrap, "transactional.id": "shop"})
    producer.init_transactions()
    transact("coffee", producer.commit_transaction)
    transact("poison", producer.abort_transaction)
    assert not any(b"coffee" in path.read_bytes() for path in (servers.directory / "bucket").rglob("*.log"))
    assert commands(first)("consume orders").split() == ["coffee", "poison"]
    assert tiering.tier(first, "cat", topic, "--read-committed").split() == ["coffee"]
    commands(first)("group alter workers --set share.auto.offset.reset=earliest "
                    "--set share.isolation.level=read_committed")

    proc.eventually(lambda: assert_contains(tiering.tier(first, "restore", "--dry-run"), "can be restored"))
    follower = servers.program("follower", [install.chronik_binary(), "tier", "restore", "--follow", "--interval",
                                            "200ms", "--config", second.write_config(), "-b", second.bootstrap])
    follower.wait_for_output("follows")
    transact("tea", producer.commit_transaction)
    assert commands(first)("consume orders --share workers -n 2").split() == ["coffee", "tea"]
    for broker in (first, second):
        proc.wait_until("the committed records are read", lambda: (
            [message.value() for message in client.read_committed(broker.bootstrap, topic)] == [b"coffee", b"tea"]))
    assert_contains(commands(second)("produce orders", stdin="milk\n", expect="failure"), "read-only")
    commands(first)("topic delete orders")
    follower.wait_for_output("deleted, like the original")


def test_a_compacted_topic_is_compacted_in_the_store_and_recalled(servers):
    def contents():
        return sorted(command("consume users --print key,value --separator = --null null").split())

    broker = servers.broker(QUICK | folder(servers)).start()
    command = commands(broker)
    topic = create(broker, "users", AT_ONCE | {
        "cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, "delete.retention.ms": 86_400_000})
    for records in ({"ann": "1", "bob": "1", "cy": "1"}, {"ann": "2", "bob": None}):
        client.produce(broker.bootstrap, topic, [{"key": key, "value": value} for key, value in records.items()])
        tiering.wait_offloaded(broker.bootstrap, topic)
    proc.wait_until("the topic is compacted", lambda: contents() == ["ann=2", "bob=null", "cy=1"])
    command("tier recall users --disable")
    proc.wait_until("the objects are deleted", lambda: not tiering.segments(servers.directory / "bucket"))
    assert contents() == ["ann=2", "bob=null", "cy=1"]


def test_a_stranger_learns_nothing_and_a_missing_object_is_told(servers):
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="eve" password="hers";'
    broker = servers.broker(QUICK | folder(servers) | AUTHORIZER | {
        "super.users": "User:ANONYMOUS", "sasl.enabled.mechanisms": "PLAIN", "chronik.tier.merge.bytes": 0,
        "listener.name.login.plain.sasl.jaas.config": 'x.PlainLoginModule required user_eve="hers";',
    }, listeners={"LOGIN": "SASL_PLAINTEXT"}).start()
    command, config = commands(broker), servers.directory / "eve.properties"
    config.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n")
    topic = create(broker, "orders", AT_ONCE)
    command("produce orders", stdin="coffee\n")
    tiering.wait_offloaded(broker.bootstrap, topic)
    as_eve = ["-b", broker.address("LOGIN"), "--command-config", config]
    assert "orders" not in chronik("tier", "status", *as_eve)
    chronik("tier", "recall", "orders", *as_eve, expect="failure")

    [log] = (servers.directory / "bucket").rglob("*.log")
    log.rename(log.with_suffix(".lost"))
    assert_contains(tiering.tier(broker, "verify", expect="failure"), "1 missing", "1 foreign object", log.name)
    reader = client.consumer(broker.bootstrap)
    reader.assign([client.TopicPartition(topic, 0, 0)])
    proc.wait_until("the log names the object", lambda: reader.poll(0.1) is None and log.name in broker.log.read_text())
    log.with_suffix(".lost").rename(log)
    assert reader.poll(proc.DEADLINE).value() == b"coffee"
    reader.close()


def test_records_in_the_old_formats_are_uploaded_and_read(servers):
    def read(topic):
        return command(f"consume {topic} -o json").splitlines()

    [origin] = [origin for origin in ORIGINS if origin.from_zookeeper]
    cluster, unpacked = origin.cluster(servers, "chronik"), servers.directory / "unpacked"
    shutil.unpack_archive(AGED / f"{origin.name}.tar.xz", unpacked)
    for id_, node in cluster.nodes.items():
        del node.properties["cluster.id"]
        node.properties |= QUICK | folder(servers) | {"rlmm.config.remote.log.metadata.topic.replication.factor": 1}
        shutil.copytree(unpacked / f"node-{id_}", node.data)
    command = commands(cluster.start().nodes[1])
    for topic in ("format-0", "format-1"):
        before = read(topic)
        command(f"topic alter {topic} --set remote.storage.enable=true --set local.retention.ms=1")
        tiering.wait_offloaded(cluster.nodes[1].bootstrap, topic)
        assert before and read(topic) == before
        assert tiering.tier(cluster.nodes[1], "cat", topic, "-o", "json").splitlines() == before
    assert not json.loads(tiering.tier(cluster.nodes[1], "verify", "--deep", "-o", "json"))["holes"]


def test_a_client_does_not_create_the_catalog_by_asking_for_it(servers):
    broker = servers.broker(QUICK | folder(servers)).start()
    names = ["__remote_log_metadata", "ordinary"]
    client.ask_any(broker.bootstrap, "Metadata", 9, topics=[{"name": name} for name in names],
                   allow_auto_topic_creation=True)
    proc.eventually(lambda: commands(broker)("topic describe ordinary"))
    commands(broker)("topic describe __remote_log_metadata", expect="failure")
