"""All disks of a cluster are lost under load, and a new cluster is made from the bucket alone."""

import shutil
import time

import pytest
from confluent_kafka import TopicPartition

from harness import client, load, proc, stores
from harness.brokers import REPLICATED
from harness.tools import chronik
from tiered import tiering

pytestmark = [pytest.mark.chronik_only, pytest.mark.long, pytest.mark.timed]
UPLOAD_INTERVAL_MS = 2000
# The time that an upload may take after it is due.
SLACK_MS = 2000


def committed(bootstrap, topic, commit=None):
    reader = client.consumer(bootstrap, **{"group.id": "billing"})
    if commit is not None:
        reader.commit(offsets=[TopicPartition(topic, 0, commit)], asynchronous=False)
    [found] = reader.committed([TopicPartition(topic, 0)], timeout=proc.DEADLINE)
    reader.close()
    return found.offset


def test_a_new_cluster_has_what_was_uploaded(servers):
    def on_ack(message):
        acknowledged[message.partition(), message.offset()] = message.value(), time.monotonic()

    def is_uploaded(index, offset):
        return tiering.offset(old.bootstrap, topic, tiering.LATEST_TIERED, index) >= offset

    store = stores.SeaweedFs(servers).properties()
    properties = REPLICATED | tiering.BROKER | tiering.HURRIED | store | {
        "chronik.tier.upload.interval.ms": UPLOAD_INTERVAL_MS}
    old, acknowledged = servers.cluster(properties).start(), {}
    topic = client.create_topic(old.bootstrap, "orders", load.PARTITIONS, 3,
                                {"remote.storage.enable": "true", "retention.ms": 86_400_000})
    writer = load.Writer(servers, old.bootstrap, load.partitions(topic), rate=400, on_ack=on_ack)
    proc.wait_until("offset 20 is uploaded", lambda: is_uploaded(0, 20))
    committed(old.bootstrap, topic, commit=17)
    proc.wait_until("the commit is in the bucket", every=0.3, condition=lambda: "of 1 group" in tiering.tier(
        old.nodes[1], "restore", "--dry-run", expect=None))
    for index in range(load.PARTITIONS):
        end = tiering.offset(old.bootstrap, topic, tiering.LATEST, index)
        proc.wait_until(f"partition {index} is uploaded", lambda: is_uploaded(index, end))
    uploaded = [tiering.offset(old.bootstrap, topic, tiering.LATEST_TIERED, index) for index in range(load.PARTITIONS)]

    lost_at = time.monotonic()
    old.kill()
    writer.abort()
    for node in old.nodes.values():
        shutil.rmtree(node.data)
    new = servers.cluster(properties).start()
    print(tiering.tier(new.nodes[1], "restore"))

    found = client.read_topic(new.bootstrap, topic)
    for index, messages in found.items():
        assert [message.offset() for message in messages] == list(range(len(messages)))
        assert len(messages) > uploaded[index]
        assert all(acknowledged.pop((index, one.offset()), [one.value()])[0] == one.value() for one in messages)
    loss_ms = 1000 * (lost_at - min((at for _, at in acknowledged.values()), default=lost_at))
    print(f"{sum(map(len, found.values()))} records are restored, and those of the last {loss_ms:.0f} ms are lost")
    assert len(found) == load.PARTITIONS and loss_ms <= UPLOAD_INTERVAL_MS + SLACK_MS
    assert committed(new.bootstrap, topic) == 17
    assert "86400000" in chronik("topic", "describe", topic, "-o", "json", "--bootstrap-server", new.bootstrap)
    client.produce(new.bootstrap, topic, [{"partition": 0, "value": b"after"}],
                   on_ack=lambda message: found[0].append(message))
    assert found[0][-1].offset() == len(found[0]) - 1
