"""Tables, as the commands, `doctor`, the console and the metrics show them, and after a restore.

It also runs the tutorial and then the guide unchanged, but for the ports. `pip` only checks that it is asked for what
is installed.
A block of commands that is followed by a block of text must print that text.
"""

import functools
import json
import os
import re
import shlex
import sys
import urllib.request

import pytest

from harness import install, proc
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER
from harness.tools import chronik
from product.causes import DASHBOARD, RULES

pytestmark = pytest.mark.chronik_only
PAGES = [install.ROOT / "docs/use" / name for name in ("first-table.md", "tables.md")]
BLOCK = re.compile(r"^```sh\n(.*?)^```$(?:\n\n```text\n(.*?)^```$)?", re.M | re.S)
LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="hers";'
APPEND = "-c chronik.table=append -c chronik.table.interval.ms=100 -c chronik.table.value=string"


def with_store(folder):
    folder.mkdir(exist_ok=True)
    return {"chronik.tier.url": f"file://{folder}"}


def commands(broker):
    return lambda line, **process: chronik(*shlex.split(line), "-b", broker.bootstrap, **process)


def await_table(run, name, /, **expected):
    def check():
        found = json.loads(run(f"table describe {name} -o json"))
        assert {key: found[key] for key in expected} == expected
        return found

    return proc.eventually(check)


def recreate(run, topic, options=""):
    """Returns the name of the former table, once the new one has begun."""
    former = json.loads(run(f"table recreate {topic} {options} --yes -o json"))["formerName"]
    proc.wait_until("the new table has begun", lambda: await_table(run, topic)["snapshots"])
    return former


def get(url):
    return urllib.request.urlopen(url).read().decode()


@pytest.fixture(scope="module")
def broker(module_servers):
    return module_servers.broker(AUTHORIZER | with_store(module_servers.directory / "bucket") | {
        "super.users": "User:ANONYMOUS", "sasl.enabled.mechanisms": "PLAIN", "chronik.metrics.networks": "127.0.0.1",
        "listener.name.login.plain.sasl.jaas.config": 'x.PlainLoginModule required user_alice="hers";',
    }, listeners={"LOGIN": "SASL_PLAINTEXT"}).with_console().with_registry().start()


@pytest.fixture
def run(broker):
    return commands(broker)


def test_guide(servers, tmp_path):
    def check(text, printed):
        assert_contains(proc.run(["bash", "-ec", text], cwd=tmp_path, env=env), printed)

    (tools := tmp_path / "tools").mkdir()
    (tools / "chronik").symlink_to(install.chronik_binary())
    (tools / "pip").write_text(f'#!/bin/sh\ntest "$2" = "pyiceberg[pyarrow,pyiceberg-core]=={install.PYICEBERG}"\n')
    (tools / "pip").chmod(0o755)
    env = {"PATH": f"{tools}:{os.path.dirname(sys.executable)}:{os.environ['PATH']}", "TMPDIR": servers.directory,
           "PYTHONPATH": install.table_readers()}
    (start, _), *blocks = BLOCK.findall("".join(page.read_text() for page in PAGES))
    dev = servers.program("dev", ["bash", "-c", f"exec {start.strip()} --port 0"], env=env)
    dev.wait_for_output("faults on request")
    env["CHRONIK_BOOTSTRAP_SERVER"] = re.search(r"bootstrap servers: (\S+)", dev.output())[1]
    catalog = re.search(r"iceberg catalog: (\S+)", dev.output())[1]
    for block in blocks:
        text, printed = (part.replace("http://localhost:8081/iceberg", catalog) for part in block)
        if printed:
            proc.eventually(functools.partial(check, text, printed))
        else:
            check(text, printed)


def test_stuck_table_is_reported_until_it_is_mended(broker, run):
    run(f"topic create stuck {APPEND} -c chronik.table.bad.records=stop")
    run("produce stuck --json", stdin='{"value": "fine"}\n{"value": {"base64": "/w=="}}\n')
    proc.eventually(lambda: assert_contains(run("doctor", expect="failure"), "stuck is", "not UTF-8", "disks fill"))
    assert_contains(run("cluster status", expect="failure"), "not UTF-8")
    assert_contains(run("topic trim stuck --before end"), "the table stuck lacks 1 of these offsets")
    assert_contains(run("topic describe stuck"), "table    append, 1 row, lag 1")
    metrics = get(f"{broker.console}/metrics")
    named = set(re.findall(r"chronik_table_\w+", RULES.read_text() + DASHBOARD.read_text()))
    assert named and named <= set(re.findall(r'^(\w+){topic="stuck"', metrics, re.M))

    run("topic alter stuck --set chronik.table.bad.records=row")
    await_table(run, "stuck", rows=2, badRecords=1, problem=None)
    assert_contains(run("doctor", expect=None), "stuck: 1 record could not be decoded", "which writes no tables")


def test_table_outlives_its_topic_and_is_dropped_without_its_successor(run, tmp_path):
    (file := tmp_path / "declared.json").write_text(json.dumps({"topics": [
        {"name": "shop.bills", "config": {"chronik.table": "append", "chronik.table.interval.ms": 100}}]}))
    run(f"apply {file}")
    assert_contains(run(f"apply {file}"), "nothing to change")
    run("produce shop.bills", stdin="old\n")
    old = await_table(run, "shop.bills", name="shop_bills", rows=1)
    assert_contains(run("topic delete shop.bills"), "until `chronik table drop shop_bills`")
    await_table(run, "shop_bills", state="topic deleted")
    run(f"apply {file}")
    renamed = f"shop_bills__{old['id'][:8]}"
    proc.eventually(lambda: assert_contains(run("table list"), renamed))

    assert_contains(run(f"table drop {renamed}", expect="failure"), "--yes")
    run(f"table drop {renamed} --yes")
    await_table(run, "shop_bills", state="active", rows=0)
    run("table drop shop.bills --yes")
    proc.wait_until("both are gone", lambda: "shop_bills" not in run("table list"))
    assert "chronik.table" not in json.loads(run("topic describe shop.bills -o json"))[0]["configs"]


