"""Runs the commands of the two guides for mirrors as they stand, but for the clusters' addresses.

A block of commands that is followed by a block of text must print that text. A block that only looks is repeated until
it succeeds, since a reader takes some seconds. One that changes something must succeed at once.
"""

import itertools
import json
import os
import re
import shutil

import pytest

from faults.connect_worker import SECONDS_MAX, put_connector, start_worker
from faults.test_streams import STREAMS_GROUPS
from harness import client, install, proc, registry, shares, tools
from harness.asserts import assert_contains
from harness.load import PARTITIONS
from mirror import sites

pytestmark = [pytest.mark.chronik_only, pytest.mark.long]
BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.M | re.S)
CHANGES = re.compile(r"produce|mirror (?!describe|check|verify)")


def follow(servers, page, env):
    """Runs the sections one by one, and yields each one's title before it."""
    def run(commands, expected):
        out = proc.run(["bash", "-e", "-o", "pipefail", "-c", commands], cwd=home, env=env)
        assert_contains(" ".join(out.split()), " ".join(expected.split()))
        return out

    home = servers.directory
    (home / "tools").mkdir()
    (home / "tools/chronik").symlink_to(install.chronik_binary())
    head, *sections = (install.ROOT / "docs/use" / page).read_text().split("\n## ")
    assert set(re.findall(r"^([A-Z]+)=", head, re.M)) == env.keys() - {"CHRONIK_BOOTSTRAP_SERVER"}
    env = {**env, "PATH": f"{home}/tools:{os.environ['PATH']}"}
    for section in sections:
        yield section.splitlines()[0]
        blocks = BLOCK.findall(section)
        for (language, commands), following in itertools.zip_longest(blocks, blocks[1:], fillvalue=("", "")):
            if language == "sh":
                expected = following[1] if following[0] == "text" else ""
                out = proc.eventually(lambda: run(commands, expected), timeout=0 if CHANGES.search(commands) else 60)
                print(f"$ {commands}{out}")


def fill(cluster):
    """Writes the guides' topic, and has their group commit in it."""
    sites.create_topic(cluster, "orders", PARTITIONS)
    client.produce(cluster.bootstrap, "orders", [{"value": f"order {at}", "partition": 0} for at in range(10)])
    sites.commit(cluster, "billing", "orders", 4)


def assert_result(cluster, *values):
    found = {message.value().decode() for message in client.read_messages(cluster.bootstrap, "orders")}
    assert found == {*values, *(f"order {at}" for at in range(10))}
    assert sites.committed(cluster, "billing", "orders") == [4, 0, 0, 0]


class Applications:
    """Connect copies a file to a topic, and Streams counts its words, both exactly once. A queue has dead letters."""

    def __init__(self, servers, cluster):
        self.servers, self.lines, self.jobs = servers, 0, 0
        self.file = servers.directory / "lines"
        self.file.touch()
        services = servers.directory / "plugin/META-INF/services"
        services.mkdir(parents=True)
        (services / "org.apache.kafka.connect.source.SourceConnector").write_text("Lines\n")
        for topic in ["words-lines", "words-counts"]:
            sites.create_topic(cluster, topic)
        self.queue = shares.Queue(cluster.bootstrap, partitions=1).with_dead_letters()
        self.start_transactional(cluster)
        put_connector(self.connect, "lines", {"connector.class": "Lines", "topic": "words-lines",
                                              "files": str(self.file)})

    def start_transactional(self, cluster):
        """Streams starts without local state, and Connect without connectors: both are in the cluster."""
        settings = {"offset.storage.partitions": 2, "status.storage.partitions": 1}
        for name in ["config", "offset", "status"]:
            settings |= {f"{name}.storage.topic": f"_connect-{name}", f"{name}.storage.replication.factor": 1}
        classes = f"{install.java_classes('Lines')}:{self.servers.directory}/plugin"
        self.connect, name = start_worker(self.servers, cluster, classes, settings), client.unique("streams")
        self.streams = self.servers.program(name, install.java(
            "WordCount", cluster.bootstrap, "words", "count", self.servers.directory / name, "streams", level="WARN"))

    def count_words(self, cluster):
        """Adds lines to the file. The counts must go on from the last, without a gap or a repetition."""
        def counts():
            return [int.from_bytes(one.value()) for one in client.read_committed(cluster.bootstrap, "words-counts")]

        with self.file.open("a") as file:
            file.write("word\n" * 10)
        self.lines += 10
        self.streams.wait_until("all are counted", lambda: len(counts()) >= self.lines, timeout=SECONDS_MAX, every=1)
        assert counts() == list(range(1, self.lines + 1))

    def work(self, cluster):
        """Adds two jobs, which must be all that a worker gets. It rejects the second."""
        self.queue.bootstrap = cluster.bootstrap
        worker, good, bad = shares.Member(self.queue).join(), self.jobs, self.jobs + 1
        self.queue.write(["good", "bad"])
        assert list(worker.take().acquired) == [good, bad]
        worker.acknowledge((good, good, shares.ACCEPT), (bad, bad, shares.REJECT))
        self.jobs += 2
        proc.wait_until("the jobs are finished", self.queue.is_finished)
        worker.leave()
        assert [one.offset for one in self.queue.letters()] == list(range(1, self.jobs, 2))


