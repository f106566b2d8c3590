"""A record that arrives alone costs three nodes only a few system calls on files and sockets.

The counts depend on the rate of the records. Appends go to write buffers only at more than 20 a second, and the nodes'
periodic work is counted too. Traced nodes on a loaded machine do not reach that rate, so the test runs alone.
"""

import collections
import itertools
import re

import pytest
from confluent_kafka import Producer, TopicPartition

from harness import client, install, proc
from harness.brokers import REPLICATED

# Where ptrace is restricted, only root may attach to a process that is not its child.
pytestmark = [pytest.mark.chronik_only, pytest.mark.root, pytest.mark.long, pytest.mark.timed]

# The calls of all three nodes for one record.
FILE_READS_BELOW = 1
FILE_WRITES_MAX = 8
SYNCS_MAX = 4
SOCKET_SENDS_MAX = 9
SOCKET_RECEIVES_MAX = 10

PARTITIONS, CONSUMERS = 10, 2
RECORDS = 200
# `read` and `write` are left out: the nodes use them to wake threads, and not for logs or sockets.
CALLS = {
    "file reads": ["pread64", "preadv", "preadv2"],
    "file writes": ["pwrite64", "pwritev", "pwritev2"],
    "syncs": ["fdatasync", "fsync", "syncfs"],
    "socket sends": ["sendto", "sendmsg", "writev", "sendfile"],
    "socket receives": ["recvfrom", "recvmsg", "readv"],
}


def read_summary(path):
    """Returns the number of calls by name, from the table of `strace -c -U calls,name`."""
    return collections.Counter({name: int(count)
                                for count, name in re.findall(r"(?m)^ *(\d+) +(\w+) *$", path.read_text())})


def test_a_lone_record_takes_few_calls_on_files_and_sockets(servers):
    strace = install.strace()
    cluster = servers.cluster(REPLICATED).start()
    topic = client.create_topic(cluster.bootstrap, "trickle", PARTITIONS, replicas=3)
    client.wait_in_sync(cluster)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "acks": "all",
                         "linger.ms": 0, "log_level": 0})
    consumers = [client.consumer(cluster.bootstrap) for _ in range(CONSUMERS)]
    for consumer in consumers:
        servers.defer(consumer.close)
        consumer.assign([TopicPartition(topic, index, 0) for index in range(PARTITIONS)])
    numbers = itertools.count()

    def pass_record():
        number = next(numbers)
        value = b"%1000d" % number
        producer.produce(topic, value, partition=number % PARTITIONS)
        assert producer.flush(proc.DEADLINE) == 0
        for consumer in consumers:
            message = consumer.poll(proc.DEADLINE)
            assert message is not None, f"record {number} did not arrive"
            assert (message.error(), message.value()) == (None, value)

    def is_buffered():
        logs = [log for node in cluster.nodes.values() for log in node.data.glob(f"{topic}-*/*.log")]
        sizes = [log.stat().st_size for log in logs]
        for _ in range(PARTITIONS):
            pass_record()
        return len(logs) == 3 * PARTITIONS and sizes == [log.stat().st_size for log in logs]

    proc.wait_until("the load is steady, and its appends go to write buffers", is_buffered, every=0)
    summary, pids = servers.directory / "calls.txt", [node.pid for node in cluster.nodes.values()]
    tracer = servers.program("strace", [strace, "-c", "-f", "-U", "calls,name", "-o", summary,
                                        *(f"-p{pid}" for pid in pids)])

    def is_attached():
        # A pause would undo the warm-up. The calls for the last of these records only make the bounds stricter.
        pass_record()
        return all(f"Process {pid} attached" in tracer.output() for pid in pids)

    tracer.wait_until("strace has attached to every node", is_attached, every=0)
    for _ in range(RECORDS):
        pass_record()
    tracer.process.terminate()
    tracer.process.wait(proc.DEADLINE)

    calls = read_summary(summary)
    each = {kind: sum(calls[name] for name in names) / RECORDS for kind, names in CALLS.items()}
    print(f"for each record: {each}\nfor {RECORDS} records: {dict(calls.most_common())}")
    assert each["file reads"] < FILE_READS_BELOW
    assert 0 < each["file writes"] <= FILE_WRITES_MAX
    assert each["syncs"] <= SYNCS_MAX
    # The clients alone need this many, so fewer would mean that CALLS lacks a name.
    assert 1 + CONSUMERS <= each["socket sends"] <= SOCKET_SENDS_MAX
    assert 1 + CONSUMERS <= each["socket receives"] <= SOCKET_RECEIVES_MAX
