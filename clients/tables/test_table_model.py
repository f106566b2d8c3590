"""A row is what its record says under its own schema. Only the topic's subjects, or a declaration, change the columns.

Each history is a random series of schemas in three formats, their changes, records of other subjects, plain JSON,
kills, pauses, declarations, erasures and new tables. The model decides which columns the table has and which versions
it can follow, and `rows.py` decodes each record with its format's own library. DuckDB is asked after each step. At the
end PyIceberg is asked too, and from the tenth history on all six readers.
"""

import functools
import itertools
import json
import random
import re
import time

import pytest

from harness.options import options, sized
from harness.registry import framed
from product.test_table_tools import await_table, commands, recreate, with_store
from tables import cases, rows
from tables.tabling import APPEND, LACKS_NULL, READERS, UPSERT, Reader

pytestmark = pytest.mark.chronik_only
STEPS = sized(6, 12)
# A type is one of these, a list of one type, or a dict of fields.
VALUES = {"int": cases.INTS, "long": [-1 << 63, -5, 0, 1 << 40], "float": [-2.5, 0.0, 1024.125],
          "double": [-1e300, 0.1, 19.99], "string": cases.TEXTS, "boolean": [True, False]}
WIDER = {"int": "long", "float": "double"}
JSON_TYPES = {"int": "integer", "long": "integer", "float": "number", "double": "number"}
# So few that they meet.
NAMES = ["cents", "age", "name", "tags", "place", "paid", "rate", "code"]
KEYS = [b"tea", b"jam", b"\0\0\0\0\1\2", b'{"id": 1}', b'{"id":1}', *(b"key %d" % number for number in range(20))]


@pytest.fixture(scope="module")
def node(module_servers):
    node = module_servers.broker(with_store(module_servers.directory / "bucket")).with_registry().start()
    node.readers = functools.cache(lambda name: Reader(module_servers, name))
    return node


def draw_type(rng, is_top=True):
    if is_top and rng.random() < 0.2:
        return {name: draw_type(rng, False) for name in rng.sample(NAMES, 2)}
    kind = rng.choice(list(VALUES))
    return [kind] if rng.random() < 0.15 else kind


def draw_value(rng, kind):
    if isinstance(kind, dict):
        return {name: None if rng.random() < 0.15 else draw_value(rng, one) for name, one in kind.items()}
    if isinstance(kind, list):
        return [draw_value(rng, kind[0]) for _ in range(rng.randrange(3))]
    return rng.choice(VALUES[kind])


def widened(kind):
    if isinstance(kind, dict):
        return {name: widened(one) for name, one in kind.items()}
    return [widened(kind[0])] if isinstance(kind, list) else WIDER.get(kind, kind)


def evolved(rng, fields):
    """Adds or retypes a field, or drops, renames or widens one, at the top or in a struct."""
    fields, name, other = dict(fields), rng.choice(list(fields)), rng.choice(NAMES)
    match rng.choice(["add", "add", "drop", "rename", "widen", "widen"]):
        case _ if isinstance(fields[name], dict) and rng.random() < 0.7:
            fields[name] = widened(fields[name]) | {other: draw_type(rng, False)}
        case "drop" if len(fields) > 1:
            del fields[name]
        case "rename":
            fields[other] = fields.pop(name)
        case "widen":
            fields[name] = widened(fields[name])
        case _:
            fields[other] = draw_type(rng)
    return fields


class Unfit(Exception):
    pass


def followed(column, field, declared, is_top=False):
    """Returns the type of a column after a field of a subject, or raises `Unfit`."""
    if column is None:
        return field
    if isinstance(column, dict) and isinstance(field, dict):
        return column | {name: followed(column.get(name), one, (declared or {}).get(name))
                         for name, one in field.items() if name in column or is_top or not declared}
    if isinstance(column, list) and isinstance(field, list):
        return [followed(column[0], field[0], declared)]
    if isinstance(column, str) and isinstance(field, str):
        if column in (field, WIDER.get(field)) or (column == "double" and field in ("int", "long")):
            return column
        if WIDER.get(column) == field and not declared:
            return field
    raise Unfit


