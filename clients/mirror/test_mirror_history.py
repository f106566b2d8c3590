"""An original keeps its history through a failback, and a copy keeps all that its source has."""

import time

import pytest
from confluent_kafka.admin import ConfigResource

from harness import client, proc
from harness.asserts import assert_contains
from mirror import sites
from mirror.sites import Mirror, command, create_topic, offset, values, write

pytestmark = pytest.mark.chronik_only
EAGER = {"log.retention.check.interval.ms": 100}
HOUR = 3_600_000


def two_sites(servers, first=None):
    return sites.site(servers, properties=EAGER | (first or {})).start(), sites.site(servers, properties=EAGER).start()


def hours_ago(hours):
    return int(time.time() * 1000) - hours * HOUR


def await_retention(cluster):
    """Returns when retention has looked at all that was written before."""
    topic = create_topic(cluster, client.unique("expired"), config={"retention.ms": 1})
    for end in (1, 2):
        write(cluster, topic, "expired", 1)
        proc.wait_until("a record has expired", lambda: offset(cluster, topic, 0, -2) == end)


def test_a_failback_keeps_what_the_second_site_never_had(servers):
    first, second = two_sites(servers, {"log.retention.ms": -1})
    history = write(first, create_topic(first, "ledger"), "history", 5, timestamp=hours_ago(1000))
    sites.commit(first, "audit", "ledger", 3)
    mirror = Mirror(second, "first", first.bootstrap, "--groups", "billing", "--topic-config", f"retention.ms={HOUR}")
    mirror.start("ledger", options=["--from=-1m"])
    history += write(first, "ledger", "both", 2)
    mirror.wait_until("the copy starts late", lambda: offset(second, "ledger", 0, -2) == 5)
    mirror.wait_copied(first, ["ledger"])
    mirror("stop", "--yes")
    write(first, "ledger", "lost", 1)
    history += write(second, "ledger", "second", 2)
    sites.commit(second, "billing", "ledger", 9)

    back = Mirror(first, "second", second.bootstrap)
    back.start("ledger", options=["--failback"])
    back.wait_until("the groups follow", lambda: sites.committed(first, "billing", "ledger") == [9])
    back("cutover", "--yes", "--force")
    await_retention(first)
    assert values(first, "ledger") == history
    assert sites.committed(first, "audit", "ledger") == [3]


@pytest.mark.long
def test_a_late_start_skips_nothing_that_is_written_after_it(servers):
    source, target = two_sites(servers)
    target.nodes[1].expected_errors = [sites.FAILED]
    write(source, create_topic(source, "orders"), "before", 2, timestamp=hours_ago(2))
    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start("orders", options=["--from", "latest"])
    mirror.wait_copied(source, ["orders"])
    mirror("pause")
    command(source, "topic", "alter", "orders", "--partitions", "2")
    added = write(source, "orders", "added", 2, partition=1, timestamp=hours_ago(1))
    late = write(source, "orders", "late", 2, partition=0, timestamp=hours_ago(1))
    mirror("resume")
    mirror.wait_until("both partitions are copied", lambda: sorted(values(target, "orders")) == added + late)

    mirror("pause")
    late = write(source, "orders", "later", 2, partition=0, timestamp=hours_ago(1))
    command(source, "topic", "trim", "orders", "--before", "5", "--partition", "0", "--execute")
    mirror("resume")
    mirror.wait_until("the copy fails", lambda: "--anew" in mirror("describe", expect=None))
    mirror("recover", "--anew", "--yes")
    mirror.wait_copied(source, ["orders"])
    assert sorted(values(target, "orders")) == added + late[1:]


