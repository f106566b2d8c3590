"""Under load, three Apache Kafka nodes become Chronik nodes on their own directories, and then Kafka nodes again.

librdkafka and Java clients run all the time: idempotent and transactional producers, and groups of both protocols,
some of them logged in with SCRAM. Each new node must also lead partitions, compact a topic and accept a new user.
The next node is replaced when all replicas are in sync again. The active controller is replaced last, so Kafka leads a
mixed quorum on the way there, and Chronik on the way back. The short form goes back with only one node.
"""

import contextlib
import re

from confluent_kafka import KafkaException
from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, ResourcePatternType, ResourceType

from harness import client, compacted, load, proc, protocol, transactions
from harness.brokers import AUTHORIZER, NODES, REPLICATED, SCRAM, SCRAM_LISTENER
from harness.client import create_topic, sasl
from harness.load import PARTITIONS, SHORT_BACKOFFS
from harness.options import options, sized
from harness.readers import JavaReader, LibrdkafkaReader

PATIENT_QUORUM = {"controller.quorum.fetch.timeout.ms": 10_000, "controller.quorum.request.timeout.ms": 10_000}
# Clients of the plain listener, and the nodes themselves, are super users.
PROPERTIES = {
    **REPLICATED, **AUTHORIZER, **SCRAM_LISTENER, "super.users": "User:ANONYMOUS",
    "log.cleaner.backoff.ms": sized(1000, 200), "log.cleaner.dedupe.buffer.size": 4 << 20,
    **sized(PATIENT_QUORUM, {}),
}
LOGIN = sasl("worker", "secret")
JAVA_LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512",
              "sasl.jaas.config": f'{SCRAM} username="worker" password="secret";'}
# Records a second for each producer. On a saturated machine the clients would see only their own pauses.
RATE = sized(8, 2_000)


class Users:
    """SCRAM users. Each may use one topic, and has both an ALLOW and a DENY for another. "stranger" has no ACL."""

    def __init__(self, cluster, allowed):
        self.cluster, self.allowed, self.names = cluster, allowed, []
        self.denied = create_topic(cluster.bootstrap, "denied", replicas=3)

    def add(self, node, name):
        # The ACLs come first, so that a node that knows the user also has the ACLs.
        allow = AclPermissionType.ALLOW
        rules = [(kind, self.allowed, allow) for kind in ("TOPIC", "GROUP", "TRANSACTIONAL_ID")]
        rules += [("TOPIC", self.denied, allow), ("TOPIC", self.denied, AclPermissionType.DENY)]
        if name != "stranger":
            client.administer(node.bootstrap, lambda admin: admin.create_acls([
                AclBinding(ResourceType[kind], prefix, ResourcePatternType.PREFIXED, f"User:{name}", "*",
                           AclOperation.ALL, permission) for kind, prefix, permission in rules]))
        client.create_user(node.bootstrap, name, "secret")
        self.names.append(name)

    def verify(self):
        for node in self.cluster.nodes.values():
            for name in self.names:
                # Kafka confirms a new user before all its brokers know it, so the client may have to try again.
                admin = client.admin_client(node.address("SECURED"), **sasl(name, "secret"), **SHORT_BACKOFFS)
                listed = proc.eventually(lambda: admin.list_topics(timeout=30), retry_on=KafkaException)
                visible = {self.allowed, self.denied} & listed.topics.keys()
                assert visible == (set() if name == "stranger" else {self.allowed}), f"{name} at {node.bootstrap}"


