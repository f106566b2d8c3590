"""An operator's mistakes: a topic that was deleted, and a change of settings that would delete records."""

import json

import pytest
from confluent_kafka import Producer

from harness import client, proc
from harness.asserts import assert_contains
from tiered import tiering
from tiered.tiering import AT_ONCE, QUICK, commands, create, folder, segments

pytestmark = pytest.mark.chronik_only
KEEPING = {"chronik.topic.undelete.ms": 86_400_000}
TIERED = KEEPING | QUICK | {"chronik.tier.upload.interval.ms": 100}


def refused(run, line, *parts):
    assert_contains(run(line, expect=1), *parts)


def records(site, topic):
    return sorted((one.partition(), one.offset(), one.value()) for one in client.read_messages(site.bootstrap, topic))


def kept(run):
    return json.loads(run("topic list --deleted -o json"))


def settings(run, topic):
    return json.loads(run(f"topic describe {topic} -o json"))[0]["configs"]


def wait_removed(broker, topic):
    proc.wait_until(f"the logs of {topic} are gone", lambda: not list(broker.data.glob(f"{topic}-*-delete")))


@pytest.fixture
def broker(servers):
    return servers.broker(KEEPING).start()


def test_a_topic_returns_after_a_crash_beside_one_that_has_taken_its_name(broker):
    run = commands(broker)
    run("topic create orders -p 3 --config retention.ms=3600000 --config max.message.bytes=5000")
    client.produce(broker.bootstrap, "orders", ({"value": str(at), "partition": at % 2} for at in range(20)))
    run("topic trim orders -p 0 --before 4 --execute")
    before = records(broker, "orders"), settings(run, "orders")
    assert_contains(run("topic delete orders"), "kept for 1d")
    run("topic create orders")
    run("produce orders", stdin="new\n")
    broker.kill()
    broker.start()
    assert_contains(run("topic undelete orders --dry-run"), "would undelete")
    assert [(one["name"], one["bytes"] > 0) for one in kept(run)] == [("orders", True)]
    assert_contains(run("topic undelete orders"), "as orders-undeleted", "has a new id")
    broker.kill()
    broker.start()
    assert (records(broker, "orders-undeleted"), settings(run, "orders-undeleted")) == before
    client.produce(broker.bootstrap, "orders-undeleted", [{"value": "more", "partition": 2}])
    assert (records(broker, "orders"), kept(run)) == ([(0, 0, b"new")], [])


def test_transactions_are_aborted_schedules_are_off_and_nothing_expires(broker):
    run = commands(broker)
    run("topic create orders")
    run("topic create later --config chronik.schedule.target=orders")
    client.produce(broker.bootstrap, "orders", [{"value": "old", "timestamp": 1000}, {"value": "young"}],
                   **{"linger.ms": 100})
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "open", "log_level": 0})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("orders", "undecided")
    producer.flush()
    run("topic delete later orders")
    assert_contains(run("topic undelete orders --as back"), "in back-0, from offset 2", "retention is off")
    run("produce back", stdin="next\n")
    assert [value for *_, value in records(broker, "back")] == [b"old", b"young", b"next"]
    assert_contains(run("topic undelete later"), "switched off: chronik.schedule.target=orders")
    assert settings(run, "later") == settings(run, "back") == {"retention.ms": "-1", "retention.bytes": "-1"}


def test_kept_logs_go_by_a_purge_by_their_size_and_by_their_time(broker):
    run = commands(broker)
    for topic, size in (("small", 1), ("purged", 1), ("large", 50_000)):
        run(f"topic create {topic}")
        run(f"produce {topic}", stdin="x" * size + "\n")
        run(f"topic delete {topic}")
    run("topic delete purged --purge")
    wait_removed(broker, "purged")
    run("topic create small")
    run("topic delete small --purge")
    assert [one["name"] for one in kept(run)] == ["small", "large"]
    run("config set chronik.topic.undelete.bytes=10000")
    wait_removed(broker, "large")
    refused(run, "topic undelete large", "--accept-loss")
    assert [one["canReturn"][:3] for one in kept(run)] == ["yes", "no:"]
    assert "missing" not in run("topic undelete small --dry-run")
    run("config set chronik.topic.undelete.ms=1")
    run("topic create brief")
    run("topic delete brief")
    proc.wait_until("only the later topic expires", lambda: [one["name"] for one in kept(run)] == ["small", "large"])
    wait_removed(broker, "brief")
    refused(run, "topic undelete brief", "no such deleted topic")


