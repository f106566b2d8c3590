"""The topics that `table-readers` queries. Each function fills one, in several commits of its table.

A commit takes only a few of each field's values, so the bounds and null counts of files differ, and readers skip some.
"""

import io
import json
import math
import uuid
from datetime import UTC, date, datetime, time
from decimal import Decimal

from confluent_kafka import Producer

from harness import client, proc
from harness.registry import Registry, framed
from tables import rows, tabling

PARTITIONS, COMMITS, RECORDS = 2, 5, 16
DAY_MS = 86_400_000
PAST_MS = 20_000 * DAY_MS
INTS = [-1 << 31, -1, 0, 7, 300, (1 << 31) - 1]
LONGS = [-1 << 63, -5, 0, 1 << 40, (1 << 63) - 1]
FLOATS = [-math.inf, -2.5, 0.0, 1.0, 1024.125, math.inf, math.nan]
DOUBLES = [-1e300, -0.1, 0.0, 1.0, 19.99, math.inf, math.nan]
# Statistics cut long values short, and must round an upper bound up.
TEXTS = ["", "it's", "tea", "Ünïcödé", "茶" * 40, "a" * 99 + "b", "a" * 99 + "c", "z" + "\U0010ffff" * 30]
BYTES = [b"", b"\0\1", b"tea", b"\x80", b"\xff" * 99, b"a" + b"\xff" * 99]
TIMES = [datetime(1931, 5, 4, 3, 2, 1, 999_000, UTC), datetime(1970, 1, 1, tzinfo=UTC),
         datetime(2027, 1, 7, 12, 0, 0, 123_456, UTC), datetime(2199, 12, 31, 23, 59, 59, 1000, UTC)]


class Topic:
    def __init__(self, node, login, rng, name, config):
        self.node, self.rng, self.names, self.bad, self.declared = node, rng, {}, set(), None
        self.catalog, self.registry = tabling.Catalog.of(node, login), Registry(node.registry, login)
        self.is_upsert = config["chronik.table"] == "upsert"
        self.name = client.create_topic(node.bootstrap, name, PARTITIONS, config=config)
        self.producer = Producer({"bootstrap.servers": node.bootstrap, "log_level": 0})

    def register(self, schema, kind="AVRO", subject=None, **names):
        """No rule of compatibility applies."""
        subject = subject or f"{self.name}-value"
        proc.eventually(lambda: self.registry.ask("PUT", f"/config/{subject}", {"compatibility": "NONE"}))
        schema_id = self.registry.register(subject, schema if kind == "PROTOBUF" else json.dumps(schema), kind)
        self.names[schema_id] = names
        return schema_id

    def send(self, records):
        """Records are values, or arguments for `produce`. They are of a past day, whose files are merged sooner."""
        for at, record in enumerate(records):
            self.producer.produce(self.name, **{"partition": at % PARTITIONS, "timestamp": PAST_MS + at,
                                                **(record if isinstance(record, dict) else {"value": record})})
        assert self.producer.flush(proc.DEADLINE) == 0

    def commit(self, records):
        self.send(records)
        self.catalog.wait_current(self.node.bootstrap, self.name)

    def pick(self, choices, commits=COMMITS):
        """Yields the values of each commit. `choices` has a list for each field, and one commit has them all."""
        yield [{name: values[at % len(values)] for name, values in choices.items()} for at in range(RECORDS)]
        for _ in range(commits - 1):
            few = {name: self.rng.choices(values, k=self.rng.randint(1, 3)) for name, values in choices.items()}
            yield [{name: self.rng.choice(few[name]) for name in few} for _ in range(RECORDS)]

    def expected(self, **model):
        return rows.expected(self.node.bootstrap, self.name, self.registry, is_upsert=self.is_upsert, names=self.names,
                             **{"bad": self.bad, "plain": lambda _: self.declared, **model})


def record(name, /, **fields):
    return {"type": "record", "name": name, "fields": [{"name": field, "type": kind} for field, kind in fields.items()]}


def array(items):
    return {"type": "array", "items": items}


def logical(kind, name, **more):
    return {"type": kind, "logicalType": name, **more}


def decimal(precision, scale):
    return logical("bytes", "decimal", precision=precision, scale=scale)


