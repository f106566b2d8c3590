"""A single node on XFS or ext4 loses no acknowledged record when the power fails or its volume refuses writes.

Every load meets every fault, unless CHRONIK_KILLS sets another number of rounds. Each round ends with a power failure,
after which the file system recovers from what the volume holds. The producer stays, and repeats what was in flight.
"""

import contextlib
import os
import pathlib
import time

import pytest

from harness import client, load
from volumes.devices import MKFS, Mode, Spec, cluster_on_devices

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.chronik_only]

PARTITIONS = 50
# Slow enough for one producer in Python to saturate it.
MB_PER_SECOND = 20
# A small journal is emptied often.
SETTINGS = {"chronik.journal.bytes": 8 << 20}
# The bytes of a record, and records a second. Without a rate, the volume is saturated.
LOADS = [(100, 8000), (2000, None), (70_000, 100), (2000, 2000), (70_000, None)]


def waits_for_a_log(node, topic):
    """Whether a thread waits for the disk in a system call on a file of the topic, or on the whole log directory."""
    for thread in pathlib.Path(f"/proc/{node.pid}/task").iterdir():
        # The thread may be running, and a call's first argument need not be a descriptor.
        with contextlib.suppress(OSError, IndexError):
            descriptor = int((thread / "syscall").read_text().split()[1], 16)
            path = (thread / f"fd/{descriptor}").readlink()
            if (topic in str(path) or path == node.data) and "disk sleep" in (thread / "status").read_text():
                return True
    return False


def power_failure(node, volume, _topic):
    volume.power_cycle(node)


def power_failure_while_logs_are_synced(node, volume, topic):
    """Under a load of small batches, this is while the journal is being emptied."""
    node.wait_until("a log is being synced", lambda: waits_for_a_log(node, topic), every=0.005)
    volume.power_cycle(node)


def writes_fail(node, volume, _topic):
    volume.state.mode = Mode.FAILING_WRITES
    time.sleep(1)
    volume.power_cycle(node)


def writes_fail_for_a_moment(node, volume, topic):
    """The kernel drops the pages that it could not write, so a repeated sync would succeed without them."""
    node.wait_until("a log is being synced", lambda: waits_for_a_log(node, topic), every=0.005)
    volume.state.mode = Mode.FAILING_WRITES
    time.sleep(0.02)
    volume.state.mode = Mode.LIMITED
    time.sleep(1)
    volume.power_cycle(node)


# The numbers of faults and loads have no common divisor, so taking both in turn reaches every pair.
FAULTS = [power_failure_while_logs_are_synced, power_failure, writes_fail, writes_fail_for_a_moment]
ROUNDS = int(os.environ.get("CHRONIK_KILLS", len(FAULTS) * len(LOADS)))


@pytest.mark.parametrize("file_system", MKFS)
def test_no_acknowledged_record_is_lost(servers, rng, file_system):
    cluster, [volume] = cluster_on_devices(servers, 1, Spec(file_system, MB_PER_SECOND), SETTINGS)
    node = cluster.start().nodes[1]
    topic = client.create_topic(node.bootstrap, "orders", PARTITIONS, config={"segment.bytes": 2 << 20})
    writers = []
    for number in range(ROUNDS):
        size, rate = LOADS[number % len(LOADS)]
        fault = FAULTS[number % len(FAULTS)]
        volume.state.mode = Mode.LIMITED
        writer = load.Writer(servers, node.bootstrap, load.partitions(topic, PARTITIONS), number, rate=rate, size=size,
                             config=load.SHORT_BACKOFFS | {"linger.ms": 5})
        writers.append(writer)
        load.wait_for_progress([writer])
        time.sleep(rng.uniform(0, 1))
        assert not node.errors()
        fault(node, volume, topic)
        # Errors are right while the volume fails, but not during the recovery.
        node.expected_errors += [line for line in node.errors() if "panicked" not in line]
        print(f"{fault.__name__}: {writer.acked:,} records of {size:,} bytes acknowledged, rate {rate or 'unlimited'}")
        writer.stopping.set()
        # The recovery would take most of the time otherwise.
        volume.state.mode = Mode.UNLIMITED
        node.start()
        writer.stop()
    load.verify(node.bootstrap, topic, writers)
