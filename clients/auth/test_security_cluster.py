"""Security between the nodes of a cluster, under a load of which no record may be refused or lost."""

import concurrent.futures
import json
import shutil

import pytest
from confluent_kafka import Producer

from auth import scram
from auth.provider import CLIENT, SCOPE, SECRET, Endpoint, Provider
from harness import client, load, proc, protocol, transactions
from harness.asserts import assert_contains
from harness.brokers import NODES, STORES, write_properties
from harness.options import options, shortened, sized
from harness.tools import chronik

pytestmark = pytest.mark.search
PACKAGE = "org.apache.kafka.common.security"
USER = 'username="node" password="nodes"'
OPEN_AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                   "allow.everyone.if.no.acl.found": "true"}
CLUSTER_AUTHORIZATION_FAILED, NOT_CONTROLLER = 31, 41


def start_load(servers, cluster):
    topic = client.create_topic(cluster.bootstrap, "load", 3, 3)
    client.wait_in_sync(cluster)
    return topic, load.Writer(servers, cluster.bootstrap, load.partitions(topic, 3), rate=sized(20, 500))


def add_secure_listeners(cluster, node):
    node.ports |= dict(zip(("SECURE", "VOTERS"), proc.free_ports(2)))
    listeners, store = node.urls(node.ports), shutil.copy(STORES / "openssl.p12", node.directory / "own.p12")
    node.properties |= {
        "listeners": listeners, "advertised.listeners": listeners, "controller.listener.names": "CONTROLLER,VOTERS",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SASL_SSL,VOTERS:SASL_SSL",
        "ssl.keystore.location": store, "ssl.keystore.password": "secret",
        "ssl.truststore.location": STORES / "trust.p12", "ssl.truststore.password": "secret",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
        "listener.name.secure.scram-sha-512.sasl.jaas.config": f"{PACKAGE}.scram.ScramLoginModule required {USER};",
        "listener.name.voters.sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.voters.plain.sasl.jaas.config":
            f'{PACKAGE}.plain.PlainLoginModule required {USER} user_node="nodes";',
    }


def use_secure_listeners(cluster, node):
    node.properties |= {"inter.broker.listener.name": "SECURE", "controller.listener.names": "VOTERS,CONTROLLER",
                        **cluster.quorum_properties({id_: cluster.nodes[id_].address("VOTERS") for id_ in NODES})}


def remove_plain_controller_listener(cluster, node):
    listeners = node.urls(["PLAINTEXT", "SECURE", "VOTERS"])
    node.properties |= {"listeners": listeners, "advertised.listeners": listeners,
                        "controller.listener.names": "VOTERS"}


def roll(cluster, change):
    for node in cluster.nodes.values():
        change(cluster, node)
        node.stop()
        node.start()
        client.wait_in_sync(cluster)


def wait_for_secure_voters(cluster, count):
    """Waits until the latest voter set on every node has the secure listeners of `count` voters."""
    def known(node):
        # The dump fails if it meets a batch that is being written.
        dump = chronik("log", "dump", node.data / "__cluster_metadata-0", "--records", "-o", "json", expect=None)
        voter_sets = [line for line in dump.splitlines() if '"control":"KRaftVoters"' in line]
        return voter_sets[-1].count('"name":"VOTERS"') if voter_sets else 0

    proc.wait_until(f"{count} secure voters", lambda: min(map(known, cluster.nodes.values())) >= count, every=0.5)


def check_transaction(cluster):
    topic = client.create_topic(cluster.bootstrap, "transaction", 3, 3)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": topic, "log_level": 0})
    transactions.retry(producer.init_transactions)
    producer.begin_transaction()
    for index in range(3):
        producer.produce(topic, b"hello", partition=index)
    transactions.retry(producer.commit_transaction)
    # The coordinator must bring the marker to each leader.
    client.wait_stable(cluster.bootstrap, topic)
    assert len(list(client.read_committed(cluster.bootstrap, topic))) == 3


def check_load_reports(cluster):
    def are_all_measured():
        plan = chronik("cluster", "rebalance", "-o", "json", "-b", cluster.bootstrap)
        return all(broker["writtenBytesPerSecond"]["before"] for broker in json.loads(plan)["brokers"])

    chronik("config", "set", "chronik.balance.window.ms=20000", "-b", cluster.bootstrap)
    proc.wait_until("the controller knows every broker's load", are_all_measured, every=1)


