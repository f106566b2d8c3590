"""`verify` names what users would get differently, and the advice about mirrors and schedules ends the trouble."""

import json
import os
import re
import shlex

import pytest
from confluent_kafka import Producer

from harness import client, proc
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER
from harness.registry import Registry
from mirror import sites
from mirror.test_mirror_verify import await_verdicts, run, start, verify

pytestmark = pytest.mark.chronik_only
SECURED = {**AUTHORIZER, "super.users": "User:ANONYMOUS"}
TABLE = {"chronik.table": "append", "chronik.table.interval.ms": 100, "chronik.table.value": "string"}
CUT_OVER = ["cutover", "--yes", "--force", "--wait", "0s"]


def follow(cluster, said, command, *more):
    """Runs the first advice in `said` that begins with `chronik COMMAND`."""
    advice = re.search(rf"`chronik ({command}[^`]*)`", said)
    assert advice, f"no `chronik {command}` in:\n{said}"
    return sites.command(cluster, *shlex.split(advice[1]), *more)


def with_store_and_registry(servers, name):
    (bucket := servers.directory / name).mkdir()
    site = sites.site(servers, properties={"chronik.tier.url": f"file://{bucket}"})
    [node] = site.nodes.values()
    site.registry = Registry(node.with_registry().registry)
    return site.start()


def copy(source, target, *topics, options=(), name="old"):
    mirror = sites.Mirror(target, name, source.bootstrap, *options)
    mirror.start(*topics)
    mirror.wait_copied(source, topics)
    return mirror


def await_rows(cluster, table, count):
    def check():
        assert json.loads(run(cluster, f"table describe {table} -o json"))["rows"] == count

    proc.eventually(check)


def fixed(name):
    return json.dumps({"type": "fixed", "name": name, "size": 1})


def test_a_transaction_that_only_the_source_has_committed(servers):
    source, target = start(servers), start(servers)
    producer = Producer({"bootstrap.servers": source.bootstrap, "transactional.id": "pay"})
    producer.init_transactions(proc.DEADLINE)
    producer.begin_transaction()
    producer.produce(sites.create_topic(source, "orders"), b"paid")
    producer.flush()
    mirror = copy(source, target, "orders")
    mirror("stop", "--yes")
    producer.commit_transaction(proc.DEADLINE)
    said = mirror("verify")
    assert "switched off" not in said and "which transactions are committed" in said
    proc.eventually(lambda: assert_contains(mirror("verify", "--batches", expect="failure"), "aborted here"))


def test_a_key_that_only_the_source_has_deleted(servers):
    def is_purged():
        client.produce(source.bootstrap, "people", [{"key": "ann", "value": "stays"}])
        return all(one.key() != b"eve" for one in client.read_messages(source.bootstrap, "people"))

    source, target = start(servers, **{"log.cleaner.backoff.ms": 50}), start(servers)
    sites.create_topic(source, "people", 1, {"cleanup.policy": "compact", "segment.ms": 50,
                                             "min.cleanable.dirty.ratio": 0})
    client.produce(source.bootstrap, "people", [{"key": key, "value": "address"} for key in ["eve", "bob"]])
    mirror = copy(source, target, "people")
    mirror("pause")
    client.produce(source.bootstrap, "people", [{"key": "eve", "value": None}])
    run(source, "topic alter people --set delete.retention.ms=1")
    proc.wait_until("the tombstone is gone", is_purged)
    run(source, "topic alter people --unset delete.retention.ms")
    mirror("resume")
    mirror.wait_copied(source, ["people"])
    mirror(*CUT_OVER)
    assert verify(mirror, "--batches") == {"records:people/0": "differs"}
    client.produce(target.bootstrap, "people", [{"key": "eve", "value": None}])
    assert_contains(follow(target, mirror("verify"), "mirror verify"), "can be switched off")


