"""What leaves a table stays gone, and nothing else goes: erasure, secrets, retention, new tables, deleted topics."""

import base64
import json
import re
import time
import urllib.error
import urllib.request

import pytest

from harness import client, install, proc
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER
from harness.registry import Registry, framed, long
from product.test_table_tools import await_table, commands, recreate, with_store
from tables import cases
from tables.tabling import APPEND, UPSERT, Catalog, Reader, create, stored

pytestmark = pytest.mark.chronik_only
GUIDE = install.ROOT / "docs/use/tables.md"
BRIEF = {"chronik.table.snapshot.retention.ms": 0}


@pytest.fixture(scope="module")
def bucket(module_servers):
    return module_servers.directory / "bucket"


@pytest.fixture(scope="module")
def broker(module_servers, bucket):
    return module_servers.broker(with_store(bucket)).with_registry().start()


@pytest.fixture(scope="module")
def duckdb(module_servers):
    return Reader(module_servers, "DuckDB")


@pytest.fixture(scope="module")
def query(duckdb, broker):
    return lambda topic, column: sorted(row[column] for row in duckdb(Catalog.of(broker), "rows", topic))


@pytest.fixture
def run(broker):
    return commands(broker)


def send(broker, topic, values, **more):
    records = [{"key": key, "value": value and json.dumps(value), **more} for key, value in values.items()]
    client.produce(broker.bootstrap, topic, records)
    Catalog.of(broker).wait_current(broker.bootstrap, topic)


def test_no_object_has_an_erased_value_and_no_new_table_brings_it_back(broker, bucket, run, duckdb, query):
    create(broker.bootstrap, "orders", APPEND | {"chronik.table.columns": "id long, item string"})
    items = ["jam", "plum cake", "rye bread", "oat milk"]
    send(broker, "orders", {f"key-{at}": {"id": at, "item": item} for at, item in enumerate(items)})
    send(broker, "orders", {"extra": {"id": 8, "gift": "jam"}})
    client.produce(broker.bootstrap, "orders", [{"value": framed(999_999, b"jam")}])
    await_table(run, "orders", rows=6)
    assert_contains(run("table erase orders --where item=jam --yes", expect="failure"), "--offsets")
    assert_contains(run("table rebuild orders", expect="failure"), "table recreate")
    [row] = duckdb.ask(Catalog.of(broker), "query", re.search(r"(?s)```sql\n(.*?)```", GUIDE.read_text())[1])
    [offsets] = row.values()
    assert_contains(run(f"table erase orders --offsets {offsets}", expect="failure"), "erases 3 rows", "--yes")
    said = run(f"table erase orders --offsets {offsets} --yes")
    assert_contains(said, "erased 3 rows", "which expire by", "Not touched")
    assert query("orders", "id") == [1, 2, 3]
    assert "'jam'" in stored(bucket, "orders")

    run("topic alter orders --set chronik.table.snapshot.retention.ms=0")
    former = recreate(run, "orders", "--columns 'id double, item string'")
    await_table(run, "orders", rows=3, lag=0)
    assert_contains(run("table erase orders --key key-3 --yes --wait"), "gone from all files")
    assert query("orders", "id") == query(former, "id") == [1, 2]
    proc.wait_until("no file has them", lambda: not re.search(r"\bjam\b|oat milk", stored(bucket, "orders")))
    assert "rye bread" in stored(bucket, "orders")
    state = await_table(run, "orders", rows=2)
    assert state["erasureGoneMs"] <= state["erasureDeadlineMs"]
    assert_contains(run("table verify orders"), "0 differences")
    run(f"table drop {former} --yes")
    recreate(run, "orders")
    await_table(run, "orders", rows=2, lag=0)


