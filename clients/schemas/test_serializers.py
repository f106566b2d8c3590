"""Unmodified serializers register their schemas, write to a topic that validates payloads, and read each other.

The short form leaves out Go, whose libraries take minutes to compile.
"""

import functools
import json
import sys

import pytest

from harness import client, install, proc
from harness.options import sized
from harness.registry import ORDER
from harness.tools import chronik

pytestmark = pytest.mark.chronik_only
# The Python library cannot read an Avro payload of five bytes or fewer that names its schema in a header.
VALUE = {"item": "green tea", "count": 3}
JSON_SCHEMA = json.dumps({"title": "Order", "type": "object",
                          "properties": {"item": {"type": "string"}, "count": {"type": "integer"}}})
DESCRIPTOR = """name: "order.proto" package: "shop" syntax: "proto3" message_type { name: "Order"
    field { name: "item" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING }
    field { name: "count" number: 2 label: LABEL_OPTIONAL type: TYPE_INT32 } }"""


@pytest.fixture(scope="module")
def node(module_servers):
    sys.path.append(str(install.python_serializers()))
    return module_servers.broker().with_registry().start()


@functools.cache
def message_type():
    from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

    described = text_format.Parse(DESCRIPTOR, descriptor_pb2.FileDescriptorProto())
    file = descriptor_pool.DescriptorPool().AddSerializedFile(described.SerializeToString())
    return message_factory.GetMessageClass(file.message_types_by_name["Order"])


class Python:
    def __init__(self, url, kind, by_header=False):
        from confluent_kafka import schema_registry
        from confluent_kafka.schema_registry import avro, json_schema, protobuf

        # A client that has registered a Protobuf schema caches its text, which the deserializer cannot parse.
        registry, other = (schema_registry.SchemaRegistryClient({"url": url}) for _ in range(2))
        conf = {"schema.id.serializer": schema_registry.header_schema_id_serializer} if by_header else {}
        self.kind, self.value = kind, message_type()(**VALUE) if kind == "protobuf" else VALUE
        self.writer, self.reader = {
            "avro": lambda: (avro.AvroSerializer(registry, ORDER, conf=conf), avro.AvroDeserializer(other)),
            "json": lambda: (json_schema.JSONSerializer(JSON_SCHEMA, registry, conf=conf),
                             json_schema.JSONDeserializer(None, schema_registry_client=other)),
            "protobuf": lambda: (protobuf.ProtobufSerializer(message_type(), registry, conf),
                                 protobuf.ProtobufDeserializer(message_type(), schema_registry_client=other)),
        }[kind]()

    def write(self, topic):
        from confluent_kafka.serialization import SerializationContext

        context = SerializationContext(topic, "value", [])
        return {"value": self.writer(self.value, context), "headers": context.headers}

    def read(self, topic, message):
        from confluent_kafka.serialization import SerializationContext

        value = self.reader(message.value(), SerializationContext(topic, "value", message.headers()))
        return {"item": value.item, "count": value.count} if self.kind == "protobuf" else value


class Program:
    def __init__(self, *command):
        self.command = command

    def write(self, topic):
        return {"value": bytes.fromhex(proc.run([*self.command, topic]))}

    def read(self, topic, message):
        return json.loads(proc.run([*self.command, topic, message.value().hex()]))


@pytest.mark.parametrize("kind", ["avro", "protobuf", "json"])
def test_each_reads_what_the_others_wrote(node, kind):
    libraries = {"python": Python(node.registry, kind), "header": Python(node.registry, kind, by_header=True),
                 "kafkajs": Program(*install.node_serializers(), node.registry, kind)}
    for name in sized([], ["confluent", "franz"]):
        libraries[name] = Program(install.go_serializers(), name, node.registry, kind)
    for writer, library in libraries.items():
        topic = client.create_topic(node.bootstrap, writer, config={"chronik.value.validation": "payload"})
        client.produce(node.bootstrap, topic, [library.write(topic)])
        [message] = client.read_messages(node.bootstrap, topic)
        readers = set(libraries)
        if writer == "header":
            # The other programs are given only the value.
            readers = {"python", "header"}
        if kind == "protobuf":
            # KafkaJS's library neither writes nor reads the indexes of the message.
            readers = {"kafkajs"} if writer == "kafkajs" else readers - {"kafkajs"}
        for reader in sorted(readers):
            assert libraries[reader].read(topic, message) == VALUE, f"{reader} reads {writer}"
        assert json.loads(chronik("consume", topic, "-b", node.bootstrap)) == VALUE, f"chronik reads {writer}"
        print(f"{kind} of {writer}: read by {', '.join(sorted(readers))} and chronik consume")

    topic = client.unique("commands")
    schema = node.directory / {"avro": "order.avsc", "json": "order.json", "protobuf": "order.proto"}[kind]
    schema.write_text({"avro": ORDER, "json": JSON_SCHEMA, "protobuf": 'syntax = "proto3"; package shop; '
                       "message Order { string item = 1; int32 count = 2; }"}[kind])
    for options in [], ["--schema-in-header"]:
        chronik("produce", topic, "-b", node.bootstrap, "--value-schema", schema, *options, stdin=json.dumps(VALUE))
    assert [libraries["python"].read(topic, one) for one in client.read_messages(node.bootstrap, topic)] == [VALUE] * 2
