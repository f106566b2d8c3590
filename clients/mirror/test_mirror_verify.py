"""Nothing of a source stays behind unnoticed: it is copied, or `describe`, `verify` and `cutover` name it."""

import json

import pytest

from harness import client, install, proc, shares, tools
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER
from mirror import sites

pytestmark = pytest.mark.chronik_only
SOURCES = ["chronik", pytest.param(install.KAFKA_VERSION, marks=pytest.mark.long)]


def start(servers, release="chronik", **properties):
    properties |= sites.SHARES
    return (sites.site(servers, properties=properties) if release == "chronik"
            else sites.kafka_site(servers, release, properties=properties)).start()


def run(cluster, line, **process):
    return tools.chronik(*line.split(), "-b", cluster.bootstrap, **process)


def write(cluster, topic, count=1):
    run(cluster, f"produce {topic}", stdin="record\n" * count)


def verify(mirror, *options):
    """Returns the verdict on each item that blocks."""
    out = mirror("verify", "--wait", "0s", "-o", "json", *options, expect=None)
    found, _ = json.JSONDecoder().raw_decode(out, out.index("{"))
    return {f"{one['kind']}:{one['name']}/{one['part']}".rstrip("/"): one["verdict"]
            for one in found["differences"] if one["state"] == "blocks"}


def await_verdicts(mirror, expected):
    def attempt():
        assert verify(mirror) == expected

    proc.eventually(attempt)


def test_a_pattern_copies_each_topic_or_names_it(servers):
    source, target = start(servers), start(servers)
    mirror = sites.Mirror(target, "old", source.bootstrap, "--exclude", "_metrics")
    mirror.start("*")
    sites.create_topic(target, "asked-for")
    write(target, sites.create_topic(target, "written-here"))
    copied = ["__connect-offsets", "_changelog", "asked-for"]
    for topic in [*copied, "written-here", "_metrics"]:
        write(source, sites.create_topic(source, topic), 3)
    # A change of its settings has the mirror look at the source at once.
    mirror("alter", "--throttle", "100MB")
    mirror.wait_copied(source, copied)
    assert [one["name"] for one in mirror.describe()["topics"]] == copied
    proc.eventually(lambda: assert_contains(run(target, "doctor", expect="failure"), "not copied", "written-here"))
    assert verify(mirror) == {"topic:written-here": "differs"}
    assert_contains(mirror("cutover", "--yes", "--force", "--wait", "0s", expect="failure"), "topic:written-here")
    mirror("cutover", "--yes", "--force", "--exclude", "written-*")
    assert_contains(mirror("verify", "--batches", "--exclude", "written-*"), "9 of 9", "can be switched off")


@pytest.mark.parametrize("ending", ["cutover --force", "stop"])
def test_a_queue_that_is_declared_at_both_sites_moves_with_its_settings_and_progress(servers, ending):
    def declare(offset):
        run(target, f"group reset {queue.group} --share --topic {queue.topic} --to-offset {offset} --execute")

    source, target = start(servers), start(servers, **{"group.share.delivery.count.limit": 2})
    queue = shares.Queue(source.bootstrap, {"share.isolation.level": "read_committed"}, partitions=1)
    queue.with_dead_letters().write(["done"] * 5)
    worker = shares.Member(queue).join()
    worker.take()
    worker.acknowledge((0, 4, shares.ACCEPT))
    worker.leave()
    queue.write(["open"] * 3)
    queue.bootstrap = target.bootstrap
    queue.topic_id = shares.topic_id(target.bootstrap, sites.create_topic(target, queue.topic))
    declare(0)
    mirror = sites.Mirror(target, "old", source.bootstrap)
    mirror.start("*")
    mirror("verify")
    if ending == "stop":
        declare(8)
        mirror("verify")
    mirror(*ending.split(), "--yes")
    source.kill()
    mirror("delete")

    assert_contains(run(target, f"group describe {queue.group}"), "read_committed", "share.delivery.count.limit=5")
    worker = shares.Member(queue).join()
    assert list(worker.take().acquired) == [5, 6, 7]
    worker.acknowledge((5, 5, shares.REJECT))
    assert [one.offset for one in proc.wait_until("there is a dead letter", queue.letters)] == [5]


