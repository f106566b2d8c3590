"""What comes back from the bucket: a lost cluster with all that its records depend on, and a lost catalog."""

import json
import shutil

import pytest

from harness import client, proc
from harness.asserts import assert_contains
from harness.registry import ORDER, Registry
from tiered import tiering
from tiered.tiering import AT_ONCE, QUICK, commands, create, folder, is_saved

pytestmark = pytest.mark.chronik_only
ROLLING = QUICK | {"chronik.tier.upload.interval.ms": 100}
COMPACTED = AT_ONCE | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0}
# Its records have the same bytes as those of ORDER.
LOGIN = json.dumps({"type": "record", "name": "Login",
                    "fields": [{"name": "user", "type": "string"}, {"name": "failures", "type": "int"}]})


def producer_id(broker):
    def attempt():
        answer = client.ask_any(broker.bootstrap, "InitProducerId", 1, transactional_id=None,
                                transaction_timeout_ms=1000)
        assert answer and answer["error_code"] == 0
        return answer["producer_id"]

    return proc.eventually(attempt)


def wait_restorable(broker, *parts):
    proc.eventually(lambda: assert_contains(tiering.tier(broker, "restore", "--dry-run"), *parts))


def upload_each(broker, topic, lines, options=""):
    """Makes a remote segment of each line."""
    for line in lines:
        commands(broker)(f"produce {topic} {options}", stdin=f"{line}\n")
        tiering.wait_offloaded(broker.bootstrap, topic)


def lose_the_catalog(broker):
    """Leaves the catalog as retention would: its logs are empty, and go on at the same offsets."""
    ends = [tiering.offset(broker.bootstrap, "__remote_log_metadata", tiering.LATEST, index) for index in (0, 1)]
    broker.stop()
    for index, end in enumerate(ends):
        log = broker.data / f"__remote_log_metadata-{index}"
        for path in log.glob("0*"):
            path.unlink()
        # Topic ids decide which partition gets records, and one without any has no folder.
        if end > 0:
            (log / f"{end + 1000:020}.log").touch()
    for path in broker.data.glob("remote-log-metadata-*.snapshot"):
        path.unlink()
    broker.start()


def test_a_lost_cluster_and_then_a_lost_catalog_come_back(servers):
    def contents(broker):
        return {topic: commands(broker)(f"consume {topic} --print key,value").splitlines()
                for topic in ("orders", "stock", "jobs")}

    def order(item, count):
        return json.dumps({"item": item, "count": count})

    old = servers.broker(ROLLING | folder(servers)).with_registry().start()
    command = commands(old)
    for topic, config in (("orders", AT_ONCE), ("stock", COMPACTED), ("jobs", AT_ONCE)):
        create(old, topic, config)
        Registry(old.registry).register(f"{topic}-value", ORDER)
    command("config set compression.type=lz4")
    command("group alter workers --set share.auto.offset.reset=earliest")
    upload_each(old, "orders", [order("tea", 1), order("coffee", 2)], "--value-schema latest")
    upload_each(old, "stock", [f"tea={order('tea', count)}" for count in (9, 8)], "--value-schema latest -k =")
    upload_each(old, "jobs", [order("done", 1)], "--value-schema latest")
    command("consume jobs --share workers -n 1")
    proc.wait_until("the topic is compacted", lambda: len(contents(old)["stock"]) == 1)
    upload_each(old, "jobs", [order("open", 2)], "--value-schema latest")
    before, export, last_producer = contents(old), command("consume orders -o json"), producer_id(old)
    assert_contains(before["orders"][0], '"item":"tea"')
    proc.wait_until("the queue's position is saved", lambda: is_saved(servers, '"0":[1,""]'))
    wait_restorable(old, "3 versions", "compression.type")
    old.kill()
    shutil.rmtree(old.data)

    new = servers.broker(ROLLING | folder(servers)).with_registry().start()
    command = commands(new)
    assert producer_id(new) <= last_producer
    assert_contains(command("produce copy --json", stdin=export, expect="failure"), "does not have")
    assert_contains(tiering.tier(new, "restore"), "schemas: 3 versions", "1 share group", "not restored")
    assert Registry(new.registry).register("logins-value", LOGIN) > 10_000
    assert producer_id(new) > last_producer + 1000
    assert contents(new) == before
    assert_contains(command("consume jobs --share workers -n 1"), '"item":"open"')
    assert_contains(command("group describe workers"), "earliest")
    command("produce copy --json", stdin=export)
    assert command("consume copy") == command("consume orders")

    upload_each(new, "orders", [order("milk", 3)], "--value-schema latest")
    before = contents(new)
    proc.wait_until("the restored topics are saved", lambda: is_saved(servers, '"ancestors"', times=3))
    lose_the_catalog(new)
    proc.eventually(lambda: assert_contains(command("doctor", expect="failure"), "chronik tier rebuild"))
    assert_contains(tiering.tier(new, "verify", expect="failure"), "unlisted: orders-0", "Delete nothing")
    assert_contains(tiering.tier(new, "rebuild"), "of 3 partitions")
    assert contents(new) == before
    assert_contains(tiering.tier(new, "rebuild"), "entered 0 segments")
    assert_contains(tiering.tier(new, "verify", "--deep"), "0 holes, 0 missing, 0 damaged")


