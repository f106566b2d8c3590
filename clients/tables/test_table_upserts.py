"""An upsert table has the rows that its records mean, or warns that it may not."""

import json
import struct

import pytest

from harness import client, proc
from harness.registry import Registry, framed, long
from tables import cases, tabling
from tables.tabling import APPEND, UPSERT, Catalog, Reader
from tiered import tiering

pytestmark = pytest.mark.chronik_only
DEBEZIUM = {"chronik.table.unwrap": "debezium"}
ABSENT = "__debezium_unavailable_value"
START_MS = 1_790_000_000_000


@pytest.fixture(scope="module")
def node(module_servers):
    properties = {"log.cleaner.backoff.ms": 100, "chronik.tables.buffer.bytes": 2 << 20}
    node = module_servers.broker(tiering.folder(module_servers) | properties).with_registry().start()
    node.duckdb = Reader(module_servers, "DuckDB")
    return node


class Table:
    def __init__(self, node, partitions=1, config=None):
        self.node, self.catalog, self.run = node, Catalog.of(node), tiering.commands(node)
        self.config = UPSERT | (config or {})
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

    def key_schema(self, name, subject=None, **fields):
        registry, subject = Registry(self.node.registry), subject or f"{self.name}-key"
        registry.ask("PUT", f"/config/{subject}", {"compatibility": "NONE"})
        return registry.register(subject, json.dumps(cases.record(name, **fields)))


def event(time, partition, op, id_=None, key_type="int32", headers=None, **row):
    key = {"schema": {"type": "struct", "fields": [{"field": "id", "type": key_type}]}, "payload": {"id": id_}}
    value = {"op": op, "after": {"id": id_, **row} if row else None, "ts_ms": START_MS + time}
    return {"key": id_ and json.dumps(key), "value": json.dumps(value), "partition": partition,
            "timestamp": START_MS + time, "headers": headers or {}}


def plain(key, number=None, partition=0):
    return {"key": key, "value": number and json.dumps({"n": number}), "partition": partition}


def test_an_untouched_value_stays(node):
    table, absent = Table(node, 2, DEBEZIUM), {"body": ABSENT, "tags": [ABSENT], "sizes": list(ABSENT.encode())}
    table.commit(*(event(id_, 1, "c", id_, body=f"text {id_}", tags=["a", "b"], sizes=[id_]) for id_ in (1, 2)))
    table.commit(event(3, 1, "u", 1, **absent | {"tags": ["c"]}), event(4, 1, "u", 1, **absent),
                 event(5, 1, "d", 2, headers={"__debezium.newkey": '{"id":3}'}),
                 event(6, 0, "c", 3, headers={"__debezium.oldkey": '{"id":2}'}, **absent))
    wanted = [(1, "text 1", ["c"], [1]), (3, "text 2", ["a", "b"], [2])]
    assert (table.rows("id", *absent), table.warnings()) == (wanted, [])
    table.run(f"topic trim {table.name} --before 2 --partition 1 --execute")
    table.run(f"table rebuild {table.name}")
    assert (table.rows("id", *absent), table.warnings()) == (wanted, [])
    table.commit(event(7, 0, "u", 4, body=ABSENT))
    assert table.rows("id", "body", "_kafka_error LIKE 'body: %'")[-1] == (4, None, True)
    assert table.warnings() == ["unavailable values"]


@pytest.mark.long
def test_untouched_values_may_exceed_the_buffer(node):
    table, wanted = Table(node, 1, DEBEZIUM), [(id_, f"{id_:03}" * 20_000) for id_ in range(1, 60)]
    table.commit(*(event(0, 0, "c", id_, body=body) for id_, body in wanted))
    table.commit(*(event(1, 0, "u", id_, body=ABSENT) for id_, _ in wanted[20:]))
    assert table.rows("id", "body") == wanted