@pytest.mark.parametrize("is_copied_anew", [False, True])
def test_a_queue_follows_after_a_failback_although_its_worker_has_not_left(servers, is_copied_anew):
    first, second = start(servers), start(servers)
    queue = shares.Queue(first.bootstrap, partitions=1)
    queue.write(["job"] * 5)
    shares.Member(queue).join().take()
    there = sites.Mirror(second, "first", first.bootstrap)
    there.start("*")
    there.wait_copied(first, [queue.topic])
    there("stop", "--yes")
    run(second, f"group reset {queue.group} --share --topic {queue.topic} --to-offset 3 --execute")
    if is_copied_anew:
        run(first, f"topic delete {queue.topic} --execute")
    back = sites.Mirror(first, "second", second.bootstrap)
    back.start("*", options=["--failback"])
    back.wait_until("the queue follows", lambda: queue.offsets() == {0: (3, 2)})


@pytest.mark.parametrize("release", SOURCES)
def test_verify_names_each_thing_that_is_held_back(servers, release):
    secured = {**AUTHORIZER, "super.users": "User:ANONYMOUS"}
    source, target = start(servers, release, **secured), start(servers, **secured)
    for topic in ["orders", "history"]:
        write(source, sites.create_topic(source, topic), 5)
    mirror = sites.Mirror(target, "old", source.bootstrap, "--groups", "app")
    mirror.start("orders")
    await_verdicts(mirror, {"topic:history": "missing"})
    mirror.start("history", options=["--from", "latest"])
    await_verdicts(mirror, expected := {"records:history/0": "missing"})

    (password := servers.directory / "password").write_text("secret")
    for item, verdict, line in [
        ("topic-setting:orders/min.insync.replicas", "differs", "topic alter orders --set min.insync.replicas=2"),
        ("group-setting:other/share.isolation.level", "differs",
         "group alter other --set share.isolation.level=read_committed"),
        ("group:billing/orders", "missing", "group reset billing --topic orders --to-offset 2 --execute"),
        ("acl:User:ann/orders", "missing", "acl add ann describe topic:orders"),
        ("user:ann/SCRAM-SHA-512", "missing", f"user add ann --mechanism SCRAM-SHA-512 --password-file {password}"),
        ("quota:user=ann/producer_byte_rate", "missing", "quota set producer_byte_rate=1MiB --user ann"),
    ]:
        run(source, line)
        await_verdicts(mirror, expected | {item: verdict})
        assert verify(mirror, "--exclude", item) == expected
        if item.startswith(("topic-setting", "acl")):
            assert_contains(mirror("cutover", "--yes", "--force", "--wait", "0s", expect="failure"), item)
        run(target, line)
    mirror("cutover", "--yes", "--force", "--no-fence")

    write(source, "orders")
    write(target, "orders", 5)
    await_verdicts(mirror, expected := expected | {"records:orders/0": "missing"})
    run(target, "topic trim orders --before end --execute")
    assert verify(mirror) == expected
    sites.create_topic(source, "_schemas", 1, {"cleanup.policy": "compact"})
    await_verdicts(mirror, expected := expected | {"topic:_schemas": "missing", "schema:_schemas": "missing"})
    client.coordinator_of(source.bootstrap, "app")
    joined = client.ask_any(source.bootstrap, "ConsumerGroupHeartbeat", 1, group_id="app", member_id="a",
                            rebalance_timeout_ms=60_000, subscribed_topic_names=["orders"], topic_partitions=[])
    assert joined["error_code"] == 0
    await_verdicts(mirror, expected | {"group:app": "in use"})


def test_what_the_source_hides_is_not_checked(servers):
    source, target = sites.site(servers, **sites.WITH_LOGINS).start(), start(servers)
    write(source, sites.create_topic(source, "orders"))
    login = servers.directory / "source.properties"
    address = sites.admit_mirror(source, login, rights={"TRANSACTIONAL_ID": ["DESCRIBE"]})
    run(source, "acl add mirror read topic:orders")
    mirror = sites.Mirror(target, "old", address, "--source-config", login, "--topic-config", "cleanup.policy=delete")
    mirror.start("orders")
    await_verdicts(mirror, dict.fromkeys([
        "topic:(unlisted)", "topic-setting:orders", "group:(unlisted)", "group-setting:(unlisted)", "acl:*", "user:*",
        "quota:*", "client-metrics:*", "broker-setting:*"], "not checked"))
    refusal = mirror("cutover", "--yes", "--force", "--no-fence", "--wait", "0s", expect="failure")
    assert_contains(refusal, "topic-setting:orders (not checked)")
    source.kill()
    mirror("verify", expect="failure")
    mirror("stop", "--yes")
