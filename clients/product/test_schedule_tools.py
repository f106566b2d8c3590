"""Records that wait, as the commands, `doctor`, the console and the metrics show them, on one node.

It also runs docs/use/schedules.md unchanged, but for the broker's address. The first line of a program names its file.
A block of commands that is followed by a block of text must print that text, but for times and offsets.
"""

import base64
import functools
import json
import os
import re
import sys
import urllib.request

import pytest

from harness import client, install, proc
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER
from harness.registry import Registry
from harness.tools import chronik
from product.causes import DASHBOARD, RULES

pytestmark = pytest.mark.chronik_only
PAGE = install.ROOT / "docs/use/schedules.md"
BLOCK = re.compile(r"^```(sh|python)\n(.*?)^```$(?:\n\n```text\n(.*?)^```$)?", re.M | re.S)
LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="hers";'


@pytest.fixture(scope="module")
def broker(module_servers):
    return module_servers.broker(AUTHORIZER | {
        "super.users": "User:ANONYMOUS", "sasl.enabled.mechanisms": "PLAIN", "chronik.metrics.networks": "127.0.0.1",
        "listener.name.login.plain.sasl.jaas.config": 'x.PlainLoginModule required user_alice="hers";',
    }, listeners={"LOGIN": "SASL_PLAINTEXT"}).with_console().with_registry().start()


@pytest.fixture
def run(broker):
    return lambda line, **process: chronik(*line.split(), "-b", broker.bootstrap, **process)


@pytest.fixture
def as_alice(broker, tmp_path):
    (config := tmp_path / "alice").write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={LOGIN}\n")
    return lambda line, **process: chronik(
        *line.split(), "-b", broker.address("LOGIN"), "--command-config", config, **process)


def metrics(broker):
    return urllib.request.urlopen(f"{broker.console}/metrics").read().decode()


def await_counts(run, name, **expected):
    def check():
        found = json.loads(run(f"schedule describe {name} -o json"))
        assert {key: found[key] for key in expected} == expected
        return found

    return proc.eventually(check)


def test_guide(servers, tmp_path):
    def shape(text):
        return re.sub(r" +", " ", re.sub(r"\d+ +\S+Z|in \d+d \d+h", "", text))

    def check(text, printed):
        assert_contains(shape(proc.run(["bash", "-ec", text], cwd=tmp_path, env=env)), shape(printed))

    broker = servers.broker().start()
    (tmp_path / "chronik").symlink_to(install.chronik_binary())
    env = {"PATH": f"{tmp_path}:{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
           "CHRONIK_BOOTSTRAP_SERVER": broker.bootstrap}
    for language, text, printed in BLOCK.findall(PAGE.read_text().replace("localhost:9092", broker.bootstrap)):
        if language == "python":
            (tmp_path / text.split()[1]).write_text(text)
        elif re.match("chronik schedule (list|describe)", text):
            proc.eventually(functools.partial(check, text, printed))
        else:
            check(text, printed)


def test_delay_is_refused_where_it_would_do_nothing(run):
    run("topic create plain")
    assert_contains(run("produce plain --delay 5m", stdin="x\n", expect="failure"), "plain is not a schedule")
    assert_contains(run("produce absent --delay 5m", stdin="x\n", expect="failure"), "there is no topic absent")
    # Only in a schedule does this header hide a record.
    run("produce plain --header chronik-schedule=x", stdin="seen\n")
    assert run("consume plain") == "seen\n"


