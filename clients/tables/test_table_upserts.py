"""An upsert table has the rows that its records mean, or warns that it may not."""

import json

import pytest

from harness import client, proc
from harness.registry import Registry, framed, long
from tables import cases, tabling
from tables.tabling import UPSERT, Catalog, Reader
from tiered import tiering

pytestmark = pytest.mark.chronik_only


@pytest.fixture(scope="module")
def node(module_servers):
    properties = {"log.cleaner.backoff.ms": 100}
    node = module_servers.broker(tiering.folder(module_servers) | properties).with_registry().start()
    node.duckdb = Reader(module_servers, "DuckDB")
    return node


class Table:
    def __init__(self, node, partitions=1, config=None):
        self.node, self.catalog, self.run = node, Catalog.of(node), tiering.commands(node)
        self.config = UPSERT | {"chronik.table.columns": "n long"} | (config or {})
        self.name = client.create_topic(node.bootstrap, "rows", partitions, config=self.config)

    def switch_off(self):
        tabling.alter(self.node.bootstrap, self.name, {"chronik.table": "off"})

    def commit(self, *records):
        """The table finds all of `records` in one round."""
        self.switch_off()
        client.produce(self.node.bootstrap, self.name, records)
        tabling.alter(self.node.bootstrap, self.name, self.config)
        self.catalog.wait_current(self.node.bootstrap, self.name)

    def rows(self, *columns):
        return sorted(tuple(row.values()) for row in self.node.duckdb(self.catalog, "rows", self.name, columns))

    def warnings(self):
        return list(self.catalog.warnings(self.name))

    def key_schema(self, name, **fields):
        registry, subject = Registry(self.node.registry), f"{self.name}-key"
        registry.ask("PUT", f"/config/{subject}", {"compatibility": "NONE"})
        return registry.register(subject, json.dumps(cases.record(name, **fields)))


def plain(key, number=None, partition=0):
    return {"key": key, "value": number and json.dumps({"n": number}), "partition": partition}


def test_keys_are_compared_as_bytes_even_if_they_are_decoded(node):
    table = Table(node, config={"chronik.table.key": "schema"})
    narrow, wide = (framed(table.key_schema("User", id=kind), long(7)) for kind in ("int", "long"))
    table.commit(plain(narrow, 1), plain(wide, 2))
    table.commit(plain(narrow, 3))
    assert table.rows("n", "_kafka_decoded_key.id") == [(2, 7), (3, 7)]
    table.commit(plain(wide))
    table.commit(plain("text", 4))
    assert table.warnings() == ["values"]
    table.commit(plain("text"))
    assert table.rows("n") == [(3,)]


def test_an_id_that_two_contexts_give_to_different_schemas_is_not_guessed(node):
    table, registry = Table(node), Registry(node.registry)
    schemas = [json.dumps(cases.record("R", **{field: "long"})) for field in ("n", "age")]
    [number] = {registry.register(f":.{client.unique('site')}:{table.name}-value", schema) for schema in schemas}
    table.commit({"key": "a", "value": framed(number, long(7))})
    assert table.rows("n", "contains(_kafka_error, 'different schemas')") == [(None, True)]


def test_another_context_counts_only_by_an_alias(node):
    table, registry = Table(node), Registry(node.registry)
    subject = f":.{client.unique('site')}:{table.name}-value"
    value = framed(registry.register(subject, json.dumps(cases.record("R", n="long"))), long(7))
    table.commit({"key": "a", "value": value})
    registry.ask("PUT", f"/config/{table.name}-value", {"alias": subject})
    table.commit({"key": "b", "value": value})
    assert table.rows("_kafka_offset", "n") == [(0, None), (1, 7)]


def test_connects_json_without_a_payload_is_bad(node):
    table = Table(node)
    table.commit(*({"key": "a", "value": json.dumps({"schema": {"type": "struct"}, "payload": payload})}
                   for payload in ({"n": 1}, None)))
    assert table.rows("n", "_kafka_error IS NOT NULL") == [(None, True)]


@pytest.mark.parametrize("has_rows", [True, False])
def test_added_partitions_are_refused_or_warned_of(node, has_rows):
    table = Table(node)
    table.commit(plain("a", 1 if has_rows else None))
    assert "upsert table" in table.run(f"topic alter {table.name} --partitions 2", expect=1)
    table.switch_off()
    table.run(f"topic alter {table.name} --partitions 2")
    table.commit(plain("a", partition=1))
    assert table.warnings() == ["added partitions"]


@pytest.mark.long
@pytest.mark.parametrize("policy", ["compact", "delete"])
def test_a_missed_tombstone_is_warned_of(node, policy):
    def is_removed():
        client.produce(node.bootstrap, table.name, [plain("b", 1)])
        return all(message.key() != b"a" for message in client.read_messages(node.bootstrap, table.name))

    table = Table(node, 1, {"cleanup.policy": policy, "delete.retention.ms": 0, "segment.ms": 100,
                            "min.cleanable.dirty.ratio": 0})
    table.commit(plain("a", 1))
    table.switch_off()
    client.produce(node.bootstrap, table.name, [plain("a")])
    if policy == "delete":
        table.run(f"topic trim {table.name} --before end --execute")
    proc.wait_until("the tombstone is removed", is_removed)
    table.commit()
    assert table.warnings() == ["missed records"]


@pytest.mark.long
@pytest.mark.parametrize("is_trimmed", [False, True])
def test_a_failback_takes_back_what_was_given_up(servers, node, is_trimmed):
    def wait_copied(site, end):
        proc.wait_until("the mirror has caught up", lambda: client.partitions_of(site.bootstrap, table.name)
                        and tiering.offset(site.bootstrap, table.name, tiering.LATEST) == end)

    table, other, name = Table(node), servers.broker(), client.unique("back")
    other.cluster_id = other.properties["cluster.id"] = "b3RoZXItY2x1c3Rlci0wMQ"
    there = tiering.commands(other.start())
    table.commit(plain("a", 1), plain("b", 2), plain(None, 3))
    there(f"mirror create away --source {node.bootstrap}")
    there(f"mirror start away --topic {table.name}")
    wait_copied(other, 3)
    there("mirror stop away --yes")
    table.commit(plain("a", 4), plain("b"), plain("c", 5))
    if is_trimmed:
        table.run(f"topic trim {table.name} --before 1 --execute")
    client.produce(other.bootstrap, table.name, [plain("d", 6)] * 4)
    table.run(f"mirror create {name} --source {other.bootstrap}")
    table.run(f"mirror start {name} --topic {table.name} --failback --yes")
    wait_copied(node, 7)
    table.catalog.wait_current(node.bootstrap, table.name)
    assert table.rows("_kafka_offset") == [(0,), (1,), (2,), (6,)][is_trimmed:]
    assert table.warnings() == ["lost records"] * is_trimmed
    table.run(f"mirror stop {name} --yes")
