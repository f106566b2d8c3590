"""Consumer groups on three nodes: every client library with every protocol that it supports, and Kafka's tools."""

import re

import pytest
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from compat.members import BOTH, KAFKAJS, LIBRARIES, LIBRDKAFKA, Member
from harness import client
from harness.brokers import REPLICATED
from harness.options import sized
from harness.proc import eventually, wait_until
from harness.tools import Tools, dump_log

# No member of the short form is killed, so its sessions can be long enough for a saturated machine.
SESSION_MS = sized(45_000, 6000)
PROPERTIES = {
    **REPLICATED, "group.initial.rebalance.delay.ms": 100, "group.min.session.timeout.ms": 6000,
    "group.consumer.heartbeat.interval.ms": 1000, "group.consumer.min.heartbeat.interval.ms": 1000,
    "group.consumer.session.timeout.ms": SESSION_MS, "group.consumer.min.session.timeout.ms": 6000,
}


@pytest.fixture(scope="module")
def cluster(module_servers):
    return module_servers.cluster(PROPERTIES).start()


class Group:
    """One group and its topic of three partitions."""

    def __init__(self, servers, cluster, library, protocol):
        self.servers, self.bootstrap, self.library, self.protocol = servers, cluster.bootstrap, library, protocol
        self.topic, self.id = client.create_topic(self.bootstrap, "topic", 3, 3), client.unique("group")
        self.everyone = []

    def join(self, topic=None, **options):
        options = {"protocol": self.protocol, "session": SESSION_MS, **options}
        self.everyone.append(Member(self.servers, self.library, self.bootstrap, self.id, topic or self.topic,
                                    **options))
        return self.everyone[-1]

    @property
    def members(self):
        return [member.update() for member in self.everyone if not member.ended]

    @property
    def reads(self):
        return [record for member in self.everyone for record in member.update().read]

    def produce(self, count, topic=None):
        client.produce(self.bootstrap, topic or self.topic, ({"value": b"x", "partition": i % 3} for i in range(count)))

    def wait_balanced(self, partitions=3):
        def is_balanced():
            owned = [member.owned for member in self.members]
            return all(owned) and sum(map(len, owned)) == len(set().union(*owned)) == partitions

        wait_until("every member has partitions, and every partition one owner", is_balanced)

    def wait_committed(self, count):
        """Waits for `count` distinct records. What a member read and could not commit, the next owner reads again."""
        wait_until(f"{count} records are read and committed", lambda: len(set(self.reads)) >= count and set(self.reads)
                   == {record for member in self.everyone for record in member.committed})

    def leave(self):
        for member in self.members:
            member.leave()

    def coordinator(self):
        return client.coordinator_of(self.bootstrap, self.id)


@pytest.fixture
def group(request, servers, cluster):
    return Group(servers, cluster, *getattr(request, "param", (LIBRDKAFKA, "classic")))


def for_clients(condition=lambda library, protocol: True):
    """Runs a test for each library and protocol that meets the condition. The short form uses only librdkafka."""
    return pytest.mark.parametrize("group", indirect=True, argvalues=[
        pytest.param((library, protocol), id=f"{library.name}-{protocol}",
                     marks=[] if library is LIBRDKAFKA else pytest.mark.long)
        for library in LIBRARIES for protocol in library.protocols if condition(library, protocol)])


@for_clients()
def test_members_share_partitions_and_resume_from_committed_offsets(group):
    group.produce(300)
    first = group.join()
    group.wait_balanced()
    second = group.join()
    group.wait_balanced()
    second.leave()
    group.wait_balanced()
    group.wait_committed(300)
    first.leave()
    third = group.join()
    group.wait_balanced()
    group.produce(1)
    group.wait_committed(301)
    assert third.read == [(group.topic, 0, 100)]
    group.leave()


@for_clients()
def test_coordinator_is_killed(cluster, group):
    members = [group.join(), group.join()]
    group.wait_balanced()
    group.produce(300)
    group.wait_committed(300)
    before = [(member.owned, member.rebalances) for member in members]
    client.wait_in_sync(cluster)
    victim = group.coordinator()
    cluster.nodes[victim].kill()
    try:
        wait_until("another node is the coordinator", lambda: group.coordinator() != victim)
        group.produce(30)
        group.wait_committed(330)
        assert len([offset for _, _, offset in group.reads if offset < 100]) == 300
        if group.library is not KAFKAJS:
            assert [(member.owned, member.rebalances) for member in members] == before
        group.leave()
    finally:
        cluster.nodes[victim].start()
        client.wait_in_sync(cluster)