def test_declared_schedule_is_shown_and_changed_by_offset(run, tmp_path):
    (file := tmp_path / "declared.json").write_text(json.dumps({"topics": [
        {"name": "bills.later", "partitions": 2, "config": {"chronik.schedule.target": "bills"}}, {"name": "bills"}]}))
    run(f"apply {file}")
    assert_contains(run(f"apply {file}"), "nothing to change")
    assert_contains(run("produce bills.later", stdin="x\n", expect="failure"), "it needs the header deliver-at")
    assert_contains(run("produce bills.later --delay 500d", stdin="x\n", expect="failure"), "INVALID_RECORD")
    run("produce bills.later --delay 1d --partition 1", stdin="first\nsecond\nthird\n")
    first, second, _ = await_counts(run, "bills.later", pending=3)["records"]
    assert_contains(run("topic describe bills bills.later"),
                    "target   of bills.later, 3 pending records", "schedule of bills, 3 pending records")
    assert_contains(run("topic delete bills --dry-run"), "will wait until it exists again")
    assert_contains(run("doctor", expect=None), "3 pending records for bills", "before going back to Kafka")

    run(f"schedule cancel bills.later -p 1 --offset {second['offset']} --dry-run")
    run(f"schedule cancel bills.later -p 1 --offset {first['offset']}")
    assert_contains(run(f"schedule deliver bills.later -p 1 --offset {first['offset']}", expect="failure"),
                    "no record is pending")
    run(f"schedule deliver bills.later -p 1 --offset {second['offset']}")
    assert run("consume bills --follow -n 1") == "second\n"
    await_counts(run, "bills.later", pending=1)
    assert "chronik-schedule" in run("consume bills.later --print headers --raw")
    assert "chronik-schedule" not in run("consume bills.later --print headers")
    assert_contains(run("topic delete bills.later"), "1 pending record, which will never reach bills")


def test_a_cancellation_with_another_key_is_reported(broker, run):
    run("topic create keyed")
    run("topic create keyed.later -p 2 --config chronik.schedule.target=keyed")
    for id_ in "ab":
        run(f"produce keyed.later --delay 1h --deliver-id {id_} --key-separator :", stdin="21:x\n")
    await_counts(run, "keyed.later", pending=2)
    cancellations = [{"key": key, "headers": {"deliver-id": id_}} for id_, key in (("a", "21"), ("b", "abc"))]
    client.produce(broker.bootstrap, "keyed.later", cancellations, partitioner="murmur2")
    await_counts(run, "keyed.later", pending=1)
    proc.eventually(lambda: assert_contains(metrics(broker), 'unmatched_cancellations_total{topic="keyed.later"} 1'))
    proc.eventually(lambda: assert_contains(broker.output(), "a cancellation found no pending record"))
    run("schedule cancel keyed.later --id b")
    await_counts(run, "keyed.later", pending=0)


def test_missing_target_is_reported_until_it_exists(broker, run):
    run("topic create lost.later --config chronik.schedule.target=lost")
    run("produce lost.later --delay 0s", stdin="x\n")
    proc.eventually(lambda: assert_contains(run("doctor", expect=None), "lost.later: due records wait"))
    assert re.search(r"lost.later +lost +1 .*lost", run("schedule list"))
    named = set(re.findall(r"chronik_schedule_\w+", RULES.read_text() + DASHBOARD.read_text()))
    assert named and named <= set(re.findall(r'^(\w+){topic="lost.later"', metrics(broker), re.M))
    run("topic create lost")
    await_counts(run, "lost.later", pending=0, problems=[])


def test_a_schedule_stops_with_the_rights_of_its_owner(run, as_alice):
    run("topic create owned")
    run("acl add alice all topic:owned.later")
    run("acl add alice write topic:owned")
    proc.eventually(lambda: as_alice("topic create owned.later --config chronik.schedule.target=owned"))
    assert "grant" not in run("topic describe owned.later")
    # A closed target keeps a due record pending until the right is gone.
    run("topic alter owned --set max.message.bytes=1")
    as_alice("produce owned.later --delay 0s", stdin="due\n")
    as_alice("produce owned.later --delay 1h --deliver-id late", stdin="late\n")

    def await_problem(words):
        proc.eventually(lambda: assert_contains(run("schedule describe owned.later", expect=None), "User:alice", words))

    run("acl add alice read topic:owned.later --deny")
    await_problem("lacks Read on owned.later")
    run("acl delete alice write topic:owned")
    run("topic alter owned --unset max.message.bytes")
    await_problem("lacks Write on owned")
    assert_contains(as_alice("produce owned.later --delay 0s", stdin="new\n", expect="failure"), "lacks Write")
    run("schedule cancel owned.later --id late")
    await_counts(run, "owned.later", pending=1)
    assert_contains(run("consume owned"), "no records")

    run("topic alter owned.later --set chronik.schedule.target=owned")
    await_counts(run, "owned.later", pending=0, problems=[])
    assert run("consume owned") == "due\n"
    run("topic delete owned.later")