def avro_encoder(topic, schema, subject=None, **names):
    def encode(value):
        rows.library("fastavro").schemaless_writer(out := io.BytesIO(), schema, value)
        return framed(schema_id, out.getvalue())

    schema_id = topic.register(schema, "AVRO", subject, **names)
    return encode


def protobuf_encoder(topic, source, subject=None, **names):
    schema_id = topic.register(source, "PROTOBUF", subject, **names)
    return lambda value: framed(schema_id, b"\0" + rows.message_class(source)(**value).SerializeToString())


def avro_fields(topic, fields, commits, aliases=None, **names):
    """`fields` has the type and the values of each."""
    schema = record("Row", **{name: kind for name, (kind, _) in fields.items()})
    for field in schema["fields"]:
        field["aliases"] = (aliases or {}).get(field["name"], [])
    encode = avro_encoder(topic, schema, **names)
    for values in topic.pick({name: values for name, (_, values) in fields.items()}, commits):
        topic.commit(map(encode, values))


def avro(topic):
    local, ids = [one.replace(tzinfo=None) for one in TIMES], [uuid.UUID(int=number << 125) for number in range(8)]
    clock = [time(0), time(9, 30, 1, 5000), time(23, 59, 59, 999_000)]
    avro_fields(topic, commits=COMMITS, fields={
        "nothing": ("null", [None]), "flag": ("boolean", [True, False]), "int": ("int", INTS), "long": ("long", LONGS),
        "float": ("float", FLOATS), "double": (["null", "double"], [None, *DOUBLES]), "text": ("string", TEXTS),
        "bytes": (["bytes", "null"], [None, *BYTES]),
        "fixed": ({"type": "fixed", "name": "Four", "size": 4}, [b"abcd", bytes(4), b"\xff" * 4]),
        "enum": ({"type": "enum", "name": "Suit", "symbols": ["SPADES", "CLUBS"]}, ["SPADES", "CLUBS"]),
        "small": (decimal(9, 2), [*map(Decimal, ["-9999999.99", "-0.01", "0.00", "19.99"])]),
        "medium": (logical("fixed", "decimal", size=8, precision=18, scale=4) | {"name": "Money"},
                   [*map(Decimal, ["-1.2800", "0.0128", "99999999999999.9999"])]),
        "large": (decimal(38, 10), [*map(Decimal, ["-1" + "0" * 27 + ".0000000001", "0.5000000000", "9" * 28 + ".0"])]),
        "huge": (decimal(50, 2), [*map(Decimal, ["1" * 48 + ".25", "-3.50"])]),
        "date": (logical("int", "date"), [date(1931, 5, 4), date(1970, 1, 1), date(2027, 1, 7)]),
        "uuid": (logical("string", "uuid"), ids),
        "uuid16": (logical("fixed", "uuid", size=16) | {"name": "Id"}, [one.bytes for one in ids]),
        "time_ms": (logical("int", "time-millis"), clock), "time_us": (logical("long", "time-micros"), clock),
        "at_ms": (logical("long", "timestamp-millis"), TIMES), "at_us": (logical("long", "timestamp-micros"), TIMES),
        "at_ns": (logical("long", "timestamp-nanos"), [-1, 1_799_280_000_123_456_789]),
        "local_ms": (logical("long", "local-timestamp-millis"), local),
        "local_us": (logical("long", "local-timestamp-micros"), local),
        "duration": (logical("fixed", "duration", size=12) | {"name": "Span"}, [bytes(12), bytes(range(12))]),
        "place": (["null", record("Place", city=["null", "string"], point=record("Point", x="double", y="int"))], [
            None, {"city": None, "point": {"x": 1.5, "y": 2}}, {"city": "Bonn", "point": {"x": -1.0, "y": 9}}]),
        "marker": (["null", record("Marker")], [None, {}]),
        "list": (["null", array(["null", "long"])], [None, [], [None], [1, None, 3]]),
        "matrix": (array(array("string")), [[], [[]], [["a"], [], ["b", "c"]]]),
        "lines": (array(["null", record("Line", sku="string", sizes=array("int"))]),
                  [[], [None, {"sku": "a", "sizes": []}], [{"sku": "b", "sizes": [1, 2]}] * 3]),
        "map": (["null", {"type": "map", "values": ["null", array("int")]}],
                [None, {}, {"a": None, "b": [], "c": [1]}]),
        "union": (["null", "long", "string", array("int"), record("Card", number="string")],
                  [None, 5, 6, "five", [5], {"number": "4111"}]),
        "chain": (record("Link", n="int", next=["null", "Link"]),
                  [{"n": 1, "next": None}, {"n": 2, "next": {"n": 3, "next": {"n": 4, "next": None}}}]),
    })


