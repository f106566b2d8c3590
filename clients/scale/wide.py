"""A client for very many partitions that leaves the processors to the brokers.

It joins requests from prebuilt parts, and reads a topic's part of a Metadata response as columns of bytes. It asks in
versions without tagged fields, where all partitions with equally many replicas have the same length.
"""

import concurrent.futures
import contextlib
import functools
import re
import struct
import time

from harness import client, proc, protocol
from harness.brokers import connect, request

PREFIX = "t-"
CREATED_AT_ONCE, WRITTEN_AT_ONCE, COMMITTED_AT_ONCE = 5000, 1000, 5000
SAMPLED = 20
PRODUCE, METADATA, OFFSET_COMMIT, CREATE_TOPICS = 0, 3, 8, 19
TOPIC_ALREADY_EXISTS = 36
I16, I32, PARTITION, WRITTEN = map(struct.Struct, (">h", ">i", ">hiii", ">ihqq"))


def string(data):
    return I16.pack(len(data)) + data


def array(elements):
    return I32.pack(len(elements)) + b"".join(elements)


def string_at(data, at):
    """Returns a string, which is empty if it is null, and the position after it."""
    end = at + 2 + max(I16.unpack_from(data, at)[0], 0)
    return data[at + 2:end], end


def in_requests(partitions, most):
    """Splits topic -> indexes into lists of (topic, indexes) with `most` partitions each."""
    part, room = [], most
    for topic, indexes in partitions.items():
        while indexes:
            part.append((topic, indexes[:room]))
            indexes, room = indexes[room:], room - len(part[-1][1])
            if not room:
                yield part
                part, room = [], most
    if part:
        yield part


def per_partition(response, layout):
    """Yields (topic, rows) from a response that is a list of topics, each with rows of one layout."""
    at = 4
    for _ in range(I32.unpack_from(response)[0]):
        topic, at = string_at(response, at)
        end = at + 4 + layout.size * I32.unpack_from(response, at)[0]
        yield topic, layout.iter_unpack(response[at + 4:end])
        at = end


@functools.cache
def _index_columns(count):
    return bytes(index >> 8 & 255 for index in range(count)), bytes(index & 255 for index in range(count))


def _partitions_at(data, at, count):
    """Returns a topic's leaders as one byte for each partition, and the position after it."""
    if count:
        isr_at = PARTITION.size + 4 * PARTITION.unpack_from(data, at)[3]
        isr = data[at + isr_at + 3]
        size = isr_at + 4 + 4 * isr
        end = at + count * size
        is_in_order = (data[at + 4:end:size], data[at + 5:end:size]) == _index_columns(count)
        if is_in_order and data[at + isr_at + 3:end:size].count(isr) == count:
            return data[at + 9:end:size], end
    leaders = bytearray(count)
    for _ in range(count):
        _, index, leader, replicas = PARTITION.unpack_from(data, at)
        at += PARTITION.size + 4 * replicas
        leaders[index] = leader & 255
        at += 4 + 4 * data[at + 3]
    return leaders, at


def _ask_metadata(node, names=None):
    """Returns the response for these topics, or for all. It creates none."""
    topics = I32.pack(-1) if names is None else array(list(map(string, names)))
    with connect(node.bootstrap, 60) as sock:
        return request(sock, METADATA, 4, topics + b"\0")