def test_a_deny_on_the_target_holds_for_a_schedule_and_over_http(broker, run, as_alice):
    run("topic create denied")
    run("topic create denied.later --config chronik.schedule.target=denied")
    run("acl add alice write topic:denied.later")
    alice = Registry(broker.registry, "alice:hers")
    path = f"/v3/clusters/{alice.ask('GET', '/v3/clusters')['data'][0]['cluster_id']}/topics/denied.later/records"
    record = {"headers": [{"name": "deliver-after", "value": base64.b64encode(b"0s").decode()}]}
    proc.eventually(lambda: assert_contains(str(alice.send("POST", path, record)), "offset"))
    run("acl add alice write topic:denied --deny")
    proc.eventually(lambda: assert_contains(str(alice.send("POST", path, record)), "denies you Write"))
    assert_contains(as_alice("produce denied.later --delay 0s", stdin="a\n", expect="failure"), "denies you Write")
    run("topic delete denied.later")


def test_each_command_needs_the_rights_that_the_guide_names(run, as_alice):
    def allow(right):
        run(f"acl add alice {right} topic:hers.later")

    run("topic create hers")
    run("topic create hers.later --config chronik.schedule.target=hers")
    await_counts(run, "hers.later", pending=0)
    assert_contains(as_alice("schedule list"), "no schedules")
    allow("write")
    proc.eventually(lambda: assert_contains(as_alice("schedule list"), "hers.later"))
    as_alice("produce hers.later --delay 1h --deliver-id one", stdin="secret\n")
    assert await_counts(as_alice, "hers.later", pending=1)["records"] is None
    assert_contains(as_alice("schedule cancel hers.later --id one", expect="failure"), "TOPIC_AUTHORIZATION_FAILED")
    allow("read")
    proc.eventually(lambda: assert_contains(as_alice("schedule cancel hers.later --id one", expect=None), "cancelled"))
    await_counts(run, "hers.later", pending=0)


def test_record_is_delayed_over_http(servers):
    broker = servers.broker().with_registry().start()
    chronik("topic", "create", "later", "--config", "chronik.schedule.target=now", "-b", broker.bootstrap)
    http = Registry(broker.registry)
    cluster = http.ask("GET", "/v3/clusters")["data"][0]["cluster_id"]
    http.ask("POST", f"/v3/clusters/{cluster}/topics/later/records", {
        "headers": [{"name": "deliver-after", "value": base64.b64encode(b"5m").decode()}],
        "value": {"type": "STRING", "data": "x"}})
    await_counts(lambda line: chronik(*line.split(), "-b", broker.bootstrap), "later", pending=1)


def test_paused_record_and_its_key_are_shown_retried_and_cancelled(run, as_alice):
    def waiting():
        return json.loads(run("group waiting packers -o json"))

    def fail_once():
        assert run("consume parcels --share packers --release -n 1") == "first\n"
        proc.wait_until("the key is failing",
                        lambda: [(one["paused"], one["blocked"]) for one in waiting()["partitions"]] == [(1, 1)])

    run("produce parcels --key-separator :", stdin="door:first\ndoor:second\n")
    run("group alter packers --topic parcels --set share.auto.offset.reset=earliest "
        "--set chronik.share.order=key --set chronik.share.retry.backoff.ms=1h")
    assert_contains(run("group waiting packers"), "no record of packers is paused or blocked")
    fail_once()
    [key] = waiting()["keys"]
    assert (key["key"], key["offset"], key["blocked"], key["state"]) == ("door", 0, 1, "paused")
    assert_contains(run("group lag packers"), "1 record paused, 1 record blocked by key, 1 key failing")
    assert_contains(run("doctor", expect=None), "packers: 1 key failing", "chronik.share settings: packers")

    run("acl add alice describe group:packers")
    run("acl add alice describe topic:parcels")
    proc.eventually(lambda: assert_contains(as_alice("group waiting packers", expect=None), "its retry in"))
    assert "door" not in as_alice("group waiting packers")
    assert_contains(as_alice("group deliver packers --all", expect="failure"), "AUTHORIZATION_FAILED")

    assert_contains(run("group deliver packers --all"), "ended the pause of 1 record")
    fail_once()
    assert_contains(run("group cancel packers --all", expect="failure"), "--yes")
    assert_contains(run("group cancel packers -t parcels -p 0 --offset 0"), "cancelled 1 record")
    assert run("consume parcels --share packers -n 1") == "second\n"
