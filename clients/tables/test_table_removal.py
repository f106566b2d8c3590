"""What leaves a table stays gone, and nothing else goes: erasure, deadlines, retention, rebuilds and deleted topics."""

import base64
import json
import re
import sys
import time
import urllib.error
import urllib.request

import pytest

from harness import client, install, proc
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER
from product.test_table_tools import await_table, commands, with_store
from tables.tabling import APPEND, UPSERT, Catalog, Reader, create

pytestmark = pytest.mark.chronik_only
BRIEF = {"chronik.table.snapshot.retention.ms": 0}
# Prints every file of a folder as it is, and again as it is decoded.
DUMP = """
import pathlib, sys, pyarrow.parquet
from pyiceberg.avro.file import AvroFile
from pyiceberg.io.pyarrow import PyArrowFileIO
for path in pathlib.Path(sys.argv[1]).rglob("*.*"):
    print(path.read_bytes())
    if path.suffix == ".parquet":
        print(pyarrow.parquet.ParquetFile(path).read().to_pylist())
    if path.suffix == ".avro":
        with AvroFile(PyArrowFileIO().new_input(str(path))) as entries:
            print([[dict(part) if hasattr(part, "items") else part for part in getattr(field, "_data", [field])]
                   for entry in entries for field in entry._data])
"""


@pytest.fixture(scope="module")
def bucket(module_servers):
    return module_servers.directory / "bucket"


@pytest.fixture(scope="module")
def broker(module_servers, bucket):
    return module_servers.broker(with_store(bucket)).with_registry().start()


@pytest.fixture(scope="module")
def query(module_servers, broker):
    reader = Reader(module_servers, "DuckDB")
    return lambda topic, column: sorted(row[column] for row in reader(Catalog.of(broker), "rows", topic))


@pytest.fixture
def run(broker):
    return commands(broker)


def send(broker, topic, values, **more):
    records = [{"key": key, "value": value and json.dumps(value), **more} for key, value in values.items()]
    client.produce(broker.bootstrap, topic, records)
    Catalog.of(broker).wait_current(broker.bootstrap, topic)


def advice(said):
    return re.search("`chronik ([^`]*)`", said)[1]


def stored(bucket, topic):
    [folder] = bucket.glob(f"**/tables/{topic}-*")
    env = {"PYTHONPATH": install.table_readers()}
    # A sweep may delete a file between the listing and the read.
    return proc.eventually(lambda: proc.run([sys.executable, "-c", DUMP, folder], env=env))


def test_no_object_has_an_erased_value_and_no_rebuild_brings_it_back(broker, bucket, run, query):
    create(broker.bootstrap, "people", APPEND)
    names = ["ada@example", "bob@example", "cyd@example", "zoe@example"]
    send(broker, "people", {f"key-{name}": {"id": at, "to": [{"mail": name}]} for at, name in enumerate(names)})
    send(broker, "people", {"odd": {"id": 9, "to": "ada@example"}})
    assert_contains(run("table erase people --where to.male=q --yes", expect="failure"), "no column to.male")
    assert_contains(run("table erase people --where id=q --yes", expect="failure"), "has the type long")
    assert_contains(run("table erase people --where id=0", expect="failure"), "erases 1 row", "--yes")
    assert_contains(run("table erase people --where id=0 --key key-bob@example --yes"), "erased 0 rows")
    said = run("table erase people --where to.mail=ada@example --yes")
    assert_contains(said, "erased 1 row", "which go by", "1 other row")
    assert "Erased from" not in said
    assert_contains(run(f"{advice(said)} --yes"), "erased 1 row", "Erased from the table", "Not touched")
    assert query("people", "id") == [1, 2, 3]
    assert "ada@example" in stored(bucket, "people")

    run("topic alter people --set chronik.table.snapshot.retention.ms=0")
    assert_contains(run("table erase people --key key-zoe@example --yes --wait"), "gone from all files")
    left = stored(bucket, "people")
    assert [name for name in names if name in left] == names[1:3]
    state = await_table(run, "people", rows=2)
    assert state["erasureGoneMs"] <= state["erasureDeadlineMs"]
    assert_contains(run("table rebuild people"), "2 rows, 0 of them")
    assert_contains(run("table verify people"), "0 differences")


