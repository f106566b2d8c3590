"""A cluster under load changes hands, node by node: three Apache Kafka nodes become Chronik nodes on their own directories, with their
own `server.properties`, and Kafka nodes again.

Clients of librdkafka and Kafka's Java clients live through all of it: idempotent and transactional producers, consumer groups of both
protocols, some of them logged in by SCRAM where rules decide. A compacted topic is cleaned by either kind of node; users are made while Kafka
serves and while Chronik does. A node is stopped as an operator stops it, the other kind is started in its place, and the next one's turn comes
when every replica is in sync again. In the quick form one node goes and comes back.
"""
import concurrent.futures
import time

from harness import proc, transactions
from harness.checks import Skip
from harness.client import create_topic, is_whole
from harness.cluster import Cluster
from harness.compacted import cleaned_to
from harness.load import PARTITIONS, SHORT_BACK_OFFS, JavaLoad, Load, verify

import traffic
import visitors

NEEDS = ("kafka", "python")
NODES = (1, 2, 3)
TURN_SECONDS_MAX = 300
PROPERTIES = {
    "min.insync.replicas": "2", "offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2", "group.initial.rebalance.delay.ms": "0", "log.cleaner.backoff.ms": "200", **visitors.PROPERTIES,
}
COMPACTED = {"cleanup.policy": "compact", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0.01"}
# Of each producer: the machine is to be busy, not full, or the clients' own pauses are all that is seen.
RECORDS_PER_SECOND = 2_000


def run(ctx):
    if ctx.kind != "chronik":
        raise Skip("this suite is about Chronik in the place of Kafka")
    cluster = Cluster("kafka", NODES, NODES, PROPERTIES, listeners={visitors.LISTENER: "SASL_PLAINTEXT"}).start()
    world = World(ctx, cluster)
    try:
        with ctx.check("three Kafka nodes serve clients of all kinds"):
            world.begin()
        if not world.serves:
            return
        for kind in ("chronik", "kafka"):
            for id_ in NODES[:1] if ctx.quick else NODES:
                with ctx.check(f"node {id_} becomes a {kind} node under load; it compacts, and everybody may do what they could before"):
                    ctx.check.note(f"longest silences that clients saw: {world.hand_over(id_, kind)}")
        world.end()
        with ctx.check("no Chronik node complains"):
            lines = cluster.complaints()
            assert not lines, "\n".join(lines[:20])
    finally:
        world.close()
        cluster.close(ctx.keep)


class World:
    """The cluster, who writes to it, and who reads it."""

    def __init__(self, ctx, cluster):
        self.ctx, self.cluster = ctx, cluster
        self.topic, self.compacted = ctx.topic("takeover"), ctx.topic("compacted")
        # What begins with the topic's name belongs to it: so do its rules.
        self.transfers = f"{self.topic}-transfers"
        self.visitors = visitors.Visitors(cluster, self.topic, ctx.topic("denied"))
        self.producers, self.readers, self.transactions, self.keyed = {}, {}, {}, None
        self.heard, self.silence, self.serves = {}, {}, False
        # To ask a node that is away takes time, which the clients' reports must not wait for.
        self.looking = concurrent.futures.ThreadPoolExecutor(1)

    def begin(self):
        boot, directory, first = self.cluster.bootstrap, self.cluster.directory, self.cluster.nodes[NODES[0]]
        create_topic(boot, self.topic, PARTITIONS, replicas=3)
        create_topic(boot, self.transfers, transactions.PARTITIONS, replicas=3)
        create_topic(boot, self.compacted, 1, replicas=3, **COMPACTED)
        create_topic(boot, self.visitors.denied, 1, replicas=3)
        self.visitors.invite(first, visitors.STRANGER)
        self.visitors.invite(first, "worker", GROUP=self.topic, TRANSACTIONAL_ID=self.topic)
        proc.wait_until("the topics are whole and the users known", lambda: is_whole(self.cluster) and self.visitors.look_around(), timeout=120)
        known, java = visitors.login("worker"), visitors.java_login("worker")
        door = ",".join(self.visitors.addresses())
        self.producers = {
            "librdkafka": Load(boot, self.topic, 0, rate=RECORDS_PER_SECOND),
            "librdkafka by SCRAM": Load(door, self.topic, 1, {**SHORT_BACK_OFFS, **known}, RECORDS_PER_SECOND),
            "Java by SCRAM": JavaLoad(door, self.topic, 2, PARTITIONS, RECORDS_PER_SECOND, directory, java),
        }
        self.transactions = {
            "Java's transactions": transactions.JavaProducers(boot, self.transfers, directory),
            "librdkafka's transactions by SCRAM": transactions.Producer(door, self.transfers, known),
        }
        self.readers = {
            "librdkafka's consumer, classic": traffic.LibrdkafkaReader(boot, self.topic, PARTITIONS, "classic"),
            "librdkafka's consumer by SCRAM": traffic.LibrdkafkaReader(door, self.topic, PARTITIONS, "consumer", known),
            "Java's consumer by SCRAM": traffic.JavaReader(door, self.topic, PARTITIONS, "consumer", directory, java),
        }
        if not self.ctx.quick:
            self.readers["Java's consumer, classic"] = traffic.JavaReader(boot, self.topic, PARTITIONS, "classic", directory)
        self.keyed = traffic.Keyed(boot, self.compacted, self.ctx.seed)
        begun = time.monotonic()
        self.feed_until("a sign of life from every client", lambda: all(min(client.heard_of) > begun for client in self.clients().values()))
        self.heard, self.serves = {name: list(client.heard_of) for name, client in self.clients().items()}, True

    def clients(self):
        compacting = {"writer of the compacted topic": self.keyed} if self.keyed else {}
        return {**self.producers, **self.transactions, **self.readers, **compacting}

    def feed_until(self, what, condition):
        """Goes on writing and reading until the condition holds, and keeps for how long each client has heard nothing of a partition."""
        begun, clients = time.monotonic(), self.clients()
        look = self.looking.submit(condition)
        while True:
            assert time.monotonic() - begun < TURN_SECONDS_MAX, f"{what} did not come within {TURN_SECONDS_MAX} s"
            for name, client in clients.items():
                client.feed()
                for p, before in enumerate(self.heard.get(name, ())):
                    self.heard[name][p] = client.heard_of[p]
                    self.silence[name] = max(self.silence[name], client.heard_of[p] - before)
            if look.done():
                if look.result():
                    return
                look = self.looking.submit(condition)
            time.sleep(0.001)

    def hand_over(self, id_, kind):
        """The other kind of node takes a node's place. Returns the longest silences as text."""
        node = self.cluster.nodes[id_]
        self.silence = dict.fromkeys(self.heard, 0.0)
        node.process.terminate()
        self.feed_until(f"the end of node {id_}", lambda: node.process.poll() is not None)
        self.cluster.replace(id_, kind)
        node, written = self.cluster.nodes[id_], self.keyed.end
        node.launch()
        user = f"user{len(self.visitors.users)}"
        steps = {
            "whole in-sync sets": lambda: is_whole(self.cluster),
            "a new user": lambda: self.visitors.invite(node, user) is None,
            "everybody at every node": self.visitors.look_around,
            "a log compacted by this node": lambda: (cleaned_to(node.data, self.compacted) or 0) > written,
        }
        for what, condition in steps.items():
            self.feed_until(what, condition)
        longest = sorted(self.silence.items(), key=lambda silence: -silence[1])
        return ", ".join(f"{seconds * 1000:.0f} ms ({who})" for who, seconds in longest[:3])

    def end(self):
        """Everybody stops, and what is there is what they were told."""
        check, boot = self.ctx.check, self.cluster.bootstrap
        with check("every record is settled, no producer met an error"):
            for client in [*self.transactions.values(), *self.producers.values(), self.keyed]:
                client.settle()
            check.note(f"acked {sum(load.acked for load in self.producers.values()):,}")
        ends = [0] * PARTITIONS
        with check("each acked record is there exactly once, at its offset, in order"):
            ends = verify(self.ctx, boot, self.topic, self.producers.values())
        with check("each committed transaction is there as a whole, once, and nothing of those aborted"):
            check.note(transactions.judge(boot, self.transfers, self.transactions.values()))
            for name, client in self.transactions.items():
                assert not client.errors, f"{name}: {client.errors[:5]}"
        with check("the compacted topic has the last value of every key"):
            check.note(f"{self.keyed.judge(boot):,} of {self.keyed.end:,} records are left")
        for name, reader in self.readers.items():
            with check(f"{name}: has read everything, and skipped nothing"):
                reader.finish(ends)
                check.note(f"{reader.count:,} records, {reader.again:,} of them once more")

    def close(self):
        for client in self.clients().values():
            if hasattr(client, "close"):
                client.close()
        self.looking.shutdown(wait=False, cancel_futures=True)
