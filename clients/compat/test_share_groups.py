"""Share groups: the consumers of Java, franz-go and librdkafka while members and brokers die, and Kafka's tools."""

import itertools
import json
import re
import time

import pytest
from confluent_kafka.admin import AclBinding, AclOperation, AclPermissionType, ResourcePatternType, ResourceType

from harness import client, install, load, shares, workers
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER, REPLICATED, SCRAM_LISTENER
from harness.marks import short_form
from harness.options import sized
from harness.proc import eventually, wait_until
from harness.workers import LIBRARIES, Worker

# Clients of the plain listener, and the nodes themselves, are super users.
SECURED = {**AUTHORIZER, **SCRAM_LISTENER, "super.users": "User:ANONYMOUS"}
# A killed member keeps its partitions until its session ends.
SESSIONS = {"group.share.min.session.timeout.ms": 6000, "group.share.session.timeout.ms": sized(10_000, 6000)}


@pytest.fixture(scope="module")
def broker(module_servers):
    return module_servers.shared_broker(shares.PROPERTIES)


def admit(cluster, queue, user):
    """Lets a new user read the queue. It has no right on the dead-letter topic."""
    client.administer(cluster.bootstrap, lambda admin: admin.create_acls([
        AclBinding(ResourceType[kind], name, ResourcePatternType.LITERAL, f"User:{user}", "*", AclOperation.READ,
                   AclPermissionType.ALLOW) for kind, name in (("TOPIC", queue.topic), ("GROUP", queue.group))]))
    client.create_user(cluster.bootstrap, user, "secret")
    for node in cluster.nodes.values():
        wait_until(f"{node.bootstrap} knows {user}", lambda: (response := client.ask_any(
            node.bootstrap, "DescribeUserScramCredentials", 0)) and response["results"])


@pytest.mark.parametrize("libraries", short_form([*LIBRARIES, "all-with-logins"], "all-with-logins"))
def test_every_record_is_processed_or_dead_while_members_and_brokers_are_killed(servers, rng, libraries):
    def start(library, **options):
        everyone.append(Worker(servers, library, queue, **login, **options))
        return everyone[-1]

    secured = libraries not in LIBRARIES
    cluster = servers.cluster({**REPLICATED, **shares.PROPERTIES, **SESSIONS, **(SECURED if secured else {})},
                              listeners={"SECURED": "SASL_PLAINTEXT"} if secured else None).start()
    queue = shares.Queue(cluster.bootstrap, {"share.record.lock.duration.ms": 10_000}, partitions=load.PARTITIONS,
                         replicas=3).with_dead_letters(partitions=3, replicas=3)
    login, everyone, values = {}, [], workers.values()
    if secured:
        admit(cluster, queue, "worker")
        login = {"user": "worker", "bootstrap": ",".join(node.address("SECURED") for node in cluster.nodes.values())}
    names = list(LIBRARIES) if secured else [libraries] * 3
    writer = load.Writer(servers, cluster.bootstrap, load.partitions(queue.topic), rate=sized(30, 200),
                         record=lambda: {"value": next(values)})
    running = [start(library) for library in names]
    load.wait_for_progress(running)
    for turn in range(sized(1, 3)):
        # One member dies with records in its hands, and in the long form another one at any moment.
        holder = start(sized("franz-go", names[turn]), hold=1)
        wait_until("a member holds records", lambda: holder.check() or holder.deliveries)
        holder.kill()
        for at in sized([], [turn]):
            time.sleep(rng.random())
            running[at].kill()
            running[at] = start(names[at])
        cluster.nodes[rng.choice(cluster.brokers)].restart(rng.uniform(0, 2))
        client.wait_in_sync(cluster)
        load.wait_for_progress([writer, *running])
    writer.stop()
    print(workers.verify(queue, everyone))
    for worker in running:
        worker.leave()


@pytest.mark.parametrize("library", LIBRARIES)
def test_a_few_records_at_a_time_from_batches_of_every_codec(servers, broker, library):
    """With `record_limit`, Chronik sends only the acquired part of a batch, which the client must be able to read."""
    queue, values = shares.Queue(broker.bootstrap).with_dead_letters(), workers.values()
    for codec in client.CODECS:
        queue.write(itertools.islice(values, 20), **{"compression.type": codec})
    worker = Worker(servers, library, queue, limit=3)
    print(workers.verify(queue, [worker]))
    worker.leave()
    assert {one.place for one in worker.deliveries} == {(0, offset) for offset in range(20 * len(client.CODECS))}


def test_kafkas_tools(servers, broker):
    def describe(view, *words, **more):
        return broker.tools.shows(f"share-groups --describe --group {queue.group} {view}", *words, **more)

    def has_row(view, *cells):
        def attempt():
            out = describe(view)
            assert re.search(r"\s+".join(map(str, (queue.group, *cells))) + r"\s", out), out

        eventually(attempt)

    def change(*arguments):
        return broker.tools("share-groups", "--group", queue.group, *arguments, expect=None)

    queue = shares.Queue(broker.bootstrap).with_dead_letters()
    queue.write([b"%d" % number for number in range(6)])
    # This is the class behind kafka-verifiable-share-consumer.sh.
    verifiable = servers.program("verifiable", install.java(
        "org.apache.kafka.tools.VerifiableShareConsumer", "--bootstrap-server", broker.bootstrap, "--topic",
        queue.topic, "--group-id", queue.group, "--acknowledgement-mode", "sync", "--ack-pattern",
        "accept,reject,renew,accept", "--verbose"), split_stderr=True)
    verifiable.wait_until("it has finished all records", queue.is_finished, every=0.2)
    eventually(lambda: assert_contains(str([letter[1:3] for letter in queue.letters()]), "[(1, b'1'), (5, b'5')]"))
    broker.tools.shows("share-groups --list", queue.group)
    broker.tools.shows("share-groups --list --state stable", queue.group)
    assert re.search(rf"{queue.group}\s+Share\s+share", broker.tools("groups", "--list"))
    has_row("--state", r"\S+\s+\(\d+\)", "Stable", 1)
    describe("--members --verbose", f"{queue.topic}:0")
    has_row("--offsets", queue.topic, 0, r"\d", 0)
    assert "GroupNotEmptyException" in change("--delete")
    verifiable.process.terminate()
    verifiable.process.wait(120)
    events = [json.loads(line) for line in verifiable.output().splitlines() if line.startswith("{")]
    assert {event["value"] for event in events if event["name"] == "record_data"} == set("012345")
    assert events[-1]["name"] == "shutdown_complete"

    has_row("--state", r"\S+\s+\(\d+\)", "Empty", 0)
    assert re.search(rf"{queue.topic}\s+0\s+0\s", change("--reset-offsets", "--topic", queue.topic, "--to-earliest",
                                                        "--execute"))
    has_row("--offsets", queue.topic, 0, 0, 6)
    out = broker.tools("console-share-consumer", "--topic", queue.topic, "--group", queue.group, "--max-messages", 6,
                       "--formatter-property", "print.offset=true", "--formatter-property", "print.delivery=true")
    assert re.findall(r"Offset:(\d)\s+Delivery:1\s+(\d)", out) == [(digit, digit) for digit in "012345"], out
    wait_until("the console consumer has accepted all records", queue.is_finished)
    has_row("--state", r"\S+\s+\(\d+\)", "Empty", 0)
    assert "Successful" in change("--delete-offsets", "--topic", queue.topic)
    describe("--offsets", without=queue.topic)
    assert "was successful" in change("--delete")
    broker.tools.shows("share-groups --list", without=f"{queue.group}\n")
