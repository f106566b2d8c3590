"""Partition leaders are killed under load on three nodes. Others take over, and no acknowledged record is lost.

The test prints the longest pause of the victim's partitions. The producers' back-offs are short, so that the pause
is the cluster's. CHRONIK_BACKOFFS=default uses librdkafka's own back-offs instead.
"""

import os
import time

import pytest

from harness import client, load
from harness.options import shortened, sized
from harness.proc import wait_until

pytestmark = pytest.mark.search
# librdkafka waits up to 12 s before it reconnects to a broker that it could not reach, such as the previous victim.
RECONNECT_SECONDS = 12.5


def test_no_record_is_lost_or_duplicated(servers, rng):
    default_backoffs = os.environ.get("CHRONIK_BACKOFFS") == "default"
    cluster = servers.cluster({"min.insync.replicas": 2, "log.segment.bytes": 4 << 20}).start()
    topic = client.create_topic(cluster.bootstrap, "leaderkill", load.PARTITIONS, 3)
    writers = [load.Writer(servers, cluster.bootstrap, load.partitions(topic), number, rate=sized(3_000, None),
                           config={} if default_backoffs else None) for number in range(2)]
    gaps = []
    for _ in range(int(os.environ.get("CHRONIK_KILLS", sized(3, shortened(50, 10))))):
        client.wait_in_sync(cluster)
        load.wait_for_progress(writers)
        time.sleep(default_backoffs * RECONNECT_SECONDS + rng.uniform(0.2, 1.0))
        found = wait_until("metadata", lambda: client.partitions_of(cluster.bootstrap, topic))
        victim = found[topic, rng.randrange(load.PARTITIONS)].leader
        for writer in writers:
            writer.take_longest_gap()
        cluster.nodes[victim].kill()
        # Acknowledgements from the victim may still be in flight, so wait for records that were sent after the kill.
        sequences = {(writer, key): len(writer.offsets[key]) for writer in writers for key in found}
        wait_until("a later record of every partition is acknowledged", lambda: all(
            writer.check() or any(offset != load.UNACKED for offset in writer.offsets[key][at:at + 1])
            for (writer, key), at in sequences.items()))
        led = [key for key, state in found.items() if state.leader == victim]
        gaps.append(min(writer.take_longest_gap(led) for writer in writers))
        cluster.nodes[victim].start()
    print(f"longest pause of the victim's partitions: {load.summary(gaps)}")
    for writer in writers:
        writer.stop()
    load.verify(cluster.bootstrap, topic, writers)