def test_each_command_needs_the_rights_that_the_guide_names(broker, run, tmp_path):
    def as_alice(line, **process):
        return chronik(*line.split(), "-b", broker.address("LOGIN"), "--command-config", config, **process)

    def allow(right):
        run(f"acl add alice {right} topic:hers")

    (config := tmp_path / "alice").write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={LOGIN}\n")
    run(f"topic create hers {APPEND}")
    run("produce hers", stdin="secret\n")
    await_table(run, "hers", rows=1)
    assert_contains(as_alice("table list"), "no tables")
    allow("alter-configs")
    allow("describe")
    proc.eventually(lambda: assert_contains(as_alice("table list"), "hers"))
    for line in "verify hers", "drop hers --yes", "recreate hers --yes", "erase hers --key k --yes":
        assert_contains(as_alice(f"table {line}", expect="failure"), "TOPIC_AUTHORIZATION_FAILED")
    assert "secret" not in as_alice("table describe hers").split("DuckDB")[0]
    await_table(run, "hers", state="active")
    as_alice("topic alter hers --set chronik.table=off")
    assert_contains(as_alice("topic alter hers --set chronik.table=append", expect="failure"), "needs Read")
    allow("read")
    proc.eventually(lambda: as_alice("topic alter hers --set chronik.table=append"))
    proc.eventually(lambda: assert_contains(as_alice("table verify hers", expect=None), "0 differences"))
    program = as_alice("table describe hers --reader pyiceberg").replace("USER:PASSWORD", "alice:hers")
    assert_contains(proc.run([sys.executable, "-c", program], env={"PYTHONPATH": install.table_readers()}), "secret")
    allow("delete")
    proc.eventually(lambda: assert_contains(as_alice("table drop hers --yes", expect=None), "dropped"))


def test_lag_columns_and_rows_are_shown(broker, run):
    run("topic create slow -c chronik.table=append -c chronik.table.interval.ms=1h "
        "-c 'chronik.table.columns=item string, price double'")
    # One commit has the declaration, and one the first round.
    await_table(run, "slow", snapshots=2)
    run("produce slow", stdin='{"item": "green tea", "price": 2.5}\n' * 100)
    await_table(run, "slow", rows=0, lag=100)
    run("topic alter slow --set chronik.table.interval.ms=100")
    await_table(run, "slow", rows=100, lag=0)
    proc.wait_until("a row is shown", lambda: re.search(r"price +double +2.5", run("table describe slow")))
    assert re.search(r"^chronik_table_store_puts_total [1-9]", get(f"{broker.console}/metrics"), re.M)


def test_table_without_a_committer_is_listed(servers):
    properties = with_store(servers.directory / "bucket") | {"offsets.topic.replication.factor": 3}
    broker = servers.broker(properties).with_console().start()
    run = commands(broker)
    run(f"topic create waiting {APPEND}")
    assert re.search(r"waiting +waiting +append +no committer", run("table list"))
    assert_contains(run("doctor", expect="failure"), "waiting: no broker writes the table")
    for page in "tables", "table?name=waiting", "topic/table?topic=waiting":
        assert_contains(get(f"{broker.console}/{page}"), "no committer")


def test_restored_topic_gets_the_rows_of_its_lost_table(servers):
    bucket = servers.directory / "bucket"
    properties = with_store(bucket) | {"chronik.tier.upload.interval.ms": 200, "chronik.tier.save.interval.ms": 200}
    lost = servers.broker(properties).start()
    run = commands(lost)
    run(f"topic create local {APPEND}")
    run("produce local", stdin="only in the table\n")
    await_table(run, "local", rows=1)
    run(f"topic create orders {APPEND} -c remote.storage.enable=true")
    run("produce orders", stdin="first\nsecond\n")
    await_table(run, "orders", rows=2)

    def is_saved():
        printed = chronik("tier", "restore", "--url", f"file://{bucket}", "--dry-run", "-o", "json")
        plan = json.loads(re.search(r"^{.*^}", printed, re.M | re.S)[0])
        ends = {one["name"]: sum(part["end"] for part in one["offsets"]) for one in plan["topics"]}
        assert ends == {"local": 0, "orders": 2}

    proc.eventually(is_saved)
    lost.kill()
    new = servers.broker(properties).with_console().with_registry().start()
    run = commands(new)
    assert "__tables" not in run(f"tier restore --url file://{bucket}")
    run("produce orders", stdin="third\n")
    await_table(run, "local", rows=1)
    await_table(run, "orders", rows=3)
    assert_contains(run("table verify orders"), "0 differences")
    # The new record has the offset of the lost one.
    run("produce local", stdin="second\n")
    await_table(run, "local", rows=2)
    assert_contains(run("table verify local"), "read 2 rows", "not checked")
    assert_contains(get(f"{new.console}/table?name=orders"), "healthy", "DuckDB", "/iceberg", "timestamptz", "third")
    assert "origin" not in run("topic describe orders")
    # After a drop, the next table no longer begins with the old one's row.
    run("table drop local --yes")
    run("produce local", stdin="third\n")
    run("topic alter local --set chronik.table=append")
    await_table(run, "local", rows=2)
