"""The hostile user's connections, and his steps with topics: settings, records, schemas, HTTP and telemetry."""

import collections
import contextlib
import dataclasses
import http.client
import itertools
import json
import time
import urllib.parse

from faults import hostile_data as data
from faults.hostile_values import FIELDS, PREFIX, amount, integer, text, unfit_values, value
from harness import shares
from harness.options import sized
from harness.protocol import Connection, varint
from harness.registry import Registry

USER, LISTENER = "mallory", "LOGIN"
STEP_SECONDS, RESPONSE_SECONDS = sized(2, 6), 60
PARTITIONS_MAX = sized(50, 2000)
# What the user stores is not bounded by the node, so each of his threads deletes its oldest topics beyond these.
KEPT_TOPICS, KEPT_PARTITIONS = 12, sized(100, 3000)
SET, DELETE = 0, 1
# UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER_OR_FOLLOWER, the coordinators' three, and UNKNOWN_TOPIC_ID.
NOT_YET = (3, 6, *shares.NO_COORDINATOR, 100)
# The settings that switch a feature on, and make it act within a step.
FEATURES = [
    {"compression.type": "producer", "retention.ms": 2000, "segment.ms": 500},
    {"cleanup.policy": "compact", "segment.ms": 100, "min.cleanable.dirty.ratio": 0, "min.compaction.lag.ms": 0,
     "delete.retention.ms": 100},
    {"remote.storage.enable": "true", "segment.ms": 100, "local.retention.ms": 100, "remote.copy.lag.ms": 0},
    {"chronik.table": "append", "chronik.table.interval.ms": 200},
    {"chronik.table": "upsert", "chronik.table.interval.ms": 200},
    {"chronik.schedule.target": None},
    {"chronik.value.validation": "payload", "chronik.validation.action": "count"},
]


@dataclasses.dataclass
class Topic:
    name: str
    id: bytes
    partitions: int
    leader: int = None
    drawn: list = dataclasses.field(default_factory=list)
    schemas: list = dataclasses.field(default_factory=list)


def error_codes(response):
    """Yields all error codes of a response, however deep."""
    for name, item in response.items():
        if name.endswith("error_code"):
            yield item
        elif isinstance(item, list):
            for element in item:
                if isinstance(element, dict):
                    yield from error_codes(element)


def _words(names):
    return {word for name in names for word in name.split(".")} - {"chronik", "ms", "bytes", "max", "enable"}


