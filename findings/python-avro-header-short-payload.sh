#!/usr/bin/env bash
# confluent-kafka's AvroDeserializer refuses short records that its own AvroSerializer wrote with the schema in a header.
#
# With the schema's GUID in a header, the value has no five-byte prefix. The deserializer still demands more than five
# bytes before it looks at the headers, so whether a record can be read depends on its content. No registry or broker
# is involved: the library's own mock stands in.
#
# Needs Python 3 with pip. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2026-12-28:
#   confluent-kafka 2.16.1
#   tea: 4 bytes, SerializationError
#   coffee: 7 bytes, read
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
python3 -m pip install --quiet --disable-pip-version-check --target packages "confluent-kafka[avro]==2.16.1"

PYTHONPATH=packages python3 - > seen <<'PYTHON'
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import SerializationContext, SerializationError

registry = SchemaRegistryClient.new_client({"url": "mock://"})
schema = '{"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}'
write = AvroSerializer(registry, schema, conf={"schema.id.serializer": header_schema_id_serializer})
for item in "tea", "coffee":
    context = SerializationContext("orders", "value", [])
    value = write({"item": item}, context)
    try:
        assert AvroDeserializer(registry)(value, context) == {"item": item}
        print(f"{item}: {len(value)} bytes, read")
    except SerializationError:
        print(f"{item}: {len(value)} bytes, SerializationError")
PYTHON
cat seen
diff seen - <<'EXPECTED'
tea: 4 bytes, SerializationError
coffee: 7 bytes, read
EXPECTED
