"""A property test whose judge is a plain model of a database, and not the records that it sends.

Each history is a random series of rows, DDL, key types, partitioners, compactions, trims, pauses of the table, rebuilds
and erasures. After each step that lets the table catch up:

1. A rebuild that asks nothing has changed no answer.
2. An erasure, with all that it advises, has removed the person and nobody else, or has failed.
3. An upsert table has the database's rows, or it warns and `verify` does not call it right.
"""

import itertools
import json
import random
import re
import zlib

import pytest
from confluent_kafka import Producer

from harness import client, proc
from product.test_table_tools import await_table, commands, with_store
from tables.tabling import APPEND, UPSERT, Catalog, Reader

pytestmark = pytest.mark.chronik_only
STEPS = 14
PARTITIONS = 2
TYPES = {"int32": lambda rng: rng.randrange(2000), "double": lambda rng: rng.randrange(2000) + 0.25,
         "string": lambda rng: f"text-{rng.randrange(2000)}"}
COMPACT = {"cleanup.policy": "compact", "segment.ms": 1, "min.cleanable.dirty.ratio": 0, "delete.retention.ms": 1}


@pytest.fixture(scope="module")
def node(module_servers):
    properties = with_store(module_servers.directory / "bucket") | {"log.cleaner.backoff.ms": 20}
    node = module_servers.broker(properties).with_registry().start()
    node.duckdb = Reader(module_servers, "DuckDB")
    node.producer = Producer({"bootstrap.servers": node.bootstrap})
    return node


def struct(name, fields):
    return {"type": "struct", "name": name, "optional": True, "fields": [
        {"field": field, "optional": True} | (kind if isinstance(kind, dict) else {"type": kind})
        for field, kind in fields.items()]}


def meaning(value):
    """A column keeps its type, and one of strings holds a number as JSON. No string of the model looks like that."""
    return json.loads(value) if isinstance(value, str) and value[:1].isdigit() else value


class Database:
    """One table, and the events that Debezium would send for it. A statement of DDL shows in the next event."""

    def __init__(self, rng, send):
        self.rng, self.send, self.rows, self.ids = rng, send, {}, itertools.count(1)
        self.columns = {"id": "int32", "price": "int32", "name": "string"}
        self.names = (f"c{number}" for number in itertools.count())
        self.key_type, self.salt = "int32", b""

    def emit(self, op, id_, before=None):
        row = struct("Value", self.columns)
        key = json.dumps({"schema": struct("Key", {"id": self.key_type}), "payload": {"id": id_}})
        event = {"schema": struct("Envelope", {"before": row, "after": row, "op": "string", "lsn": "int64"}),
                 "payload": {"before": before, "after": self.rows.get(id_), "op": op, "lsn": self.rng.getrandbits(40)}}
        self.send(id_, key, json.dumps(event), zlib.crc32(key.encode() + self.salt) % 7 % PARTITIONS)

    def write(self, op, id_):
        self.rows[id_] = {name: TYPES[kind](self.rng) for name, kind in self.columns.items()} | {"id": id_}
        self.emit(op, id_)

    def insert(self):
        for id_ in itertools.islice(self.ids, self.rng.randrange(1, 9)):
            self.write("c", id_)

    def change(self):
        self.insert()
        id_ = self.rng.choice(list(self.rows))
        if self.rng.random() < 0.5:
            self.write("u", id_)
        else:
            self.emit("d", id_, self.rows.pop(id_))

    def snapshot(self):
        for id_ in self.rows:
            self.emit("r", id_)

    def alter(self):
        """Adds and fills a column, or else drops one, renames one, or does both."""
        others = list(self.columns)[1:]
        if len(others) < 2 or self.rng.random() < 0.4:
            self.columns[next(self.names)] = self.rng.choice(list(TYPES))
            for id_ in self.rows:
                self.write("u", id_)
        else:
            old, other = self.rng.sample(others, 2)
            # No event can tell that a column has taken the name of a neighbour of its own type.
            is_visible = self.columns[old] != self.columns[other]
            new = self.rng.choice([None, next(self.names), *[other] * is_visible])
            self.columns, *rows = ({new if name == old else name: value for name, value in one.items()
                                    if name != (new or old)} for one in [self.columns, *self.rows.values()])
            self.rows = dict(zip(self.rows, rows))
        self.insert()

    def rekey(self):
        self.key_type = self.rng.choice(["int16", "int32", "int64"])

    def repartition(self):
        self.salt = self.rng.randbytes(1)


