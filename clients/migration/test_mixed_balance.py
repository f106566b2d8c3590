"""`chronik.balance=auto` beside a Kafka broker, and the way back to a Kafka controller in the middle of a move."""

import pytest

from harness import client, load, proc, tools

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]

KINDS = {1: "chronik", 2: "chronik", 3: "chronik", 4: "kafka"}
SETTINGS = {"chronik.balance": "auto", "chronik.balance.window.ms": 20_000, "replica.fetch.max.bytes": 10_000,
            "chronik.balance.min.bytes.per.second": 1000, "metadata.log.max.record.bytes.between.snapshots": 1}


def test_kafka_gets_no_load_and_finishes_an_automatic_move(servers):
    def replicas():
        return sorted(state.replicas for state in client.partitions_of(source, topic).values())

    def throttle(rate):
        tools.chronik("config", "set", f"leader.replication.throttled.rate={rate}", "--broker", 2, "-b", source)

    def expect_reason_in_snapshot():
        assert b"broker 2 writes" in max(cluster.nodes[1].data.glob("__cluster_metadata-0/*.checkpoint")).read_bytes()

    cluster = servers.cluster(SETTINGS, kinds=KINDS, controllers=(1,), brokers=(2, 3, 4)).start()
    source = cluster.nodes[2].bootstrap
    throttle(5000)
    topic = client.create_topic(source, "hot", assignment=[[2], [2]],
                                config={"leader.replication.throttled.replicas": "*"})
    writer = load.Writer(servers, source, load.partitions(topic, 2), rate=100, size=1000)
    proc.wait_until("a replica moves to the idle Chronik broker", lambda: replicas() == [[2], [3, 2]], every=0.5)
    proc.wait_until("Kafka's broker has read that record", lambda: any(
        3 in state.replicas for state in client.partitions_of(cluster.nodes[4].bootstrap, topic).values()))
    # Kafka's controller will start from a snapshot that has the move with its reason.
    proc.eventually(expect_reason_in_snapshot, retry_on=(AssertionError, FileNotFoundError))

    cluster.nodes[1].stop()
    controller = servers.successor(cluster.nodes[1], "kafka").start()
    assert replicas() == [[2], [3, 2]]
    proc.eventually(lambda: throttle(1 << 30))
    proc.wait_until("Kafka's controller has finished the move", lambda: replicas() == [[2], [3]], every=0.5)
    writer.stop()
    load.verify(source, topic, [writer])
    assert not controller.errors()


def test_commands_plan_by_counts_under_a_kafka_controller(servers):
    def expect_replicas(*brokers):
        proc.wait_until(f"the replicas are on {brokers}", lambda: [[id_] for id_ in brokers] == sorted(
            state.replicas for state in client.partitions_of(own, topic).values()))

    cluster = servers.cluster({}, kinds={1: "kafka", 2: "chronik"}, controllers=(1,), brokers=(1, 2)).start()
    kafka, own = (cluster.nodes[id_].bootstrap for id_ in (1, 2))
    topic = client.create_topic(own, "uneven", assignment=[[2]] * 4)
    for bootstrap in (kafka, own):
        assert "Kafka does not report it" in tools.chronik("cluster", "rebalance", "--execute", "-b", bootstrap)
        expect_replicas(1, 1, 2, 2)
        tools.chronik("cluster", "drain", 1, "--execute", "-b", bootstrap)
        expect_replicas(2, 2, 2, 2)
        tools.chronik("cluster", "uncordon", 1, "-b", bootstrap)
