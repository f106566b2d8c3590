"""Has the accidents of docs/operate/disaster-recovery.md, and runs that page's commands as they stand.

Only the data directory's path is replaced. Each test ends by reading every acknowledged record at its offset.
"""

import contextlib
import os
import re
import shutil

import pytest

from harness import client, install, proc
from harness.asserts import assert_contains
from harness.brokers import REPLICATED
from harness.marks import short_form

pytestmark = pytest.mark.chronik_only
PAGE = (install.ROOT / "docs/operate/disaster-recovery.md").read_text()
COMMANDS = {line for block in re.findall(r"(?ms)^```sh\n(.*?)^```$", PAGE) for line in block.splitlines()}
OTHER_HISTORY = "another history"


class Site:
    """A cluster, and what it has acknowledged."""

    def __init__(self, servers, properties=None, **shape):
        self.servers, self.shape, self.acknowledged = servers, shape, {}
        self.properties = {**REPLICATED, "controller.quorum.auto.join.enable": "false", **(properties or {})}
        (servers.directory / "chronik").symlink_to(install.chronik_binary())
        self.configure()

    def configure(self):
        """Replaces the nodes with ones that have new directories and addresses."""
        self.cluster = self.servers.cluster(self.properties, **self.shape)
        self.nodes, self.controllers = self.cluster.nodes, self.shape.get("controllers", (1, 2, 3))
        for id_, node in self.nodes.items():
            node.expected_errors += [OTHER_HISTORY, "a log directory is missing"]
            if self.cluster.dynamic and id_ in self.controllers:
                node.properties["controller.quorum.auto.join.enable"] = "true"
            node.write_config()

    def start(self):
        self.cluster.start()
        proc.wait_until("all controllers vote", lambda: self.run("chronik cluster status", expect=None).count(
            "follower") == len(self.controllers) - 1, every=0.3)
        return self

    def run(self, line, on=1, **process):
        running = [self.nodes[id_].bootstrap for id_ in self.cluster.brokers if self.nodes[id_].alive]
        env = {"PATH": f"{self.servers.directory}:{os.environ['PATH']}",
               "CHRONIK_BOOTSTRAP_SERVER": ",".join(running) or self.cluster.bootstrap}
        line = line.replace("/var/lib/chronik", str(self.nodes[on].data))
        return proc.run(["bash", "-ec", line], cwd=self.nodes[on].directory, env=env, **process)

    def follow(self, ending, on=1, **process):
        """Runs the page's one command that has this ending."""
        [line] = [line for line in COMMANDS if line.endswith(ending)]
        return self.run(line, on, **process)

    def create(self, topic, replicas=3, options=""):
        self.run(f"chronik topic create {topic} --partitions 2 --replication-factor {replicas} {options}")
        self.write(topic)

    def write(self, topic, **record):
        known = self.acknowledged.setdefault(topic, {})
        records = [{"value": f"{topic} {len(known) + at}", "partition": at % 2, **record} for at in range(40)]
        client.produce(self.cluster.bootstrap, topic, records,
                       lambda message: known.update({(message.partition(), message.offset()): message.value()}))

    def read(self, topic):
        messages = client.read_messages(self.cluster.bootstrap, topic)
        return {(one.partition(), one.offset()): one.value() for one in messages}

    def check(self):
        def has_all():
            assert {topic: self.read(topic) for topic in self.acknowledged} == self.acknowledged

        proc.eventually(has_all)

    def newest(self, ids):
        def end(id_):
            return [int(number) for number in re.search(
                r"ends at +epoch (\d+), offset (\d+)", self.follow("server.properties", id_)).groups()]

        return max(ids, key=end)

    def recover(self, source):
        """Step 3."""
        first = source if source in self.controllers else self.controllers[0]
        if first == source:
            said = self.follow("server.properties --execute", first)
        else:
            self.follow("> metadata.copy", source)
            (self.nodes[source].directory / "metadata.copy").rename(self.nodes[first].directory / "metadata.copy")
            said = self.follow("metadata.copy --execute", first)
        assert_contains(said, "revoked rights")
        for id_ in set(self.controllers) - {first}:
            self.follow("--rejoin --execute", id_)

    def await_elections(self):
        proc.eventually(lambda: assert_contains(self.follow("cluster review-recovery"), "Every partition has elected"))

    def finish(self, unknown=None):
        """Steps 4 and 6. `unknown` is a topic that the recovered metadata lacks."""
        self.start().await_elections()
        self.check()
        if unknown:
            assert_contains(self.follow("--confirm", expect="failure"), f"{unknown}: files of partition 0")
            assert_contains(self.run("chronik cluster review-recovery --confirm --yes"), "is confirmed")
        else:
            assert_contains(self.follow("--confirm"), "is confirmed")
        client.wait_in_sync(self.cluster)
        for topic in self.acknowledged:
            self.write(topic)
        self.check()


