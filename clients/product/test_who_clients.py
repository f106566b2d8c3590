"""`client list`, `client why`, `quota list` and `group lag` tell what real clients have done on three secured nodes."""

import re
import signal
import time
import urllib.request

import pytest
from confluent_kafka import Consumer, Producer
from kafka import KafkaConsumer, KafkaProducer, TopicPartition

from harness import client, install, proc, protocol
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER, REPLICATED, SLOW_FAILURE_DETECTION, STORES, write_properties
from harness.tools import Tools, chronik, json_in

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
CA = str(STORES / "ca.pem")
# A user's password is its name.
USERS = ("java", "rdkafka", "franz", "python", "old", "bulk", "alice", "bob", "mallory")
LISTENERS = {name: name for name in ("SASL_SSL", "SASL_PLAINTEXT")}
JAAS = f"{PLAIN} " + " ".join(f'user_{user}="{user}"' for user in USERS) + ";"
# The nodes and the administrator use the listener without a login.
SECURED = {
    **REPLICATED, **SLOW_FAILURE_DETECTION, **AUTHORIZER, "super.users": "User:ANONYMOUS",
    "sasl.enabled.mechanisms": "PLAIN", "chronik.metrics.networks": "127.0.0.0/8",
    "ssl.keystore.location": STORES / "keytool.p12", "ssl.keystore.password": "secret",
    **{f"listener.name.{name.lower()}.plain.sasl.jaas.config": JAAS for name in LISTENERS},
}
REQUEST_TIMED_OUT = 7


def start(servers, more=None):
    cluster = servers.cluster(SECURED | (more or {}), listeners=LISTENERS)
    for node in cluster.nodes.values():
        node.with_console()
    cluster.start()
    for operations, resource in (("read,write", "topic:shared*"), ("read", "group:*")):
        chronik("acl", "add", "*", operations, resource, "-b", cluster.bootstrap)
    return cluster


@pytest.fixture(scope="module")
def cluster(module_servers):
    return start(module_servers)


def create_topic(cluster, name="shared", assignment=((1, 2, 3),)):
    """Returns once every broker has the topic, and so also the ACLs and quotas that were set before."""
    topic = client.create_topic(cluster.bootstrap, name, assignment=[list(replicas) for replicas in assignment])
    client.wait_in_sync(cluster)
    return topic


def java_config(cluster, user):
    return write_properties(cluster.directory / f"{user}.properties", {
        "security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "ssl.truststore.password": "secret",
        "ssl.truststore.location": STORES / "trust.p12",
        "sasl.jaas.config": f'{PLAIN} username="{user}" password="{user}";'})


def librdkafka_config(user):
    return {**client.sasl(user, user, "PLAIN", "SASL_SSL"), "ssl.ca.location": CA}


def connect(cluster, user, client_id, node=1):
    return protocol.Connection(cluster.nodes[node].address("SASL_PLAINTEXT"), user, client_id=client_id)


def write_one(connection, topic):
    proc.wait_until("the record is written", lambda: connection.produce(topic, 0, 30_000) == 0)


def run(cluster, *arguments, user=None, **process):
    """Runs a command as `user`, or as the administrator."""
    node = cluster.nodes[1]
    login = ["--command-config", java_config(cluster, user)] if user else []
    return chronik(*arguments, "-b", node.address("SASL_SSL") if user else node.bootstrap, *login, **process)


def ask(cluster, *arguments, user=None):
    return json_in(run(cluster, *arguments, "-o", "json", user=user))


def gaps(answer):
    """Returns the reasons why an answer may be incomplete, except that the brokers have only just started."""
    return [reason for reason in answer["missing"] if "has watched only since" not in reason]


def scrape(node, **headers):
    with urllib.request.urlopen(urllib.request.Request(f"{node.console}/metrics", headers=headers), timeout=60) as page:
        return page.read().decode()


def total(pages, name, labels=""):
    """Adds up the samples of a metric whose labels contain `labels`."""
    samples = re.findall(rf"^{name}(\{{.*\}})? (\S+)$", "".join(pages), re.MULTILINE)
    return sum(float(value) for found, value in samples if labels in found)