PROTO = """syntax = "proto3";
import "google/protobuf/any.proto";
import "google/protobuf/duration.proto";
import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
message Row {
  bool flag = 1; int32 i32 = 2; sint32 s32 = 3; sfixed32 sf32 = 4; uint32 u32 = 5; fixed32 f32 = 6;
  int64 i64 = 7; sint64 s64 = 8; sfixed64 sf64 = 9; uint64 u64 = 10; fixed64 f64 = 11;
  float ratio = 12; double amount = 13; string text = 14; bytes data = 15; Suit suit = 16; optional int32 maybe = 17;
  Place place = 18; Marker marker = 19; repeated sint64 numbers = 20; repeated Place places = 21;
  map<string, int32> counts = 22; map<int64, Place> by_id = 23;
  oneof payment { string iban = 24; int32 card = 25; }
  google.protobuf.Timestamp at = 26; google.protobuf.Duration span = 27; google.protobuf.StringValue note = 28;
  google.protobuf.UInt64Value total = 29; google.protobuf.Struct loose = 30; google.protobuf.Any any = 31;
  Row parent = 32;
}
message Place { string city = 1; optional double height = 2; }
message Marker {}
enum Suit { SPADES = 0; CLUBS = 1; }
"""


def protobuf(topic):
    encode, places = protobuf_encoder(topic, PROTO), [{}, {"city": "Bonn", "height": 60.5}, {"city": "Oslo"}]
    choices = {
        "flag": [True, False], **dict.fromkeys(["i32", "s32", "sf32"], INTS), "ratio": FLOATS, "amount": DOUBLES,
        **dict.fromkeys(["u32", "f32"], [0, 9, (1 << 32) - 1]), **dict.fromkeys(["i64", "s64", "sf64"], LONGS),
        **dict.fromkeys(["u64", "f64"], [0, 9, 1 << 63, (1 << 64) - 1]), "text": TEXTS, "data": BYTES,
        "suit": [0, 1, 77], "maybe": [None, 0, 4], "place": [None, *places], "marker": [None, {}],
        "numbers": [[], LONGS], "places": [[], places], "counts": [{}, {"a": 0, "b": 2}],
        "by_id": [{}, dict(zip(LONGS, places))], "iban": [None, "", "DE02"], "card": [None, None, 0, 4111],
        "at": [None, {"seconds": -1, "nanos": 999_999_999}, {"seconds": 1_799_280_000, "nanos": 123_456_789}],
        "span": [None, {"seconds": 3, "nanos": 5}], "note": [None, {}, {"value": "hello"}],
        "total": [None, {"value": (1 << 64) - 1}], "loose": [None, {"a": [1.5, "b", None]}],
        "any": [None, {"type_url": "type.googleapis.com/Place", "value": b"\n\4Bonn"}],
        "parent": [None, {"text": "inner", "parent": {"i32": 3}}]}
    for values in topic.pick(choices):
        topic.commit(map(encode, values))


def typed(kind, **more):
    return {"type": kind, **more}


def json_schema(topic):
    place = typed("object", properties={"city": typed("string"), "floor": typed("integer")})
    fields = {
        "flag": (typed("boolean"), [True, False]), "count": (typed("integer"), LONGS),
        "price": (typed("number"), [1, 19.99, -1e300]), "text": (typed(["string", "null"]), TEXTS),
        "at": (typed("string", format="date-time"), ["1969-12-31T23:59:59.5Z", "2027-01-07T12:00:00.123456+02:00",
                                                     "2027-01-07T12:00:00"]),
        "suit": ({"enum": ["spades", "clubs"]}, ["spades", "clubs"]),
        "place": (place, [{}, {"city": "Bonn", "floor": 3}, {"city": "Oslo", "lift": True}]),
        "places": (typed("array", items=place), [[], [{"city": "Rome"}, None]]),
        "numbers": (typed("array", items=typed("number")), [[], [1, 2.5]]),
        "either": ({"oneOf": [typed("string"), typed("integer")]}, ["five", 5]),
        "open": (typed("object"), [{}, {"a": {"b": [1]}}])}
    schema_id = topic.register(typed("object", properties={name: kind for name, (kind, _) in fields.items()}), "JSON")
    choices = {name: [None, *values] for name, (_, values) in fields.items()} | {"undeclared": [None, [1]]}
    for values in topic.pick(choices):
        members = ({name: one for name, one in value.items() if one is not None} for value in values)
        topic.commit(framed(schema_id, json.dumps(value).encode()) for value in members)