def test_rows_whose_records_were_not_copied(servers):
    source, target = with_store_and_registry(servers, "east"), with_store_and_registry(servers, "west")
    for topic in ["whole", "trimmed"]:
        sites.write(source, sites.create_topic(source, topic, 1, TABLE), "row", 3)
        await_rows(source, topic, 3)
    run(source, "topic trim trimmed --before 2 --execute")
    mirror = copy(source, target, "whole", "trimmed")
    assert verify(mirror)["table:whole"] == "missing"
    for topic in ["whole", "trimmed"]:
        run(target, f"topic alter {topic}" + "".join(f" --set {key}={value}" for key, value in TABLE.items()))
    await_verdicts(mirror, {"table:trimmed": "differs"})


def test_a_group_that_was_only_tried_here_follows_again(servers):
    source, target = start(servers), start(servers)
    sites.write(source, sites.create_topic(source, "orders"), "order", 9)
    sites.commit(source, "billing", "orders", 1)
    mirror = copy(source, target, "orders")
    sites.commit(target, "billing", "orders", 9)
    said = proc.wait_until("it is ahead", lambda: "skip" in (said := mirror("verify", expect=None)) and said)
    follow(target, said, "group delete")
    mirror.wait_until("the group follows", lambda: sites.committed(target, "billing", "orders") == [1])


def test_rights_are_compared_in_both_directions(servers):
    source, target = start(servers, **SECURED), start(servers, **SECURED)
    run(source, f"acl add ann describe topic:{sites.create_topic(source, 'orders')}")
    mirror = copy(source, target, "orders", options=["--acls"])
    mirror("verify")
    mirror("stop", "--yes")
    run(source, "acl delete ann describe topic:orders")
    run(target, "acl add bob read topic:* --deny")
    run(target, "acl add eve read topic:*")
    assert verify(mirror) == {"acl:User:ann/orders": "differs", "acl:User:bob/*": "differs"}


def test_the_remedy_of_a_failback_keeps_the_table_and_brings_the_schemas(servers):
    east, west = with_store_and_registry(servers, "east"), with_store_and_registry(servers, "west")
    sites.create_topic(east, "people", 1, TABLE | {"chronik.table": "upsert", "cleanup.policy": "compact"})
    sites.write(east, "people", "both", 1, key="ann")
    east.registry.register("both", fixed("Both"))
    copy(east, west, "people", "_schemas")("stop", "--yes")
    for site, name in [(east, "east"), (west, "west")]:
        sites.write(site, "people", name, 2, key=name)
        proc.eventually(lambda: site.registry.register(name, fixed(name)))
    sites.write(west, "people", "west", 1, key="bob")
    run(west, "topic alter people --set delete.retention.ms=3600000")
    east.nodes[1].expected_errors += [sites.FAILED, "the registry's topic was deleted"]
    back = sites.Mirror(east, "back", west.bootstrap)
    said = back("start", "--topic", "*", "--failback", expect="failure")
    assert_contains(follow(east, said, "mirror recover back --topic people", "--yes"), "new table")
    assert_contains(follow(east, said, "mirror recover back --topic _schemas", "--yes"), "schema export")
    await_rows(east, "people", 3)
    proc.wait_until("the schemas follow", lambda: east.registry.send("GET", "/subjects")[1] == ["both", "west"])
    back("cutover", "--yes", "--force")
    assert sites.overrides(east, "people")["delete.retention.ms"] == "86400000"
    assert sites.values(east, "people") == sites.values(west, "people")
    assert_contains(str(west.registry.send("POST", "/subjects/late/versions", {"schema": fixed("Late")})), "read-only")
    assert west.registry.register("west", fixed("west")) == east.registry.register("west", fixed("west"))


