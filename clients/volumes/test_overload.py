"""Three nodes get more than their volumes take, for CHRONIK_OVERLOAD_SECONDS (600), and only slow the producers down.

Four producers write as fast as they can. Two more write at a fixed rate, to a compacted and to a tiered topic.
Retention keeps the volumes from filling up. They take at most 12 GiB of memory.
"""

import dataclasses
import itertools
import os
import statistics
import time

import pytest

from harness import client, proc
from harness.brokers import QUICK_FAILURE_DETECTION
from harness.options import shortened
from tiered import tiering
from volumes.devices import Spec, cluster_on_devices, metrics
from volumes.traffic import RECORDS_PER_MB, Traffic

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.chronik_only, pytest.mark.timed, pytest.mark.search]

SECONDS = int(os.environ.get("CHRONIK_OVERLOAD_SECONDS", shortened(600, 60)))
WINDOW_SECONDS = 10
# Background work must advance within every so many windows.
PROGRESS_WINDOWS = 6
SPEC = Spec(mb_per_second=40, gib=4)
PARTITIONS = 24
FIXED_MB_PER_SECOND = 2
MEMORY_MIB_MAX = 256
MIB = 1 << 20
TOPICS = {
    "plain": {"segment.bytes": 16 * MIB, "retention.bytes": 16 * MIB},
    "compacted": {"segment.bytes": MIB, "cleanup.policy": "compact"},
    # Retention must not delete what waits to be uploaded, so the store may grow to 1.6 GB.
    "tiered": {"segment.bytes": MIB, "remote.storage.enable": "true", "local.retention.bytes": MIB,
               "retention.bytes": 64 * MIB},
}


@dataclasses.dataclass
class Sample:
    at: float
    # By producer.
    acknowledged: dict
    # By node.
    mib: list
    metrics: list
    # (topic, partition) -> leader, its epoch, and the ISR.
    leadership: dict


def rates(before, after):
    """Returns each producer's MB/s."""
    return {name: (count - before.acknowledged[name]) / RECORDS_PER_MB / (after.at - before.at)
            for name, count in after.acknowledged.items()}


def saturating(by_producer):
    return [value for name, value in by_producer.items() if name.startswith("plain")]