def plain_json(topic):
    """Later values have other members and other types, at the top, in a struct and in a list."""
    def members(**kinds):
        return typed("object", properties={name: typed(kind) if isinstance(kind, str) else kind
                                           for name, kind in kinds.items()})

    tabling.alter(topic.node.bootstrap, topic.name, {"chronik.table.columns": (
        "item string, price double, id long, paid boolean, sizes list<long>, "
        "place struct<city: string, height: double>, lines list<struct<sku: string, count: long>>")})
    topic.declared = members(item="string", price="number", id="integer", paid="boolean",
                             sizes=typed("array", items=typed("integer")),
                             place=members(city="string", height="number"),
                             lines=typed("array", items=members(sku="string", count="integer")))
    first = {"item": TEXTS, "price": [20, -3, 0], "id": LONGS, "paid": [True, False, None], "sizes": [[1, 2], [3]],
             "place": [{"city": "Bonn", "height": 60}, None], "lines": [[{"sku": "a", "count": 2}]]}
    later = first | {"price": [19.99, 7], "id": [1 << 70, 5], "sizes": [[0.5], []], "note": ["new"],
                     "place": [{"height": 0.25, "country": "NO"}], "lines": [[{"count": 1.5}, {"gift": True}]]}
    for values in (*topic.pick(first, 2), *topic.pick(later, 2)):
        topic.commit(json.dumps(value).encode() for value in values)


def raw(topic):
    """Its timestamps are of several days, and of a year that some readers cannot take."""
    tabling.alter(topic.node.bootstrap, topic.name, {"message.timestamp.after.max.ms": (1 << 63) - 1})
    choices = {"value": [None, *BYTES], "key": [None, *BYTES],
               "headers": [[], [("a", b"1"), ("a", b"\xff"), ("b", None)]],
               "timestamp": [1, PAST_MS - 1, PAST_MS, PAST_MS + 3 * DAY_MS, 1 << 60]}
    for records in topic.pick(choices):
        topic.commit(records)


def bad_records(topic):
    """Most fail after some of their fields have been read."""
    encode = avro_encoder(topic, record("Row", sizes=array("int"), place=record("Place", city="string"), n="long"))
    good = encode({"sizes": [1, 2], "place": {"city": "Bonn"}, "n": 300})
    message = protobuf_encoder(topic, 'syntax = "proto3"; message Row { int64 n = 1; string text = 2; }')
    other = message({"n": 5, "text": "tea"})
    json_id = topic.register({"type": "object", "properties": {"text": {"type": "string"}, "n": {"type": "integer"}}},
                             "JSON")
    texts = [b'{"text": "a", "n": 1}', b'{"text": "a", "n": 1.5}', b'{"text": "a", "n": 9223372036854775808}', b"{",
             b'{"text": "a", "n": "many"}']
    foreign = avro_encoder(topic, record("Other", n="string"), f"other-{topic.name}-value")({"n": "tea"})
    topic.bad.add(int.from_bytes(foreign[1:5]))
    topic.commit([good, other, framed(json_id, texts[0])])
    bad = [foreign, good[:-1], good + b"\0", good.replace(b"Bonn", b"Bon\xff"), framed(999_999, b"\2"),
           other[:-1], other.replace(b"tea", b"te\xff")]
    for records in topic.pick({"value": [good, other, None, *bad, *(framed(json_id, one) for one in texts)]}):
        topic.commit(records)


