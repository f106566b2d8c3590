"""A panic in a background task restarts that task and is reported, or it ends the node. It never goes unnoticed.

With PLANTED_PANIC, a build with debug assertions logs each kind of task that starts, and lets one kind panic once. A
kind is the name of a supervised task, or the place in the source that spawns a task. With PLANTED_PANICS_DIR, the work
of a kind for a group or a topic panics for as long as that folder has the file KIND.NAME.
"""

import json
import re
import signal
import urllib.error
import urllib.request

import pytest

from harness import client, install, proc, shares
from harness.asserts import assert_contains
from harness.options import options
from harness.tools import chronik

pytestmark = pytest.mark.chronik_only
SUPERVISED = {"mirror", "registry", "schedule", "share-partition", "table", "table-catalog", "table-retention",
              "tier-catalog", "tier-cleanup", "tier-job", "tier-saved-schemas", "tier-saved-state", "tier-scheduler",
              "tier-store", "topic-creation"}
# What the short form plants: a supervised task, one that it spawns, a connection, and a task of the core.
SHORT = ["^schedule$", "schedule-service/src/task", "listener/mod", "replication/mod"]
# Uses every service. A command is repeated until it works, since the panic may close its connection.
WORK = """
run() { until echo job | "$BINARY" "$@" -b "$BROKER"; do sleep 0.1; done; }
prints() { local text=$1; shift; until run "$@" | grep -q "$text"; do sleep 0.1; done; }
run topic create jobs --if-not-exists -c remote.storage.enable=true -c chronik.table=append \
    -c chronik.table.interval.ms=100
run topic create later --if-not-exists -c chronik.schedule.target=jobs
run mirror create old --source "$SOURCE"
run mirror start old --topic copied
run produce later --delay 1ms
prints job consume copied
prints job consume jobs
run group alter workers --topic jobs --set share.auto.offset.reset=earliest
prints job consume jobs --share workers -n 1
prints '"rows": 1' table describe jobs -o json
"$BINARY" start --config "$SECOND" &
run topic create replicated --if-not-exists --partitions 2 --replication-factor 2
"""


def get(url):
    try:
        return urllib.request.urlopen(url).read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()


def start(servers, source, kind, number):
    """Starts a node that gets the panic, and the work, which ends by giving it a second broker to fetch from."""
    (bucket := servers.directory / f"bucket-{number}").mkdir()
    cluster = servers.cluster({"chronik.tier.url": f"file://{bucket}", "offsets.topic.num.partitions": 1,
                               "share.coordinator.state.topic.num.partitions": 1}, controllers=[1], brokers=[1, 2])
    node = cluster.nodes[1].with_console().with_registry()
    node.prefix, node.expected_errors = ["env", f"PLANTED_PANIC={kind}"], ["a planted panic"]
    node.binary = install.chronik_binary(is_release=False)
    node.launch()
    env = {"BINARY": node.binary, "BROKER": node.bootstrap, "SOURCE": source.bootstrap,
           "SECOND": cluster.nodes[2].write_config()}
    return cluster, node, servers.program(f"work-{number}", ["bash", "-c", WORK], env=env)


def started_kinds(node):
    return set(re.findall(r"the first task of a kind starts kind=(\S+)", node.output()))


@pytest.fixture(autouse=True)
def binary_with_planted_panics(monkeypatch):
    # In the long form, CHRONIK_BIN names a release, which cannot plant a panic. Without it, the dev profile is built.
    if options.long and b"a planted panic" not in install.chronik_binary().read_bytes():
        monkeypatch.delenv("CHRONIK_BIN", raising=False)


def test_no_panic_goes_unnoticed(servers):
    source = servers.broker().start()
    chronik("topic", "create", "copied", "-b", source.bootstrap)
    chronik("produce", "copied", "-b", source.bootstrap, stdin="job\n")
    cluster, node, work = start(servers, source, "none", "first")
    work.finish()
    node.wait_until("all services run", lambda: started_kinds(node) >= SUPERVISED)
    kinds = sorted(started_kinds(node))
    work.kill()
    cluster.kill()
    if not options.long:
        kinds = [next(kind for kind in reversed(kinds) if re.search(wanted, kind)) for wanted in SHORT]
    for number, kind in enumerate(kinds):
        cluster, node, work = start(servers, source, kind, number)
        print(f"{kind}: {outcome(node, work, kind)}")
        work.kill()
        cluster.kill()


def outcome(node, work, kind):
    node.wait_for_output("a planted panic")
    if "aborting" in node.output():
        assert kind not in SUPERVISED
        assert node.process.wait(proc.DEADLINE) == -signal.SIGABRT
        return "the node ends"
    work.finish()
    assert_contains(get(f"{node.console}/metrics"), "chronik_panics_total 1")
    if "node/server/" in kind:
        return "its connection is closed"
    assert get(f"{node.console}/livez") == "ok\n"
    for command in "cluster tasks", "cluster status", "doctor":
        assert_contains(chronik(*command.split(), "-b", node.bootstrap, expect=None), "a planted panic")
    return "restarted and reported"