def test_a_closed_table_stores_nothing_that_is_not_declared(broker, bucket, run, query):
    run("topic create logins -c chronik.table.interval.ms=100")
    run("table declare logins --closed --columns 'name string, age long, place struct<city: string>'")
    schema = json.dumps(cases.record("Login", name="string", hunter2="string"))
    own, foreign = (Registry(broker.registry).register(subject, text) for subject, text in (
        ("logins-value", schema), ("others-value", schema.replace("Login", "Other"))))
    avro = long(3) + b"eve" + long(7) + b"hunter2"
    values = ['{"name": "ann", "password": "hunter2", "hunter2": 1, "place": {"city": "Bonn", "pin": "hunter2"}}',
              '{"name": "bob", "age": "hunter2"}', '{"name": {"password": "hunter2"}}', '{"name": "hunter2', "hunter2",
              '["hunter2"]', framed(own, avro), framed(own, avro + b"hunter2"), framed(foreign, avro)]
    client.produce(broker.bootstrap, "logins",
                   [{"key": "hunter2", "value": value, "headers": {"hunter2": "hunter2"}} for value in values])
    Catalog.of(broker).wait_current(broker.bootstrap, "logins")
    assert query("logins", "_kafka_offset") == list(range(len(values)))
    left = stored(bucket, "logins") + run("table describe logins") + run("table verify logins", expect=None)
    assert_contains(left, "'ann'", "'bob'", "'eve'", "'Bonn'")
    assert "hunter2" not in left + broker.output()


def test_a_declaration_adds_columns_and_changes_no_type(broker, run, duckdb):
    def rows():
        found = duckdb(Catalog.of(broker), "rows", "skus", ["_kafka_offset", "sku", "note", "_kafka_extra"])
        return sorted(tuple(row.values()) for row in found)

    run("topic create skus -c chronik.table.interval.ms=100")
    client.produce(broker.bootstrap, "skus", [{"value": '{"sku": 1}'}])
    assert "sku long" in run("table declare skus --dry-run")
    assert "skus" not in run("table list")
    run("table declare skus")
    send(broker, "skus", {"a": {"sku": "A-1", "note": "new"}})
    assert_contains(run("table describe skus"), "_kafka_extra", "table declare")
    run("table declare skus")
    send(broker, "skus", {"a": {"sku": 2, "note": "newer"}})
    found = rows()
    assert [row[1:3] for row in found] == [(1, None), (None, None), (2, "newer")]
    assert json.loads(found[1][3]) == {"sku": "A-1", "note": "new"}
    run("topic alter skus --set 'chronik.table.columns=sku string, note string'")
    proc.eventually(lambda: assert_contains(await_table(run, "skus")["problem"] or "", "sku", "table recreate"))
    recreate(run, "skus")
    await_table(run, "skus", rows=3, problem=None)
    assert rows()[1] == (1, "A-1", "new", None)


def test_a_deleted_key_leaves_the_files_within_the_compaction_lag(broker, bucket, run):
    config = UPSERT | BRIEF | {"cleanup.policy": "compact", "max.compaction.lag.ms": 1000,
                               "chronik.table.columns": "street string"}
    create(broker.bootstrap, "homes", config)
    send(broker, "homes", {f"tenant-{at}": {"street": f"street-{at}"} for at in range(10)})
    send(broker, "homes", {"tenant-0": None})
    await_table(run, "homes", rows=9, deleteFiles=0, snapshots=1)

    def check():
        left = stored(bucket, "homes")
        assert "street-1" in left and "street-0" not in left and "tenant-0" not in left

    proc.eventually(check)
    assert_contains(run("table erase homes --key tenant-1 --yes", expect="failure"), "produce a tombstone")


def test_an_erasure_outlasts_the_only_table_that_had_the_row(broker, run, query):
    create(broker.bootstrap, "notes", APPEND | {"chronik.table.bad.records": "skip"})
    send(broker, "notes", {"ann": "hers", "bob": "his"})
    former = recreate(run, "notes", "--columns 'text string'")
    assert_contains(run(f"table erase {former} --key ann --yes", expect="failure"), "has been replaced")
    assert_contains(run("table erase notes --key ann --yes", expect="failure"), "has skipped bad records")
    run(f"table drop {former} --yes")
    run("topic alter notes --set chronik.table.bad.records=row")
    recreate(run, "notes")
    Catalog.of(broker).wait_current(broker.bootstrap, "notes")
    assert query("notes", "_kafka_offset") == [1]


