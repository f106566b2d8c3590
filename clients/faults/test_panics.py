"""A panic in a background task restarts that task and is reported, or it ends the node. It never goes unnoticed.

With PLANTED_PANIC, a build with debug assertions logs each kind of task that starts, and lets one kind panic once. A
kind is the name of a supervised task, or the place in the source that spawns a task.
"""

import re
import signal
import urllib.error
import urllib.request

import pytest

from harness import install, proc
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


def test_no_panic_goes_unnoticed(servers, monkeypatch):
    # In the long form, CHRONIK_BIN names a release, which cannot plant a panic. Without it, the dev profile is built.
    if options.long and b"a planted panic" not in install.chronik_binary().read_bytes():
        monkeypatch.delenv("CHRONIK_BIN", raising=False)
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
    assert_contains(get(f"{node.console}/healthz"), "has panicked")
    assert get(f"{node.console}/livez") == "ok\n"
    for command in "cluster tasks", "cluster status", "doctor":
        assert_contains(chronik(*command.split(), "-b", node.bootstrap, expect=None), "a planted panic")
    return "restarted and reported"
