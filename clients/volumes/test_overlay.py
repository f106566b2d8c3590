"""On overlayfs, where a container without a volume keeps its data, a node tells cached reads from cold ones.

Each test compares overlayfs with the file system underneath. With CHRONIK_BASELINE, reading the tail is compared with
that binary on overlayfs instead.
"""

import concurrent.futures
import contextlib
import dataclasses
import os
import re
import statistics
import urllib.request
from collections.abc import Iterator

import pytest

from harness import install, proc
from harness.brokers import Servers
from volumes.devices import Spec
from volumes.rows import LIGHT, Row, Run

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.chronik_only, pytest.mark.timed]

# Overlayfs has no reliable `syncfs`. So few logs are synced one by one on any file system.
PARTITIONS = 3
VOLUME = Spec("ext4", mb_per_second=40, gib=4)
PRODUCER = Row("a light load", 8, LIGHT, PARTITIONS)
TAIL = Row("a consumer that follows", 5, {"rate": 20, "follow": True}, PARTITIONS)


@contextlib.contextmanager
def one_node(spec: Spec, binary: str | None = None) -> Iterator[Run]:
    with contextlib.closing(Servers()) as servers:
        [port] = proc.free_ports(1)
        settings = {"chronik.http.listener": f"127.0.0.1:{port}"}
        yield Run(servers, binary or install.chronik_binary(), 1, spec, settings, has_journal_device=False)
        assert not servers.errors()


def scheduled_mb(run: Run) -> float:
    """Returns how much the node has read for consumers through its device's scheduler."""
    address = run.nodes[0].properties["chronik.http.listener"]
    page = urllib.request.urlopen(f"http://{address}/metrics", timeout=proc.DEADLINE).read().decode()
    counts = re.findall(r'^chronik_device_bytes_total\{.*work="read"\} (\S+)$', page, re.MULTILINE)
    return sum(map(float, counts)) / 1e6


def beside_a_cold_reader(spec: Spec) -> dict[str, float]:
    with one_node(spec) as run:
        alone = run.measure("light", PRODUCER)
        beside = run.measure("cold", PRODUCER)
        return {"added p99 ms": max(0, beside["p99 ms"] - alone["p99 ms"]), "consumer MB/s": beside["consumer MB/s"],
                "scheduled MB": scheduled_mb(run)}


def at_the_tail(*runs: Run) -> list[dict[str, float]]:
    """Loads all nodes at once, since the processor time of the same work drifts by half on a shared machine."""
    with concurrent.futures.ThreadPoolExecutor(len(runs)) as threads:
        return list(threads.map(lambda run: run.measure("tail", TAIL), runs))


def test_a_cold_reader_delays_a_producer_no_more_than_on_ext4() -> None:
    ext4 = beside_a_cold_reader(VOLUME)
    overlay = beside_a_cold_reader(dataclasses.replace(VOLUME, has_overlay=True))
    print(f"\next4: {ext4}\noverlayfs: {overlay}")
    assert overlay["scheduled MB"] >= 0.7 * ext4["scheduled MB"] > 0
    assert overlay["consumer MB/s"] >= 0.7 * ext4["consumer MB/s"]
    # One slice of 128 KiB in the volume's queue takes 3 ms, and a percentile varies by a few of them.
    assert overlay["added p99 ms"] <= ext4["added p99 ms"] + 10


def test_the_tail_is_read_from_the_cache_at_little_cost() -> None:
    baseline = os.environ.get("CHRONIK_BASELINE")
    with (one_node(Spec("local", has_overlay=bool(baseline)), baseline) as reference,
          one_node(Spec("local", has_overlay=True)) as overlay):
        rounds = [at_the_tail(reference, overlay) for _ in range(5)]
        assert scheduled_mb(overlay) / overlay.written_mb < 0.01
    print(f"\n{baseline or 'without overlayfs'}, and overlayfs:")
    for pair in rounds:
        print(*(f"{one['cores']:.3f} cores, read p99 {one['read p99 ms']:.1f} ms" for one in pair), sep="; ")
    # The load has a fixed rate, so the rate that the node could reach is in inverse proportion to its processor time.
    assert statistics.median(theirs["cores"] / ours["cores"] for theirs, ours in rounds) >= 0.8