def with_extra(row, columns):
    """Moves the fields that a declared struct lacks to `_kafka_extra`."""
    extra = {f"{name}.{field}": row[name].pop(field) for name, kind in columns.items()
             if isinstance(kind, dict) and row.get(name) for field in list(row[name]) if field not in kind}
    extra = {path: value for path, value in extra.items() if value is not None}
    return row | {"_kafka_extra": json.dumps(extra)} if extra else row


def declaration(kind, separator=" "):
    if isinstance(kind, dict):
        fields = ", ".join(f"{name}{separator}{declaration(one, ': ')}" for name, one in kind.items())
        return fields if separator == " " else f"struct<{fields}>"
    return f"list<{declaration(kind[0], ': ')}>" if isinstance(kind, list) else kind


def from_iceberg(kind):
    if isinstance(kind, str):
        return kind
    if kind["type"] == "list":
        return [from_iceberg(kind["element"])]
    return {one["name"]: from_iceberg(one["type"]) for one in kind["fields"] if not one["name"].startswith("_kafka_")}


def avro_schema(kind, name):
    if isinstance(kind, dict):
        return cases.record(name, **{field: ["null", avro_schema(one, f"{name}_{field}")]
                                     for field, one in kind.items()})
    return cases.array(kind[0]) if isinstance(kind, list) else kind


def json_schema(kind):
    if isinstance(kind, dict):
        return {"type": "object", "properties": {name: json_schema(one) for name, one in kind.items()}}
    if isinstance(kind, list):
        return {"type": "array", "items": json_schema(kind[0])}
    return {"type": JSON_TYPES.get(kind, kind)}


def message(fields, name):
    """Fields are numbered by their places, so the numbers of one version are reused by the next."""
    def spelled(field, kind):
        if isinstance(kind, dict):
            return f"{message(kind, field.title())} {field.title()}"
        if isinstance(kind, list):
            return f"repeated {spelled(field, kind[0])}"
        return {"int": "int32", "long": "int64", "boolean": "bool"}.get(kind, kind)

    lines = (f"{spelled(field, kind)} {field} = {number};" for number, (field, kind) in enumerate(fields.items(), 1))
    return f"message {name} {{ {' '.join(lines)} }}"


