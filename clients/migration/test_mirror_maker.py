"""MirrorMaker 2 copies a topic that validates its records: to Kafka, and to a Chronik that lacks the schemas.

Kafka would refuse the topic's key for the validation, and the other Chronik its records, so the key must stay behind.
Kafka runs on a directory that Chronik has left with `chronik.topic.rules`, which must not close the way back.
"""

import json

import pytest
from confluent_kafka.admin import ConfigResource

from harness import client, install
from harness.brokers import write_properties
from harness.registry import ORDER, Registry
from harness.tools import chronik

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]
OWN_TOPICS = ("checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "offset.storage", "status.storage",
              "config.storage")


def command(broker, line, **process):
    return chronik(*line.split(), "--bootstrap-server", broker.bootstrap, **process)


def overrides(broker, topic):
    admin = client.admin_client(broker.bootstrap)
    [settings] = client.results(admin.describe_configs([ConfigResource("topic", topic)]))
    return {name: entry.value for name, entry in settings.items() if not entry.is_default}


def start_mirror_maker(servers, source, targets):
    settings = {"clusters": ",".join(["source", *targets]), "source.bootstrap.servers": source.bootstrap,
                "replication.factor": 1, "offset.storage.partitions": 1, "status.storage.partitions": 1,
                "emit.heartbeats.enabled": "false", "emit.checkpoints.enabled": "false",
                "plugin.discovery": "service_load", "sync.topic.configs.interval.seconds": 1,
                **{f"{topic}.replication.factor": 1 for topic in OWN_TOPICS}}
    for name, target in targets.items():
        settings |= {f"{name}.bootstrap.servers": target.bootstrap, f"source->{name}.enabled": "true",
                     f"source->{name}.topics": "orders"}
    config = write_properties(servers.directory / "mm2.properties", settings)
    path = [f"{install.jars('mirror-maker')}/*", *sorted((install.kafka_home() / "libs").glob("log4j-*.jar"))]
    return servers.program("mirror-maker", [
        "java", "-Xmx512m", *install.LIGHT_JVM, "-Dlog4j2.level=WARN", "-cp", ":".join(map(str, path)),
        "org.apache.kafka.connect.mirror.MirrorMaker", config])


def test_records_and_kafkas_settings_are_copied_and_ours_are_not(servers):
    def has_copy(target):
        return command(target, "consume source.orders", expect=None).count("tea") == 1

    former = servers.broker().start()
    command(former, "config set chronik.topic.rules=none:partitions<=0")
    former.stop()
    kafka = servers.successor(former, "kafka").launch()
    source = servers.broker().with_registry().start()
    targets = {"chronik": servers.broker().with_registry().start(), "kafka": kafka.wait_ready()}
    command(source, "topic create orders --config retention.ms=3d --config chronik.value.validation=payload")
    Registry(source.registry).register("orders-value", ORDER)
    command(source, "produce orders --value-schema latest", stdin=json.dumps({"item": "tea", "count": 1}) + "\n")

    mirror = start_mirror_maker(servers, source, targets)
    for name, target in targets.items():
        mirror.wait_until(f"{name} has the record", lambda target=target: has_copy(target), timeout=180, every=1)
    command(source, "topic alter orders -y --set retention.ms=1d --set confluent.key.schema.validation=true")
    for name, target in targets.items():
        mirror.wait_until(f"{name} has the new retention", lambda target=target: (
            overrides(target, "source.orders").get("retention.ms") == "86400000"), every=0.5)
        assert not [key for key in overrides(target, "source.orders") if "validation" in key]