@pytest.mark.parametrize("dynamic", short_form([True, False], True))
def test_two_of_three_controllers_are_lost(servers, dynamic):
    site = Site(servers, dynamic=dynamic).start()
    site.create("orders")
    site.nodes[1].kill()
    assert_contains(site.follow("server.properties --execute", expect="failure"), "is running: stop all nodes")
    site.cluster.kill()
    for id_ in (2, 3):
        shutil.rmtree(site.nodes[id_].data)
    if not dynamic:
        # The two form a majority, and must not take the survivor with them.
        for node in [site.nodes[id_].launch() for id_ in (2, 3)]:
            node.wait_ready(2)
        site.nodes[1].launch().wait_until("it is refused", lambda: OTHER_HISTORY in site.nodes[1].output())
        site.cluster.kill()
    site.recover(1)
    site.finish()


def test_all_controllers_are_lost_and_one_broker(servers):
    authorizer = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                  "allow.everyone.if.no.acl.found": "true"}
    site = Site(servers, authorizer, controllers=(9,)).start()
    site.create("orders")
    site.nodes[9].kill()
    shutil.rmtree(site.nodes[9].data)
    site.nodes[9].start()
    for id_ in (1, 2, 3):
        site.nodes[id_].wait_until("it is refused", lambda: "recover-quorum" in site.nodes[id_].output())
    site.cluster.kill()
    site.recover(site.newest([1, 2]))
    for node in [site.nodes[id_].launch() for id_ in (9, 1, 2)]:
        node.wait_ready(2)
    assert_contains(site.follow("cluster review-recovery"), "waits for these brokers: 3")
    assert_contains(site.run("chronik doctor", expect="failure"), "--without 3")
    assert_contains(site.follow("--confirm", expect="failure"), "wait for broker 3")
    site.follow("--without 3")
    site.await_elections()
    site.check()
    site.run("chronik topic alter orders --set cleanup.policy=compact --yes")
    site.run("chronik acl add alice all topic:orders")
    listed = ["orders: offsets", "compaction"]
    proc.eventually(lambda: assert_contains(site.follow("--confirm", expect="failure"), *listed))


@pytest.mark.long
def test_a_restore_at_other_addresses_goes_back_to_kafka(servers):
    site = Site(servers, dynamic=True).start()
    site.create("orders")
    site.cluster.kill()
    former = site.nodes
    site.configure()
    for id_, node in site.nodes.items():
        shutil.copytree(former[id_].data, node.data)
    site.recover(site.newest(site.nodes))
    site.finish()
    for id_, node in site.nodes.items():
        node.stop()
        site.nodes[id_] = servers.successor(node, "kafka")
    client.wait_in_sync(site.cluster.start())
    site.write("orders")
    site.create("later")
    site.check()


@pytest.mark.parametrize("source", short_form(["stale", "newest"], "stale"))
def test_copies_of_different_times_with_moves_and_new_topics_between(servers, source):
    def back_up(id_):
        site.nodes[id_].stop()
        shutil.copytree(site.nodes[id_].data, site.nodes[id_].directory / "backup")
        site.nodes[id_].start()
        client.wait_in_sync(site.cluster)

    def move(to):
        for partition in (0, 1):
            site.run(f"chronik cluster move moved-{partition} --to {to} --execute")
        site.write("moved")

    site = Site(servers, {"log.retention.check.interval.ms": 50}, controllers=(9,)).start()
    site.create("orders")
    site.create("moved", replicas=1)
    site.run("chronik topic create kept --partitions 2 --config retention.ms=1000")
    move(1)
    back_up(9)
    site.run("chronik topic alter kept --set retention.ms=-1")
    site.write("kept", timestamp=1000)
    back_up(1)
    move(3)
    site.create("invoices")
    back_up(2)
    site.write("orders")
    back_up(3)
    site.cluster.kill()
    for node in site.nodes.values():
        shutil.rmtree(node.data)
        (node.directory / "backup").rename(node.data)

    if source == "newest":
        site.recover(site.newest(site.nodes))
        return site.finish()
    site.recover(9)
    site.start().await_elections()
    invoices = site.acknowledged.pop("invoices")
    site.check()
    assert_contains(site.follow("--confirm", expect="failure"), "kept: offsets 0 to 19 of partition 0", "retention.ms")
    assert_contains(site.follow("/var/lib/chronik", 3), "invoices-0", "invoices-1")
    site.run("chronik topic create invoices-recovered --partitions 2")
    site.follow("--to invoices-recovered", 3)
    assert site.read("invoices-recovered") == invoices

    # The operator begins again with a better copy, and the logs that were set aside return.
    site.cluster.kill()
    [kept] = site.nodes[3].data.glob("__cluster_metadata-0/before-recovery-*")
    site.run(f"chronik cluster recover-quorum --config server.properties --from {kept} --execute", on=9)
    site.acknowledged["invoices"] = invoices
    site.finish(unknown="invoices-recovered")


