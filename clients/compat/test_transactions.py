"""Transactions with Kafka's Java client (the newer protocol), librdkafka (the older one) and Kafka's tools."""

import contextlib
import re
import time

import pytest
from confluent_kafka import KafkaException, Producer, TopicPartition

from harness import client, install, proc, protocol, transactions
from harness.asserts import assert_contains, assert_same
from harness.brokers import REPLICATED
from harness.client import create_topic, read_committed, unique
from harness.load import wait_for_progress
from harness.options import shortened, sized
from harness.tools import chronik, run_tool

pytestmark = pytest.mark.search
PROPERTIES = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": 500}
KILLS = sized(3, shortened(30, 10))


@pytest.fixture(scope="module")
def broker(module_servers):
    return module_servers.shared_broker(PROPERTIES)


def java(bootstrap, scenario, count=0):
    return install.java("Transactions", bootstrap, scenario, unique(scenario), count, heap="512m")


def open_transaction(bootstrap, topic):
    """Returns a producer, whose transactional id is the topic's name, with one record in an open transaction."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic, "transaction.timeout.ms": 600_000,
                         "log_level": 0})
    transactions.retry(producer.init_transactions)
    producer.begin_transaction()
    producer.produce(topic, b"open", partition=0)
    assert producer.flush(proc.DEADLINE) == 0
    return producer


def test_java_transactions_are_read_whole_or_not_at_all(broker):
    count = sized(60, 2000)
    assert f"{count} transactions" in proc.run(java(broker.bootstrap, "commit", count))


def test_java_copies_exactly_once_despite_random_aborts(broker):
    count = sized(2000, 100_000)
    assert f"{count} copied" in proc.run(java(broker.bootstrap, "copy", count))


def test_java_producer_fences_its_predecessor(broker):
    assert "fenced" in proc.run(java(broker.bootstrap, "fence"))


# The program's next transaction must also complete within its timeout of one second.
@pytest.mark.long
def test_java_producer_continues_after_a_transaction_timeout(broker):
    proc.run(java(broker.bootstrap, "timeout"))


def test_librdkafka_commits_aborts_and_sends_offsets(broker):
    topic = create_topic(broker.bootstrap, "librdkafka")
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": topic})
    consumer = client.consumer(broker.bootstrap, **{"group.id": topic})
    transactions.retry(producer.init_transactions)
    for number, end in enumerate([producer.commit_transaction, producer.abort_transaction,
                                  producer.commit_transaction]):
        producer.begin_transaction()
        producer.produce(topic, b"%d" % number)
        producer.send_offsets_to_transaction([TopicPartition(topic, 0, number + 1)], consumer.consumer_group_metadata())
        assert producer.flush(proc.DEADLINE) == 0
        transactions.retry(end)
    assert consumer.committed([TopicPartition(topic, 0)], proc.DEADLINE)[0].offset == 3
    consumer.close()
    client.wait_stable(broker.bootstrap, topic)
    assert [message.value() for message in read_committed(broker.bootstrap, topic)] == [b"0", b"2"]


@pytest.mark.long
@pytest.mark.chronik_only
def test_a_stopping_coordinator_gives_librdkafka_time_to_find_the_next(servers):
    cluster = servers.cluster({**REPLICATED, "broker.heartbeat.interval.ms": 2000}).start()
    topic = create_topic(cluster.bootstrap, "moved", replicas=3)
    coordinator = cluster.nodes[client.coordinator_of(cluster.bootstrap, topic)]
    client.wait_in_sync(cluster)
    producer = open_transaction(cluster.bootstrap, topic)
    with contextlib.closing(client.consumer(cluster.bootstrap, **{"group.id": topic})) as consumer:
        producer.send_offsets_to_transaction([TopicPartition(topic, 0, 1)], consumer.consumer_group_metadata())
    began = time.monotonic()
    coordinator.stop()
    assert time.monotonic() - began >= 2
    assert not any("a broker is lost" in node.output() for node in cluster.nodes.values())


def test_librdkafka_producer_fences_its_predecessor(broker):
    topic = unique("fenced")
    predecessor = open_transaction(broker.bootstrap, topic)
    open_transaction(broker.bootstrap, topic)
    with pytest.raises(KafkaException) as raised:
        predecessor.commit_transaction(proc.DEADLINE)
    assert raised.value.args[0].fatal()


def test_transactions_tool_shows_and_terminates_an_open_transaction(broker):
    tools, topic = broker.tools, unique("tools")
    open_transaction(broker.bootstrap, topic)
    assert re.search(rf"{topic}\s+\d+\s+\d+\s+Ongoing", tools("transactions", "list"))
    tools.shows(f"transactions describe --transactional-id {topic}", "Ongoing", f"{topic}-0")
    out = tools("transactions", "describe-producers", "--topic", topic, "--partition", 0)
    assert re.search(r"\d+\s+0\s+-1\s+0\s+\d+\s+0$", out.strip())
    tools("transactions", "forceTerminateTransaction", "--transactionalId", topic)
    tools.shows(f"transactions describe --transactional-id {topic}", "Empty")


def test_transaction_version_changes_under_load(servers):
    broker = servers.broker(PROPERTIES).start()
    topic = create_topic(broker.bootstrap, "versions", transactions.PARTITIONS)
    producers = [kind(servers, broker.bootstrap, topic) for kind in (transactions.JavaProducers, transactions.Producer)]
    wait_for_progress(producers)
    for verb, level in (("downgrade", 1), ("downgrade", 0), ("upgrade", 2)):
        broker.tools("features", verb, "--feature", f"transaction.version={level}")
        wait_for_progress(producers)
    for producer in producers:
        producer.stop()
        assert producer.errors == []
    transactions.verify(broker.bootstrap, topic, producers)


def test_chronik_command_explains_and_aborts_transactions(servers):
    def transaction(*args, expect=0):
        return chronik("transaction", *args, "--bootstrap-server", broker.bootstrap, expect=expect)

    broker, topic = servers.broker().start(), unique("hanging")
    abort = ("abort", "--partition", f"{topic}-0", "--start-offset")
    open_transaction(broker.bootstrap, topic)
    assert_contains(transaction("why"), f"{topic}-0: consumers wait at offset 0 for {topic}",
                    f"chronik transaction abort {topic}")
    assert "no open transaction starts at offset 7" in transaction(*abort, 7, expect="failure")
    assert_contains(transaction(*abort, 0, expect="failure"), "is alive", "--force")
    assert_contains(transaction(*abort, 0, "--force"), "warning", "aborted")

    # A transaction hangs when its coordinator has forgotten it.
    open_transaction(broker.bootstrap, topic)
    broker.tools("topics", "--delete", "--topic", "__transaction_state")
    advice = proc.wait_until("the transaction is reported as hanging", lambda: re.search(
        r"to end it: chronik transaction (.*)", transaction("why", topic, expect=None)))
    transaction(*advice[1].split())
    assert "no open transaction" in transaction("why", topic)
    assert list(read_committed(broker.bootstrap, topic)) == []


def test_chronik_command_does_not_abort_what_may_be_committed(servers):
    broker = servers.broker({"transaction.partition.verification.enable": "false"}).start()
    topic, connection = create_topic(broker.bootstrap, "unmarked", 2), protocol.Connection(broker.bootstrap)
    transactions.retry(open_transaction(broker.bootstrap, topic).commit_transaction)

    def completed():
        [state] = connection.call("DescribeTransactions", 0, transactional_ids=[topic])["transaction_states"]
        return state["transaction_state"] == "CompleteCommit" and state

    # The second partition then looks as if the commit's marker had been lost.
    state, is_transactional = proc.wait_until("the commit is complete", completed), 0x10
    records = protocol.batch([(None, b"unmarked")], int(time.time() * 1000),
                             (state["producer_id"], state["producer_epoch"], 0), is_transactional)
    connection.call("Produce", 3, transactional_id=topic, acks=-1, timeout_ms=60_000,
                    topic_data=[{"name": topic, "partition_data": [{"index": 1, "records": records}]}])
    abort = ("transaction", "abort", "--partition", f"{topic}-1", "--start-offset", 0, "-b", broker.bootstrap)
    assert_contains(chronik("transaction", "why", "-b", broker.bootstrap), f"{topic} may have committed it")
    assert_contains(chronik(*abort, expect="failure"), "was committed", "read_uncommitted", "--force")
    reader = client.consumer(broker.bootstrap, **{"isolation.level": "read_uncommitted"})
    reader.assign([TopicPartition(topic, 1, 0)])
    assert reader.poll(proc.DEADLINE).value() == b"unmarked"
    reader.close()
    assert_contains(chronik(*abort, "--force"), "warning", "aborted")


@pytest.mark.long
def test_open_transactions_survive_when_brokers_take_turns_on_a_directory(servers):
    kafka = servers.broker({"transaction.state.log.num.partitions": 1}, kind="kafka").start()
    other, bootstrap = servers.successor(kafka), kafka.bootstrap
    for before, after in ((kafka, other), (other, kafka)):
        committed, aborted, fenced = map(unique, ("committed", "aborted", "fenced"))
        # Refusing a fenced producer leaves a record in Chronik's log that Kafka does not write.
        predecessor = open_transaction(bootstrap, fenced)
        open_transaction(bootstrap, fenced)
        with contextlib.suppress(KafkaException):
            predecessor.commit_transaction(30)
        to_commit, to_abort = open_transaction(bootstrap, committed), open_transaction(bootstrap, aborted)
        before.stop()
        after.start()
        transactions.retry(to_commit.commit_transaction)
        transactions.retry(to_abort.abort_transaction)
        # A reader sees this record only if it gets past the aborted one.
        transactions.retry(open_transaction(bootstrap, aborted).commit_transaction)
        for topic, offset in ((committed, 0), (aborted, 2)):
            client.wait_stable(bootstrap, topic)
            assert [message.offset() for message in read_committed(bootstrap, topic)] == [offset]


def test_java_copies_exactly_once_while_nodes_are_killed(servers, rng):
    cluster = servers.cluster(REPLICATED | PROPERTIES).start()
    copier = servers.program("copier", java(cluster.bootstrap, "copy", sized(20_000, 400_000)))
    copier.wait_for_output("copying")
    for _ in range(KILLS):
        time.sleep(rng.uniform(0.2, 2))
        cluster.crash_one(rng)
    print(copier.finish().splitlines()[-1])

    cluster.nodes[1].stop()
    logs = [log for log in cluster.nodes[1].data.glob("__transaction_state-*/*.log") if log.stat().st_size]
    out = run_tool("dump-log", "--transaction-log-decoder", "--files", ",".join(map(str, logs)))
    assert set(re.findall(r'"transactionStatus":"(\w+)"', out)) >= {
        "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"}
    assert not re.search(r"exception|error|corrupt|unknown", out, re.I), out[-1500:]


@pytest.mark.long
def test_transactional_message_copier_while_copiers_and_nodes_are_killed(servers, rng):
    cluster, count = servers.cluster(REPLICATED | PROPERTIES).start(), 60_000
    source, target = (create_topic(cluster.bootstrap, name, 2, 3) for name in ("source", "target"))
    client.produce(cluster.bootstrap, source,
                   ({"value": b"%d" % number, "partition": index} for number in range(count) for index in range(2)))
    copiers = [servers.program(f"copier-{index}", install.java(
        "org.apache.kafka.tools.TransactionalMessageCopier", "--broker-list", cluster.bootstrap,
        "--input-topic", source, "--input-partition", index, "--output-topic", target, "--consumer-group", target,
        "--transactional-id", f"{target}-{index}", "--transaction-size", count // 100, "--transaction-timeout", 10_000,
        "--enable-random-aborts", "--use-group-metadata")) for index in range(2)]
    for kill in range(KILLS):
        time.sleep(rng.uniform(0.5, 4))
        if kill % 2:
            cluster.crash_one(rng)
        else:
            rng.choice(copiers).restart()
    restarts = 0
    for copier in copiers:
        # A copier exits when it is fenced or fails.
        while copier.process.wait(300) != 0:
            restarts += 1
            assert restarts < 50, copier.output()[-3000:]
            copier.start()
    client.wait_stable(cluster.bootstrap, target)
    found = list(read_committed(cluster.bootstrap, target))
    for index in range(2):
        assert_same((int(message.value()) for message in found if message.partition() == index), range(count))