def test_the_writers_and_readers_of_a_topic_are_listed_and_their_bytes_add_up(cluster):
    topic, address = create_topic(cluster, assignment=((1, 2, 3), (2, 3, 1))), cluster.nodes[1].address("SASL_SSL")
    java = ["--topic", topic, "--command-config", java_config(cluster, "java")]
    Tools(address)("console-producer", *java, stdin="one\n")
    proc.run([install.franz_go() / "login", address, topic, CA, "PLAIN", "franz", "franz"])
    records = [{"value": b"x" * 1000, "partition": at % 2} for at in range(200)]
    client.produce(address, topic, records, **librdkafka_config("rdkafka"))
    python = {"bootstrap_servers": address, "security_protocol": "SASL_SSL", "ssl_cafile": CA, "client_id": "report",
              "sasl_mechanism": "PLAIN", "sasl_plain_username": "python", "sasl_plain_password": "python"}
    producer = KafkaProducer(**python)
    producer.send(topic, b"hello").get(proc.DEADLINE)
    producer.close()
    old = connect(cluster, "old", "legacy\x1b[2J")
    write_one(old, topic)

    Tools(address)("console-consumer", *java, "--from-beginning", "--max-messages", 204)
    assert len(list(client.read_messages(address, topic, **librdkafka_config("rdkafka")))) == 204
    # This consumer has no group.
    consumer = KafkaConsumer(**python, auto_offset_reset="earliest")
    consumer.assign([TopicPartition(topic, 0)])
    proc.wait_until("kafka-python reads", lambda: consumer.poll(500))
    consumer.close()

    def listed():
        answer = ask(cluster, "client", "list", "--topic", topic)
        assert (answer["unknownBrokers"], gaps(answer)) == ([], [])
        assert [row["user"] for row in answer["clients"] if row["connected"]] == ["old"]
        return answer["clients"]

    rows = proc.eventually(listed)
    software = {"java": "apache-kafka-java", "rdkafka": "confluent-kafka-python", "franz": "kgo",
                "python": "kafka-python", "old": None}
    assert {(row["user"], row["software"] and row["software"].split()[0]) for row in rows} == set(software.items())
    assert {row["address"] for row in rows} == {"127.0.0.1"}
    writers = {row["user"]: row for row in rows if row["writes"] == [topic]}
    readers = {row["user"]: row for row in rows if row["reads"] == [topic]}
    assert (set(writers), set(readers)) == (set(software), {"java", "rdkafka", "python"})
    assert writers["old"]["produceVersion"] == 3 and writers["java"]["produceVersion"] >= 11
    assert readers["java"]["fetchVersion"] >= 12 and readers["python"]["clientId"] == "report"
    assert writers["rdkafka"]["brokers"] == [1, 2] and 200_000 < writers["rdkafka"]["writtenBytes"] < 220_000
    assert_contains(run(cluster, "client", "list", "--user", "old"), r"legacy\u001b[2J", "Produce v3")

    pages = [scrape(node) for node in cluster.nodes.values()]
    for verb, field in (("produced", "writtenBytes"), ("consumed", "readBytes")):
        of_topics, of_users = (f"chronik_{kind}_{verb}_bytes_total" for kind in ("topic", "user"))
        assert sum(row[field] for row in rows) == total(pages, of_topics, f'"{topic}"')
        assert total(pages, of_users) == pytest.approx(total(pages, of_topics), rel=0.01)
    old.socket.close()


def test_a_throttled_user_finds_out(cluster):
    run(cluster, "quota", "set", "producer_byte_rate=20000", "--user", "bulk")
    topic, pauses = create_topic(cluster), []
    producer = Producer({"bootstrap.servers": cluster.nodes[1].address("SASL_SSL"), **librdkafka_config("bulk"),
                         "throttle_cb": lambda event: pauses.append(event.throttle_time)})
    began = time.monotonic()
    while sum(pauses) < 3:
        producer.produce(topic, b"x" * 50_000)
        assert producer.flush(proc.DEADLINE) == 0
    [usage] = ask(cluster, "quota", "list", "--usage", user="bulk")["users"]
    assert usage["user"] == "bulk"
    assert 0.95 * sum(pauses) <= usage["throttledMs"] / 1000 <= time.monotonic() - began + max(pauses)
    assert usage["writtenBytesPerSecond"] > 0
    counted = total([scrape(cluster.nodes[1])], "chronik_user_throttled_seconds_total", '"bulk"')
    assert counted == pytest.approx(usage["throttledMs"] / 1000, abs=0.002)
    assert re.search(r"^bulk .* \d+\.\ds ", run(cluster, "quota", "list"), re.MULTILINE)
    assert_contains(run(cluster, "quota", "list", user="bulk"), "the quotas are hidden", "THROTTLED")
    [times] = ask(cluster, "client", "why", user="bulk")["brokers"]
    assert times["longest"] == "quota"


