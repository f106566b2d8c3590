"""The kinds of Kafka cluster that Chronik takes over, and how each comes to be.

Each has one broker, which is node 1. It is also the controller, except after the migration from ZooKeeper.
"""

import dataclasses
import re

from harness import client, install, tools
from harness.brokers import AUTHORIZER, SCRAM_LISTENER
from migration import contents

PROPERTIES = {
    **AUTHORIZER, **SCRAM_LISTENER, "super.users": "User:ANONYMOUS", "auto.create.topics.enable": "false",
    "offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3,
    "log.cleaner.backoff.ms": 200, "log.cleaner.dedupe.buffer.size": 4 << 20,
    "metadata.log.max.record.bytes.between.snapshots": 4096,
    # A recorded directory must keep its contents for years.
    "log.retention.ms": -1, "offsets.retention.minutes": 50_000_000,
    "transaction.remove.expired.transaction.cleanup.interval.ms": 2**31 - 1,
}
LISTENERS = {"SECURED": "SASL_PLAINTEXT"}
OLD_FORMATS = {
    "format-0": (1, {"message.format.version": "0.9.0"}),
    "format-1": (1, {"message.format.version": "0.10.2"}),
    "format-1-table": (1, {"message.format.version": "0.10.2", **contents.COMPACTED}),
}


@dataclasses.dataclass
class Origin:
    name: str
    release: str
    title: str
    dynamic: bool = False
    from_zookeeper: bool = False

    def cluster(self, servers, kind):
        """Returns the nodes, not started and with empty directories."""
        return servers.cluster(PROPERTIES, kinds=kind, listeners=LISTENERS, release=self.release, dynamic=self.dynamic,
                               controllers=(2,) if self.from_zookeeper else (1,), brokers=(1,))

    def make(self, servers):
        """Returns a running Kafka cluster after its first turn."""
        cluster = self.cluster(servers, "kafka")
        _migrate_from_zookeeper(servers, cluster) if self.from_zookeeper else cluster.start()
        broker = cluster.nodes[1]
        contents.fill(broker, 1)
        if self.release < "4":
            # The later turns change another setting of this topic.
            contents.configure(broker, "events", "message.downconversion.enable", "false")
            tools.chronik("config", "set", "log.message.downconversion.enable=false", "-b", broker.bootstrap)
            contents.create(broker, {"kafka-3": (1, {})})
        return cluster


ORIGINS = [
    Origin("3.7", "3.7.2", "3.7.2"),
    Origin("3.9-static", "3.9.1", "3.9.1"),
    Origin("3.9-dynamic", "3.9.1", "3.9.1", dynamic=True),
    Origin("3.9-zookeeper", "3.9.1", "3.9.1, from ZooKeeper, with message formats 0 and 1", from_zookeeper=True),
    Origin("4.1", "4.1.2", "4.1.2"),
    Origin("4.3", "4.3.1", "4.3.1", dynamic=True),
    Origin("4.4", install.KAFKA_VERSION, install.KAFKA_VERSION, dynamic=True),
]


def _write_to_old_topics(broker, era):
    for codec in ("none", "gzip", "snappy", "lz4"):
        records = [{"topic": topic, "key": f"{era} {codec} {i % 8}", "value": f"{era} {codec} {i} " * 5}
                   for topic in OLD_FORMATS for i in range(10)]
        client.produce(broker.bootstrap, None, records, **{"compression.codec": codec, "enable.idempotence": False})


def _migrate_from_zookeeper(servers, cluster):
    """Starts the broker with ZooKeeper, and follows Kafka's guide to KRaft. `adopt` must refuse until the end."""
    def assert_refused(node, reason):
        assert reason in tools.chronik("adopt", "--config", node.directory / "server.properties", expect="failure")

    broker, controller = cluster.nodes[1], cluster.nodes[2]
    zookeeper, connect = servers.zookeeper()
    migrating = {**connect, "zookeeper.metadata.migration.enable": "true"}
    as_broker, as_controller = broker.properties, controller.properties
    of_kraft = ("process.roles", "node.id", "authorizer.class.name")
    with_zookeeper = {key: value for key, value in as_broker.items() if key not in of_kraft} | {"broker.id": 1}

    broker.format_options = None
    broker.properties = {key: value for key, value in with_zookeeper.items() if not key.startswith("controller.")}
    # From protocol version 3.0 on, a broker ignores message.format.version.
    broker.properties |= {**connect, "inter.broker.protocol.version": "2.8"}
    contents.create(broker.start(), OLD_FORMATS)
    _write_to_old_topics(broker, "old")
    assert_refused(broker, "this broker runs with ZooKeeper")
    broker.stop()

    controller.cluster_id = re.search("cluster.id=(.*)", (broker.data / "meta.properties").read_text())[1]
    controller.properties = as_controller | migrating
    broker.properties = with_zookeeper | migrating | {"inter.broker.protocol.version": "3.9"}
    cluster.start()
    controller.wait_for_output("to DUAL_WRITE")
    broker.stop()

    broker.properties = as_broker
    _write_to_old_topics(broker.start(), "new")
    assert_refused(controller, "asks for the migration from ZooKeeper")
    assert_refused(broker, "in the middle of its migration from ZooKeeper")
    controller.stop()
    zookeeper.kill()
    controller.properties = as_controller
    controller.start()
