"""A batch whose header disagrees with its records' timestamps, as a replicator or a faulty client sends it.

Consumers see the records' own timestamps, so Chronik applies the topic's limits to those. Kafka does the same, unless
the header claims `LogAppendTime`: it then checks the header's timestamp in their place.
"""

import gzip
import time

import pytest

from harness import client, protocol
from harness.options import options

pytestmark = pytest.mark.long
CREATE_TIME, LOG_APPEND_TIME, GZIP, INVALID_TIMESTAMP, HOUR_MS = 0, 8, 1, 32, 3_600_000


def forged(first, claimed, attributes):
    """Two records, 10 ms apart, in a batch whose header claims another maximum."""
    return protocol.batch([(None, b"a"), (None, b"b")], first, attributes=attributes, step_ms=10,
                          max_timestamp=claimed, compress=gzip.compress if attributes & GZIP else bytes)


def send(broker, batch):
    """Returns the error code, the timestamps that a consumer sees, and the partition's maximum timestamp."""
    topic = client.create_topic(broker.bootstrap, "stamps")
    client.produce(broker.bootstrap, topic, [{"value": b"first", "timestamp": int(time.time() * 1000) - HOUR_MS}])
    connection = protocol.Connection(broker.bootstrap)
    data = [{"name": topic, "partition_data": [{"index": 0, "records": batch}]}]
    [answer] = connection.call("Produce", 8, acks=-1, timeout_ms=30_000, topic_data=data)["responses"]
    wanted = [{"name": topic, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": -3}]}]
    [listed] = connection.call("ListOffsets", 7, replica_id=-1, topics=wanted)["topics"]
    stamps = [message.timestamp()[1] for message in client.read_messages(broker.bootstrap, topic)][1:]
    return answer["partition_responses"][0]["error_code"], stamps, listed["partitions"][0]["timestamp"]


@pytest.mark.parametrize("codec", [0, GZIP])
@pytest.mark.parametrize("claim", [CREATE_TIME, LOG_APPEND_TIME])
@pytest.mark.parametrize(("first", "claimed"), [(0, 5), (0, 500), (0, 2 * HOUR_MS), (2 * HOUR_MS, 0)])
def test_the_records_own_timestamps_count(broker, codec, claim, first, claimed):
    now, trusts_header = int(time.time() * 1000), options.kind == "kafka" and claim == LOG_APPEND_TIME
    code, stamps, highest = send(broker, forged(now + first, now + claimed, codec | claim))
    if (claimed if trusts_header else first) > HOUR_MS:
        assert (code, stamps) == (INVALID_TIMESTAMP, [])
    else:
        assert (code, stamps) == (0, [now + first, now + first + 10])
        assert trusts_header or highest == stamps[-1]