TABLE = {"chronik.table": "append", "chronik.table.interval.ms": 100}
ACCEPT = 1


def single_node(servers):
    (planted := servers.directory / "planted").mkdir()
    (bucket := servers.directory / "bucket").mkdir()
    node = servers.broker({"chronik.tier.url": f"file://{bucket}", "offsets.topic.num.partitions": 1,
                           "share.coordinator.state.topic.num.partitions": 1}).with_console()
    node.prefix, node.expected_errors = ["env", f"PLANTED_PANICS_DIR={planted}"], ["a planted panic"]
    node.binary = install.chronik_binary(is_release=False)
    return node.start(), planted


def rows(node, topic):
    tables = json.loads(chronik("table", "list", "-o", "json", "-b", node.bootstrap, expect=None))
    return sum(table["rows"] or 0 for table in tables if table["topic"] == topic)


def commit(node, group, topic, offset):
    topics = [{"name": topic, "partitions": [{"committed_offset": offset}]}]
    response = client.ask_any(node.bootstrap, "OffsetCommit", 8, group_id=group, generation_id_or_member_epoch=-1,
                              topics=topics)
    return response["topics"][0]["partitions"][0]["error_code"]


def test_a_panic_stays_with_its_group_queue_or_table(servers):
    node, planted = single_node(servers)
    bad, good = (shares.Queue(node.bootstrap, config=TABLE) for _ in range(2))
    spoiled, served = (shares.Member(queue).join() for queue in (bad, good))
    bad.write([b"0", b"1"])
    assert len(spoiled.take().acquired) == 2
    spoiled.acknowledge((0, 0, ACCEPT))
    assert commit(node, "bad", bad.topic, 1) == 0

    causes = [planted / name for name in ("group-coordinator.bad", f"share-group.{bad.group}", f"table.{bad.topic}")]
    for cause in causes:
        cause.touch()
    bad.write([b"2"])
    reported = ['area="suspended",group="bad"', f'area="suspended",group="{bad.group}"',
                f'task="table",area="panic",topic="{bad.topic}"']

    def is_reported():
        assert commit(node, "bad", bad.topic, 2) != 0 and not spoiled.fetch().acquired
        return all(labels in get(f"{node.console}/metrics") for labels in reported)

    node.wait_until("all three are reported", is_reported)
    for report in chronik("doctor", "-b", node.bootstrap, expect=None), get(node.console):
        assert_contains(report, "has suspended bad", f"has suspended {bad.group}", f"table {bad.topic}")
    assert [get(f"{node.console}/{probe}") for probe in ("livez", "healthz")] == ["ok\n"] * 2
    node.wait_until("another group commits", lambda: commit(node, "good", good.topic, 1) == 0)
    good.write([b"0"])
    assert list(served.take().acquired) == [0]
    node.wait_until("the other table has its record", lambda: rows(node, good.topic) == 1)

    for cause in causes:
        cause.unlink()
    node.wait_until("the table goes on", lambda: rows(node, bad.topic) == 3)
    if options.long:
        node.wait_until("the group goes on", lambda: commit(node, "bad", bad.topic, 3) == 0, timeout=120)
        assert list(spoiled.take().acquired) == [1, 2]


def test_a_start_names_the_tasks_that_ran_and_can_pause_them(servers):
    node, _ = single_node(servers)
    queue = shares.Queue(node.bootstrap, config=TABLE | {"retention.ms": 1, "segment.ms": 1})
    later = client.create_topic(node.bootstrap, "later", config={"chronik.schedule.target": queue.topic})
    node.wait_until("the tasks are recorded", lambda: (file := node.data / "running-tasks").exists() and all(
        name in file.read_text() for name in (f"table {queue.topic}", f"schedule {later}")))
    node.process.send_signal(signal.SIGABRT)
    node.process.wait()

    node.properties |= {"chronik.services.paused": "all", "log.retention.check.interval.ms": 50,
                        "log.initial.task.delay.ms": 0}
    node.start()
    [line] = [line for line in node.output().splitlines() if "while these tasks ran" in line]
    assert_contains(line, f"table {queue.topic}", f"schedule {later}", "chronik.services.paused")
    assert_contains(chronik("doctor", "-b", node.bootstrap, expect=None), "chronik.services.paused=all")
    chronik("produce", later, "--delay", "1ms", "-b", node.bootstrap, stdin="later\n")
    queue.write([b"now"])
    member = shares.Member(queue).join()
    assert not any(member.fetch().acquired for _ in range(5)) and rows(node, queue.topic) == 0
    node.stop()

    del node.properties["chronik.services.paused"]
    node.start()
    node.wait_until("the table has both records", lambda: rows(node, queue.topic) == 2)
    node.stop()
    assert node.output().count("while these tasks ran") == 1 and not (node.data / "running-tasks").exists()