def test_a_rebuild_warns_while_a_row_lacks_a_value(node):
    table = Table(node, config=DEBEZIUM)
    table.commit(event(1, 0, "u", 1, body=ABSENT))
    table.run(f"topic trim {table.name} --before end --execute")
    table.run(f"table rebuild {table.name}")
    assert table.warnings() == ["unavailable values"]
    table.commit(event(2, 0, "r", 1, body="long"))
    table.run(f"table rebuild {table.name}")
    assert table.warnings() == []


@pytest.mark.long
def test_an_append_table_warns_of_placeholders(node):
    table = Table(node, 1, APPEND | DEBEZIUM)
    table.commit(event(1, 0, "u", 1, body=ABSENT))
    assert table.warnings() == ["placeholders"]


def test_a_truncation_reaches_all_partitions_in_any_order(node):
    table = Table(node, 3, DEBEZIUM)
    table.commit(event(1, 0, "c", 1, n=0), event(2, 1, "c", 2, n=0), event(6, 0, "c", 6, n=0))
    table.commit(event(3, 1, "c", 3, n=0), event(5, 1, "t"), event(7, 1, "c", 7, n=0))
    table.commit(event(4, 2, "c", 4, n=0), event(8, 2, "c", 8, n=0))
    assert (table.rows("id"), table.warnings()) == ([(6,), (7,), (8,)], [])


def test_a_wider_key_in_two_partitions_is_warned_of(node):
    table = Table(node, 2, DEBEZIUM)
    table.commit(event(1, 1, "c", 1, body="old"))
    table.commit(event(1, 1, "c", 2, body="old"), event(2, 1, "d", 2, "int64"), event(2, 0, "d", 2, "int64"))
    assert (table.rows("id"), table.warnings()) == ([(1,)], []), "two deletions have the same effect in either order"
    table.commit(event(3, 1, "u", 1, "int64", body="new"), event(4, 0, "u", 1, "int64", body="newest"))
    assert table.warnings() == ["key partitions"]


def test_a_wider_key_finds_its_row_in_another_partition(node):
    table = Table(node, 2, DEBEZIUM)
    table.commit(*(event(id_, 1, "c", id_, body="old") for id_ in (1, 2, 3)),
                 event(4, 0, "u", 1, "int64", body=ABSENT), event(5, 0, "d", 2, "int64"))
    table.commit(event(6, 0, "u", 3, "int64", body="new"))
    assert (table.rows("id", "body"), table.warnings()) == ([(1, "old"), (3, "new")], [])
    table.commit(event(3, 1, "u", 2, body="late"))
    assert table.warnings() == ["key order"]
    table.run(f"table rebuild {table.name} --yes")
    assert (table.rows("id", "body"), table.warnings()) == ([(1, "old"), (3, "new")], [])


def test_keys_are_compared_by_their_types_and_values(node):
    table = Table(node)
    first, second = table.key_schema("User", a="int", b="int"), table.key_schema("User", b="long", a="int")
    others = [table.key_schema("User", "others", a=kind) for kind in ("int", "long")]
    table.commit(plain(framed(first, long(1) + long(2)), 1), plain(framed(second, long(2) + long(1)), 2),
                 plain('{"a": 1.50, "b": 2}', 3), plain('{"b":2,"a":1.5}', 4), plain(struct.pack(">q", 7), 5),
                 *(plain(framed(other, long(1)), 6) for other in others))
    assert (table.rows("n"), table.warnings()) == ([(2,), (4,), (5,), (6,), (6,)], [])
    table.commit(plain(framed(table.key_schema("Order", a="int", b="int"), long(1) + long(2))))
    assert (table.rows("n")[0], table.warnings()) == ((2,), ["key fields"])


def test_added_partitions_are_refused_or_warned_of(node):
    table = Table(node)
    table.commit(plain("a", 1))
    assert "upsert table" in table.run(f"topic alter {table.name} --partitions 2", expect=1)
    table.switch_off()
    table.run(f"topic alter {table.name} --partitions 2")
    table.commit(plain("a", partition=1))
    assert table.warnings() == ["added partitions", "key partitions"]
    table.run(f"table rebuild {table.name}")
    assert table.warnings() == ["added partitions", "key partitions"]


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
