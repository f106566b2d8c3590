"""One of a node's two disks is frozen while clients of every kind use it. The other disk and Metadata keep answering.

The long form requires each answer within 0.2 s. The short form only requires answers while the disk is still frozen.
"""

import itertools
import os
import time

import pytest

from faults.isolated import Disk
from harness import client, load, protocol
from harness.marks import short_form
from harness.options import options, sized

pytestmark = [pytest.mark.root, pytest.mark.timed, pytest.mark.chronik_only]
PARTITIONS, FROZEN_SECONDS, ANSWER_SECONDS_MAX = 8, sized(0.5, 4), 0.2
# More than a node has network threads, so that each kind of request could take them all.
CONNECTIONS = sized(3, 6)


class Caller(load.Background):
    """Repeats one request on a connection of its own, and keeps the longest wait."""

    def __init__(self, servers, broker, request):
        self.connection, self.request, self.longest = protocol.Connection(broker.bootstrap), request, 0.0
        super().__init__(servers)

    def step(self):
        began = time.monotonic()
        self.request(self.connection)
        self.longest = max(self.longest, time.monotonic() - began)
        self.progressed()
        self.stopping.wait(0.05)


def producing(topic, index, acks, size=10):
    data = [{"index": index, "records": protocol.batch([(None, bytes(size))], int(time.time() * 1000))}]
    values = {"acks": acks, "timeout_ms": 60_000, "topic_data": [{"name": topic, "partition_data": data}]}

    def produce(connection):
        if acks == 0:
            connection.socket.sendall(protocol.frame(protocol.APIS["Produce"], 3, values))
            return connection.call("ApiVersions", 0)
        assert connection.call("Produce", 3, **values)["responses"][0]["partition_responses"][0]["error_code"] == 0

    return produce


def fetching(topic, index):
    topics = [{"topic": topic, "partitions": [{"partition": index, "partition_max_bytes": 1000}]}]
    return lambda connection: connection.call("Fetch", 4, replica_id=-1, max_bytes=1000, topics=topics)


def listing(topic, index):
    topics = [{"name": topic, "partitions": [{"partition_index": index, "timestamp": -1}]}]
    return lambda connection: connection.call("ListOffsets", 1, replica_id=-1, topics=topics)


def committing(topic, group):
    topics = [{"name": topic, "partitions": [{"partition_index": 0}]}]
    return lambda connection: connection.call("OffsetCommit", 5, group_id=group, generation_id_or_member_epoch=-1,
                                              topics=topics)


def describing(topic, index):
    return lambda connection: connection.call("DescribeLogDirs", 1, topics=[{"topic": topic, "partitions": [index]}])


def creating(connection):
    connection.call("CreateTopics", 2, timeout_ms=60_000,
                    topics=[{"name": client.unique("more"), "num_partitions": 2, "replication_factor": 1}])
    time.sleep(1)


CASES = [(*case, "healthy") for case in itertools.product((0, 1, -1), (1, 2))] + [(1, 1, "frozen"), (-1, 2, "frozen")]


@pytest.mark.parametrize(("acks", "processors", "metadata"), short_form(CASES, (1, 1, "frozen")))
def test_the_other_disk_and_metadata_keep_answering(servers, acks, processors, metadata):
    disk = Disk(servers, servers.directory / "disk")
    dirs = {"healthy": servers.directory / "healthy", "frozen": disk.mount / "data"}
    broker = servers.broker({"log.dirs": ",".join(map(str, dirs.values())), "metadata.log.dir": dirs[metadata],
                             "offsets.topic.num.partitions": 4})
    broker.prefix = ["taskset", "--cpu-list", ",".join(map(str, sorted(os.sched_getaffinity(0))[:processors]))]
    topic = client.create_topic(broker.start().bootstrap, "both", PARTITIONS)
    client.produce(broker.bootstrap, topic, [{"value": b"", "partition": index} for index in range(PARTITIONS)])
    client.coordinator_of(broker.bootstrap, "group")
    on = {name: [index for index in range(PARTITIONS) if (path / f"{topic}-{index}").exists()]
          for name, path in dirs.items()}
    stuck = [Caller(servers, broker, creating)]
    for turn, index in zip(range(CONNECTIONS), itertools.cycle(on["frozen"])):
        requests = [producing(topic, index, acks), producing(topic, index, acks, size=50_000), fetching(topic, index),
                    listing(topic, index), committing(topic, f"group-{turn}"), describing(topic, index)]
        stuck += [Caller(servers, broker, request) for request in requests]
    healthy = on["healthy"][0]
    free = {name: Caller(servers, broker, request) for name, request in {
        "Metadata": lambda connection: connection.call("Metadata", 7, topics=[{"name": topic}]),
        "a new connection": lambda _: protocol.Connection(broker.bootstrap).call("ApiVersions", 0),
        "acks=1": producing(topic, healthy, 1), "acks=all": producing(topic, healthy, -1),
        "Fetch": fetching(topic, healthy)}.items()}
    # This may wait a moment for other administrative requests, so it only has to be answered during the freeze.
    patient = Caller(servers, broker, lambda connection: connection.call("DescribeCluster", 0))
    load.wait_for_progress([*stuck, *free.values(), patient])
    with disk.frozen():
        for caller in free.values():
            caller.longest = 0.0
        load.wait_for_progress([*free.values(), patient], since=time.monotonic() + FROZEN_SECONDS)
        waits = {name: round(caller.longest, 3) for name, caller in free.items()}
    load.wait_for_progress(stuck)
    print(f"the longest waits: {waits}; on the frozen disk {max(caller.longest for caller in stuck):.1f} s")
    assert max(caller.longest for caller in stuck) >= FROZEN_SECONDS / 2
    assert not options.long or max(waits.values()) <= ANSWER_SECONDS_MAX