def test_the_only_controllers_log_is_damaged(servers):
    site = Site(servers, {"min.insync.replicas": 1}, controllers=(1,), brokers=(1,)).start()
    site.create("orders", replicas=1)
    site.run("chronik topic create unreadable --replication-factor 1")
    site.nodes[1].stop()
    [segment] = site.nodes[1].data.glob("__cluster_metadata-0/*.log")
    segment.write_bytes(segment.read_bytes().replace(b"unreadable", b"UNREADABLE"))
    assert_contains(site.run("chronik start server.properties", expect="failure"), "recover-quorum")
    [until] = re.findall(r"--until \d+", site.follow("server.properties --execute", expect="failure"))
    site.run(f"chronik cluster recover-quorum --config server.properties {until} --execute")
    site.finish()


@pytest.mark.long
def test_old_controllers_and_a_recovered_one_ignore_each_other(servers):
    site = Site(servers).start()
    site.create("orders")
    site.cluster.kill()
    site.follow("server.properties --execute", 3)
    for node in [site.nodes[id_].launch() for id_ in (1, 2)]:
        node.wait_ready(2)
    site.nodes[3].launch().wait_until("it is refused", lambda: OTHER_HISTORY in site.nodes[3].output())
    assert_contains(site.follow("cluster review-recovery"), "never recovered")
    site.nodes[3].kill()
    site.follow("--rejoin --execute", 3)
    site.nodes[3].start()
    client.wait_in_sync(site.cluster)
    site.check()


@pytest.mark.long
def test_a_wrong_copy_costs_no_deleted_topic(servers):
    site = Site(servers).start()
    site.nodes[3].kill()
    site.create("orders", replicas=2)
    site.run("chronik topic delete orders --execute")
    site.cluster.kill()
    site.follow("> metadata.copy", right := site.newest([1, 2]))
    site.recover(3)
    site.start().await_elections()
    site.cluster.kill()
    site.follow("metadata.copy --execute", right)
    for id_ in {1, 2, 3} - {right}:
        site.follow("--rejoin --execute", id_)
    site.start().await_elections()
    site.follow("undelete orders")
    site.check()


def test_a_topic_was_deleted(servers):
    site = Site(servers).start()
    site.create("orders")
    site.run("chronik topic delete orders --execute")
    site.follow("undelete.ms=1d")
    assert_contains(site.follow("--deleted"), "orders")
    site.follow("undelete orders")
    site.write("orders")
    site.check()


@pytest.mark.long
@pytest.mark.root
@pytest.mark.parametrize(("topic", "remedy"), [("scratch", "--purge --execute"), ("logs", "8000000 --yes")])
def test_all_disks_are_full(servers, topic, remedy):
    def is_full():
        records = [{"value": os.urandom(1000)} for _ in range(4000)]
        with contextlib.suppress(AssertionError, proc.Failed):
            client.produce(site.cluster.bootstrap, topic, records, **{"message.timeout.ms": 3000})
        return sum("disk full" in node.output() for node in site.nodes.values()) >= 2

    site = Site(servers, {"log.retention.check.interval.ms": 500, "log.segment.delete.delay.ms": 500})
    for node in site.nodes.values():
        node.data.mkdir(parents=True, exist_ok=True)
        proc.run(["mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", node.data])
        servers.defer(lambda node=node: proc.run(["umount", "--lazy", node.data]))
        # This runs before the unmount, which a running node would report as a failed disk.
        servers.defer(node.kill)
        node.expected_errors += ["full"]
    site.start().create("orders")
    site.run(f"chronik topic create {topic} --partitions 1 --replication-factor 3 --config segment.bytes=1048576")
    proc.wait_until("the disks are full", is_full)
    site.check()
    assert_contains(site.follow("doctor", expect="failure"), "full")
    assert_contains(site.follow("topic list"), topic)
    site.follow(remedy)
    client.wait_in_sync(site.cluster)
    site.write("orders")
    site.check()
