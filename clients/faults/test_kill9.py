"""One broker is killed at random moments under load, sometimes while it starts. No acknowledged record is lost."""

import os
import time

import pytest

from harness import load
from harness.client import create_topic
from harness.options import shortened, sized

pytestmark = pytest.mark.search


def test_no_record_is_lost_or_duplicated(servers, rng):
    # With small segments, the kills also hit segment rolls, indexes and producer snapshots.
    broker = servers.broker({"log.segment.bytes": sized(1 << 20, 2 << 20), "log.index.interval.bytes": 1024}).start()
    topic = create_topic(broker.bootstrap, "kill9", load.PARTITIONS)
    writers = [load.Writer(servers, broker.bootstrap, load.partitions(topic), number, rate=sized(10_000, None))
               for number in range(2)]
    load.wait_for_progress(writers)
    starts, gaps = [], []
    for kill in range(int(os.environ.get("CHRONIK_KILLS", sized(3, shortened(50, 10))))):
        time.sleep(rng.uniform(0, sized(3, 1)))
        broker.kill()
        if kill % 4 == 1:
            broker.launch()
            time.sleep(rng.uniform(0, 0.08))
            broker.kill()
        began = time.monotonic()
        broker.start()
        starts.append(time.monotonic() - began)
        load.wait_for_progress(writers)
        gaps.append(max(writer.take_longest_gap() for writer in writers))
    print(f"start to first Metadata response: {load.summary(starts)}; pause at the clients: {load.summary(gaps)}")
    for writer in writers:
        writer.stop()
    load.verify(broker.bootstrap, topic, writers)
    broker.stop()
    load.verify(broker.start().bootstrap, topic, writers)