def test_a_skipped_record_is_erased_by_its_offset(broker, run, query):
    create(broker.bootstrap, "skips", APPEND | {"chronik.table.bad.records": "skip", "chronik.table.columns": "n int"})
    send(broker, "skips", {"ann": "hers", "bob": "his"})
    run("table erase skips --offsets 0:0 --yes")
    run("topic alter skips --set chronik.table.bad.records=row")
    assert "has no row" not in run("table verify skips", expect="failure")
    recreate(run, "skips")
    Catalog.of(broker).wait_current(broker.bootstrap, "skips")
    assert query("skips", "_kafka_offset") == [1]


def test_a_name_means_the_table_that_queries_find_under_it(broker, run, query):
    create(broker.bootstrap, "old.notes", APPEND)
    send(broker, "old.notes", {"ann": "hers", "bob": "his"})
    run("topic delete old.notes")
    create(broker.bootstrap, "old_notes", APPEND)
    proc.eventually(lambda: assert_contains(run("table list"), "old_notes__"))
    run("table erase old_notes --key ann --yes")
    assert query("old_notes", "_kafka_offset") == [1]


def test_expired_rows_stay_gone_and_expire_without_their_topic(broker, run):
    create(broker.bootstrap, "visits", APPEND | BRIEF | {"chronik.table.retention.ms": 3_600_000})
    send(broker, "visits", {"a": {"page": 1}}, timestamp=1000)
    await_table(run, "visits", rows=0)
    former = recreate(run, "visits")
    Catalog.of(broker).wait_current(broker.bootstrap, "visits")
    run("topic alter visits --set chronik.table.retention.ms=-1")
    await_table(run, "visits", rows=0)
    run(f"table drop {former} --yes")
    send(broker, "visits", {"a": {"page": 1}}, timestamp=2000)
    shorten = "topic alter visits --set chronik.table.retention.ms=1"
    assert_contains(run(shorten, expect="failure"), "--yes")
    run(f"{shorten} --yes")
    send(broker, "visits", {"b": {"page": 2}}, timestamp=int(time.time() * 1000) + 2000)
    run("topic delete visits")
    await_table(run, "visits", state="topic deleted", rows=0, snapshots=1)


def test_a_token_opens_only_the_catalog_and_a_name_only_its_own_table(servers):
    def status(path, bearer):
        request = urllib.request.Request(node.registry + path, headers={"Authorization": f"Bearer {bearer}"})
        try:
            return urllib.request.urlopen(request).status
        except urllib.error.HTTPError as error:
            return error.code

    node = servers.broker(AUTHORIZER | with_store(servers.directory / "bucket") | {
        "super.users": "User:ANONYMOUS", "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.login.plain.sasl.jaas.config": 'x.PlainLoginModule required user_alice="hers";',
    }, listeners={"LOGIN": "SASL_PLAINTEXT"}).with_registry().start()
    run, table = commands(node), "/iceberg/v1/namespaces/kafka/tables/export"
    run("acl add alice all topic:export")
    create(node.bootstrap, "export", APPEND)
    assert Catalog.of(node, "alice:hers").load("export")["config"]["s3.session-token"]
    form = b"client_id=alice&client_secret=hers"
    token = json.load(urllib.request.urlopen(f"{node.registry}/iceberg/v1/oauth/tokens", form))["access_token"]
    sealed = base64.urlsafe_b64decode(token.rpartition(".")[2] + "==")
    assert b"alice" not in sealed and base64.b64encode(b"alice:hers") not in sealed
    assert [status(table, token), status(table, token[:-4]), status("/subjects", token)] == [200, 401, 401]
    renewal = urllib.request.Request(f"{node.registry}/iceberg/v1/oauth/tokens", b"")
    renewal.add_header("Authorization", f"Bearer {token}")
    assert status(table, json.load(urllib.request.urlopen(renewal))["access_token"]) == 200

    run("topic delete export")
    run("topic create export")
    assert status(table, token) == 404
    run("acl add alice alter cluster")
    proc.wait_until("she may read the old table", lambda: status(table, token) == 200)

    node.stop()
    node.properties["listener.name.login.plain.sasl.jaas.config"] = 'x.PlainLoginModule required user_alice="new";'
    node.start()
    Catalog.of(node, "alice:new").load("export")
    assert status(table, token) == 401