def take_sample(cluster, topics, producers):
    def leadership():
        response = client.ask_any(cluster.bootstrap, "Metadata", 7, topics=[{"name": name} for name in topics])
        return {(topic["name"], one["partition_index"]): (one["leader_id"], one["leader_epoch"], set(one["isr_nodes"]))
                for topic in response["topics"] for one in topic["partitions"]}

    nodes = cluster.nodes.values()
    return Sample(time.monotonic(), {name: producer.acknowledged() for name, producer in producers.items()},
                  [proc.memory_kib(node.pid) // 1024 for node in nodes], list(map(metrics, nodes)), leadership())


@pytest.fixture(scope="module")
def cluster(module_servers):
    settings = tiering.BROKER | tiering.folder(module_servers) | {"log.cleaner.backoff.ms": 1000}
    # No disk may count as degraded even with a short timeout.
    settings |= QUICK_FAILURE_DETECTION
    made, _ = cluster_on_devices(module_servers, 3, SPEC, settings)
    for node in made.nodes.values():
        node.with_console()
    return made.start()


@pytest.fixture(scope="module")
def samples(module_servers, cluster):
    def start(topic, **flags):
        return Traffic(module_servers, cluster.bootstrap, topics[topic], producers=1, buffered=8000, **flags)

    assert SECONDS >= 3 * WINDOW_SECONDS, "CHRONIK_OVERLOAD_SECONDS is too short for segments to fill"
    topics = {name: client.create_topic(cluster.bootstrap, name, PARTITIONS, 3, config)
              for name, config in TOPICS.items()}
    client.wait_in_sync(cluster)
    producers = {"compacted": start("compacted", rate=FIXED_MB_PER_SECOND, keys=10_007),
                 "tiered": start("tiered", rate=FIXED_MB_PER_SECOND)}
    producers |= {f"plain-{number}": start("plain") for number in range(4)}
    taken = [take_sample(cluster, topics.values(), producers)]
    print()
    for _ in range(SECONDS // WINDOW_SECONDS):
        time.sleep(WINDOW_SECONDS)
        taken.append(take_sample(cluster, topics.values(), producers))
        shown = ", ".join(f"{name} {rate:.1f}" for name, rate in rates(*taken[-2:]).items())
        print(f"{taken[-1].at - taken[0].at:4.0f} s  MB/s: {shown}; MiB: {taken[-1].mib}", flush=True)
    for producer in producers.values():
        producer.stop()
    return taken


def test_producers_get_equal_shares(samples):
    def evenness(before, after):
        shares = saturating(rates(before, after))
        return min(shares) / max(shares)

    overall = evenness(samples[0], samples[-1])
    worst = min(itertools.starmap(evenness, itertools.pairwise(samples)))
    print(f"the slowest producer has {overall:.2f} of the fastest one's rate, and {worst:.2f} in the worst window")
    assert overall >= 0.8 and worst >= 0.5


def test_producers_below_their_share_keep_their_rate(samples):
    overall = rates(samples[0], samples[-1])
    assert min(overall["compacted"], overall["tiered"]) >= 0.9 * FIXED_MB_PER_SECOND


def test_the_rate_is_steady(samples):
    totals = [sum(rates(*window).values()) for window in itertools.pairwise(samples)]
    median = statistics.median(totals)
    print(f"{median:.1f} of {SPEC.mb_per_second} MB/s; windows have {min(totals):.1f} to {max(totals):.1f}")
    assert median >= SPEC.mb_per_second / 3, "something else than the volumes is the limit"
    assert min(totals) >= 0.6 * median


def test_memory_is_bounded(cluster, samples):
    peak = max(proc.memory_kib(node.pid, "VmHWM") // 1024 for node in cluster.nodes.values())
    largest = [max(sample.mib) for sample in samples[1:]]
    half = len(largest) // 2
    early, late = map(statistics.median, (largest[:half], largest[half:]))
    print(f"a node has at most {peak} MiB; usually {early:.0f} in the first half and {late:.0f} in the second")
    assert peak <= MEMORY_MIB_MAX and late <= early + 64


def test_leaders_isrs_and_the_controller_stay(samples):
    for sample in samples:
        assert sample.leadership == samples[0].leadership
    for first, last in zip(samples[0].metrics, samples[-1].metrics):
        assert last["chronik_controller_epoch"] == first["chronik_controller_epoch"]
        assert last["chronik_isr_shrinks_total"] == 0


@pytest.mark.usefixtures("samples")
def test_no_disk_is_declared_degraded(cluster):
    assert not [line for node in cluster.nodes.values() for line in node.output().splitlines() if "degraded" in line]


@pytest.mark.parametrize(("topic", "metric", "share"), [
    ("compacted", "chronik_cleaner_bytes_total", 1),
    # Only a partition's leader uploads.
    ("tiered", "chronik_tier_copy_bytes_total", 1 / 3),
], ids=["compaction", "uploads"])
def test_background_work_keeps_up(samples, topic, metric, share):
    closed_mb = share * (samples[-1].acknowledged[topic] / RECORDS_PER_MB - PARTITIONS * MIB / 1e6)
    for at in range(3):
        done_mb = [sample.metrics[at].get(metric, 0) / 1e6 for sample in samples]
        print(f"node {at + 1}: {done_mb[-1]:.0f} MB of work for at least {closed_mb:.0f} MB of closed segments")
        assert done_mb[-1] > max(0, closed_mb / 2)
        assert all(before < after for before, after in zip(done_mb, done_mb[PROGRESS_WINDOWS:]))
