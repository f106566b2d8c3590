"""The formats' own libraries read what `chronik produce` has encoded, and the schema commands read files as saved."""

import datetime
import decimal
import io
import json
import subprocess
import sys
import urllib.request
import uuid

import pytest

from harness import client, install
from harness.registry import ORDER
from harness.tools import chronik

pytestmark = pytest.mark.chronik_only
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
PRICE = {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}


@pytest.fixture(scope="module")
def node(module_servers):
    sys.path.append(str(install.python_serializers()))
    return module_servers.broker().with_registry().start()


def produced(node, file, schema, lines):
    """Returns a new topic with these lines, and its values without their schema id."""
    topic = client.create_topic(node.bootstrap, "converted", config={"chronik.value.validation": "payload"})
    (node.directory / file).write_text(schema)
    chronik("produce", topic, "-b", node.bootstrap, "--value-schema", node.directory / file, stdin="\n".join(lines))
    return topic, [message.value()[5:] for message in client.read_messages(node.bootstrap, topic)]


def test_fastavro_reads_each_logical_type(node, rng):
    import fastavro

    types = {"price": PRICE, "day": {"type": "int", "logicalType": "date"},
             "time": {"type": "long", "logicalType": "time-micros"},
             "at": {"type": "long", "logicalType": "timestamp-micros"},
             "local": {"type": "long", "logicalType": "local-timestamp-micros"},
             "id": {"type": "string", "logicalType": "uuid"}, "count": "long", "share": ["null", "double"]}
    schema = {"type": "record", "name": "Sale", "fields": [{"name": name, "type": ty} for name, ty in types.items()]}
    values, lines = [], []
    # The bytes of the first three are the characters 1, 12 and d.
    for cents in [49, 12594, 100, *(rng.randrange(-10**19, 10**19) for _ in range(50))]:
        at = EPOCH + datetime.timedelta(microseconds=rng.randrange(4 * 10**15))
        value = {"day": at.date(), "time": at.time(), "at": at, "local": at.replace(tzinfo=None),
                 "id": uuid.UUID(int=rng.getrandbits(128)), "count": rng.randrange(-2**63, 2**63),
                 "share": rng.random()}
        lines.append(f'{{"price": {cents}e-2, {json.dumps(value, default=str)[1:]}')
        values.append({"price": decimal.Decimal(f"{cents}e-2"), **value})
    topic, payloads = produced(node, "sale.avsc", json.dumps(schema), lines)
    assert [fastavro.schemaless_reader(io.BytesIO(payload), schema) for payload in payloads] == values
    for form in [], ["--avro-json"]:
        printed = chronik("consume", topic, "-b", node.bootstrap, *form)
        records = [line for line in printed.split("\n") if line.startswith("{")]
        assert produced(node, "sale.avsc", json.dumps(schema), records)[1] == payloads, form


def test_protobuf_reads_64_bit_integers(node, rng):
    from google.protobuf import wrappers_pb2

    numbers = [2**53 + 1, 2**64 - 1, *(rng.getrandbits(64) for _ in range(20))]
    schema = 'syntax = "proto3"; message Id { uint64 value = 1; }'
    _, payloads = produced(node, "id.proto", schema, [f'{{"value": {number}.0}}' for number in numbers])
    assert [wrappers_pb2.UInt64Value.FromString(payload[1:]).value for payload in payloads] == numbers


def test_json_keeps_every_digit(node):
    lines = ["18446744073709551617", "0.10000000000000000001", "1.5e-05"]
    _, payloads = produced(node, "number.json", '{"type": "number"}', lines)
    assert [json.loads(payload, parse_float=decimal.Decimal) for payload in payloads] == [*map(decimal.Decimal, lines)]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_and_bodies_may_have_a_byte_order_mark(node, encoding):
    subject, file = client.unique("marked"), node.directory / "marked.avsc"
    file.write_bytes(f"{ORDER}\r\n\r\n".encode(encoding))
    assert "version 1 of" in chronik("schema", "register", subject, file, "-b", node.bootstrap)
    export = chronik("schema", "export", subject, "-b", node.bootstrap)
    file.write_bytes(f"\n{export}\n".replace("\n", "\r\n").encode(encoding))
    assert "had 1 already" in chronik("schema", "import", file, "-b", node.bootstrap)
    body = json.dumps({"schema": ORDER}).encode(encoding)
    request = urllib.request.Request(f"{node.registry}/subjects/{subject}", body, {"Content-Type": "application/json"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as answer:
        assert json.load(answer)["version"] == 1


def test_diff_shows_a_change_in_a_reference(node):
    def register(subject, name, fields, *options):
        file = node.directory / "part.avsc"
        file.write_text(json.dumps({"type": "record", "name": name, "fields": fields}))
        chronik("schema", "register", subject, file, *options, "-b", node.bootstrap)

    for version, fields in enumerate([[], [{"name": "zip", "type": "string", "default": ""}]], 1):
        register("address", "Address", fields)
        register("parcel", "Parcel", [{"name": "to", "type": "Address"}], "--reference", f"Address=address@{version}")
    added = [line for line in chronik("schema", "diff", "parcel", "-b", node.bootstrap).split("\n") if line[:2] == "+ "]
    assert "+ reference Address: address, version 2" in added
    assert any('"zip"' in line for line in added)


def test_what_would_be_stored_as_something_else_is_refused(node):
    def refused(*arguments, stdin):
        command = [install.chronik_binary(), "produce", topic, "-b", node.bootstrap, *map(str, arguments)]
        ended = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
        assert ended.returncode == 1
        return ended.stderr

    topic, file = client.create_topic(node.bootstrap, "refused"), node.directory / "price.avsc"
    file.write_text(json.dumps(PRICE))
    for amount in ["£12", "1\u00a0234"]:
        assert "without quotes" in refused("--value-schema", file, stdin=json.dumps(amount))
    topic, file = client.create_topic(node.bootstrap, "refused"), node.directory / "two.proto"
    file.write_bytes(b'syntax = "proto3";\r// Two alike\rmessage M { int32 a = 1; }\rmessage N { int32 a = 1; }\r')
    chronik("produce", topic, "-b", node.bootstrap, "--value-schema", file, "--message", "N", stdin='{"a": 1}')
    export = chronik("consume", topic, "-b", node.bootstrap, "-o", "json")
    assert "--message" in refused("--json", "--value-schema", "latest", stdin=export)