@pytest.mark.long
@for_clients()
def test_member_is_killed(group):
    victim, _ = group.join(), group.join()
    group.wait_balanced()
    group.produce(300)
    group.wait_committed(300)
    victim.kill()
    group.produce(30)
    group.wait_balanced()
    group.wait_committed(330)
    assert len(group.reads) == 330
    group.leave()


@pytest.mark.long
@for_clients()
def test_subscribe_by_pattern(group):
    if group.library is not KAFKAJS:
        group.join(f"{group.topic}-", pattern=1)
    topics = []
    for count in (3, 6):
        topics.append(client.create_topic(group.bootstrap, group.topic, 3, 3))
        if group.members:
            group.wait_balanced(count)
    if group.library is KAFKAJS:
        group.join(f"{group.topic}-", pattern=1)
        group.wait_balanced(6)
    for topic in topics:
        group.produce(30, topic)
    group.wait_committed(60)
    group.leave()


@pytest.mark.long
@for_clients(lambda library, protocol: protocol in library.static)
def test_static_member_returns_without_a_rebalance(group):
    # With the new protocol, the session timeout is a config of the group.
    entry = ConfigEntry("consumer.session.timeout.ms", "60000", incremental_operation=AlterConfigOpType.SET)
    admin = client.admin_client(group.bootstrap)
    client.results(admin.incremental_alter_configs(
        [ConfigResource(ConfigResource.Type.GROUP, group.id, incremental_configs=[entry])]))
    first, second = (group.join(session=60_000, instance=instance) for instance in "ab")
    group.wait_balanced()
    owned, rebalances = first.owned, second.rebalances
    first.leave()
    returned = group.join(session=60_000, instance="a")
    group.wait_balanced()
    group.produce(30)
    group.wait_committed(30)
    assert (returned.owned, second.rebalances) == (owned, rebalances)
    group.leave()


@pytest.mark.long
@for_clients(lambda library, protocol: protocol == "classic" and library is not KAFKAJS)
def test_cooperative_rebalance(group):
    for _ in range(3):
        group.join(assignor="cooperative-sticky")
        group.wait_balanced()
    group.produce(30)
    group.wait_committed(30)
    assert len(group.reads) == 30
    group.leave()


@pytest.mark.long
@for_clients(lambda library, protocol: protocol == "classic" and library.protocols == BOTH)
def test_members_change_protocol_one_by_one(group):
    group.join()
    group.join()
    for turn, protocol in enumerate(("consumer", "consumer", "classic", "classic"), 1):
        group.wait_balanced()
        group.produce(30)
        group.wait_committed(30 * turn)
        group.members[0].leave()
        group.join(protocol=protocol)
    group.wait_balanced()
    assert len(group.reads) == 120
    group.leave()


def console_consume(tools, topic, group_id, protocol, count):
    # --from-beginning applies only to partitions without a committed offset.
    out = tools("console-consumer", "--topic", topic, "--group", group_id, "--from-beginning", "--max-messages", count,
                "--timeout-ms", 120_000, "--command-property", f"group.protocol={protocol}")
    return re.findall(r"^line-(\d+)$", out, re.M)


def write_lines(bootstrap, topic, numbers):
    client.produce(bootstrap, topic, ({"value": b"line-%d" % number} for number in numbers))


@pytest.mark.parametrize("protocol", BOTH)
def test_console_consumer_resumes(group, protocol):
    for numbers in (range(60), range(60, 61)):
        write_lines(group.bootstrap, group.topic, numbers)
        found = console_consume(Tools(group.bootstrap), group.topic, group.id, protocol, len(numbers))
        assert sorted(map(int, found)) == list(numbers)


@pytest.mark.long
@pytest.mark.parametrize("protocol", BOTH)
def test_consumer_perf_test(group, protocol):
    group.produce(60)
    Tools(group.bootstrap)("consumer-perf-test", "--topic", group.topic, "--num-records", 60,
                           "--command-property", f"group.protocol={protocol}")