def test_a_copy_expires_nothing_that_its_source_has(servers):
    source, target = two_sites(servers, {"log.retention.check.interval.ms": HOUR})
    create_topic(source, "orders", config={"retention.ms": HOUR})
    written = write(source, "orders", "old", 3, timestamp=hours_ago(2))
    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start("orders")
    mirror.wait_copied(source, ["orders"])
    await_retention(target)
    assert values(target, "orders") == written

    mirror("alter", "--topic-config", f"retention.ms={HOUR // 2}")
    mirror.wait_until("the operator's retention applies", lambda: offset(target, "orders", 0, -2) == 3)
    mirror("alter", "--topic-config", "retention.ms=-1")
    assert_contains(mirror("describe"), "copies start later than their source")
    assert_contains(mirror("cutover", "--yes", "--force", "--wait", "1ms", expect="failure"), "orders")
    mirror("recover", "--topic", "orders", "--anew", "--yes")
    mirror.wait_copied(source, ["orders"])
    assert values(target, "orders") == written


@pytest.mark.long
def test_a_history_that_cannot_be_compared_is_set_aside_only_on_request(servers):
    first, second = two_sites(servers)
    first.nodes[1].expected_errors = [sites.FAILED]
    history = write(first, create_topic(first, "ledger"), "history", 5, timestamp=hours_ago(1))
    mirror = Mirror(second, "first", first.bootstrap)
    mirror.start("ledger", options=["--from", "latest"])
    mirror.wait_until("the copy starts late", lambda: offset(second, "ledger", 0, -2) == 5)
    mirror("stop", "--yes")
    history += write(first, "ledger", "lost", 1)
    written = write(second, "ledger", "second", 2)

    back = Mirror(first, "second", second.bootstrap)
    assert_contains(back("start", "--topic", "ledger", "--failback", expect="failure"), "--follow-deletions")
    assert values(first, "ledger") == history
    back("alter", "--follow-deletions")
    back("recover", "--yes")
    back.wait_until("the copy goes on", lambda: values(first, "ledger") == written)
    assert_contains(sites.set_aside(first), *history)


# If the tiered site has the higher epoch, the source cannot answer for it. Only the last batch shows the difference.
@pytest.mark.long
@pytest.mark.parametrize("is_original", [True, False])
def test_a_failback_sets_aside_what_was_only_in_the_bucket(servers, tmp_path, is_original):
    tiered, other = two_sites(servers, {"chronik.tier.url": f"file://{tmp_path}", "chronik.tier.settle.ms": 1000,
                                        "remote.log.manager.task.interval.ms": 200})
    tiered.nodes[1].expected_errors = [sites.FAILED]
    first, second = (tiered, other) if is_original else (other, tiered)
    common = write(first, create_topic(first, "orders"), "both", 3)
    mirror = Mirror(second, "first", first.bootstrap)
    mirror.start("orders")
    mirror.wait_copied(first, ["orders"])
    mirror("stop", "--yes")
    lost, kept = write(tiered, "orders", "lost", 2), write(other, "orders", "kept", 4)
    command(tiered, "topic", "alter", "orders", "--set", "remote.storage.enable=true", "--set", "local.retention.ms=1")
    proc.wait_until("the records have left the disk", lambda: [
        int(path.stem) for path in (tiered.nodes[1].data / "orders-0").glob("*.log")] == [5])

    back = Mirror(tiered, "back", other.bootstrap)
    assert_contains(back("start", "--topic", "orders", "--failback", expect="failure"), "chronik tier recall orders")
    assert values(tiered, "orders") == common + lost
    command(tiered, "tier", "recall", "orders")
    back("recover", "--yes")
    command(tiered, "tier", "recall", "orders", "--cancel")
    back.wait_copied(other, ["orders"])
    assert values(tiered, "orders") == common + kept
    assert_contains(sites.set_aside(tiered), *lost)


@pytest.mark.long
@pytest.mark.filterwarnings("ignore:alter_configs")
def test_a_migrated_topic_has_only_the_overrides_that_a_tool_declares(servers):
    source, target = two_sites(servers)
    mirror = Mirror(target, "old", source.bootstrap)
    mirror.start(create_topic(source, "orders"))
    mirror("cutover", "--yes", "--force")
    mirror("delete")
    declared = {"retention.ms": str(HOUR)}
    client.administer(target.bootstrap, lambda admin: admin.alter_configs(
        [ConfigResource("topic", "orders", set_config=declared)]))
    assert sites.overrides(target, "orders") == declared
