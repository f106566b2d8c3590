"""`chronik.balance=auto` evens out a skewed load, rests for CHRONIK_REST_SECONDS (600), fills a broker and heals one.

Five brokers are in the racks a, b, c, a and b. Each leads four partitions, and the two of a rack have equally many
replicas. The load is judged by the brokers' byte counters and the producer's counts, and not by the planner's figures.
The tests are the steps of one story. The volumes take about 12 GiB of memory.
"""

import collections
import os
import time

import pytest

from harness import client, load, proc, tools
from volumes.devices import Spec, cluster_on_devices, metrics

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.chronik_only, pytest.mark.timed, pytest.mark.search]

REST_SECONDS = int(os.environ.get("CHRONIK_REST_SECONDS", 600))
WINDOW_SECONDS = 20
RACKS = dict(enumerate("abcabc", 1))
# Each partition's replicas, and its share of the records.
LAYOUT = ([([1, 2, 3], 6)] * 4 + [([2, 3, 1], 3)] * 4 + [([3, 1, 2], 1), ([3, 4, 5], 1)] * 2
          + [([4, 5, 3], 1), ([5, 3, 4], 1)] * 4)
# What each partition has at the start, so that some volume is copying for much of the time of the moves.
HISTORY_MB = 60
# One broker ends up with all 2.2 GB, and XFS allocates ahead of each growing file by as much as it holds.
SPEC = Spec(gib=8)
SETTINGS = {"chronik.balance.window.ms": WINDOW_SECONDS * 1000, "chronik.balance.heal.delay.ms": 15_000,
            "chronik.balance.min.bytes.per.second": 100_000}
TOLERANCE = 1.15


class Story:
    def __init__(self, servers):
        cluster, _ = cluster_on_devices(servers, len(RACKS), SPEC, SETTINGS)
        for id_, node in cluster.nodes.items():
            node.with_console().properties["broker.rack"] = RACKS[id_]
        self.spare = cluster.nodes.pop(6)
        cluster.brokers = tuple(cluster.nodes)
        self.nodes, self.bootstrap = cluster.start().nodes, cluster.nodes[1].bootstrap
        self.topic = client.create_topic(self.bootstrap, "skewed", assignment=[replicas for replicas, _ in LAYOUT])
        client.wait_in_sync(cluster)
        keys = load.partitions(self.topic, len(LAYOUT))
        self.history = load.Writer(servers, self.bootstrap, keys, 1, rate=300, size=100_000)
        proc.wait_until("the history is written", lambda: self.history.acked >= HISTORY_MB * 10 * len(keys))
        self.history.stop()
        # The time of each acknowledgement, and its latency.
        self.acks = []
        turns = [key for turn in range(6) for key, (_, share) in zip(keys, LAYOUT) if turn < share]
        self.writer = load.Writer(servers, self.bootstrap, turns, rate=200, size=5000,
                                  on_ack=lambda message: self.acks.append((time.monotonic(), message.latency())))

    def partitions(self):
        return proc.wait_until("a broker answers", lambda: client.partitions_of(self.bootstrap, self.topic))

    def placement(self):
        return {key: (state.leader, state.replicas) for key, state in self.partitions().items()}

    def await_moves(self):
        """Waits for moves, and then for a window without one. Returns the times of the first and the last."""
        seen, changes = self.placement(), []

        def has_ended():
            nonlocal seen
            if seen != (seen := self.placement()) or any(len(replicas) != 3 for _, replicas in seen.values()):
                changes.append(time.monotonic())
            return changes and time.monotonic() > changes[-1] + WINDOW_SECONDS

        proc.wait_until("the moves have ended", has_ended, timeout=900, every=0.25)
        return changes[0], changes[-1]

    def p99_ms(self, start, end):
        latencies = sorted(latency for at, latency in self.acks if start <= at <= end)
        print(f"{end - start:.0f} s: {load.summary(latencies)}")
        return latencies[len(latencies) * 99 // 100] * 1000

    def excess(self):
        """Measures for a window. Returns the highest ratio of a broker's load to a bound that no placement beats.

        Any broker can send for any partition, but each rack has to write all of them.
        """
        def counters():
            sent = {id_: metrics(node)["chronik_fetched_bytes_total"] for id_, node in self.nodes.items()}
            return collections.Counter(sent | {key: len(offsets) for key, offsets in self.writer.offsets.items()})

        before = counters()
        time.sleep(WINDOW_SECONDS)
        counts, partitions = counters() - before, self.partitions()
        racks = collections.Counter(RACKS[id_] for id_ in self.nodes)
        sent = [counts[id_] * len(self.nodes) / sum(map(counts.__getitem__, self.nodes)) for id_ in self.nodes]
        written = [sum(counts[key] for key, state in partitions.items() if id_ in state.replicas) * racks[RACKS[id_]]
                   / sum(counts[key] for key in partitions) for id_ in self.nodes]
        print("of an even share, brokers send", *(f"{it:.2f}" for it in sent), "and write",
              *(f"{it:.2f}" for it in written), flush=True)
        return max(sent + written)


@pytest.fixture(scope="module")
def story(module_servers):
    return Story(module_servers)


def test_a_skewed_load_is_evened_out_and_producers_hardly_notice(story):
    assert story.excess() > 2
    calm = time.monotonic()
    assert story.excess() > 2, "`advise` moves nothing"
    tools.chronik("config", "set", "chronik.balance=auto", "-b", story.bootstrap)
    first, last = story.await_moves()
    before, during = story.p99_ms(calm, first - 0.5), story.p99_ms(first - 0.5, last + 0.5)
    assert story.excess() <= TOLERANCE
    assert during <= 2 * before


def test_then_nothing_moves(story):
    def steps():
        return sum(node.output().count("moving a ") for node in story.nodes.values())

    before = story.placement(), steps()
    time.sleep(REST_SECONDS)
    assert (story.placement(), steps()) == before and steps() > 0


def test_a_sixth_broker_fills(story):
    story.nodes[6] = story.spare.start()
    story.p99_ms(*story.await_moves())
    assert story.excess() <= TOLERANCE


def test_the_replicas_of_a_killed_broker_are_made_again_in_its_rack(story):
    def is_healed():
        return all(6 in state.isrs and sorted(map(RACKS.get, state.isrs)) == ["a", "b", "c"]
                   and len(state.replicas) == 3 for state in story.partitions().values())

    _, index = next(key for key, state in story.partitions().items() if 3 in state.replicas)
    story.nodes.pop(3).kill()
    proc.wait_until("broker 6 has every partition", is_healed, timeout=900, every=1)
    why = tools.chronik("cluster", "why", f"{story.topic}-{index}", "-b", story.bootstrap)
    print(why)
    assert "automatically: broker 3 is still down" in why


def test_nothing_is_lost(story):
    story.writer.stop()
    load.verify(story.bootstrap, story.topic, [story.writer, story.history])