def test_consumer_groups_tool(group):
    tools, topic, describe = Tools(group.bootstrap), group.topic, f"consumer-groups --describe --group {group.id}"

    def groups(*args, expect=0):
        return tools("consumer-groups", "--group", group.id, *args, expect=expect)

    group.produce(300)
    group.join()
    group.wait_committed(300)
    tools.shows("consumer-groups --list", group.id)
    tools.shows("consumer-groups --list --state", "Stable")
    rows = re.findall(rf"^{group.id}\s+{topic}\s+(\d)\s+(\d+)\s+(\d+)\s+(\d+)", tools.shows(describe), re.M)
    assert sorted(rows) == [(str(index), "100", "100", "0") for index in range(3)]
    tools.shows(f"{describe} --members --verbose", f"{topic}:0,1,2")
    tools.shows(f"{describe} --state", "Stable", "range")
    assert "inactive" in groups("--reset-offsets", "--topic", topic, "--to-earliest", "--execute", expect=None)
    assert "GroupNotEmptyException" in groups("--delete", expect=None)

    group.leave()
    tools.shows(f"{describe} --state", "Empty")
    for how, offset in {"--to-earliest": 0, "--to-offset 42": 42, "--shift-by -2": 40, "--to-latest": 100,
                        "--to-datetime 2020-01-01T00:00:00.000": 0, "--by-duration PT1H": 0, "--to-current": 0}.items():
        out = groups("--reset-offsets", "--topic", f"{topic}:0", *how.split(), "--execute")
        assert int(re.search(rf"{topic}\s+0\s+(\d+)", out)[1]) == offset, how
    assert "Successful" in groups("--delete-offsets", "--topic", topic)
    groups("--reset-offsets", "--topic", topic, "--to-latest", "--execute")
    assert group.id in tools("groups", "--list").split()
    assert "was successful" in groups("--delete")
    assert group.id not in tools("consumer-groups", "--list").split()


@pytest.mark.long
def test_groups_survive_when_kafka_and_chronik_take_turns_on_a_directory(servers):
    # The cleaner runs from the start, so that each broker compacts what the other wrote.
    kafka = servers.broker({"offsets.topic.num.partitions": 3, "log.cleaner.backoff.ms": 500}, kind="kafka").start()
    chronik, tools = servers.successor(kafka, "chronik"), kafka.tools
    topic, end = client.create_topic(kafka.bootstrap, "turns"), 3
    committed = {"group-classic": 2, "group-consumer": 2, "group-reset": 3, "group-deleted": 3}

    def compare():
        assert sorted(tools("consumer-groups", "--list").split()) == sorted(committed)
        out = tools("consumer-groups", "--describe", "--all-groups", "--offsets")
        assert sorted(re.findall(rf"^(\S+)\s+{topic}\s+0\s+(\d+)\s+(\d+)", out, re.M)) == sorted(
            (group_id, str(offset), str(end)) for group_id, offset in committed.items())

    write_lines(kafka.bootstrap, topic, range(end))
    for group_id, count in committed.items():
        protocol = "consumer" if group_id == "group-consumer" else "classic"
        assert console_consume(tools, topic, group_id, protocol, count) == list("012"[:count])
    compare()
    for previous, broker in ((kafka, chronik), (chronik, kafka), (kafka, chronik)):
        previous.stop()
        broker.start()
        eventually(compare)
        write_lines(broker.bootstrap, topic, [end])
        end += 1
        for protocol in BOTH:
            unread = range(committed[f"group-{protocol}"], end)
            assert console_consume(tools, topic, f"group-{protocol}", protocol, len(unread)) == list(map(str, unread))
            committed[f"group-{protocol}"] = end
        if committed.pop("group-deleted", None):
            assert "was successful" in tools("consumer-groups", "--delete", "--group", "group-deleted")
            tools("consumer-groups", "--reset-offsets", "--group", "group-reset", "--topic", topic, "--to-offset", 1,
                  "--execute")
            committed["group-reset"] = 1
            logs = [log for log in broker.data.glob("__consumer_offsets-*/*.log") if log.stat().st_size]
            out = dump_log(logs, "--offsets-decoder", "--deep-iteration", allowed="is followed by")
            assert all(text in out for text in (*committed, '"offset"'))
            assert not re.search("could not|exception|error|corrupt|unknown", out, re.I)
        compare()
    chronik.kill()
    chronik.start()
    eventually(compare)