class Load:
    """All clients. The short form has one JVM among them, for the transaction protocol that librdkafka lacks."""

    PROPERTIES = {}

    def __init__(self, servers, rng, cluster):
        def keyed_record():
            value = None if rng.random() < 0.05 else rng.randbytes(sized(100, 1500))
            return {"key": b"%d" % rng.randrange(sized(10, 100)), "value": value, "headers": compacted.HEADERS}

        self.bootstrap = plain = cluster.bootstrap
        secured = ",".join(node.address("SECURED") for node in cluster.nodes.values())
        self.topic = topic = create_topic(plain, "takeover", PARTITIONS, 3)
        # The ACLs cover every name that starts with the topic's.
        self.transfers = create_topic(plain, topic, transactions.PARTITIONS, 3)
        self.keyed = create_topic(plain, "compacted", 1, 3, compacted.CONFIG | sized({"segment.ms": 3000}, {}))
        self.last_values, self.users = compacted.LastValues(), Users(cluster, topic)
        self.users.add(cluster.nodes[1], "stranger")
        self.users.add(cluster.nodes[1], "worker")
        client.wait_in_sync(cluster)
        self.users.verify()

        self.writers = [
            load.Writer(servers, plain, load.partitions(topic), 0, rate=RATE),
            load.Writer(servers, secured, load.partitions(topic), 1, rate=RATE, config=SHORT_BACKOFFS | LOGIN)]
        self.keyed_writer = load.Writer(servers, plain, [(self.keyed, 0)], 6, rate=sized(2, 1000), record=keyed_record,
                                        on_ack=self.last_values.acknowledge)
        self.transactional = [transactions.JavaProducers(servers, plain, self.transfers, open_ms=sized(1000, 5)),
                              transactions.Producer(servers, secured, self.transfers, LOGIN, open_ms=sized(1000, 5))]
        newest = "consumer" if cluster.nodes[1].release >= "4" else "classic"
        self.readers = [LibrdkafkaReader(servers, plain, topic, "classic", {}),
                        LibrdkafkaReader(servers, secured, topic, newest, LOGIN)]
        if options.long:
            self.writers.append(load.JavaWriter(servers, secured, topic, 2, rate=RATE, config=JAVA_LOGIN))
            self.readers += [JavaReader(servers, plain, topic, "classic", {}),
                             JavaReader(servers, secured, topic, newest, JAVA_LOGIN)]
        self.clients = [*self.writers, self.keyed_writer, *self.transactional, *self.readers]
        load.wait_for_progress(self.clients)

    @contextlib.contextmanager
    def replacing(self, cluster, id_):
        """Surrounds the replacement of a stopped node. The new one leads partitions, accepts a user and compacts."""
        written = self.last_values.end
        yield
        node = cluster.nodes[id_]
        for topic in (self.topic, self.transfers):
            prefer(node, topic)
        self.users.add(node, f"user-{node.kind}-{id_}")
        self.users.verify()
        load.wait_for_progress(self.clients)
        proc.wait_until(f"node {id_} compacts", lambda: compacted.cleaned_to(node, self.keyed) > written, timeout=300)

    def stop_and_verify(self):
        for one in [*self.transactional, *self.writers, self.keyed_writer]:
            one.stop()
        ends = load.verify(self.bootstrap, self.topic, self.writers)
        transactions.verify(self.bootstrap, self.transfers, self.transactional)
        if options.long:
            # On a saturated machine a transaction may time out.
            assert [error for producer in self.transactional for error in producer.errors] == []
        self.last_values.verify(self.bootstrap, self.keyed)
        for reader in self.readers:
            reader.wait_for(ends)
            reader.stop()


def call(node, name, version=None, /, **values):
    """Sends one request, by default in the newest version that the node announces."""
    connection = protocol.Connection(node.bootstrap)
    with connection.socket:
        if version is None:
            announced = connection.call("ApiVersions", 0)["api_keys"]
            [version] = [api["max_version"] for api in announced if api["api_key"] == protocol.APIS[name].key]
        return connection.call(name, version, **values)


def active_controller(cluster):
    def attempt():
        log = {"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}
        response = call(cluster.nodes[1], "DescribeQuorum", 0, topics=[log])
        assert response["error_code"] == 0 and response["topics"][0]["partitions"][0]["error_code"] == 0
        return response["topics"][0]["partitions"][0]["leader_id"]

    return proc.eventually(attempt, retry_on=(AssertionError, OSError))


def prefer(node, topic, index=0):
    """Makes the node lead a partition, with two requests that it forwards. Kafka 3 lacks the first's newest version."""
    id_ = node.properties["node.id"]

    def attempt():
        order = {"partition_index": index, "replicas": [id_, *(other for other in NODES if other != id_)]}
        response = call(node, "AlterPartitionReassignments", timeout_ms=30_000, allow_replication_factor_change=True,
                        topics=[{"name": topic, "partitions": [order]}])
        assert response["error_code"] == 0 and response["responses"][0]["partitions"][0]["error_code"] == 0
        call(node, "ElectLeaders", timeout_ms=30_000, topic_partitions=[{"topic": topic, "partitions": [index]}])
        [found] = call(node, "Metadata", 9, topics=[{"name": topic}])["topics"]
        assert [one["leader_id"] for one in found["partitions"] if one["partition_index"] == index] == [id_]

    proc.eventually(attempt, retry_on=(AssertionError, OSError))


def take_longest_gaps(clients):
    return ", ".join(f"{type(one).__name__} {one.take_longest_gap():.2f} s" for one in clients)


def replace_nodes(servers, rng, release, load_class=Load):
    cluster = servers.cluster(PROPERTIES | load_class.PROPERTIES, kinds="kafka",
                              listeners={"SECURED": "SASL_PLAINTEXT"}, release=release).start()
    running, have_led = load_class(servers, rng, cluster), set()
    for kind in ["chronik"] * 3 + ["kafka"] * sized(1, 3):
        leader = active_controller(cluster)
        id_ = min((id_ for id_ in NODES if cluster.nodes[id_].kind != kind), key=lambda id_: id_ == leader)
        take_longest_gaps(running.clients)
        cluster.nodes[id_].stop()
        with running.replacing(cluster, id_):
            cluster.nodes[id_] = servers.successor(cluster.nodes[id_], kind).start()
            client.wait_in_sync(cluster)
        leading = cluster.nodes[active_controller(cluster)].kind
        if len({one.kind for one in cluster.nodes.values()}) == 2:
            have_led.add(leading)
        print(f"node {id_} became {kind}, {leading} leads the quorum; longest pauses:",
              take_longest_gaps(running.clients))
    running.stop_and_verify()
    # On a saturated machine the quorum may elect another leader at any time.
    if options.long:
        assert have_led == {"chronik", "kafka"}
        for log in servers.directory.glob("node-*/*.log"):
            assert not re.search("Failed to parse forwarded request|another node.id", log.read_text())