def test_schemas_that_mean_something_else_stop_a_restore_and_an_import(servers):
    first, second = (servers.broker(ROLLING | folder(servers)).with_registry().start() for _ in range(2))
    assert Registry(first.registry).register("orders-value", ORDER) == 1
    assert Registry(second.registry).register("logins-value", LOGIN) == 1
    upload_each(first, create(first, "orders", AT_ONCE), ['{"item":"tea","count":1}'], "--value-schema latest")
    wait_restorable(first, "1 version", "can be restored")
    assert_contains(tiering.tier(second, "restore", expect="failure"), "id 1 was version 1 of orders-value")
    assert "orders" not in commands(second)("topic list")
    export = commands(first)("consume orders -o json")
    assert_contains(commands(second)("produce copy --json", stdin=export, expect="failure"), "as something else")
    commands(second)("produce copy --json --skip-schema-check", stdin=export)
    assert_contains(tiering.tier(second, "verify", expect="failure"), "not the store of the cluster")
    tiering.tier(second, "restore", "--skip-schemas")


def test_a_restored_cluster_finds_the_segments_that_the_original_has_merged(servers):
    first, second = (servers.broker(ROLLING | folder(servers) | {"chronik.tier.merge.bytes": 0}).start()
                     for _ in range(2))
    topic = create(first, "orders", AT_ONCE | {"retention.ms": -1})
    upload_each(first, topic, "abc")
    wait_restorable(first, "as saved at")
    tiering.tier(second, "restore")
    restored = list((servers.directory / "bucket").rglob("*.log"))
    upload_each(first, topic, "de")
    upload_each(second, topic, "x")
    commands(first)(f"config set chronik.tier.merge.bytes={4 * restored[0].stat().st_size}")
    proc.wait_until("the restored objects are gone", lambda: not any(path.exists() for path in restored))
    assert_contains(tiering.tier(second, "verify", expect="failure"), "3 missing", "chronik tier rebuild")
    tiering.tier(second, "rebuild")
    proc.eventually(lambda: assert_contains(tiering.tier(second, "verify", "--deep"), "0 holes, 0 missing"))
    assert commands(second)("consume orders").split() == list("abcx")


def test_a_streams_application_gets_its_offsets_only_with_its_state(servers):
    properties = ROLLING | folder(servers)
    old = servers.broker(properties).start()
    commands(old)("topic create shop-sums-changelog")
    for topic in ("orders", "shop-eu-sums-changelog", "idle-sums-changelog"):
        create(old, topic, AT_ONCE)
    for topic in ("orders", "shop-eu-sums-changelog"):
        upload_each(old, topic, ["a"])
    for group in ("shop", "shop-eu", "idle"):
        commands(old)(f"group reset {group} --topic orders --to-latest --execute")
    warnings = ("not restored: the offsets of group shop (orders-0 at 1)", "not restored: the offsets of group idle",
                "group shop-eu were saved at another time")
    wait_restorable(old, *warnings)
    old.kill()
    new = servers.broker(properties).start()
    assert_contains(tiering.tier(new, "restore"), *warnings)
    assert [line.split()[0] for line in commands(new)("group list").splitlines()[1:]] == ["shop-eu"]