class History:
    def __init__(self, node, rng, mode):
        self.node, self.rng, self.run, self.catalog = node, rng, commands(node), Catalog.of(node)
        config = mode | {"chronik.table.unwrap": "debezium"}
        self.topic = client.create_topic(node.bootstrap, "model", PARTITIONS, config=config)
        self.mode, self.is_on, self.is_compacted = mode["chronik.table"], True, False
        self.database, self.owners, self.erased = Database(rng, self.send), {}, set()

    def send(self, id_, key, value, partition):
        def delivered(error, message):
            assert not error
            self.owners[partition, message.offset()] = id_

        self.node.producer.produce(self.topic, value, key, partition, delivered)

    def rows(self):
        self.node.producer.flush()
        if self.is_on:
            self.catalog.wait_current(self.node.bootstrap, self.topic)
        return {(row["_kafka_partition"], row["_kafka_offset"]):
                {name: value for name, value in row.items() if not name.startswith("_kafka_") and value is not None}
                for row in self.node.duckdb(self.catalog, "rows", self.topic)}

    def attempt(self, line):
        """Returns what a command prints, or None if it fails."""
        try:
            return self.run(line)
        except proc.Failed:
            return None

    def switch(self):
        self.is_on = not self.is_on
        self.run(f"topic alter {self.topic} --set chronik.table={self.mode if self.is_on else 'off'}")
        await_table(self.run, self.topic, state="active" if self.is_on else "off")

    def compact(self):
        self.is_compacted = True
        settings = "".join(f" --set {key}={value}" for key, value in COMPACT.items())
        self.attempt(f"topic alter {self.topic}{settings} --yes") or self.run(f"topic alter {self.topic}{settings}")

    def trim(self):
        if not self.is_compacted:
            self.run(f"topic trim {self.topic} --before -{self.rng.randrange(1, 9)} --execute")

    def rebuild(self):
        before = self.rows()
        self.attempt(f"table rebuild {self.topic}")
        assert self.rows() == before, "1: a rebuild has changed answers without asking"

    def erase(self):
        before, person = self.rows(), self.rng.choice(sorted(self.owners.values()))
        hers = {place for place, owner in self.owners.items() if owner == person}
        line = f"table erase {self.topic} --where id={person} --yes"
        if said := self.attempt(line):
            for option in re.findall(r"; (--[\w-]+)", said):
                self.run(f"{line} {option}")
            self.erased |= hers
        assert before.keys() - self.rows().keys() <= hers, "2: an erasure has removed somebody else"

    def check(self):
        rows = self.rows()
        assert not self.erased & rows.keys(), "2: an erased person is in the table"
        found = sorted(({name: meaning(row.get(name)) for name in self.database.columns} for row in rows.values()),
                       key=lambda row: row["id"] or 0)
        if self.mode == "upsert" and self.is_on and found != list(self.database.rows.values()):
            is_told = self.catalog.warnings(self.topic) or await_table(self.run, self.topic)["missedOffsets"]
            assert is_told, f"3: no warning of {found}, where the database has {self.database.rows}"
            assert " 0 differences" not in self.run(f"table verify {self.topic}", expect=None), "3: verify is content"


@pytest.mark.parametrize("number", [0, *(pytest.param(number, marks=pytest.mark.long) for number in range(1, 30))])
@pytest.mark.parametrize("mode", [APPEND, UPSERT], ids=["append", "upsert"])
def test_a_table_is_its_database_or_says_that_it_is_not(node, rng, mode, number):
    rng = random.Random(f"{rng.random()} {number}")
    history = History(node, rng, mode)
    database = history.database
    weights = {database.change: 5, database.alter: 3, database.snapshot: 1, database.rekey: 1, database.repartition: 1,
               history.switch: 1, history.compact: 1, history.trim: 1, history.rebuild: 3,
               history.erase: 3 * (mode is APPEND)}
    for step in [database.insert, *rng.choices(list(weights), list(weights.values()), k=STEPS)]:
        print(step.__name__, database.columns)
        step()
        history.check()
    if not history.is_on:
        history.switch()
        history.check()