class History:
    def __init__(self, node, rng, mode):
        self.node, self.rng, self.run, self.mode = node, rng, commands(node), mode["chronik.table"]
        self.topic = cases.Topic(node, None, rng, "model", mode)
        self.fields = {name: draw_type(rng) for name in rng.sample(NAMES, 3)}
        self.columns, self.declared, self.versions, self.bad, self.erased = {}, {}, [], set(), set()
        # The columns that each record of plain JSON has met.
        self.plain, self.numbers = {}, itertools.count()

    def register(self, fields, name, subject=None):
        """Returns the id, the types of the fields, and a function that draws a value."""
        match self.rng.choice(["AVRO", "AVRO", "PROTOBUF", "JSON"]):
            case "AVRO":
                encode = cases.avro_encoder(self.topic, avro_schema(fields, name), subject)
            case "PROTOBUF":
                encode = cases.protobuf_encoder(self.topic, f'syntax = "proto3"; {message(fields, name)}', subject)
            case "JSON":
                fields = widened(fields)
                schema_id = self.topic.register(json_schema(fields) | {"title": name}, "JSON", subject)

                def encode(value):
                    return framed(schema_id, json.dumps(value).encode())

        def draw():
            return encode(draw_value(self.rng, fields))

        return int.from_bytes(draw()[1:5]), fields, draw

    def follow(self, schema_id, fields):
        try:
            self.columns = followed(self.columns, fields, self.declared, is_top=True)
        except Unfit:
            self.bad.add(schema_id)

    def send(self, values):
        self.topic.send({"key": self.rng.choice(KEYS), "value": value} for value in values)

    def older(self):
        return [self.rng.choice(self.versions)[2]() for _ in range(8)]

    def evolve(self):
        """Old producers go on. The next change is of this version, unless the table cannot follow it."""
        fields = evolved(self.rng, self.fields)
        self.versions.append(version := self.register(fields, "Row"))
        self.follow(*version[:2])
        if version[0] not in self.bad:
            self.fields = fields
        self.send([version[2]() for _ in range(4)] + self.older())

    def stray(self):
        schema_id, _, draw = self.register(evolved(self.rng, self.fields), "Other", f"other-{self.topic.name}-value")
        self.bad.add(schema_id)
        self.send([draw(), *self.older()])

    def plain_json(self):
        for _ in range(3):
            value = draw_value(self.rng, self.columns) | {"unknown": next(self.numbers)}
            numeric = [name for name, kind in self.columns.items() if kind in ("int", "long")]
            if numeric and self.rng.random() < 0.5:
                value[self.rng.choice(numeric)] = self.rng.choice([19.99, "free"])
            self.plain[text := json.dumps(value).encode()] = json_schema(self.columns)
            self.send([text, None])

    def kill(self):
        self.send(self.older())
        time.sleep(self.rng.uniform(0, 0.15))
        self.node.kill()
        self.node.start()
        self.topic.registry.connection.close()

    def pause(self):
        self.run(f"topic alter {self.topic.name} --set chronik.table=off")
        await_table(self.run, self.topic.name, state="off")
        self.send(self.older())
        self.run(f"topic alter {self.topic.name} --set chronik.table={self.mode}")

    def declare(self):
        """Declares a new column, whose name no schema has."""
        self.declared = self.declared | {f"extra{next(self.numbers)}": draw_type(self.rng)}
        self.columns = self.columns | {name: kind for name, kind in self.declared.items() if name not in self.columns}
        self.run(f"table declare {self.topic.name} --columns '{declaration(self.declared)}'")
        self.send(self.older())

    def erase(self):
        found = self.node.readers("DuckDB")(self.topic.catalog, "rows", self.topic.name)
        places = {rows.position(row) for row in self.rng.sample(found, 2)}
        self.run(f"table erase {self.topic.name} --yes --offsets " + ",".join(f"{at}:{to}" for at, to in places))
        self.erased |= places

    def recreate(self):
        """With all columns declared, it does not matter in which order the partitions are read."""
        self.declared = self.columns = widened(self.columns)
        was_bad, self.bad = self.bad, self.bad - {schema_id for schema_id, _, _ in self.versions}
        for schema_id, fields, _ in self.versions:
            if schema_id in was_bad:
                self.follow(schema_id, fields)
                self.columns = widened(self.columns)
        self.declared = self.columns
        self.plain = dict.fromkeys(self.plain, json_schema(self.columns))
        recreate(self.run, self.topic.name, f"--columns '{declaration(self.declared)}'")

    def check(self, *readers):
        catalog, name = self.topic.catalog, self.topic.name
        catalog.wait_current(self.node.bootstrap, name)
        schema = rows.schema_of(catalog.metadata(name))
        assert from_iceberg(schema) == self.columns
        wanted = [with_extra(row, self.columns) for row in self.topic.expected(bad=self.bad, plain=self.plain.get)
                  if rows.position(row) not in self.erased]
        for reader in readers:
            leniency = {"lacks_null": LACKS_NULL[reader][1]} if reader in LACKS_NULL else {}
            found = self.node.readers(reader)(catalog, "rows", name)
            assert not rows.differences(found, wanted, schema, **leniency), reader
        if any(row.get("_kafka_value") and row["_kafka_value"] not in self.plain for row in wanted):
            assert any("bad records" in text for text in catalog.warnings(name).values())


@pytest.mark.parametrize("number", [0, *(pytest.param(number, marks=pytest.mark.long) for number in range(1, 30))])
@pytest.mark.parametrize("mode", [APPEND, UPSERT], ids=["append", "upsert"])
def test_a_row_is_what_its_record_says(node, mode, number):
    rng = random.Random(f"{options.seed} {mode['chronik.table']} {number}")
    history = History(node, rng, mode)
    weights = {history.evolve: 6, history.stray: 2, history.plain_json: 2, history.kill: 1, history.pause: 1,
               history.declare: 1, history.recreate: 1, history.erase: 2 * (mode is APPEND)}
    for step in [history.evolve, *rng.choices(list(weights), list(weights.values()), k=STEPS)]:
        step()
        print(step.__name__, history.columns)
        history.check("DuckDB")
    history.check(*(READERS if number >= 10 else ["PyIceberg"]))
    verdict = history.run(f"table verify {history.topic.name}", expect=None)
    assert re.search(": (0 differences|the result is inconclusive)", verdict), verdict
