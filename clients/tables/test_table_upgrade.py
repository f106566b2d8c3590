"""A table of 1.0.0 goes on with its columns, or stops and stays readable. A field that was excluded never appears.

`1.0.0.tar.xz` has the directory and the bucket of a node of that release. `UPDATE_EXPECT=1 CHRONIK_BASELINE=BINARY`
records it again.
"""

import json
import os
import pathlib
import shutil
import tarfile

import pytest

from harness import client, proc
from harness.asserts import assert_contains
from migration.test_releases import LASTING
from product.test_table_tools import await_table, commands, recreate, with_store
from tables.tabling import APPEND, UPSERT, Catalog, Reader, create, stored

pytestmark = pytest.mark.chronik_only
ARCHIVE = pathlib.Path(__file__).with_name("1.0.0.tar.xz")
SECRET = "hunter2"
# The settings of each topic, and the key and the value of its record.
TOPICS = {
    "plain": (APPEND, "a", {"item": "tea", "price": 20}),
    "events": (UPSERT | {"chronik.table.unwrap": "debezium"}, "a", {"op": "c", "after": {"item": "tea"}}),
    "logins": (APPEND | {"chronik.table.exclude": "password"}, "a", {"item": "tea", "password": SECRET}),
    "decoded": (UPSERT, '{"b": 2, "a": 1.50}', {"item": "tea"}),
}


def write(node, topic):
    _, key, value = TOPICS[topic]
    client.produce(node.bootstrap, topic, [{"key": key, "value": json.dumps(value)}])


def record(servers, node):
    node.binary = os.environ["CHRONIK_BASELINE"]
    node.start()
    for topic, (config, _, _) in TOPICS.items():
        create(node.bootstrap, topic, config)
        write(node, topic)
        Catalog.of(node).wait_current(node.bootstrap, topic)
    node.stop()
    node.binary = None
    with tarfile.open(ARCHIVE, "w:xz", format=tarfile.GNU_FORMAT) as archive:
        for name in ("bucket", "node-1/data"):
            archive.add(servers.directory / name, name)


def test_tables_go_on_or_stop(servers):
    def values(table, *columns):
        return [tuple(row.values()) for row in duckdb(catalog, "rows", table, columns)]

    def assert_stopped(topic):
        proc.eventually(lambda: assert_contains(" ".join(await_table(run, topic, lag=1)["warnings"]), "table recreate"))
        assert values(topic, "item", "_kafka_offset") == [("tea", 0)]

    node = servers.broker(LASTING | with_store(bucket := servers.directory / "bucket")).with_registry()
    if os.environ.get("UPDATE_EXPECT") and os.environ.get("CHRONIK_BASELINE"):
        record(servers, node)
    shutil.unpack_archive(ARCHIVE, servers.directory)
    run, catalog, duckdb = commands(node.start()), Catalog.of(node), Reader(servers, "DuckDB")
    client.produce(node.bootstrap, "plain", [{"value": '{"item": "jam", "price": 3, "note": "new"}'}])
    catalog.wait_current(node.bootstrap, "plain")
    assert sorted(values("plain", "item", "price", "_kafka_extra")) == [("jam", 3, '{"note":"new"}'), ("tea", 20, None)]
    write(node, "decoded")
    catalog.wait_current(node.bootstrap, "decoded")
    assert values("decoded", "item", "_kafka_offset") == [("tea", 1)]
    for topic in ("events", "logins"):
        write(node, topic)
        assert_stopped(topic)

    assert_contains(run("topic alter plain --set chronik.table.exclude=item", expect="failure"), "closed")
    run("topic alter logins --set retention.ms=-1")
    assert_contains(run("topic alter logins --unset chronik.table.exclude --yes", expect="failure"), "--closed")
    node.restart()
    assert_stopped("logins")
    assert_contains(run("table recreate logins --yes", expect="failure"), "--closed")
    former = recreate(run, "logins", "--columns 'item string' --closed")
    await_table(run, "logins", rows=2, warnings=[])
    assert (values("logins", "item"), values(former, "item")) == ([("tea",)] * 2, [("tea",)])
    run("topic alter logins --unset chronik.table.exclude --yes")
    assert SECRET not in stored(bucket, "logins")

    run("config set chronik.topic.undelete.ms=3600000")
    run("topic delete events")
    run("topic undelete events")