def test_a_slow_follower_is_named(cluster):
    topic, alone = create_topic(cluster), create_topic(cluster, assignment=((1,),))
    write_one(connect(cluster, "old", "first"), topic)
    write_one(connect(cluster, "old", "unreplicated"), alone)
    waiting = connect(cluster, "old", "waiting")
    cluster.nodes[3].process.send_signal(signal.SIGSTOP)
    try:
        assert waiting.produce(topic, 0, 3000) == REQUEST_TIMED_OUT
    finally:
        cluster.nodes[3].process.send_signal(signal.SIGCONT)
    [slow] = ask(cluster, "client", "why", "--client-id", "waiting")["brokers"]
    assert (slow["broker"], slow["requests"], slow["longest"], slow["slowestFollower"]) == (1, 1, "followers", 3)
    assert slow["diskMs"] + slow["followersMs"] >= 2990
    [quick] = ask(cluster, "client", "why", "--topic", alone)["brokers"]
    assert (quick["followersMs"], quick["quotaMs"], quick["slowestFollower"]) == (0, 0, None) and quick["diskMs"] > 0

    pages = [scrape(cluster.nodes[1])]
    assert total(pages, "chronik_produce_follower_wait_seconds_total", '"3"') > 1.5
    assert total(pages, "kafka_network_requestmetrics_remotetimems", 'request="Produce",quantile="0.999"') > 1300


def test_an_ordinary_user_sees_only_her_own(cluster):
    run(cluster, "acl", "add", "bob", "write", "topic:private*")
    topic, private = create_topic(cluster), create_topic(cluster, "private")
    for user, name in (("alice", topic), ("bob", topic), ("bob", private)):
        write_one(connect(cluster, user, "app"), name)
    assert [row["user"] for row in ask(cluster, "client", "list", "--topic", topic)["clients"]] == ["alice", "bob"]
    own = ask(cluster, "client", "list", user="alice")
    assert [(row["user"], row["writes"]) for row in own["clients"]] == [("alice", [topic])]
    assert_contains(own["missing"][0], "other users are hidden")
    assert ask(cluster, "client", "list", "--user", "bob", user="alice")["clients"] == []
    assert_contains(run(cluster, "client", "list", "--topic", private, user="alice", expect="failure"),
                    "TOPIC_AUTHORIZATION_FAILED")
    assert '"alice"' in scrape(cluster.nodes[1])
    assert "alice" not in scrape(cluster.nodes[1], Forwarded="for=127.0.0.1")


def test_what_nobody_has_used_is_listed_if_every_broker_can_tell(servers):
    cluster = start(servers)
    address = cluster.nodes[1].address("SASL_SSL")
    java, franz, python, idle = (create_topic(cluster) for _ in range(4))
    # `user list` has the users with a group or a SCRAM password.
    for user in ("java", "franz", "python", "rdkafka", "bob"):
        run(cluster, "user", "join", user, "team")
    barrier = create_topic(cluster, "barrier")
    login = ["--topic", java, "--command-config", java_config(cluster, "java")]
    client.produce(address, java, [{"value": b"x"}], **librdkafka_config("rdkafka"))
    Tools(address)("console-consumer", *login, "--group", "billing", "--from-beginning", "--max-messages", 1)
    proc.run([install.franz_go() / "login", address, franz, CA, "PLAIN", "franz", "franz"])
    producer = KafkaProducer(bootstrap_servers=address, security_protocol="SASL_SSL", ssl_cafile=CA,
                             sasl_mechanism="PLAIN", sasl_plain_username="python", sasl_plain_password="python")
    producer.send(python, b"hello").get(proc.DEADLINE)
    producer.close()

    def listed(kind, *options, user=None):
        return {row["group" if kind == "group" else "name"]: row
                for row in ask(cluster, kind, "list", *options, user=user)}

    def check():
        assert set(listed("topic", "--unused", "1s")) == {idle, barrier}
        assert set(listed("topic", "--unused", "1s", user="alice")) == {idle}
        assert set(listed("user", "--unused", "1s")) == {"bob"}
        assert listed("group", "--unused", "1s") == {}

    everything = listed("topic", "--last-use")
    seen = {name: [everything[name][field] is not None for field in ("lastWrittenDay", "lastReadDay")]
            for name in (java, python, idle)}
    assert seen == {java: [True, True], python: [True, False], idle: [False, False]}
    assert 0 <= time.time() - listed("group", "--last-use")["billing"]["lastUsedDay"] / 1000 < 86_400 + proc.DEADLINE
    proc.eventually(check)
    assert_contains(run(cluster, "topic", "list", "--unused", "30d"), "none is known to be unused", "not watched for")

    # The watch outlasts a crash, once the broker has saved it.
    third = cluster.nodes[3]
    file = third.data / "last-use"
    run(cluster, "user", "join", "zoe", "team")
    proc.wait_until("everything is saved", lambda: file.exists() and b"zoe" in file.read_bytes())
    since = listed("topic", "--last-use")[idle]["noUseSeenSince"]
    third.kill()
    assert_contains(run(cluster, "topic", "list", "--unused", "1s", expect="failure"), "broker 3 are unknown")
    assert listed("topic", "--last-use")[idle]["noUseSeenSince"] is None
    third.start()
    client.wait_in_sync(cluster)
    assert since and listed("topic", "--last-use")[idle]["noUseSeenSince"] == since