def check_new_users(cluster, count):
    """Creates users concurrently through all nodes. Each logs in at every node as soon as it is confirmed."""
    def create_and_log_in(at):
        sessions = [scram.Session(node.address("SECURE")) for node in cluster.nodes.values()]
        scram.create_user(cluster.nodes[at % 3 + 1].bootstrap, f"user{at}")
        order = [(at // 3 + turn) % 3 for turn in range(3)]
        return [f"user{at} at node {index + 1}" for index in order if not sessions[index].log_in(f"user{at}")]

    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        assert [refused for some in pool.map(create_and_log_in, range(count)) for refused in some] == []


def renew_certificates(cluster, store):
    def reloads(node):
        # A node looks at the file when a client connects.
        login = {**client.sasl("node", "nodes", protocol="SASL_SSL"), "ssl.ca.location": str(STORES / "ca.pem")}
        client.admin_client(node.address("SECURE"), **login).list_topics(timeout=proc.DEADLINE)
        return node.output().count("new keys and certificates are in use")

    before = {node: reloads(node) for node in cluster.nodes.values()}
    for node in before:
        shutil.copy(STORES / store, node.directory / "own.new").replace(node.directory / "own.p12")
    proc.wait_until("every node uses the new file", lambda: all(reloads(node) > before[node] for node in before),
                    every=0.2)
    client.wait_in_sync(cluster)


@pytest.mark.parametrize("voters", ["static", "dynamic"])
def test_rolling_change_to_sasl_ssl_then_new_users_and_certificates(servers, voters):
    cluster = servers.cluster({"min.insync.replicas": 2}, dynamic=voters == "dynamic").start()
    for id_ in (2, 3) if cluster.dynamic else ():
        proc.eventually(lambda: chronik("cluster", "add-voter", id_, "--bootstrap-server", cluster.nodes[1].bootstrap,
                                        "--address", cluster.nodes[id_].address("CONTROLLER")))
    topic, writer = start_load(servers, cluster)
    roll(cluster, add_secure_listeners)
    client.create_user(cluster.bootstrap, "node", "nodes")
    if cluster.dynamic:
        # A follower announces its listeners only after it has followed one leader for a fetch timeout.
        wait_for_secure_voters(cluster, 3)
    roll(cluster, use_secure_listeners)
    roll(cluster, remove_plain_controller_listener)
    check_transaction(cluster)
    if options.long and options.kind == "chronik":
        check_load_reports(cluster)
    check_new_users(cluster, sized(20, 200))
    for turn in range(sized(3, shortened(100, 15))):
        renew_certificates(cluster, ("keytool.p12", "openssl.p12")[turn % 2])
    writer.stop()
    load.verify(cluster.bootstrap, topic, [writer])


def test_nodes_log_in_with_oauthbearer_and_outlive_their_tokens(servers):
    endpoint, package = Endpoint(servers, Provider(servers.directory), sized(8, 20)), f"{PACKAGE}.oauthbearer"
    login = {
        "sasl.jaas.config":
            f'{package}.OAuthBearerLoginModule required clientId="{CLIENT}" clientSecret="{SECRET}" scope="{SCOPE}" '
            f'ssl.truststore.location="{STORES / "trust.p12"}" ssl.truststore.password="secret" '
            'ssl.truststore.type="PKCS12";',
        "sasl.login.callback.handler.class": f"{package}.OAuthBearerLoginCallbackHandler",
    }
    listener = {**login, "sasl.server.callback.handler.class": f"{package}.OAuthBearerValidatorCallbackHandler"}
    cluster = servers.cluster({
        "inter.broker.listener.name": "NODES", "min.insync.replicas": 2, "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER", "sasl.mechanism.controller.protocol": "OAUTHBEARER",
        "sasl.oauthbearer.token.endpoint.url": endpoint.url, "sasl.oauthbearer.jwks.endpoint.url": endpoint.keys,
        "sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.expected.issuer": "provider",
        "connections.max.reauth.ms": 3_600_000,
        **{f"listener.name.{name}.oauthbearer.{key}": listener[key] for name in ("controller", "nodes")
           for key in listener},
    }, kinds={1: options.kind, 2: options.kind, 3: sized(options.kind, "kafka")},
        listeners={"CONTROLLER": "SASL_PLAINTEXT", "NODES": "SASL_PLAINTEXT"})
    for node in cluster.nodes.values():
        node.java_options = [f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={endpoint.url},{endpoint.keys}"]
    topic, writer = start_load(servers, cluster.start())
    endpoint.outages = 4
    proc.wait_until("the nodes have met the provider's outage", lambda: endpoint.outages <= 0)
    # Each of the three nodes has a token for each of its two listeners.
    issued = endpoint.issued
    proc.wait_until("all tokens were replaced twice", lambda: endpoint.issued >= issued + 2 * 2 * 3)
    writer.stop()
    load.verify(cluster.bootstrap, topic, [writer])
    client.wait_in_sync(cluster)

    def list_topics(secret, expect):
        config = write_properties(servers.directory / "client.properties", {
            **login, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER",
            "sasl.oauthbearer.token.endpoint.url": endpoint.url,
            "sasl.oauthbearer.client.credentials.client.secret": secret})
        return chronik("topic", "list", "--bootstrap-server", cluster.nodes[3].address("NODES"),
                       "--command-config", config, expect=expect)

    endpoint.outages = 2
    assert topic in list_topics(SECRET, 0)
    assert_contains(list_topics("wrong", 1), endpoint.url, "401")


@pytest.mark.chronik_only
def test_a_controller_that_has_not_read_the_acls_lets_brokers_ask_again(servers):
    alone = servers.cluster(OPEN_AUTHORIZER | {
        "super.users": "User:node", "sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.controller.plain.sasl.jaas.config":
            f'{PACKAGE}.plain.PlainLoginModule required {USER} user_broker="broker";',
    }, listeners={"CONTROLLER": "SASL_PLAINTEXT"}, controllers=(8, 9), brokers=()).nodes[9].start()
    connection = protocol.Connection(alone.address("CONTROLLER"), "broker")
    for name in ("BrokerRegistration", "BrokerHeartbeat", "AllocateProducerIds", "Envelope"):
        assert connection.call(name, 0)["error_code"] == NOT_CONTROLLER, name
    assert connection.call("Vote", 0)["error_code"] == CLUSTER_AUTHORIZATION_FAILED


@pytest.mark.chronik_only
def test_a_broker_waits_for_the_right_to_register(servers):
    cluster = servers.cluster(OPEN_AUTHORIZER, controllers=(9,), brokers=(1,)).start()
    broker, controller = cluster.nodes[1], cluster.nodes[9]
    cluster.kill()
    controller.properties["allow.everyone.if.no.acl.found"] = "false"
    controller.start()
    broker.launch().wait_until("it says why it waits", lambda: "CLUSTER_AUTHORIZATION_FAILED" in broker.output())
    controller.kill()
    controller.properties["super.users"] = "User:ANONYMOUS"
    controller.start()
    broker.wait_ready()
