"""Documents, schemas and batches that are extreme in depth, width and length.

Whatever nests is built by `nest`: a few wrappers, each applied some times, and all that repeated. So every wrapper is
met at every depth, alone and between the others.
"""

import base64
import collections
import gzip
import itertools
import json
import time

import lz4.frame
import snappy
import zstandard

from faults.hostile_values import DURATIONS, FIELDS, amount, integer, pattern, text
from harness.options import sized
from harness.protocol import batch, varint
from harness.registry import framed, long

DOCUMENT_BYTES_MAX = sized(100_000, 900_000)
BATCH_BYTES_MAX = sized(4 << 20, 250 << 20)
RECORDS_MAX = sized(2_000, 50_000)
# By their number in a batch's attributes.
CODECS = [bytes, lambda data: gzip.compress(data, 4), snappy.compress, lz4.frame.compress, zstandard.compress]

# `payloads` are values of the schema, without the frame that names it.
Schema = collections.namedtuple("Schema", "type text payloads")


class Between:
    """A wrapper that only puts text before and after, so that many layers of it are added at once."""

    def __init__(self, name, before, after):
        self.__name__, self.before, self.after = name, before, after

    def __call__(self, inner, count=1):
        return self.before * count + inner + self.after * count


def nest(rng, inner, wrappers, size=len):
    """Wraps `inner` again and again. Returns the result, and the names of the wrappers with their counts."""
    chosen = rng.sample(wrappers, rng.choice([1, 2, 2, 3]))
    motif = [(wrapper, rng.choice([1, amount(rng, 1000)])) for wrapper in chosen]
    layers = itertools.chain.from_iterable(
        [(wrapper, count)] if isinstance(wrapper, Between) else [(wrapper,)] * count
        for wrapper, count in motif * amount(rng, 1000))
    depth, copied = 0, 0
    for wrapper, *count in layers:
        wrapped = wrapper(inner, *count)
        copied += size(wrapped)
        # The second limit is on this program's own time.
        if size(wrapped) > DOCUMENT_BYTES_MAX or copied > 100 * DOCUMENT_BYTES_MAX:
            break
        inner, depth = wrapped, depth + sum(count or [1])
    return inner, f"{[(wrapper.__name__, count) for wrapper, count in motif]} to depth {depth}"


