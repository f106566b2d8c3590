"""A topic that cannot be uploaded, a store that is away or is the wrong one, and tiering that is switched off."""

import json

import pytest

from harness import client, proc
from harness.asserts import assert_contains
from tiered import tiering
from tiered.tiering import AT_ONCE, QUICK, commands, create, folder

pytestmark = pytest.mark.chronik_only
ROLLING = QUICK | {"chronik.tier.upload.interval.ms": 100, "chronik.tier.merge.bytes": 0}
TIERED = {"remote.storage.enable": "true"}
OFF = "--set remote.storage.enable=false --set remote.log.delete.on.disable=true"


def doctor_says(broker, *parts):
    proc.eventually(lambda: assert_contains(commands(broker)("doctor", expect=None), *parts))


def test_a_topic_that_cannot_be_uploaded_holds_up_no_other(servers):
    # Whoever waited for a backoff would wait for longer than the test does.
    broker = servers.broker(ROLLING | folder(servers) | {
        "remote.log.manager.task.retry.backoff.ms": 600_000, "remote.log.manager.task.retry.backoff.max.ms": 600_000})
    command = commands(broker.start())
    blocked = client.create_topic(broker.bootstrap, "blocked", 12, config=TIERED)
    # A dangling link stands where the topic's folder should be.
    [described] = json.loads(command(f"topic describe {blocked} -o json"))
    (servers.directory / "bucket" / f"{blocked}-{described['id']}").symlink_to("nowhere")
    client.produce(broker.bootstrap, blocked, [{"partition": index, "value": b"x"} for index in range(12)])
    proc.wait_until("all of its uploads have failed",
                    lambda: json.loads(command("tier status -o json"))["brokers"][0]["failures"] >= 12)
    for topic in ("locked", "orders"):
        command(f"produce {create(broker, topic, TIERED)}", stdin="coffee\n")
        tiering.wait_uploaded(broker.bootstrap, topic)

    # Nor does an object that cannot be deleted hold up other deletions.
    bucket = servers.directory / "bucket"
    [manifest] = bucket.glob("locked-*/0/*.rsm-manifest")
    manifest.unlink()
    manifest.mkdir()
    command("topic delete locked")
    broker.wait_for_output("deleting a remote segment of locked-0 failed")
    command("topic delete orders")
    proc.wait_until("the other objects are deleted", lambda: not list(bucket.glob("orders-*")))


def test_records_expire_while_the_store_is_away(servers):
    def catalog_ends():
        return [tiering.offset(broker.bootstrap, "__remote_log_metadata", tiering.LATEST, index) for index in (0, 1)]

    broker = servers.broker(ROLLING | folder(servers)).start()
    command, bucket = commands(broker), servers.directory / "bucket"
    for topic in ("aged", "sized"):
        command(f"produce {create(broker, topic, AT_ONCE)}", stdin="remote\n")
        tiering.wait_offloaded(broker.bootstrap, topic)
    before = sum(catalog_ends())
    away = bucket.rename(bucket.with_name("away"))
    for topic, limit in (("aged", "retention.ms=1"), ("sized", "retention.bytes=0")):
        command(f"produce {topic}", stdin="local\n")
        doctor_says(broker, "the object store fails")
        command(f"topic alter {topic} -y --set {limit}")
        proc.wait_until(f"{topic} is empty", lambda: tiering.offset(broker.bootstrap, topic, tiering.EARLIEST) == 2)
        proc.wait_until("its files are gone", lambda: not any(
            path.stat().st_size for path in (broker.data / f"{topic}-0").glob("*.log")))
    assert sum(catalog_ends()) <= before + 2, "two segments are marked for deletion, and no upload is announced"
    away.rename(bucket)
    proc.wait_until("the objects are deleted", lambda: not tiering.segments(bucket))


def test_a_broker_with_another_store_uploads_nothing(servers):
    cluster = servers.cluster(ROLLING | folder(servers))
    stray, other = cluster.nodes[1], cluster.nodes[2]
    stray.properties |= folder(servers, "empty")
    cluster.start()
    strays = client.create_topic(cluster.bootstrap, "strays", config=AT_ONCE, assignment=[[1, 2, 3]])
    others = client.create_topic(cluster.bootstrap, "others", config=AT_ONCE, assignment=[[2, 3, 1]])
    for topic in (strays, others):
        commands(other)(f"produce {topic}", stdin="coffee\n")
    tiering.wait_offloaded(cluster.bootstrap, others)
    doctor_says(other, "broker 1", "not this cluster's store")
    assert not list((servers.directory / "empty").rglob("*.log"))
    assert b"coffee" in (stray.data / f"{others}-0/00000000000000000000.log").read_bytes()
    assert_contains(tiering.tier(stray, "verify", expect="failure"), "not the store of the cluster")

    # The file system is mounted, and later unmounted, under the running broker.
    mount_point = servers.directory / "empty"
    hidden = mount_point.rename(mount_point.with_name("hidden"))
    mount_point.symlink_to(servers.directory / "bucket")
    tiering.wait_offloaded(cluster.bootstrap, strays)
    mount_point.unlink()
    hidden.rename(mount_point)
    commands(other)(f"produce {strays}", stdin="tea\n")
    doctor_says(other, "broker 1", "not this cluster's store")
    assert not list(mount_point.rglob("*.log"))
    assert_contains(tiering.tier(other, "verify"), "0 holes, 0 missing")


def test_switching_off_is_refused_while_a_replica_has_skipped_what_the_others_keep(servers):
    cluster = servers.cluster(ROLLING | folder(servers)).start()
    command = commands(cluster.nodes[1])
    limits = {"all": {"retention.ms": -1}, "hour": {"local.retention.ms": 3_600_000},
              "megabyte": {"retention.ms": -1, "local.retention.bytes": 1 << 20}}
    topics = [client.create_topic(cluster.bootstrap, name, config=TIERED | limit, assignment=[[1, 2]])
              for name, limit in limits.items()]
    for topic in topics:
        command(f"produce {topic}", stdin="coffee\ntea\n")
    for topic in topics:
        tiering.wait_uploaded(cluster.bootstrap, topic)
    client.ask_any(cluster.bootstrap, "AlterPartitionReassignments", 0, timeout_ms=10_000, topics=[
        {"name": topic, "partitions": [{"partition_index": 0, "replicas": [3, 1, 2]}]} for topic in topics])
    for topic in topics:
        proc.eventually(lambda: assert_contains(command(f"topic alter {topic} {OFF}", expect="failure"),
                                                "from offset 0, and broker 3 only from 2"))

    kept, given_up, _ = topics
    command(f"tier recall {kept} --disable")
    assert b"coffee" in (cluster.nodes[3].data / f"{kept}-0/00000000000000000000.log").read_bytes()
    command(f"topic alter {given_up} --set local.retention.ms=1")
    proc.eventually(lambda: command(f"topic alter {given_up} {OFF}"))


def test_the_wait_after_switching_on_is_told(servers):
    broker = servers.broker(ROLLING | folder(servers) | {"chronik.tier.settle.ms": 600_000}).start()
    command = commands(broker)
    command(f"topic alter {create(broker, 'orders', {})} --set remote.storage.enable=true")
    proc.eventually(lambda: assert_contains(command("tier status orders"), "local retention begins in"))
