"""Kafka's protocol for every API and version, read from the descriptions in crates/protocol/wire/messages.

A message is a dict of its fields. A field that is left out is encoded as zero, empty or null.
"""
import dataclasses
import socket
import struct
import time

from .brokers import connect, receive
from .install import ROOT

MESSAGES = ROOT / "crates/protocol/wire/messages"
NUMBERS = {"bool": "?", "i8": "b", "i16": "h", "u16": "H", "i32": "i", "u32": "I", "i64": "q", "f64": "d",
           "NodeId": "i"}
# Rust types that matter here only for their encoding.
ENCODED_AS = {"ErrorCode": "i16", "ProducerEpoch": "i16", "PartitionIndex": "i32", "LeaderEpoch": "i32",
              "PartitionEpoch": "i32", "Offset": "i64", "BrokerEpoch": "i64", "ProducerId": "i64", "TopicId": "uuid",
              "Millis": "i64"}
STRINGS = {"string", "TopicName"}
ALL_VERSIONS, NO_VERSIONS = range(1 << 15), range(0)


@dataclasses.dataclass
class Field:
    name: str
    kind: str
    is_array: bool
    versions: range = ALL_VERSIONS
    nullable: range = NO_VERSIONS
    tag: int = None
    fields: list = None


@dataclasses.dataclass
class Api:
    name: str
    key: int
    flexible: range
    request: list
    response: list


@dataclasses.dataclass
class Repeated:
    """An array of one element many times, which is encoded only once. It is cut to about `bytes_max`."""
    element: object
    count: int
    bytes_max: int


def _versions(text):
    first, _, last = text.rstrip("+").partition("-")
    return range(int(first), int(last) + 1 if last else ALL_VERSIONS.stop)


def _field(line):
    name, description = line.partition("#")[0].strip().split(": ")
    kind, *options = description.split(", ")
    element = kind.strip("[]")
    field = Field(name, ENCODED_AS.get(element, element), kind.startswith("["))
    for option in options:
        word, _, value = option.partition(" ")
        if word == "null":
            field.nullable = _versions(value) if value else ALL_VERSIONS
        elif word == "tag":
            field.tag = int(value)
        elif word[0].isdigit():
            field.versions = _versions(word)
    return field


