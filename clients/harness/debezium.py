"""Generates change events of a table `orders`, in the shape that Debezium's PostgreSQL connector gives them in Avro."""

import json

from .registry import framed, long


def _record(name, /, **fields):
    return {"type": "record", "name": name, "namespace": "shop.public.orders",
            "fields": [{"name": field, "type": kind} for field, kind in fields.items()]}


KEY = json.dumps(_record("Key", id="long"))
_ROW = _record(
    "Value", id="long", customer_id="int",
    total=["null", {"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2,
                    "connect.name": "org.apache.kafka.connect.data.Decimal"}],
    ordered_on=["null", {"type": "int", "connect.name": "io.debezium.time.Date"}], status=["null", "string"])
_SOURCE = _record("Source", version="string", connector="string", name="string", ts_ms="long", db="string",
                  schema="string", table="string", txId=["null", "long"], lsn=["null", "long"])
ENVELOPE = json.dumps(_record("Envelope", before=["null", _ROW], after=["null", "Value"], source=_SOURCE, op="string",
                              ts_ms=["null", "long"]))
_NULL, _SOME, _TIME = long(0), long(1), long(1_799_280_000_000)


def _bytes(data):
    return long(len(data)) + data


_ORIGIN = (b"".join(map(_bytes, (b"3.7.0.Final", b"postgresql", b"shop"))) + _TIME
           + b"".join(map(_bytes, (b"shop", b"public", b"orders"))))


def row(order, customer, cents, day=20800, status=b"open"):
    """`day` counts from 1970-01-01."""
    total = cents.to_bytes(cents.bit_length() // 8 + 1, "big")
    return _SOME.join([b"", long(order) + long(customer), _bytes(total), long(day), _bytes(status)])


def event(schema_ids, order, before, after):
    """Returns a record for `client.produce`. `schema_ids` are those of KEY and ENVELOPE; a row may be None."""
    operation = b"u" if before and after else b"c" if after else b"d"
    source = _ORIGIN + (_SOME + long(order)) * 2
    value = (before or _NULL) + (after or _NULL) + source + _bytes(operation) + _SOME + _TIME
    return {"key": framed(schema_ids[0], long(order)), "value": framed(schema_ids[1], value)}
