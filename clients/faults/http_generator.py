"""Random requests for the routes of the registry's port, which come from its OpenAPI description.

As in `request_generator.py`, most values are plausible and come from finite pools, and the others are extreme.
"""

import json
import re
import urllib.parse

from faults.request_generator import EXTREME_STRINGS, TOPICS

SUBJECTS = ["a-value", "a-key", "b-value", ":.c:a-value", "shared"]
RECORD = {"type": "record", "name": "R", "fields": [{"name": "f", "type": ["null", "R", "bytes"], "default": None}]}
SCHEMAS = [("AVRO", '"int"'), ("AVRO", '"bytes"'), ("AVRO", json.dumps(RECORD)), ("AVRO", '["null","R"]'),
           ("JSON", '{"properties":{"f":{"$ref":"#"}}}'), ("JSON", '{"pattern":"(a*)*b"}'),
           ("PROTOBUF", "message R { optional R f = 1; map<int32, R> m = 2; message N {} }")]
POOLS = {
    "subject": SUBJECTS, "alias": SUBJECTS, "subjectPrefix": ["", "a", ":*:"], "topic": TOPICS, "resourceName": TOPICS,
    "context": [".c", "."], "namespace": ["-", "n"], "resourceNamespace": ["n"], "resourceId": ["1", "2"],
    "version": [1, 2, -1, "latest"], "id": [1, 2, 3], "partition": [0, 1], "partition_id": [0, 1], "offset": [0, 1],
    "format": ["resolved", "serialized", "auto", "binary"], "compatibility": ["NONE", "FULL_TRANSITIVE"],
    "mode": ["READWRITE"] * 5 + ["IMPORT"], "type": ["JSON", "STRING", "BINARY", "AVRO", "PROTOBUF"], "name": ["R"],
    "data": [1, "YQ==", {"f": {"f": None}}], "schema_id": [1, 2, 3], "value_schema_id": [1, 2, 3], "count": [1, 10_000],
    "isolation": ["read_uncommitted"], "limit": [1, -1], "entityPath": ["R", "R.f"], "entityType": ["sr_field"],
    "associationType": ["key", "value"], "opType": ["CREATE", "UPSERT", "DELETE"], "resourceType": ["topic"],
}
EXTREMES = [None, True, -1, 2**31, 2**63, 1e308, [], {}, [[[]]] * 20_000, *EXTREME_STRINGS]
EMBEDDED = ["json", "binary", "avro", "protobuf", "jsonschema"]


class HttpGenerator:
    def __init__(self, random, description, cluster_id):
        self.random, self.description, self.pools = random, description, {**POOLS, "cluster": [cluster_id]}
        self.routes = [(method.upper(), path) for path, methods in description["paths"].items() for method in methods]
        self.schema = None

    def request(self, method, path):
        """Returns the target, the body or None, and the body's media type."""
        operation, self.schema = self.description["paths"][path][method.lower()], self.random.choice(SCHEMAS)
        target = re.sub(r"{(\w+)}", lambda name: urllib.parse.quote(self.text(name[1]), safe=""), path)
        parameters = [self.resolved(parameter) for parameter in operation["parameters"]]
        query = {it["name"]: self.text(it["name"]) for it in parameters if it["in"] == "query" and self.chance(0.3)}
        [(media_type, content)] = operation.get("requestBody", {"content": {"": None}})["content"].items()
        if "kafka" in media_type:
            media_type = f"application/vnd.kafka.{self.random.choice(EMBEDDED)}.v2+json"
        body = content and self.value("", content["schema"], 0)
        return f"{target}?{urllib.parse.urlencode(query)}", body, media_type or "application/json"

    def chance(self, probability):
        return self.random.random() < probability

    def resolved(self, part):
        if "$ref" not in part:
            return part
        _, _, kind, name = part["$ref"].split("/")
        return self.description["components"][kind][name]

    def text(self, name):
        pool = EXTREME_STRINGS[:6] if self.chance(0.05) else self.pools.get(name, ["true", "false", "1"])
        return str(self.random.choice(pool))

    def value(self, name, shape, depth):
        shape = self.resolved(shape)
        if self.chance(0.02):
            return self.random.choice(EXTREMES)
        if "properties" in shape and depth < 6:
            usual = shape.get("required", ["schema", "schemaType"])
            return {member: self.value(member, inner, depth + 1)
                    for member, inner in shape["properties"].items() if self.chance(0.9 if member in usual else 0.35)}
        if "items" in shape and depth < 6:
            return [self.value(name, shape["items"], depth + 1) for _ in range(self.random.choice([1, 1, 2, 5]))]
        if name == "schemaType" or name.endswith("schema"):
            return self.schema[name != "schemaType"]
        plain = {"boolean": [True, False], "integer": [0, 1, 2], "object": [{}, {"a": "b"}]}.get(str(shape.get("type")))
        return self.random.choice(self.pools.get(name) or shape.get("enum") or plain or POOLS["data"])