def test_leaving_a_hosted_kafka(servers):
    def add_topic(name):
        client.produce(old.bootstrap, sites.create_topic(old, name), [{"value": name}])
        proc.wait_until(f"{name} is copied", lambda: sites.ends(new, name) == [1])

    def have_producers_moved():
        described = json.loads(tools.chronik("mirror", "describe", "old", "-o", "json", "-b", new.bootstrap))
        return all(one["transactional"] or one["idleMs"] > 5000 for one in described["unmoved"])

    properties = sites.SHARES | STREAMS_GROUPS
    old = sites.kafka_site(servers, install.KAFKA_VERSION, listeners=sites.WITH_LOGINS["listeners"],
                           properties=properties | sites.WITH_LOGINS["properties"]).start()
    address = sites.admit_mirror(old, servers.directory / "old.properties")
    fill(old)
    sites.create_topic(old, "_schemas", 1, {"cleanup.policy": "compact"})
    client.produce(old.bootstrap, "_schemas", [registry.version_record("orders-value", 1, 7, '"string"')])
    applications = Applications(servers, old)
    applications.count_words(old)
    applications.work(old)
    new = sites.site(servers, properties=properties)
    new.nodes[1].with_registry()
    new.start()
    for title in follow(servers, "leave-hosted-kafka.md", {"OLD": address, "CHRONIK_BOOTSTRAP_SERVER": new.bootstrap}):
        if title == "Move the applications":
            add_topic("monday")
            applications.work(old)
        elif title == "Cut over":
            add_topic("tuesday")
            applications.work(new)
            applications.count_words(old)
            proc.wait_until("only transactional producers are left", have_producers_moved, every=1)
        elif title == "Switch the old cluster off":
            refusal = tools.chronik("mirror", "verify", "old", "--wait", "0s", "-b", new.bootstrap, expect="failure")
            assert_contains(refusal, "group:connect", "group:words")
            applications.connect.kill()
            applications.streams.kill()
            applications.start_transactional(new)
    old.kill()
    shutil.rmtree(old.nodes[1].data)

    applications.count_words(new)
    applications.work(new)
    assert_result(new, "written here", "only here")
    for name in ["monday", "tuesday"]:
        client.produce(new.bootstrap, name, [{"value": "later"}])
        assert [one.value().decode() for one in client.read_messages(new.bootstrap, name)] == [name, "later"]
    schemas = registry.Registry(new.nodes[1].registry)
    assert schemas.register("orders-value", '"string"') == 7 < schemas.register("other-value", '"int"')


def test_a_second_site(servers):
    east, west = (sites.site(servers).start() for _ in range(2))
    (servers.directory / "chronik-data").symlink_to(east.nodes[1].data)
    fill(east)
    for title in follow(servers, "second-site.md", {"EAST": east.bootstrap, "WEST": west.bootstrap}):
        if title == "Fail over":
            proc.wait_until("the group has followed", lambda: sites.committed(west, "billing", "orders")[0] == 4)
            # This record does not reach the second site.
            west.kill()
            client.produce(east.bootstrap, "orders", [{"value": "lost"}])
            east.kill()
            west.start()
        elif title == "Fail back":
            east.start()
    for cluster in (east, west):
        assert_result(cluster, "written in the west", "back in the east")
    assert_contains(tools.chronik("salvage", east.nodes[1].data, "--print"), "lost")
