"""Runs the commands and the workers of the tutorial and the guide for queues unchanged, but for the broker's address.

The first line of a program names its file. A block of commands that is followed by a block of text must print that
text, in which … stands for anything in a line. The long form also runs the commands for queues with transactions, with
ACLs, and while a leader is killed.
"""

import json
import os
import re
import sys
import time

import pytest
from confluent_kafka import Producer

from harness import client, install, proc, shares
from harness.asserts import assert_contains
from harness.brokers import AUTHORIZER, REPLICATED
from harness.tools import chronik, json_in

pytestmark = pytest.mark.chronik_only
PAGES = [install.ROOT / "docs/use" / name for name in ("first-queue.md", "queues.md")]
BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.M | re.S)


class Guide:
    """A broker with the page's queue and its three jobs."""

    def __init__(self, servers):
        self.servers, self.broker, self.home = servers, servers.broker().start(), servers.directory
        self.sections = dict(section.split("\n", 1) for page in PAGES
                             for section in page.read_text().split("\n## ")[1:])
        (self.home / "tools").mkdir()
        (self.home / "tools/chronik").symlink_to(install.chronik_binary())
        self.env = {"PATH": f"{self.home}/tools:{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
                    "CHRONIK_BOOTSTRAP_SERVER": self.broker.bootstrap, "KAFKA_HOME": install.kafka_home(),
                    "JDK_JAVA_OPTIONS": " ".join(install.LIGHT_JVM)}
        for text in self.blocks("Create the queue"):
            self.run(text)

    def run(self, text, expected=""):
        printed = proc.run(["bash", "-ec", text], cwd=self.home, env=self.env)
        pattern = r"\s+".join(re.escape(word).replace("…", ".*") for word in expected.split())
        assert re.search(pattern, printed), f"expected:\n{expected}\nprinted:\n{printed}"

    def blocks(self, title):
        found = BLOCK.findall(self.sections[title])
        return [text.replace("localhost:9092", self.broker.bootstrap) for _, text in found]

    def start_worker(self, language):
        source, command, printed = self.blocks(f"A worker in {language}")
        assert len([line for line in source.splitlines()[1:] if line]) <= 20
        (self.home / source.split()[1]).write_text(source)
        worker = self.servers.program("worker", ["bash", "-ec", command], cwd=self.home, env=self.env)
        worker.wait_for_output(printed)
        return worker


@pytest.mark.parametrize("language", ["Java", "Python"])
def test_worker_retries_and_gets_the_dead_letters_back(servers, language):
    guide = Guide(servers)
    worker = guide.start_worker(language)
    proc.eventually(lambda: guide.run(*guide.blocks("See what is left")))

    waiting, paused, fix = guide.blocks("Retry a job now")
    proc.eventually(lambda: guide.run(waiting, paused))
    guide.run(fix)
    worker.wait_for_output("late.txt: 81")
    guide.run(*guide.blocks("Order by key"))

    look, letters, redrive, result = guide.blocks("Put a rejected job back")
    guide.run(look, letters)
    guide.run(redrive, result)
    worker.wait_for_output("bad.txt: 64")
    guide.run(redrive, "put no dead letters")
    for title in ("Set up a queue", "Watch the queue", "Retries with a pause", "Long jobs", "Put dead letters back"):
        guide.run("".join(guide.blocks(title)))


@pytest.mark.long
@pytest.mark.parametrize("language", ["Java", "Python"])
def test_worker_outlasts_an_outage_of_a_minute(servers, language):
    guide = Guide(servers)
    worker = guide.start_worker(language)
    guide.run("yes late.txt | head -n 999 | chronik produce jobs")
    time.sleep(60)
    guide.run("echo 9 > late.txt")
    proc.wait_until("all jobs are done", lambda: worker.output().count("late.txt: 81") >= 1000, timeout=200, every=0.5)
    assert [letter.value() for letter in client.read_messages(guide.broker.bootstrap, "dlq.jobs")] == [b"bad.txt"]


def make_queue(bootstrap, partitions=1):
    """Creates the page's topics and group, and returns a function that runs a command line."""
    def command(line, **process):
        return chronik(*line.split(), "--bootstrap-server", bootstrap, **process)

    command(f"topic create jobs --partitions {partitions}")
    command("topic create dlq.jobs --config errors.deadletterqueue.group.enable=true")
    command("group alter workers --set share.auto.offset.reset=earliest "
            "--set errors.deadletterqueue.topic.name=dlq.jobs --set errors.deadletterqueue.copy.record.enable=true")
    return command


def wait_for_total(command, name, expected):
    def total():
        return [row[name] for row in json.loads(command("group lag workers -o json"))]

    proc.wait_until(f"{name} is {expected}", lambda: None not in (found := total()) and sum(found) == expected)