class TopicUser:
    """One thread of the user. `run` has what all threads share: the nodes, the decks of keys, and the counts."""

    def __init__(self, run, rng, number):
        self.run, self.rng, self.number, self.serial = run, rng, number, itertools.count()
        self.topics, self.connections, self.cookies, self.deadline = [], {}, {}, 0
        self.notes = collections.deque(maxlen=25)

    def note(self, what):
        self.notes.append(f"{self.run.seconds():.1f} s, thread {self.number}: {what!a:.700}")

    def has_time(self):
        return time.monotonic() < self.deadline and not self.run.stopping.is_set()

    def name(self, bytes_max=32_767, **more):
        tail = text(self.rng, bytes_max - 20, **more) if self.rng.random() < 0.2 else ""
        return f"{PREFIX}{tail}{self.number}-{next(self.serial)}"

    def connect(self, node):
        client_id = self.rng.choice(["a"] * 9 + [text(self.rng, 32_767, ["x", "\n", '"'])])
        return Connection(self.run.nodes[node].address(LISTENER), USER, RESPONSE_SECONDS, client_id)

    def call(self, node, api, version, /, **values):
        """Sends a request to that node or to any, and again while the node does not yet know its subject."""
        node = node or self.rng.choice(list(self.run.nodes))
        if node not in self.connections:
            self.connections[node] = self.connect(node)
        while True:
            response = self.connections[node].call(api, version, **values)
            if next(filter(None, error_codes(response)), 0) not in NOT_YET or not self.has_time():
                return response
            if self.run.stopping.wait(0.05) or self.rng.random() < 0.05:
                return response

    def attempt(self, kind, node, api, version, /, **values):
        """Like `call`, but counts the request, and returns None if any part of it is refused."""
        self.run.drawn[kind] += 1
        response = self.call(node, api, version, **values)
        code = next(filter(None, error_codes(response)), 0)
        self.run.count(kind, code)
        return None if code else response

    def disconnect(self):
        for connection in self.connections.values():
            connection.socket.close()
        self.connections.clear()

    def http(self, kind, method, path, body=None, media_type="application/json"):
        """Sends a request to a registry's port. Returns the body of the response, unless it is refused."""
        self.run.drawn[kind] += 1
        node = self.rng.choice(list(self.run.nodes.values()))
        registry = Registry(node.registry, f"{USER}:{USER}", timeout=RESPONSE_SECONDS)
        with contextlib.closing(registry.connection) as connection:
            connection.request(method, path, body and body.encode(), {"Content-Type": media_type, **registry.headers})
            response = connection.getresponse()
            self.run.count(kind, response.status * (response.status >= 300))
            return response.read() if response.status < 300 else None

    def alter(self, kind, resource, name, settings, operation=SET):
        configs = [{"name": key, "config_operation": operation, "value": str(it)} for key, it in settings.items()]
        return self.attempt(kind, None, "IncrementalAlterConfigs", 1,
                            resources=[{"resource_type": resource, "resource_name": name, "configs": configs}])

    def configure(self, resource, name, deck, keys):
        """Draws values for each key until one is accepted. The first ones are often such as should not be."""
        names = [topic.name + suffix for topic in self.topics for suffix in ("", "-value")] or [PREFIX]
        kind = "topic setting" if resource == shares.TOPIC else "group setting"
        for key in keys:
            unfit = unfit_values(self.rng, key) if key.valid and self.rng.random() < 0.6 else []
            for drawn in [*unfit, *(value(self.rng, key, names) for _ in range(3))]:
                settings = deck.switches(key) | {key.name: drawn}
                self.note(f"set {settings} for {name:.40}")
                if self.alter("unfit setting" if drawn in unfit else kind, resource, name, settings):
                    self.run.accepted_keys.add(key.name)
                    break

    def create(self, settings, partitions=1, prefix=""):
        name = prefix + self.name(249 - len(prefix), characters="x._-")
        settings = {key: self.topic().name if it is None else it for key, it in settings.items()}
        self.note(f"create {name:.40} with {partitions} partitions and {settings}")
        wanted = {"name": name, "num_partitions": partitions,
                  "replication_factor": self.rng.choice([1, 3]) if partitions < 100 else 1,
                  "configs": [{"name": key, "value": str(it)} for key, it in settings.items()]}
        if not (response := self.attempt("topic", None, "CreateTopics", 7, topics=[wanted], timeout_ms=30_000)):
            return None
        self.topics.append(topic := Topic(name, response["topics"][0]["topic_id"], partitions))
        return topic

    def delete_oldest(self):
        while len(self.topics) > KEPT_TOPICS or sum(topic.partitions for topic in self.topics) > KEPT_PARTITIONS:
            narrow = [topic for topic in self.topics if topic.partitions < 100]
            oldest = (narrow if len(self.topics) > KEPT_TOPICS and len(narrow) > 6 else self.topics)[0]
            self.topics.remove(oldest)
            self.note(f"delete {oldest.name:.40}")
            self.attempt("topic deletion", None, "DeleteTopics", 5, topic_names=[oldest.name], timeout_ms=30_000)

    def topic(self):
        while not self.topics:
            self.create({})
        return self.rng.choice(self.topics)

    def leader(self, topic):
        """Returns the leader of partition 0, which gets all records."""
        if not topic.leader:
            found = self.call(None, "DescribeTopicPartitions", 0, topics=[{"name": topic.name}],
                              response_partition_limit=1)["topics"][0]["partitions"]
            topic.leader = found[0]["leader_id"] if found and found[0]["leader_id"] > 0 else None
        return topic.leader

    def produce(self, topic, transactional_id=None, **more):
        records, description = data.records(self.rng, topic.schemas, **more)
        self.note(f"produce to {topic.name:.40}: {description}")
        return self.attempt("batch", self.leader(topic), "Produce", 9, acks=self.rng.choice([1, -1]), timeout_ms=5000,
                            transactional_id=transactional_id,
                            topic_data=[{"name": topic.name, "partition_data": [{"index": 0, "records": records}]}])

    def read(self, topic):
        rng, leader = self.rng, self.leader(topic)
        self.note(f"read {topic.name:.40}")
        wanted = {"current_leader_epoch": -1, "timestamp": rng.choice([-2, -2, -2, -3, -4, 0, amount(rng, 2**63 - 1)])}
        found = self.attempt("offset search", leader, "ListOffsets", 9, replica_id=-1,
                             topics=[{"name": topic.name, "partitions": [wanted]}])
        offset = max(found["topics"][0]["partitions"][0]["offset"], 0) if found else 0
        wanted = {"fetch_offset": offset, "partition_max_bytes": amount(rng, 2**31 - 1)}
        self.attempt("fetch", leader, "Fetch", 4, replica_id=-1, max_bytes=2**31 - 1, isolation_level=rng.randrange(2),
                     topics=[{"topic": topic.name, "partitions": [wanted]}])
        return offset

    def use(self, topic):
        """Writes and reads. If the drawn settings let nothing in, it takes them back, which is a change as well."""
        responses = [self.produce(topic) for _ in range(sized(2, 4)) if self.has_time()]
        if topic.drawn and not any(responses):
            self.alter("setting taken back", shares.TOPIC, topic.name, dict.fromkeys(topic.drawn, ""), DELETE)
            topic.drawn = []
        self.read(topic)

    def step_topic_settings(self):
        deck = self.run.decks["topic"]
        keys = deck.hand(self.rng, self.run.keys_per_step(self.rng))
        # The first key acts in the feature whose settings have the most words in common with it.
        features = self.rng.sample(FEATURES, len(FEATURES))
        fitting = max(features, key=lambda feature: len(_words(feature) & _words([keys[0].name])))
        settings = self.rng.choice([{}, features[0]]) | fitting
        topic = self.create(settings, self.rng.choice([1, 1, 3])) or self.create(fitting) or self.topic()
        if self.rng.random() < 0.3:
            self.register(topic)
        if self.rng.random() < 0.5:
            self.produce(topic)
        topic.drawn += [key.name for key in keys]
        self.configure(shares.TOPIC, topic.name, deck, keys)
        self.use(topic)

    def step_records(self):
        self.use(self.topic())

    def step_wide_topic(self):
        if topic := self.create(self.rng.choice([{}] * 20 + FEATURES), amount(self.rng, PARTITIONS_MAX)):
            self.use(topic)

    def step_delete_records(self):
        topic = self.topic()
        wanted = {"offset": self.rng.choice([-1, -1, 1, integer(self.rng)])}
        self.note(f"delete records of {topic.name:.40}: {wanted}")
        self.attempt("record deletion", self.leader(topic), "DeleteRecords", 2, timeout_ms=1000,
                     topics=[{"name": topic.name, "partitions": [wanted]}])

    def register(self, topic, subject=None, references=(), kind=None):
        schema, description = data.schema(self.rng, kind)
        subject = subject or f"{topic.name}-value"
        self.note(f"register {schema.type} {description}, {len(schema.text)} bytes, as {subject:.40}")
        body = json.dumps({"schema": schema.text, "schemaType": schema.type, "references": references})
        query = self.rng.choice(["", "?normalize=true"])
        if answer := self.http("schema", "POST", f"/subjects/{urllib.parse.quote(subject, '')}/versions{query}", body):
            topic.schemas.append((json.loads(answer)["id"], schema))
        return answer

    def step_schemas(self):
        """Registers versions, which the node compares, or subjects that refer to those before them."""
        rng, topic, references = self.rng, self.topic(), []
        kind = rng.choice(["AVRO", "JSON", "PROTOBUF"])
        level = json.dumps({"compatibility": rng.choice(["NONE", "BACKWARD", "FULL_TRANSITIVE"])})
        self.http("registry setting", "PUT", f"/config/{topic.name}-value", level)
        for _ in range(rng.choice([0, 0, amount(rng, sized(3, 30))])):
            if self.has_time() and self.register(topic, subject := self.name(2000), references[-2:], kind):
                references.append({"name": f"r{len(references)}", "subject": subject, "version": 1})
        for _ in range(rng.randint(1, 3)):
            self.register(topic, None, references[-2:], kind)
        self.use(topic)
        for reference in reversed(references):
            path = f"/subjects/{urllib.parse.quote(reference['subject'], '')}"
            if self.http("schema deletion", "DELETE", path):
                self.http("schema deletion", "DELETE", f"{path}?permanent=true")

    def step_http_records(self):
        rng, topic = self.rng, self.topic()
        (document, description), embedded, schema = data.document(rng), "json", ""
        if topic.schemas and rng.random() < 0.5:
            schema_id, chosen = rng.choice(topic.schemas)
            embedded, schema = chosen.type.lower().replace("json", "jsonschema"), f'"value_schema_id":{schema_id},'
        count = min(amount(rng, 10_000), data.DOCUMENT_BYTES_MAX // len(document) + 1)
        self.note(f"post {count} x {description} to {topic.name:.40} as {embedded}")
        records = ",".join([f'{{"partition":0,"value":{document}}}'] * count)
        self.http("HTTP write", "POST", f"/topics/{topic.name}", f'{{{schema}"records":[{records}]}}',
                  f"application/vnd.kafka.{embedded}.v2+json")
        query = f"offset={self.read(topic)}&count={amount(rng, 10_000)}"
        self.http("HTTP read", "GET", f"/topics/{topic.name}/partitions/0/records?{query}")

    def step_console(self):
        rng, topic, node = self.rng, self.topic(), self.rng.choice(list(self.run.nodes))
        path = ".".join(rng.choices(FIELDS, k=amount(rng, 2000)))
        search = rng.choice([{}, {"text": text(rng, 2000)}, {"where": f"value.{path}==1"}])
        page = rng.choice(["records"] * 4 + ["record", "topic", "table", "schedule", "groups", "schema"])
        query = {"topic": topic.name, "name": topic.name, "subject": f"{topic.name}-value", "partition": 0,
                 "offset": self.read(topic), **search}
        self.note(f"open /{page} with {query}")
        self.run.drawn["console page"] += 1
        address = self.run.nodes[node].console.removeprefix("http://")
        with contextlib.closing(http.client.HTTPConnection(address, timeout=RESPONSE_SECONDS)) as connection:
            if node not in self.cookies:
                connection.request("POST", "/login", f"user={USER}&password={USER}")
                (login := connection.getresponse()).read()
                self.cookies[node] = {"Cookie": login.headers.get("Set-Cookie", "").split(";")[0]}
            connection.request("GET", f"/{page}?{urllib.parse.urlencode(query)}", headers=self.cookies[node])
            (response := connection.getresponse()).read()
            self.run.count("console page", response.status * (response.status != 200))

    def step_telemetry(self):
        def field(number, content):
            return varint(number << 3 | 2) + varint(len(content)) + content

        def array(inner):
            return field(5, field(1, inner))

        def pairs(inner):
            return field(6, field(1, field(1, b"k") + field(2, inner)))

        def opaque(inner):
            return field(7, inner)

        rng, node = self.rng, self.rng.choice(list(self.run.nodes))
        label, shape = field(1, text(rng, 100_000).encode()), "flat"
        if rng.random() < 0.5:
            label, shape = data.nest(rng, label, [array, pairs, opaque])
        count = min(amount(rng, data.RECORDS_MAX), data.DOCUMENT_BYTES_MAX // len(label) + 1)
        points = b"".join(field(1, field(7, field(1, b"k%d" % at) + field(2, label)) + b"\x21" + rng.randbytes(8))
                          for at in range(count))
        metric = field(1, b"org.apache.kafka." + text(rng, 1000).encode()) + field(5, points)
        codec = rng.choice([1, 3, 4])
        self.note(f"push {count} metrics with labels {shape}, codec {codec}")
        given = self.call(node, "GetTelemetrySubscriptions", 0)
        self.attempt("telemetry", node, "PushTelemetry", 0, client_instance_id=given["client_instance_id"],
                     subscription_id=given["subscription_id"], compression_type=codec,
                     metrics=data.CODECS[codec](field(1, field(2, field(2, metric)))))
