"""Thousands of topics are created, and then deleted in one request, while a producer writes to another topic.

The long form compares with Apache Kafka, and requires that the deletion keeps Chronik's controller and pauses the
producer for less than half a second. The short form has a looser limit for the pause.

Each log gets a record just before the deletion, so that thousands of logs are still in the journal, but their folders
are on the disk already. The first sync of so many new folders stalls the disk that the nodes share, whether or not they
are deleted. So the pause while they are written and synced is printed on its own (docs/operate/capacity.md).
"""

import os
import time

import pytest
from confluent_kafka.admin import NewTopic

from harness import client, load
from harness.options import options, sized
from harness.proc import wait_until

pytestmark = pytest.mark.timed
BATCH, SECONDS_MAX = 500, 600
TIMEOUTS = {"operation_timeout": SECONDS_MAX, "request_timeout": SECONDS_MAX}


def write_to_each(cluster, names):
    # One librdkafka producer needs minutes of processor time for 10,000 topics.
    for at in range(0, len(names), BATCH):
        records = ({"topic": name, "partition": index, "value": bytes(100)}
                   for name in names[at:at + BATCH] for index in range(3))
        client.produce(cluster.bootstrap, None, records, timeout=SECONDS_MAX, **{"enable.idempotence": False})


# Kafka keeps a file open for each log, so 10,000 topics exceed a common limit.
@pytest.mark.parametrize(("kind", "count"), sized([(options.kind, 200)], [
    *(("chronik", count) for count in (2000, 10_000) if options.kind == "chronik"), ("kafka", 2000)]))
def test_create_and_delete(servers, kind, count):
    cluster = servers.cluster({"min.insync.replicas": 2, "auto.create.topics.enable": "false"}, kinds=kind).start()
    other, admin = client.create_topic(cluster.bootstrap, "other", 3, 3), client.admin_client(cluster.bootstrap)
    writer = load.Writer(servers, cluster.bootstrap, load.partitions(other, 3), rate=200, config={})
    names, began = [f"topic-{number}" for number in range(count)], time.monotonic()
    for at in range(0, count, BATCH):
        client.results(admin.create_topics([NewTopic(name, 3, 3) for name in names[at:at + BATCH]], **TIMEOUTS),
                       SECONDS_MAX)
    print(f"created in {time.monotonic() - began:.1f} s; the producer paused for {writer.take_longest_gap():.3f} s")
    # On two cores, Kafka does not accept a record for each of 6,000 partitions within six minutes.
    if kind == "chronik" or not options.long:
        began = time.monotonic()
        write_to_each(cluster, names)
        print(f"one record in each partition after {time.monotonic() - began:.1f} s")
        wait_until("each broker has created the logs", timeout=SECONDS_MAX, every=0.5, condition=lambda: all(
            len(list(node.data.glob("topic-*-[0-2]"))) == 3 * count for node in cluster.nodes.values()))
        os.sync()
        load.wait_for_progress([writer], since=time.monotonic())
        print(f"the new logs are on the disk; the producer paused for {writer.take_longest_gap():.3f} s")
        write_to_each(cluster, names)

    controller, began = cluster.leader(), time.monotonic()
    writer.take_longest_gap()
    client.results(admin.delete_topics(names, **TIMEOUTS), SECONDS_MAX)
    seconds = time.monotonic() - began
    # The brokers remove the logs after the response, which may delay the producer too.
    wait_until("no broker has the logs any more", timeout=SECONDS_MAX, every=0.5, condition=lambda: not any(
        any(node.data.glob("topic-*-[0-2]")) for node in cluster.nodes.values()))
    load.wait_for_progress([writer], since=time.monotonic() + min(seconds, 15) + 1)
    gap = writer.take_longest_gap()
    print(f"deleted in {seconds:.1f} s; the producer paused for {gap:.3f} s")
    writer.stop()
    load.verify(cluster.bootstrap, other, [writer])
    assert not admin.list_topics(timeout=60).topics.keys() & set(names)
    if kind == "chronik":
        assert gap < sized(30, 0.5)
    if kind == "chronik" and options.long:
        assert cluster.leader() == controller