def test_redrive_puts_back_only_what_a_broker_wrote(servers):
    command = make_queue(servers.broker().start().bootstrap)
    # The mark of a broker's letters must survive a change of the codec.
    command("topic alter dlq.jobs --set compression.type=zstd")
    command("produce jobs", stdin="rejected\nother\n")
    for offset, value in ((0, "forged"), (1, "other"), (9, "forged")):
        origin = {"group": "workers", "topic": "jobs", "partition": 0, "offset": offset}
        headers = " ".join(f"--header __dlq.errors.{name}={text}" for name, text in origin.items())
        command(f"produce dlq.jobs {headers}", stdin=f"{value}\n")
    command("consume jobs --share workers --reject -n 1")
    command("consume dlq.jobs --follow -n 4")
    assert_contains(command("group redrive workers", expect="failure"), "put 1 dead letter", "3 dead letters cannot")
    assert command("consume jobs") == "rejected\nother\nrejected\n"


def test_a_worker_that_closes_pauses_no_job_that_it_has_only_fetched(servers):
    queue = shares.Queue(servers.broker().start().bootstrap, {"chronik.share.retry.backoff.ms": 3_600_000})
    queue.write([b"job"] * 3)
    closing = shares.Member(queue).join()
    closing.take()
    closing.acknowledge((0, 0, shares.RELEASE))
    closing.leave()
    assert set(shares.Member(queue).join().take().acquired) == {1, 2}


@pytest.mark.long
def test_redrive_does_not_commit_an_aborted_record(servers):
    broker = servers.broker().start()
    command = make_queue(broker.bootstrap)
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "writer"})
    producer.init_transactions()
    for value, end in (("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce("jobs", value)
        producer.flush()
        end()
    assert command("consume jobs --share workers --reject -n 2") == "aborted\ncommitted\n"
    wait_for_total(command, "dead", 2)
    client.wait_stable(broker.bootstrap, "jobs")
    assert_contains(command("group redrive workers", expect="failure"), "put 1 dead letter", "transaction was aborted")
    assert command("consume jobs --read-committed") == "committed\ncommitted\n"


@pytest.mark.long
def test_redrive_needs_the_rights_that_the_page_names(servers):
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="hers";'
    broker = servers.broker(AUTHORIZER | {
        "super.users": "User:ANONYMOUS", "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.login.plain.sasl.jaas.config": 'x.PlainLoginModule required user_alice="hers";',
    }, listeners={"LOGIN": "SASL_PLAINTEXT"}).start()
    command, config = make_queue(broker.bootstrap), servers.directory / "alice.properties"
    config.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n")

    def as_alice(line, **process):
        return chronik(*line.split(), "-b", broker.address("LOGIN"), "--command-config", config, **process)

    command("produce jobs", stdin="a\nb\n")
    command("consume jobs --share workers --reject -n 1")
    wait_for_total(command, "dead", 1)
    for right in ("describe,describe-configs group:workers", "read topic:dlq.jobs", "read group:workers.redrive"):
        command(f"acl add alice {right}")
    # The letters of a hidden topic are not passed over.
    assert_contains(as_alice("group redrive workers", expect="failure"), "TOPIC_AUTHORIZATION_FAILED")
    command("acl add alice read,write topic:jobs")
    command("acl delete alice read group:workers.redrive")
    [row] = json_in(as_alice("group lag workers -o json"))
    assert (row["waiting"], row["dead"]) == (1, None)
    command("acl add alice describe group:workers.redrive")
    # Nothing is written unless the progress can be stored.
    assert_contains(as_alice("group redrive workers", expect="failure"), "GROUP_AUTHORIZATION_FAILED")
    command("acl add alice read group:workers.redrive")
    as_alice("group redrive workers")
    assert command("consume jobs") == "a\nb\na\n"


@pytest.mark.long
def test_consume_follows_the_partitions_of_a_killed_leader(servers):
    def write_and_wait(numbers):
        client.produce(cluster.bootstrap, "jobs", [{"value": str(n), "partition": n % 3} for n in numbers])
        consumer.wait_until("all are printed", lambda: set(map(str, numbers)) <= set(consumer.output().split()))
        wait_for_total(command, "lag", 0)

    cluster = servers.cluster(REPLICATED | shares.PROPERTIES).start()
    command = make_queue(cluster.bootstrap, partitions=3)
    consumer = servers.program("consume", [install.chronik_binary(), "consume", "jobs", "--share", "workers",
                                           "--bootstrap-server", cluster.bootstrap])
    write_and_wait(range(3000))
    cluster.nodes[client.coordinator_of(cluster.bootstrap, "workers")].kill()
    write_and_wait(range(3000, 6000))
