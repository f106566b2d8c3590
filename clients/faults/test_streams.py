"""Kafka Streams with `exactly_once_v2`, while brokers and application instances are killed or replaced."""

import os
import re
import signal
import subprocess
import time

import pytest
from confluent_kafka.admin import NewTopic

from harness import client, install
from harness.brokers import REPLICATED, write_properties
from harness.options import options, shortened, sized
from harness.proc import eventually, wait_until
from harness.protocol import Connection

pytestmark = pytest.mark.search
STREAMS_GROUPS = {
    "group.streams.min.session.timeout.ms": 6000, "group.streams.session.timeout.ms": 6000,
    "group.streams.min.heartbeat.interval.ms": 500, "group.streams.heartbeat.interval.ms": 500,
    "group.streams.initial.rebalance.delay.ms": 0, "group.streams.num.standby.replicas": 1,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 1000,
}
PROPERTIES = {**REPLICATED, **STREAMS_GROUPS, "group.streams.rack.aware.assignment.tags": "zone"}
SECONDS = float(os.environ.get("CHRONIK_STREAMS_SECONDS", sized(0, shortened(1800, 60))))


@pytest.fixture
def cluster(servers):
    return servers.cluster(PROPERTIES).start()


class WordCount:
    """Instances of `WordCount.java` in two zones, and its judge.

    Each word's committed counts must be 1, 2, 3 and so on, up to the number of times that it was written.
    """

    def __init__(self, servers, bootstrap, protocol, instances):
        def command(*args):
            return install.java("WordCount", bootstrap, "words", *args, level="WARN")

        self.bootstrap = bootstrap
        self.judge = servers.program("judge", command("judge", options.seed, sized(50, 200)), stdin=subprocess.PIPE)
        self.judge.wait_for_output("topics are there")
        self.instances = [
            servers.program(f"instance-{at}", command("count", servers.directory / str(at), protocol, f"zone{at % 2}"))
            for at in range(instances)]
        self.judge.wait_for_output("counting")

    def wait_stable(self):
        """Waits until every instance is in the streams group and every task has a standby. Returns the group."""
        def stable():
            group = describe(self.bootstrap, "words")
            is_stable = group and group["group_state"] == "Stable" and len(group["members"]) == len(self.instances)
            return is_stable and len(zones(group, "standby_tasks")) == 4 and group

        return self.judge.wait_until("the group is stable", stable, every=0.5)

    def stop_between_commits(self, broker):
        """Stops the only broker. Kafka 4.4 can complete a transaction without its markers while it shuts down."""
        def is_ending():
            states = ["PrepareCommit", "PrepareAbort"]
            return Connection(self.bootstrap).call("ListTransactions", 0, state_filters=states)["transaction_states"]

        paused = self.instances if broker.kind == "kafka" else []
        for instance in paused:
            instance.process.send_signal(signal.SIGSTOP)
        wait_until("no transaction is ending", lambda: not paused or not is_ending())
        broker.stop()
        for instance in paused:
            instance.process.send_signal(signal.SIGCONT)

    def verify(self):
        self.judge.assert_alive()
        self.judge.process.communicate(b"enough\n", timeout=900)
        assert self.judge.process.returncode == 0, "\n".join(one.tail() for one in (self.judge, *self.instances))
        return self.judge.output().splitlines()[-1]


def describe(bootstrap, group):
    """Describes a streams group, or returns None if the broker that was asked is not its coordinator."""
    response = client.ask_any(bootstrap, "StreamsGroupDescribe", 1, group_ids=[group],
                              include_topology_description=True)
    return response["groups"][0] if response and not response["groups"][0]["error_code"] else None


def zones(group, role):
    """Returns the zone of each counting task that is in this role."""
    return {partition: member["client_tags"][0]["value"] for member in group["members"]
            for tasks in member["assignment"][role] if tasks["subtopology_id"] == "1"
            for partition in tasks["partitions"]}


@pytest.mark.parametrize("protocol", ["streams", pytest.param("classic", marks=pytest.mark.long)])
def test_word_count(servers, cluster, rng, protocol):
    count = WordCount(servers, cluster.bootstrap, protocol, sized(2, 3))
    end, kills = time.monotonic() + SECONDS / 2, 0
    while (kills < 2 or time.monotonic() < end) and count.judge.alive:
        time.sleep(rng.uniform(1, 6))
        rng.choice(count.instances if kills % 2 else list(cluster.nodes.values())).restart(rng.uniform(0, 3))
        kills += 1
    if protocol == "streams" and options.kind == "chronik":
        # A killed instance and its successor may be the only members while a starved one has lost its session.
        group = wait_until("both zones have members", lambda: (found := count.wait_stable()) and len(
            {member["client_tags"][0]["value"] for member in found["members"]}) == 2 and found, every=0.5)
        active, standby = zones(group, "active_tasks"), zones(group, "standby_tasks")
        assert all(active[task] != zone for task, zone in standby.items()), (active, standby)
    print(f"{count.verify()}; {kills} kills")