def test_only_one_copy_takes_over(servers):
    source, first, second = start(servers), start(servers), start(servers)
    sites.write(source, sites.create_topic(source, "orders"), "order", 1)
    late = copy(source, second, "orders")
    copy(source, first, "orders")(*CUT_OVER)
    assert_contains(late(*CUT_OVER, expect="failure"), "topic:orders/(fenced)")
    # A change of its settings has the mirror look at the source at once.
    late("alter", "--throttle", "100MB")
    said = proc.wait_until("doctor warns", lambda: "fenced at" in (said := run(second, "doctor", expect=None)) and said)
    follow(second, said, "mirror stop", "--yes")
    assert sites.values(second, "orders") == ["order 0"]


def test_offsets_in_a_topic_that_the_source_has_created_again_move_no_group(servers):
    source, target = start(servers), start(servers)
    for topic in ["orders", "kept"]:
        sites.write(source, sites.create_topic(source, topic), "old", 5)
        sites.commit(source, "app", topic, 2)
    mirror = copy(source, target, "orders", "kept")
    mirror("cutover", "--yes", "--force")
    run(source, "topic delete orders --execute")
    sites.write(source, sites.create_topic(source, "orders"), "new", 4)
    for topic in ["orders", "kept"]:
        sites.commit(source, "app", topic, 4)
    mirror.wait_until("the group follows", lambda: sites.committed(target, "app", "kept") == [4])
    assert sites.committed(target, "app", "orders") == [2]


def test_a_schedule_moves_with_its_pending_records_and_its_target(servers):
    source, target = start(servers), start(servers)
    sites.create_topic(source, "later", 1, {"chronik.schedule.target": sites.create_topic(source, "mails")})
    sites.write(source, "later", "mail", 1, headers={"deliver-after": "1h", "deliver-id": "a"})
    mirror = sites.Mirror(target, "old", source.bootstrap)
    mirror.start("later", options=["--from", "latest"])
    follow(target, mirror(*CUT_OVER, expect="failure"), "mirror start")
    mirror("cutover", "--yes", "--force")
    proc.eventually(lambda: run(target, "schedule deliver later --id a"))
    proc.wait_until("it is delivered", lambda: sites.values(target, "mails") == ["mail 0"])


def test_a_copied_schedule_needs_consent_to_write_into_a_local_topic(servers):
    source, target = start(servers), start(servers, **SECURED)
    sites.create_topic(source, "later", 1, {"chronik.schedule.target": "payroll"})
    sites.write(source, "later", "raise", 1, headers={"deliver-after": "0s"})
    mirror = copy(source, target, "later")
    sites.create_topic(target, "payroll")
    mirror("stop", "--yes")
    proc.eventually(lambda: assert_contains(run(target, "schedule describe later", expect=None), "set it again"))
    assert sites.values(target, "payroll") == []
    run(target, "topic alter later --set chronik.schedule.target=payroll")
    proc.wait_until("it is delivered", lambda: sites.values(target, "payroll") == ["raise 0"])


def test_rejected_records_that_were_cancelled_or_replaced_are_not_delivered(servers):
    site = start(servers)
    sites.create_topic(site, "mails", 1, {"max.message.bytes": 300})
    sites.create_topic(site, "later", 1, {"chronik.schedule.target": "mails"})
    for name in "abc":
        sites.write(site, "later", f"{name}-old {os.urandom(600).hex()}", 1,
                    headers={"deliver-after": "0s", "deliver-id": name})
    said = proc.wait_until("doctor warns", lambda: "3 records rejected" in (said := run(site, "doctor")) and said)
    client.produce(site.bootstrap, "later", [{"value": None, "headers": {"deliver-id": "a"}}])
    sites.write(site, "later", "b-new", 1, headers={"deliver-after": "0s", "deliver-id": "b"})
    assert "a-old" not in follow(site, said, "schedule describe")
    run(site, "topic alter mails --unset max.message.bytes")
    run(site, "schedule deliver later --rejected")
    proc.wait_until("they are delivered",
                    lambda: sorted(one[:5] for one in sites.values(site, "mails")) == ["b-new", "c-old"])
    proc.wait_until("doctor is content", lambda: "rejected" not in run(site, "doctor"))