def transactions(topic):
    """Two producers interleave, and the log ends with an abort."""
    producers = [Producer({"bootstrap.servers": topic.node.bootstrap, "transactional.id": client.unique("id"),
                           "log_level": 0}) for _ in range(2)]
    for producer in producers:
        producer.init_transactions(proc.DEADLINE)
    for round_ in range(3):
        for producer in producers:
            producer.begin_transaction()
        for at in range(8):
            producers[at % 2].produce(topic.name, f"{round_} {at}", partition=at // 2 % PARTITIONS)
            producers[at % 2].flush(proc.DEADLINE)
        producers[round_ % 2].commit_transaction(proc.DEADLINE)
        producers[1 - round_ % 2].abort_transaction(proc.DEADLINE)
    client.wait_stable(topic.node.bootstrap, topic.name)
    topic.commit([])


def empty(topic):
    topic.catalog.load(topic.name)


def changes(topic):
    def money(*texts):
        return [*map(Decimal, texts)]

    first = {
        "id": ("int", INTS), "name": ("string", TEXTS), "price": ("float", FLOATS), "code": ("int", INTS),
        "amount": (decimal(9, 2), money("-1.50", "19.99")), "sizes": (array("int"), [[], [1, 2]]),
        "place": (record("Place", city="string", zip="int"), [{"city": "Bonn", "zip": 53111}, {"city": "", "zip": 1}]),
        "lines": (array(record("Line", sku="string")), [[], [{"sku": "a"}]]),
        "rate": (decimal(10, 2), money("-0.25", "19.99")), "shares": ({"type": "map", "values": "int"}, [{"a": 1}])}
    wider = first | {
        "id": ("long", LONGS), "price": ("double", DOUBLES), "note": (["null", "string"], [None, *TEXTS]),
        "amount": (decimal(20, 2), money("-123456789012345678.90", "7.00")), "sizes": (array("long"), [LONGS]),
        "place": (record("Place", country="string", zip="long", city="string"),
                  [{"country": "NO", "zip": 1 << 40, "city": "Oslo"}, {"country": "DE", "zip": 2, "city": "Ulm"}]),
        "lines": (array(record("Line", sku="string", count="int")), [[{"sku": "b", "count": 2}]])}
    renamed = {
        "id": ("long", LONGS), "full_name": ("string", TEXTS), "ID": ("int", INTS),
        "place": (record("Place", zip="int"), [{"zip": 1}, {"zip": 7}]), "_partition": ("int", INTS),
        "_kafka_offset": ("string", TEXTS)}
    for fields in (first, wider):
        avro_fields(topic, fields, 2)
    # An alias renames no column.
    avro_fields(topic, renamed, 2, {"full_name": ["name"]},
                ID="ID_1", _partition="_partition_1", _kafka_offset="_kafka_offset_1")
    # Iceberg has no promotion to these.
    for name, kind, value in (("code", "string", "A7"), ("rate", decimal(12, 4), Decimal("0.1234"))):
        unfit = avro_encoder(topic, record("Row", never="int", **{name: kind}))({"never": 1, name: value})
        topic.bad.add(int.from_bytes(unfit[1:5]))
        topic.commit([unfit])
    # Old and new producers run side by side.
    avro_fields(topic, first, 1)
    old = protobuf_encoder(topic, 'syntax = "proto3"; message Row { int32 id = 1; string label = 2; }')
    new = protobuf_encoder(topic, 'syntax = "proto3"; message Row { int64 id = 1; string title = 2; }')
    topic.commit([old({"id": 1, "label": "old"}), old({"id": 2})])
    topic.commit([new({"id": 1 << 50, "title": "new"}), old({"id": 3, "label": "old"})])


def upserts(topic):
    """A key is in both partitions, is deleted and comes back, changes within a commit, or gets a bad record."""
    encoders = [avro_encoder(topic, record("Row", n="int", text="string")),
                avro_encoder(topic, record("Row", n="long", text="string", added=["null", "double"]))]
    for commit in range(2 * COMMITS):
        encode = encoders[commit >= COMMITS]
        values = [encode({"n": commit * 100 + at, "text": topic.rng.choice(TEXTS), "added": at / 2})
                  for at in range(40)]
        topic.commit({"key": None if topic.rng.random() < 0.02 else b"key %d" % topic.rng.randrange(50),
                      "value": topic.rng.choices([value, None, value[:-1]], [15, 4, 1])[0]} for value in values)