def test_an_erasure_finds_an_identity_wherever_a_table_keeps_it_and_nobody_else(broker, run, query):
    ann, bob = {"id": 7, "mail": "ann"}, {"id": 17, "mail": "bob7"}
    create(broker.bootstrap, "guests", APPEND | {"chronik.table.unwrap": "debezium"})
    send(broker, "guests", {"a": {"op": "c", "after": bob, "ts_ms": 7}, "b": {"op": "d", "before": ann}, "c": ann})
    run("topic delete guests --execute")
    create(broker.bootstrap, "guests", APPEND)
    send(broker, "guests", {"a": bob, "b": [ann], "c": json.dumps(ann), "d": {"id": "7"}, "e": {"id": "A7"}})
    assert "raw values" in Catalog.of(broker).warnings("guests")
    run("topic alter guests --set chronik.table=off")
    await_table(run, "guests", state="off")
    client.produce(broker.bootstrap, "guests", [{"value": json.dumps(ann)}])
    assert_contains(run("table erase guests --where id=7 --yes", expect="failure"),
                    "guests: erased 3 rows", ": erased 2 rows", "switch it on")
    run("topic alter guests --set chronik.table=append")
    for value in ["7", "A7"]:
        assert_contains(run(f"table erase guests --where id={value} --yes"), "guests: erased 1 row", "Erased from")
    assert query("guests", "id") == [17]


def test_an_erasure_does_not_guess_at_json_in_a_string(broker, run):
    create(broker.bootstrap, "notes", APPEND)
    send(broker, "notes", {"a": {"to": json.dumps([{"first": "ann", "last": "x"}, {"first": "bob", "last": "y"}])}})
    assert_contains(run("table erase notes --where to.first=ann --where to.last=y --yes", expect="failure"),
                    "could match different items")
    assert_contains(run("table erase notes --where to=ann --yes"), "erased 0 rows", "offset 0 of partition 0")


def test_a_rebuild_keeps_the_columns_and_asks_about_each_difference(broker, run, query):
    create(broker.bootstrap, "skus", APPEND)
    send(broker, "skus", {"a": {"sku": "A-1", "user_id": "ann", "pin": 1},
                          "b": {"user.id": "u-17", "sku": 4711, "user_id": "bob"}})
    run("table rebuild skus")
    assert_contains(run("table rebuild skus --retype sku", expect="failure"),
                    "sku becomes long", "values of sku that turn null: at least 1", "--yes")
    assert_contains(run("table rebuild skus --retype sku=text", expect="failure"), "text is not one of")
    run("topic alter skus --set chronik.table.exclude=pin")
    assert_contains(run("table rebuild skus --dry-run"), "column pin goes")
    assert_contains(run("table rebuild skus --yes"), "column pin goes")
    assert (query("skus", "sku"), query("skus", "user_id")) == (["4711", "A-1"], ["ann", "bob"])


def test_a_deleted_key_leaves_the_files_within_the_compaction_lag(broker, bucket, run):
    config = UPSERT | BRIEF | {"cleanup.policy": "compact", "max.compaction.lag.ms": 1000}
    create(broker.bootstrap, "homes", config)
    send(broker, "homes", {f"tenant-{at}": {"street": f"street-{at}"} for at in range(10)})
    send(broker, "homes", {"tenant-0": None})
    await_table(run, "homes", rows=9, deleteFiles=0, snapshots=1)

    def check():
        left = stored(bucket, "homes")
        assert "street-1" in left and "street-0" not in left and "tenant-0" not in left

    proc.eventually(check)
    assert_contains(run("table erase homes --key tenant-1 --yes", expect="failure"), "produce a tombstone")


@pytest.mark.parametrize("mode", [APPEND, UPSERT], ids=["append", "upsert"])
def test_a_rebuild_changes_a_type_and_keeps_what_the_topic_has_lost(broker, run, query, mode):
    topic = client.create_topic(broker.bootstrap, "codes", config=mode)
    send(broker, topic, {"a": {"code": 1}, "b": {"code": 2}})
    send(broker, topic, {"c": {"code": "C3"}})
    send(broker, topic, {"b": {"code": "B2"}})
    run(f"topic trim {topic} --before 3 --partition 0 --execute")
    assert_contains(run("doctor", expect=None), f"{topic}: queries may differ", "table rebuild")
    run(f"{advice(run(f'table verify {topic}', expect='failure'))} --yes")
    send(broker, topic, {"d": {"code": "D4"}})
    assert query(topic, "code") == ["1", *(["2"] if mode is APPEND else []), "B2", "C3", "D4"]
    await_table(run, topic, warnings=[])
    assert_contains(run(f"table verify {topic}"), "not shown to be right", "not checked")


def test_expired_rows_stay_gone_and_expire_without_their_topic(broker, run):
    create(broker.bootstrap, "visits", APPEND | BRIEF | {"chronik.table.retention.ms": 3_600_000})
    send(broker, "visits", {"a": {"page": 1}}, timestamp=1000)
    await_table(run, "visits", rows=0)
    run("topic alter visits --set chronik.table.retention.ms=-1")
    assert_contains(run("table rebuild visits"), "0 rows")
    run("topic alter visits --set chronik.table.retention.ms=1")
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