def test_a_default_retention_in_hours_counts(servers):
    broker = servers.broker(KEEPING | {"log.retention.hours": 1000}).start()
    run = commands(broker)
    run("topic create orders")
    run("produce orders", stdin="a\n")
    refused(run, "topic alter orders --set retention.ms=30d", "shortens")
    run("topic alter orders --set retention.ms=30d --yes")
    run("topic alter orders --unset retention.ms")


def test_a_change_that_deletes_records_is_asked_about(broker, tmp_path):
    run = commands(broker)
    run("topic create orders --config retention.ms=-1")
    run("topic create table plain")
    run("topic alter table --set cleanup.policy=compact")
    for topic in ("orders", "table", "plain"):
        run(f"produce {topic} --key-separator :", stdin="a:1\nb:2\n")
    declared = tmp_path / "declared.json"
    declared.write_text(json.dumps({"topics": [{"name": "orders", "config": {"retention.ms": "5000"}}]}))
    for line, words in (("topic alter orders --set retention.ms=1", "about 2 records"),
                        ("topic alter orders --set retention.bytes=0", "about 2 records"),
                        ("topic alter orders --unset retention.ms", "about 0 records"),
                        ("topic alter orders --set cleanup.policy=compact", "compaction on for orders: of 2 records"),
                        ("topic alter table --set cleanup.policy=compact,delete", "retention of table"),
                        ("config set log.retention.ms=1h", "plain:"),
                        ("config set --broker 1 log.cleanup.policy=compact", "orders, plain:"),
                        (f"apply {declared}", "retention of orders")):
        refused(run, line, words, "--yes")
    assert settings(run, "orders") == {"retention.ms": "-1"}
    run(f"apply {declared} --yes")
    run("topic alter orders --set retention.ms=1h")


@pytest.mark.long
@pytest.mark.parametrize("has_logs", [True, False])
def test_remote_segments_return_and_go_with_their_new_topic(servers, has_logs):
    broker = servers.broker(TIERED | folder(servers) | ({} if has_logs else {"chronik.topic.undelete.bytes": 0}))
    run = commands(broker.start())
    create(broker, "orders", AT_ONCE)
    for old, new in (("orders", "second"), ("second", "third")):
        for value in "ab":
            run(f"produce {old}", stdin=f"{value}\n")
            tiering.wait_offloaded(broker.bootstrap, old)
        before = records(broker, old)
        run(f"topic delete {old}")
        broker.stop()
        broker.start()
        if not has_logs:
            wait_removed(broker, old)
        run(f"topic undelete {old} --as {new}" + ("" if has_logs else " --accept-loss"))
        assert records(broker, new) == before
    assert_contains(tiering.tier(broker, "verify", "--deep"), "0 missing", "0 foreign")
    assert_contains(tiering.tier(broker, "verify", "third"), "0 missing")
    assert_contains(tiering.tier(broker, "rebuild", "third"), "0 segments")
    proc.wait_until("the state is saved", lambda: tiering.is_saved(servers, "is_own", 2))
    other = servers.broker(TIERED | folder(servers)).start()
    tiering.tier(other, "restore", "--topic", "third")
    assert records(other, "third") == before
    run("topic delete third --purge")
    proc.wait_until("the objects are gone", lambda: not segments(servers.directory / "bucket"))


@pytest.mark.long
def test_a_replica_that_was_behind_does_not_bring_the_topic_back_alone(servers):
    cluster = servers.cluster(KEEPING, controllers=(1,), brokers=(2, 3)).start()
    run = commands(cluster)
    topic = client.create_topic(cluster.bootstrap, "orders", assignment=[[2, 3]])
    run(f"produce {topic}", stdin="both\n")
    cluster.nodes[2].stop()
    run(f"produce {topic}", stdin="one\n")
    run(f"topic delete {topic}")
    cluster.nodes[3].stop()
    cluster.nodes[2].start()
    refused(run, f"topic undelete {topic}", "Start the brokers that are down")
    cluster.nodes[3].start()
    cluster.nodes[2].wait_ready(2)
    run(f"topic undelete {topic}")
    client.wait_in_sync(cluster)
    cluster.nodes[3].stop()
    assert records(cluster, topic) == [(0, 0, b"both"), (0, 1, b"one")]