@pytest.mark.parametrize("third", ["down", "older", pytest.param("kafka", marks=pytest.mark.with_kafka)])
def test_a_broker_that_cannot_tell_is_marked(servers, third):
    cluster = servers.cluster(REPLICATED, kinds={1: "chronik", 2: "chronik", 3: "kafka"} if third == "kafka" else None)
    if third == "older":
        cluster.nodes[3].binary = install.previous_release()
    cluster.start()
    write_one(protocol.Connection(cluster.nodes[1].bootstrap), create_topic(cluster))
    if third == "down":
        cluster.nodes[3].kill()
    answer = ask(cluster, "client", "list", "--client-id", "a")
    assert (len(answer["clients"]), answer["unknownBrokers"]) == (1, [3])
    assert_contains(run(cluster, "client", "why"), "the clients of broker 3 are unknown")
    assert_contains(run(cluster, "quota", "list"), "the users of broker 3 are unknown")
    assert_contains(run(cluster, "topic", "list", "--unused", "1s", expect="failure"), "broker 3 are unknown")


@pytest.mark.timed
def test_ten_thousand_clients_that_make_up_names_take_bounded_memory(servers):
    cluster = start(servers)
    topic = create_topic(cluster)
    write_one(connect(cluster, "alice", "app"), topic)
    before = {node: proc.memory_kib(node.pid, "RssAnon") for node in cluster.nodes.values()}
    wanted = [{"topic": topic, "partitions": [{"partition": 0, "partition_max_bytes": 1000}]}]
    for number in range(10_000):
        connection = connect(cluster, "mallory", "", node=number % 3 + 1)
        with connection.socket:
            for name in range(10):
                connection.client_id = f"{number}-{name}-".ljust(1000, "x")
                connection.call("Fetch", 4, replica_id=-1, max_bytes=1000, topics=wanted)
    for node, kib in before.items():
        assert proc.memory_kib(node.pid, "RssAnon") - kib < 32 << 10
        pages = [scrape(node)]
        assert total(pages, "chronik_client_list_bytes") <= 16 << 20
        assert total(pages, "chronik_client_list_dropped_total") > 0

    began = time.monotonic()
    listed = run(cluster, "client", "list")
    assert time.monotonic() - began < 1
    assert_contains(listed, "broker 1 has dropped some clients")
    alice = ask(cluster, "client", "list", "--user", "alice")
    assert ([row["clientId"] for row in alice["clients"]], gaps(alice)) == (["app"], [])


def test_a_group_learns_how_long_retention_leaves_it_and_what_it_has_lost(servers):
    def row():
        [found] = ask(cluster, "group", "lag", "billing", user="alice")
        return found

    def metric(name):
        return total([scrape(node) for node in cluster.nodes.values()], f"chronik_group_{name}", 'group="billing"')

    def warnings():
        return run(cluster, "doctor", expect=None)

    def is_close():
        assert 0 < (row()["timeLeftMs"] or 0) <= 3_600_000 and 0 < metric("retention_left_seconds") <= 3600
        assert_contains(warnings(), "retention is about to overtake 1 group")

    def is_overtaken():
        assert row()["deletedUnread"] == metric("deleted_unread") == 7
        assert_contains(warnings(), "deleted unread for 1 group", "billing (7 offsets)")

    cluster = start(servers, {"log.retention.check.interval.ms": 200})
    run(cluster, "acl", "add", "alice", "describe-configs", "topic:shared*")
    topic, address = create_topic(cluster), cluster.nodes[1].address("SASL_SSL")
    run(cluster, "topic", "alter", topic, "--set", "retention.ms=4h", "--yes")
    written = int(time.time() - 3 * 3600) * 1000
    client.produce(address, topic, [{"value": b"x", "timestamp": written}] * 10, **librdkafka_config("rdkafka"))
    consumer = Consumer({"bootstrap.servers": address, "group.id": "billing", "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, **librdkafka_config("alice")})
    consumer.subscribe([topic])
    consumer.commit(consumer.consume(3, proc.DEADLINE)[2], asynchronous=False)
    consumer.close()
    proc.eventually(is_close)
    found = row()
    assert found["deletedUnread"] == 0 and abs(found["oldestAgeMs"] + found["timeLeftMs"] - 4 * 3_600_000) < 10_000

    run(cluster, "topic", "alter", topic, "--set", "retention.ms=1h", "--yes")
    proc.eventually(is_overtaken)