def _fields(text):
    structs, path = {}, [[]]
    for line in filter(str.strip, text.splitlines()):
        del path[(len(line) - len(line.lstrip())) // 4:]
        field = _field(line)
        # The fields of a struct are listed below the first field of its type.
        field.fields = structs.setdefault(field.kind, [])
        path[-1].append(field)
        path.append(field.fields)
    return path[0]


def _api(text):
    head, body = text.split("\nrequest\n")
    request, response = ("\n" + body).split("\nresponse\n")
    name, options = head.strip().split(" = ")
    key, _, *flexible = options.split(", ")
    flexible = _versions(flexible[0].split()[1]) if flexible else NO_VERSIONS
    return Api(name, int(key), flexible, _fields(request), _fields(response))


APIS = {api.name: api for api in (_api(path.read_text()) for path in sorted(MESSAGES.glob("*.txt")))}


def varint(number):
    out = bytearray()
    while number >= 0x80:
        out.append(number & 0x7f | 0x80)
        number >>= 7
    return bytes(out) + bytes([number])


class Encoder:
    def __init__(self, api, version):
        self.version, self.is_flexible = version, version in api.flexible

    def struct(self, fields, values):
        present = [field for field in fields if self.version in field.versions]
        out = b"".join(self.field(field, values.get(field.name)) for field in present if field.tag is None)
        if not self.is_flexible:
            return out
        tagged = sorted((field.tag, self.field(field, values[field.name]))
                        for field in present if field.tag is not None and field.name in values)
        return out + varint(len(tagged)) + b"".join(varint(tag) + varint(len(data)) + data for tag, data in tagged)

    def length(self, length, classic):
        return varint(length + 1) if self.is_flexible else struct.pack(classic, length)

    def field(self, field, value):
        if self.version in field.nullable:
            if field.fields and not field.is_array:
                return b"\xff" if value is None else b"\x01" + self.element(field, value)
            if value is None:
                return self.length(-1, ">h" if field.kind in STRINGS and not field.is_array else ">i")
        if not field.is_array:
            return self.element(field, value)
        if isinstance(value, Repeated):
            element = self.element(field, value.element)
            count = min(value.count, value.bytes_max // len(element) + 1)
            return self.length(count, ">i") + element * count
        return self.length(len(value or []), ">i") + b"".join(self.element(field, each) for each in value or [])

    def element(self, field, value):
        if field.kind in NUMBERS:
            return struct.pack(">" + NUMBERS[field.kind], value or 0)
        if field.kind in STRINGS:
            data = (value or "").encode()
            return self.length(len(data), ">h") + data
        if field.kind in ("bytes", "records"):
            return self.length(len(value or b""), ">i") + (value or b"")
        if field.kind == "uuid":
            return value or bytes(16)
        return self.struct(field.fields, value or {})


class Decoder:
    """Raises ValueError or struct.error where the bytes are not such a message. Tagged fields are skipped."""

    def __init__(self, api, version, data):
        self.version, self.is_flexible, self.data, self.at = version, version in api.flexible, data, 0

    def take(self, count):
        self.at += count
        if self.at > len(self.data):
            raise ValueError("the message ends inside a field")
        return self.data[self.at - count:self.at]

    def number(self, letter):
        return struct.unpack(">" + letter, self.take(struct.calcsize(letter)))[0]

    def varint(self):
        byte = self.number("B")
        return byte if byte < 0x80 else byte & 0x7f | self.varint() << 7

    def length(self, classic):
        return self.varint() - 1 if self.is_flexible else self.number(classic)

    def skip_tags(self):
        for _ in range(self.varint() if self.is_flexible else 0):
            self.varint()
            self.take(self.varint())

    def struct(self, fields):
        present = (field for field in fields if self.version in field.versions and field.tag is None)
        values = {field.name: self.field(field) for field in present}
        self.skip_tags()
        return values

    def field(self, field):
        if field.is_array:
            return [self.element(field) for _ in range(self.length("i"))]
        if field.fields and self.version in field.nullable and self.number("b") < 0:
            return None
        return self.element(field)

    def element(self, field):
        if field.kind in NUMBERS:
            return self.number(NUMBERS[field.kind])
        if field.kind in STRINGS:
            length = self.length("h")
            if length > 32_767:
                raise ValueError(f"{field.name} has {length} bytes, which clients refuse")
            return None if length < 0 else self.take(length).decode()
        if field.kind in ("bytes", "records"):
            return self.take(max(self.length("i"), 0))
        return self.take(16) if field.kind == "uuid" else self.struct(field.fields)


def frame(api, version, values, client_id="a"):
    encoder = Encoder(api, version)
    header = struct.pack(">hhih", api.key, version, 0, len(client_id)) + client_id.encode()
    message = header + b"\0" * encoder.is_flexible + encoder.struct(api.request, values)
    return struct.pack(">i", len(message)) + message


def decode(api, version, message):
    decoder = Decoder(api, version, message[4:])
    if api.name != "ApiVersions":
        decoder.skip_tags()
    values = decoder.struct(api.response)
    if decoder.at != len(decoder.data):
        raise ValueError("bytes follow the last field")
    return values


class Connection:
    """Logs in with PLAIN if there is a user; the password is the user's name."""

    def __init__(self, address, user=None, timeout=60, client_id="a"):
        self.socket, self.client_id = connect(address, timeout), client_id
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if user:
            self.call("SaslHandshake", 1, mechanism="PLAIN")
            login = self.call("SaslAuthenticate", 1, auth_bytes=f"\0{user}\0{user}".encode())
            assert login["error_code"] == 0, login

    def call(self, name, version, /, **values):
        self.socket.sendall(frame(APIS[name], version, values, self.client_id))
        return decode(APIS[name], version, receive(self.socket))

    def produce(self, topic, partition, timeout_ms, acks=-1):
        """Sends one small record, and returns the error code."""
        data = [{"index": partition, "records": batch([(None, b"probe")], int(time.time() * 1000))}]
        response = self.call("Produce", 3, acks=acks, timeout_ms=timeout_ms,
                             topic_data=[{"name": topic, "partition_data": data}])
        return response["responses"][0]["partition_responses"][0]["error_code"]


def _crc_entry(crc):
    for _ in range(8):
        crc = crc >> 1 ^ 0x82f63b78 * (crc & 1)
    return crc


_CRC_TABLE = [_crc_entry(byte) for byte in range(256)]


def batch(records, timestamp, producer=(-1, -1, -1), attributes=0, compress=bytes, headers=None, step_ms=0,
          max_timestamp=None):
    """A record batch of (key, value) pairs; `producer` is id, epoch and first sequence. Each record has the
    `headers`, and is `step_ms` later than the one before. The header claims `max_timestamp`, by default the first
    record's timestamp."""
    def sized(data):
        return b"\x01" if data is None else varint(2 * len(data)) + data

    headers = headers or {}
    tail = varint(2 * len(headers)) + b"".join(sized(name) + sized(value) for name, value in headers.items())
    body = b"".join(sized(b"\0" + varint(2 * delta * step_ms) + varint(2 * delta) + sized(key) + sized(value) + tail)
                    for delta, (key, value) in enumerate(records))
    checked = struct.pack(">hiqqqhii", attributes, len(records) - 1, timestamp, max_timestamp or timestamp,
                          *producer, len(records)) + compress(body)
    crc = 0xffffffff
    for byte in checked:
        crc = crc >> 8 ^ _CRC_TABLE[(crc ^ byte) & 0xff]
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc ^ 0xffffffff) + checked
