"""A load for `live.replace_nodes`: a share group with dead letters, and a word count in a streams group.

Each new node becomes the queue's leader, the share coordinator, the group coordinator and the dead-letter topic's
leader. While the cluster has one node of a kind, the first three roles also move one at a time, through every way
to give them to the two kinds.
"""

import contextlib
import subprocess

from confluent_kafka import TopicPartition

from harness import client, install, load, shares, workers
from harness.options import options
from migration import live

APPLICATION = "words"
# Each role goes to the new node (1) or to one of the other kind (0). Neighbours differ in one role.
TURNS = [(0, 0, 0), (1, 0, 0), (1, 1, 0), (0, 1, 0), (0, 1, 1), (0, 0, 1), (1, 0, 1), (1, 1, 1)]


class Counts(load.Background):
    """Makes progress while the application commits counts. `WordCount.java` checks them."""

    def __init__(self, servers, bootstrap):
        self.consumer = client.consumer(bootstrap, **load.SHORT_BACKOFFS, **{"isolation.level": "read_committed"})
        self.consumer.assign([TopicPartition(f"{APPLICATION}-counts", index, 0) for index in range(4)])
        super().__init__(servers)

    def step(self):
        if any(not message.error() for message in self.consumer.consume(10_000, 0.2)):
            self.progressed()

    def finish(self):
        self.consumer.close()


class Load:
    # With one partition, its leader is the coordinator of everything in the topic.
    PROPERTIES = shares.PROPERTIES | {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 3,
                                      "share.coordinator.state.topic.num.partitions": 1}

    def __init__(self, servers, rng, cluster):
        def word_count(*args):
            return install.java("WordCount", cluster.bootstrap, APPLICATION, *args, level="WARN")

        self.directory, values = servers.directory, workers.values()
        self.queue = shares.Queue(cluster.bootstrap, {"share.record.lock.duration.ms": 10_000}, replicas=3)
        self.queue.with_dead_letters(replicas=3)
        self.writer = load.Writer(servers, cluster.bootstrap, [(self.queue.topic, 0)], rate=50,
                                  record=lambda: {"value": next(values)})
        self.workers = [workers.Worker(servers, library, self.queue) for library in workers.LIBRARIES]
        self.judge = servers.program("judge", word_count("judge", options.seed, 10), stdin=subprocess.PIPE)
        self.judge.wait_for_output("topics are there")
        self.instance = servers.program("instance", word_count("count", servers.directory / "state", "streams", "zone"))
        self.clients = [self.writer, *self.workers, Counts(servers, cluster.bootstrap)]
        load.wait_for_progress(self.clients)

    @contextlib.contextmanager
    def replacing(self, cluster, id_):
        yield
        node = cluster.nodes[id_]
        others = [one for one in cluster.nodes.values() if one.kind != node.kind]
        for turn in TURNS if len(others) == 2 else TURNS[-1:]:
            for topic, is_new in zip((self.queue.topic, "__share_group_state", "__consumer_offsets"), turn):
                live.prefer(node if is_new else others[0], topic)
            load.wait_for_progress(self.clients)
            self.judge.assert_alive()
        live.prefer(node, self.queue.letters_topic)
        load.wait_for_progress(self.clients)
        listed = {one["group_id"]: one["group_type"] for one in live.call(node, "ListGroups", 5)["groups"]}
        assert listed == {self.queue.group: "share", APPLICATION: "streams"}

    def stop_and_verify(self):
        self.writer.stop()
        self.judge.process.communicate(b"enough\n", timeout=600)
        assert self.judge.process.returncode == 0, self.judge.tail() + self.instance.tail()
        print(self.judge.output().splitlines()[-1])
        print(workers.verify(self.queue, self.workers, self.kafka_could_not_read))

    def kafka_could_not_read(self, offset):
        """A Kafka broker that has just lost the partition's leadership writes its remaining letters without copies."""
        logs = self.directory.glob("node-*/kafka.log")
        return any(f"Unable to read records at offset {offset} " in log.read_text() for log in logs)