class Topics:
    """Topics with a replica on every node of a cluster, and a producer that knows what it has written to them."""

    def __init__(self, cluster, partitions, per_topic, seconds):
        self.nodes, self.per_topic, self.seconds = cluster.nodes, per_topic, seconds
        self.names = [f"{PREFIX}{number}".encode() for number in range(partitions // per_topic)]
        self.count = len(self.names) * per_topic
        # For each partition, the offset after its latest acknowledged record.
        self.ends = {name: [0] * per_topic for name in self.names}
        self.producer, self.entry = None, functools.cache(self._entry)
        self.batch = functools.cache(lambda sequence: protocol.batch(
            [(None, b"x" * 100)], int(time.time() * 1000),
            (*self.producer, sequence) if self.producer else (-1, -1, -1)))

    def _entry(self, index, sequence):
        return struct.pack(">ii", index, len(self.batch(sequence))) + self.batch(sequence)

    def running(self):
        return {id_: node for id_, node in self.nodes.items() if node.alive}

    def until(self, what, condition, every):
        """Polls a condition that talks to nodes which may be starting."""
        def attempt():
            with contextlib.suppress(OSError):
                return condition()

        return proc.wait_until(what, attempt, timeout=self.seconds, every=every)

    def make_idempotent(self):
        def ask():
            response = client.ask_any(self.nodes[1].bootstrap, "InitProducerId", 0, transaction_timeout_ms=60_000)
            return response and not response["error_code"] and (response["producer_id"], response["producer_epoch"])

        self.producer = self.until("the producer has an id", ask, 0.1)

    def create(self):
        step = max(CREATED_AT_ONCE // self.per_topic, 1)
        layout = struct.pack(">ihii", self.per_topic, len(self.nodes), 0, 0)

        def send(names):
            with connect(self.nodes[1].bootstrap, self.seconds) as sock:
                response = request(sock, CREATE_TOPICS, 2, array([string(name) + layout for name in names])
                                   + struct.pack(">i?", 60_000, False))
            at, codes = 8, set()
            for _ in names:
                at = string_at(response, at)[1]
                codes.add(I16.unpack_from(response, at)[0])
                message, at = string_at(response, at + 2)
            if codes - {0, TOPIC_ALREADY_EXISTS}:
                print(f"    CreateTopics: error codes {codes} {message.decode()}")
            return codes <= {0, TOPIC_ALREADY_EXISTS}

        for first in range(0, len(self.names), step):
            self.until("the topics are created", lambda: send(self.names[first:first + step]), 1)

    def metadata(self, node):
        """Asks a node for all topics. Returns topic -> leaders for ours."""
        data, at, found = _ask_metadata(node), 8, {}
        for _ in range(I32.unpack_from(data, 4)[0]):
            at = string_at(data, string_at(data, at + 4)[1] + 4)[1]
        at = string_at(data, at)[1]
        topics, at = I32.unpack_from(data, at + 4)[0], at + 8
        for _ in range(topics):
            name, at = string_at(data, at + 2)
            leaders, at = _partitions_at(data, at + 5, I32.unpack_from(data, at + 1)[0])
            if name in self.ends and len(leaders) == self.per_topic:
                found[name] = leaders
        return found

    def wait_in_sync(self):
        """Waits until every node lists every partition with a leader and a full ISR."""
        # A pattern, because parsing 10,000 topics at every poll would take a processor from the nodes.
        every_node = re.escape(I32.pack(len(self.nodes))) + b".{%d}" % (4 * len(self.nodes))
        # An error code and an index, a leader that is not -1, the replicas and the ISR.
        partitions = b"(?:.{6}\0.{3}%b%b){%d}" % (every_node, every_node, self.per_topic)
        count = re.escape(I32.pack(self.per_topic))
        topic = re.compile(b"(%b[0-9]+)\0%b%b" % (PREFIX.encode(), count, partitions), re.S)
        lagging = self.names

        def is_in_sync(node):
            # Listing all topics is expensive, so poll a sample of the lagging ones until that is in sync.
            nonlocal lagging
            sample = lagging[::-(len(lagging) // SAMPLED + 1)]
            if sample and len(topic.findall(_ask_metadata(node, sample))) < len(sample):
                return False
            in_sync = set(topic.findall(_ask_metadata(node)))
            lagging = [name for name in self.names if name not in in_sync]
            return not lagging

        for node in self.nodes.values():
            self.until("all replicas are in sync", functools.partial(is_in_sync, node), 0.02)

    def every(self, step=1):
        """Returns topic -> indexes, with every `step`th partition."""
        return dict.fromkeys(self.names, list(range(0, self.per_topic, step)))

    def led_by(self, id_):
        return {name: [index for index, leader in enumerate(leaders) if leader == id_]
                for name, leaders in self.metadata(self.nodes[1]).items()}

    def records(self):
        return sum(map(sum, self.ends.values()))

    def write(self, partitions):
        """Writes a record with acks=all to each of topic -> indexes, and repeats those that are not acknowledged."""
        left = {name: set(indexes) for name, indexes in partitions.items() if indexes}

        def one_round():
            running = self.running()
            known, by_leader = self.metadata(running[min(running)]), {id_: {} for id_ in running}
            for name in left:
                if name in known:
                    leaders = known[name]
                    for index in sorted(left[name]):
                        if leaders[index] in by_leader:
                            by_leader[leaders[index]].setdefault(name, []).append(index)
            with concurrent.futures.ThreadPoolExecutor(len(running)) as pool:
                list(pool.map(lambda id_: self._write_to(running[id_], by_leader[id_], left), running))
            return not any(left.values())

        self.until("every record is acknowledged", one_round, 0.1)

    def _write_to(self, node, partitions, left):
        with connect(node.bootstrap, 60) as sock:
            for part in in_requests(partitions, WRITTEN_AT_ONCE):
                # An idempotent producer's sequence is the offset, because nobody else writes and nothing is repeated.
                topics = [string(name) + array([self.entry(index, self.ends[name][index] if self.producer else 0)
                                                for index in indexes]) for name, indexes in part]
                response = request(sock, PRODUCE, 3, struct.pack(">hhi", -1, -1, 30_000) + array(topics))
                for name, rows in per_partition(response, WRITTEN):
                    ends = self.ends[name]
                    for index, error, offset, _ in rows:
                        if not error:
                            if offset < ends[index] or self.producer and offset > ends[index]:
                                raise RuntimeError(f"{name.decode()}-{index} has a record lost or repeated: it ended "
                                                   f"at offset {ends[index]}, and the next record got {offset}")
                            ends[index] = offset + 1
                            left[name].remove(index)

    def commit(self, group):
        """Commits the offset 1 in every partition."""
        def send(part):
            node = self.nodes[client.coordinator_of(self.nodes[1].bootstrap, group)]
            topics = [string(name) + array([struct.pack(">iqh", index, 1, 0) for index in indexes])
                      for name, indexes in part]
            with connect(node.bootstrap, 60) as sock:
                response = request(sock, OFFSET_COMMIT, 2,
                                   string(group.encode()) + struct.pack(">ihq", -1, 0, -1) + array(topics))
            return not any(error for _, rows in per_partition(response, struct.Struct(">ih")) for _, error in rows)

        for part in in_requests(self.every(), COMMITTED_AT_ONCE):
            self.until("the offsets are committed", lambda: send(part), 0.1)
