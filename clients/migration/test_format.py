"""Each kind of node starts on what the other has formatted, at the release and with the users that were chosen."""

import json

import pytest

from harness.client import create_topic, produce, read_topic
from harness.marks import short_form
from harness.proc import eventually, wait_until
from harness.protocol import Connection
from harness.tools import chronik

pytestmark = pytest.mark.chronik_only
USER = ["--add-scram", "SCRAM-SHA-256=[name=alice,password=secret]"]


def levels(node):
    features = json.loads(chronik("cluster", "features", "-b", node.bootstrap, "-o", "json"))["features"]
    return {feature["name"]: feature["level"] for feature in features}


def assert_bootstrapped(node, level):
    def check():
        users = Connection(node.bootstrap).call("DescribeUserScramCredentials", 0)["results"]
        assert (levels(node)["metadata.version"], [user["user"] for user in users]) == (level, ["alice"])

    eventually(check)


@pytest.mark.parametrize("dynamic", [False, True], ids=["static", "dynamic"])
def test_a_separate_broker_learns_what_kafka_formatted(servers, dynamic):
    cluster = servers.cluster(controllers=(1,), brokers=(2,), dynamic=dynamic)
    for id_, node in cluster.nodes.items():
        node.format_options = [*(node.format_options or []), *(["--release-version", "4.3", *USER] if id_ == 1 else [])]
        kafka = servers.successor(node, "kafka")
        kafka.format_options = node.format_options
        kafka.format()
    assert_bootstrapped(cluster.start().nodes[2], 30)


def format_and_start_kafka(servers, cluster, *options):
    node = cluster.nodes[1]
    node.format_options = [*(node.format_options or []), *options, *USER]
    node.format()
    return servers.successor(node, "kafka").start()


@pytest.mark.parametrize("dynamic", short_form([True, False], True), ids=["dynamic", "static"])
@pytest.mark.with_kafka
def test_kafka_begins_the_cluster_that_chronik_formatted(servers, dynamic):
    cluster = servers.cluster(controllers=(1,), brokers=(1,), dynamic=dynamic)
    assert_bootstrapped(format_and_start_kafka(servers, cluster), 33)


@pytest.mark.long
@pytest.mark.parametrize(("release", "level", "dynamic"), [
    ("3.7.2", 19, False), ("3.9.1", 21, False), ("3.9.1", 21, True), ("4.3.1", 30, True)])
def test_an_older_kafka_begins_the_cluster_that_chronik_formatted_for_it(servers, release, level, dynamic):
    cluster = servers.cluster(controllers=(1,), brokers=(1,), dynamic=dynamic, release=release)
    assert_bootstrapped(format_and_start_kafka(servers, cluster, f"-r={release}"), level)


@pytest.mark.long
@pytest.mark.parametrize(("release", "level"), [("3.7.2", 19), ("3.9.1", 21), ("4.3.1", 30)])
def test_an_older_kafka_continues_the_cluster_that_chronik_began_for_it(servers, release, level):
    node = servers.cluster(controllers=(1,), brokers=(1,), release=release).nodes[1]
    node.format_options = ["--release-version", release, *USER]
    topic = create_topic(node.start().bootstrap, "begun")
    produce(node.bootstrap, topic, [{"value": b"kept"}])
    node.stop()
    kafka = servers.successor(node, "kafka").start()
    assert_bootstrapped(kafka, level)
    assert [message.value() for message in read_topic(kafka.bootstrap, topic)[0]] == [b"kept"]


def test_controllers_register_after_an_upgrade_from_3_3_and_after_being_unregistered(servers):
    def registered():
        described = Connection(cluster.nodes[1].address("CONTROLLER")).call("DescribeCluster", 1, endpoint_type=2)
        return [node["broker_id"] for node in described["brokers"]]

    def unregister_the_standby():
        answers = [Connection(broker.bootstrap).call("UnregisterController", 0, controller_id=id_) for id_ in (1, 2)]
        # The active controller refuses with INVALID_REQUEST.
        return sorted(answer["error_code"] for answer in answers) == [0, 42]

    cluster = servers.cluster(controllers=(1, 2), brokers=(3,))
    for node in cluster.nodes.values():
        node.format_options = ["--release-version", "3.3"]
    broker = cluster.start().nodes[3]
    assert levels(broker)["metadata.version"] == 7
    topic = create_topic(broker.bootstrap, "old")
    produce(broker.bootstrap, topic, [{"value": b"kept"}])
    chronik("cluster", "features", "--upgrade", "metadata.version=4.4", "--execute", "-b", broker.bootstrap)
    wait_until("both controllers are registered", lambda: registered() == [1, 2])
    wait_until("the standby is unregistered", unregister_the_standby)
    wait_until("it can be unregistered again", unregister_the_standby)
    assert [message.value() for message in read_topic(broker.bootstrap, topic)[0]] == [b"kept"]