def _leaf(rng):
    width = amount(rng, DOCUMENT_BYTES_MAX // 20)
    return rng.choice([
        lambda: rng.choice(["[]", "{}", "null", "true", '""', "1e999999999", "-0.0", '"\\ud800"', str(integer(rng))]),
        lambda: rng.choice(["[]", "{}", "1"]),
        lambda: rng.choice(["", "0.", "1e"]) + "9" * width,
        lambda: json.dumps(text(rng, width)),
        lambda: json.dumps({text(rng, width): 1}),
        lambda: json.dumps([rng.choice([0, {}, [], "", None])] * width),
        lambda: json.dumps({f"f{number}": number for number in range(width)}),
    ])()


def document(rng):
    """Returns a text of JSON, and its description."""
    field = rng.choice(FIELDS)
    array, member = Between("array", "[", "]"), Between("member", f'{{"{field}":', "}")

    def pair(inner):
        return f"[{inner},{inner}]"

    def string(inner):
        return json.dumps(inner)

    def escapes(inner):
        return '"' + inner.replace("\\", "\\u005c").replace('"', "\\u0022") + '"'

    def encoded(inner):
        return f'"{base64.b64encode(inner.encode()).decode()}"'

    inner, shape = _leaf(rng), "flat"
    if rng.random() < 0.8:
        inner, shape = nest(rng, inner, [array, array, member, member, pair, string, escapes, escapes, encoded])
    # Most programs want an object at the top.
    return (member(inner) if rng.random() < 0.8 else inner), f"{shape} in {field}, {len(inner)} bytes"


def _avro(rng):
    names, field = (f"R{number}" for number in itertools.count()), rng.choice(FIELDS)

    def record(inner, more=""):
        fields = f'{{"name":"{field}","type":{inner[0]}}}{more}'
        return f'{{"type":"record","name":"{next(names)}","fields":[{fields}]}}', inner[1]

    def array(inner):
        return f'{{"type":"array","items":{inner[0]}}}', b"\2" + inner[1] + b"\0"

    def mapping(inner):
        return f'{{"type":"map","values":{inner[0]}}}', b"\2\2a" + inner[1] + b"\0"

    def union(inner):
        return f'["null",{record(inner)[0]}]', b"\2" + inner[1]

    def twice(inner):
        name = next(names)
        named = f'{{"type":"record","name":"{name}","fields":[{{"name":"a","type":{inner[0]}}}]}}'
        return record((named, inner[1] * 2), f',{{"name":"again","type":"{name}"}}')

    width, content = amount(rng, DOCUMENT_BYTES_MAX // 40), document(rng)[0].encode()
    leaf = rng.choice([
        ('"null"', b""), ('"string"', long(len(content)) + content),
        ('{"type":"array","items":"null"}', long(amount(rng, 2**62)) + b"\0"),
        (f'{{"type":"fixed","name":"F","size":{amount(rng, 2**31 - 1)}}}', b"\0"),
        (f'{{"type":"bytes","logicalType":"decimal","precision":{amount(rng, 2**31 - 1)},"scale":{width}}}',
         long(width) + b"\x7f" * width),
        (f'{{"type":"long","logicalType":"timestamp-{rng.choice(["millis", "micros"])}"}}', long(integer(rng))),
        (json.dumps({"type": "enum", "name": "E", "symbols": [f"s{number}" for number in range(width)]}), b"\0"),
        ('{"type":"record","name":"L","fields":[{"name":"a","type":["null","L"]}]}', b"\2" * width * 20 + b"\0"),
        record(('"int"', bytes(width + 1)), "".join(f',{{"name":"f{at}","type":"int"}}' for at in range(width))),
    ])
    inner, shape = leaf, "flat"
    if rng.random() < 0.6:
        inner, shape = nest(rng, leaf, [record, array, mapping, union, twice], lambda both: sum(map(len, both)))
    schema, payload = record(inner)
    return Schema("AVRO", schema, [payload]), shape


def _json_schema(rng):
    field, count = rng.choice(FIELDS), amount(rng, DOCUMENT_BYTES_MAX // 100)

    def wrapper(keyword, form):
        def wrap(inner):
            return f'{{"{keyword}":{form.replace("@", inner)}}}'
        wrap.__name__ = keyword
        return wrap

    wrappers = [wrapper("properties", f'{{"{field}":@}}'), wrapper("items", "@"), wrapper("not", "@"),
                wrapper("additionalProperties", "@"), wrapper("allOf", "[@]"), wrapper("anyOf", "[@,@]"),
                wrapper("oneOf", '[@,{"$ref":"#"}]')]
    leaf = json.dumps(rng.choice([
        {}, {"$ref": "#"}, {"$ref": "#/definitions/d0"}, {"pattern": pattern(rng)}, {"uniqueItems": True},
        {"enum": list(range(count))}, {"multipleOf": 5e-324},
        {"properties": {f"f{number}": {"type": "integer"} for number in range(count)}}]))
    inner, shape = nest(rng, leaf, wrappers) if rng.random() < 0.6 else (leaf, "flat")
    link = rng.choice(wrappers)
    chain = "".join(f'"d{at}":' + link(f'{{"$ref":"#/definitions/d{at + 1}"}}') + "," for at in range(count))
    schema = f'{{"type":"object","properties":{{"{field}":{inner}}},"definitions":{{{chain}"d{count}":{{}}}}}}'
    return Schema("JSON", schema, [document(rng)[0].encode() for _ in range(2)]), f"{shape}, {count} definitions"


def _protobuf(rng):
    def declared(inner):
        return f"message M {{ {inner[0]} M a = 1; }}", b"\n" + varint(len(inner[1])) + inner[1]

    def repeated(inner):
        return f"message M {{ {inner[0]} repeated M a = 1; }}", (b"\n" + varint(len(inner[1])) + inner[1]) * 2

    def value_only(inner):
        return inner[0], b"\n" + varint(len(inner[1])) + inner[1]

    def unknown_group(inner):
        return inner[0], b"\x13" + inner[1] + b"\x14"

    width = amount(rng, DOCUMENT_BYTES_MAX // 60)
    fields = "".join(f"int32 f{number} = {number};" for number in range(3, 3 + rng.choice([0, width])))
    leaf = f"message M {{ M a = 1; {fields} }}", b""
    (schema, payload), shape = nest(rng, leaf, [declared, repeated, value_only, unknown_group],
                                    lambda both: sum(map(len, both)))
    links = rng.choice([0, width])
    chain = "".join(f"message C{at} {{ C{at + 1} a = 1; C{at + 1} b = 2; }}" for at in range(links))
    messages = rng.sample([schema, f"{chain} message C{links} {{}}"], 2)
    return Schema("PROTOBUF", f'syntax = "proto3"; {" ".join(messages)}', [b"\0" + payload]), f"{shape}, {links} links"


def schema(rng, kind=None):
    """Returns a schema, and its description."""
    makers = {"AVRO": _avro, "JSON": _json_schema, "PROTOBUF": _protobuf}
    return makers[kind or rng.choice(list(makers))](rng)


def _headers(rng):
    delay = rng.choice(["0s", "0s", "300ms", "399d", f"{integer(rng)}ms", *DURATIONS[:4]])
    usual = [{b"deliver-after": delay.encode()}] * 4 + [{b"deliver-at": b"%d" % integer(rng)}, {}]
    return rng.choice(usual) | rng.choice([{}] * 6 + [
        {b"deliver-id": text(rng, 2000).encode()}, {text(rng, 100_000).encode(): None},
        {b"%d" % number: b"" for number in range(amount(rng, RECORDS_MAX))}])


def records(rng, schemas, producer=(-1, -1, -1), attributes=0):
    """Returns a batch, and its description. `schemas` are the ids and schemas that the topic's subject has."""
    kind = rng.choice(["documents"] * 3 + ["many", "long"] + ["framed"] * 6 * bool(schemas))
    headers, codec = _headers(rng), rng.randrange(len(CODECS))
    if kind == "documents":
        values, shapes = zip(*(document(rng) for _ in range(rng.randint(1, 4))))
        pairs = [(rng.choice([b"k", b"k", b"l", value.encode(), None]), value.encode()) for value in values]
    elif kind == "framed":
        schema_id, chosen = rng.choice(schemas)
        values, shapes = [framed(schema_id, payload) for payload in chosen.payloads], f"schema {schema_id}"
        pairs = [(rng.choice([b"k", value]), value) for value in values]
    elif kind == "many":
        keys, width = amount(rng, RECORDS_MAX), amount(rng, 200)
        value = rng.choice([None, b"", b'{"a":1}'])
        count = max(1, min(amount(rng, RECORDS_MAX), BATCH_BYTES_MAX // 16 // (len(repr(headers)) + width)))
        pairs, shapes = [(b"%0*d" % (width, at % keys), value) for at in range(count)], f"{keys} keys of {width} bytes"
    else:
        count, bytes_max = amount(rng, 16), rng.choice([BATCH_BYTES_MAX, BATCH_BYTES_MAX // 16])
        filler = rng.choice([b"\0", b"[", b"9", b" "]) * (amount(rng, bytes_max) // count)
        pairs, shapes = [rng.choice([(b"k", filler), (b"k", filler), (filler, b"v")])] * count, f"{len(filler)} bytes"
    size = sum(len(key or b"") + len(value or b"") + len(headers) * 8 + 8 for key, value in pairs)
    # Large batches get a codec that makes them small enough for a topic.
    codec = rng.choice([1, 4, 4]) if size > 10 << 20 else codec or 4 * (size > 100_000)
    timestamp = rng.choice([int(time.time() * 1000)] * 6 + [0, integer(rng)])
    step_ms = rng.choice([0] * 8 + [86_400_000, 2**40])
    data = batch(pairs, timestamp, producer, attributes | codec, CODECS[codec], headers, step_ms)
    return data, f"{len(pairs)} x {kind} {shapes}, codec {codec}, {len(headers)} headers, time {timestamp}+{step_ms}"