@pytest.mark.long
@pytest.mark.chronik_only
def test_kafka_and_chronik_continue_each_others_streams_groups(servers):
    """They take turns on one directory. The word count keeps running, and a quiet group must not notice the changes."""
    def beat(member, epoch, **values):
        def attempt():
            response = Connection(kafka.bootstrap).call(
                "StreamsGroupHeartbeat", 1, group_id="quiet", member_id=member, member_epoch=epoch, instance_id=member,
                rebalance_timeout_ms=60_000, **values)
            assert response["error_code"] == 0, response
            return response["member_epoch"]

        return eventually(attempt)

    def quiet():
        """Lets the members give up whatever they must, and returns the group once it is stable."""
        for member, epoch in epochs.items():
            epochs[member] = beat(member, epoch, **nothing)
        group = describe(kafka.bootstrap, "quiet")
        group["members"].sort(key=lambda member: member["member_id"])
        # After a restart, Kafka describes the changelog without its partition count until the group changes.
        changelog = group.pop("topology")["subtopologies"][0]["state_changelog_topics"][0]
        is_ready = group["group_state"] == "Stable" and group["members"][0]["assignment"]["active_tasks"]
        assert not is_ready or broker.kind == "kafka" or changelog["partitions"] == 4
        return is_ready and group

    kafka = servers.broker({**STREAMS_GROUPS, "offsets.topic.num.partitions": 2}, kind="kafka").start()
    count = WordCount(servers, kafka.bootstrap, "streams", 2)
    kafka.tools("configs", "--alter", "--group", "quiet", "--add-config", "streams.session.timeout.ms=60000")
    nothing, epochs = {"active_tasks": [], "standby_tasks": [], "warmup_tasks": []}, {}
    topology = {"subtopologies": [
        {"subtopology_id": "0", "source_topics": ["words-lines"], "state_changelog_topics": [{"name": "quiet-log"}]}]}
    left = None
    for turn, broker in enumerate([kafka, servers.successor(kafka, "chronik")] * 2):
        if turn:
            broker.start()
            assert wait_until("the quiet group is stable", quiet) == left, f"turn {turn}"
        epochs[f"m{turn}"] = beat(f"m{turn}", 0, topology=topology, process_id=f"p{turn}", **nothing)
        count.wait_stable()
        count.instances[turn % 2].restart()
        if broker.kind == "chronik":
            wait_until("there is a description", lambda: count.wait_stable()["topology_description_status"] == 3)
            broker.tools.shows("streams-groups --describe --group words --topology", "KSTREAM-AGGREGATE")
        left = wait_until("the quiet group is stable", quiet)
        if turn < 3:
            count.stop_between_commits(broker)
    print(count.verify())


@pytest.mark.long
def test_kafkas_own_eos_test(servers, cluster):
    """Runs StreamsEosTest as Kafka's `streams_eos_test.py` does for "failure and recovery, complex"."""
    def start(role, number=0):
        config = write_properties(servers.directory / f"{role}-{number}.properties", {
            "bootstrap.servers": cluster.bootstrap, "state.dir": servers.directory / f"{role}-{number}",
            "processing.guarantee": "exactly_once_v2", "session.timeout.ms": 10_000,
            "acceptable.recovery.lag": 2**63 - 1})
        # The jars of 4.2 must come before those of Kafka's own version.
        path = f"{install.streams_tests()}/*:{install.kafka_home()}/libs/*"
        return servers.program(f"{role}-{number}", ["java", "-Xmx256m", *install.LIGHT_JVM, "-cp", path,
                                                    "org.apache.kafka.streams.tests.StreamsEosTest", config, role])

    def wait_for_rebalance(change, others):
        """Makes the change, and waits until `others` and the instance that it returns, if any, process records."""
        marks = {one: len(one.output()) for one in instances}
        for one in filter(None, [change(), *others]):
            one.wait_until("it processes records again", timeout=480, every=0.2, condition=lambda: re.search(
                r"processed \d+ records from topic",
                "".join(one.output()[marks.get(one, 0):].split("REBALANCING -> RUNNING")[1:][-1:])))

    admin = client.admin_client(cluster.bootstrap)
    topics = ("data", "echo", "min", "sum", "repartition", "max", "cnt")
    client.results(admin.create_topics([NewTopic(name, 5, 3) for name in topics]))
    source, instances = start("run"), []
    for number in range(3):
        wait_for_rebalance(lambda: instances.append(start("process-complex", number)), instances)
    for victim in (instances[0], instances[0], instances[1]):
        wait_for_rebalance(victim.kill, [one for one in instances if one is not victim])
        wait_for_rebalance(victim.start, [])
    for one in (*instances, source):
        one.process.terminate()
        one.process.wait(480)
    verifier = start("verify-complex")
    verifier.process.wait(480)
    assert "ALL-RECORDS-DELIVERED" in verifier.output()
