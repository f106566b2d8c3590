"""Failures that end no process: a hanging or slow disk, a stopped process, and a node that its peers cannot reach.

The victim leads two of six partitions and follows the other four. In the long form, with a failure timeout of 1.5 s,
leaders and ISRs must change within 3 s, and a client that gives up a request after 1 s must see no pause over 4 s. With
the default timeout, both may take 11 s longer. The short form only requires that Chronik reacts before Kafka's
timeouts, which it sets to minutes. With `--broker kafka`, times are only printed.
"""

import contextlib
import itertools
import os
import sys
import time

import pytest

from faults.isolated import IsolatedCluster
from faults.probe import Probe, describe
from harness import client, load, proc
from harness.brokers import NODES, QUICK_FAILURE_DETECTION
from harness.marks import short_form
from harness.options import options, shortened, sized

pytestmark = [pytest.mark.root, pytest.mark.timed, pytest.mark.search]
KAFKAS_TIMEOUTS = {"broker.session.timeout.ms": 300_000, "replica.lag.time.max.ms": 300_000}
FAULTS = {
    "hanging disk": lambda cluster, victim: cluster.disks[victim].hang(),
    "slow disk": lambda cluster, victim: cluster.disks[victim].throttle(writes=4),
    "stopped process": lambda cluster, victim: cluster.pause(victim),
    "firewall": lambda cluster, victim: cluster.network.firewall(victim, "9092-9093"),
}
# A disk counts as slow only in comparison with the others, which is not reliable on a busy machine.
SHORT_FORM = [("hanging disk", "follower", "quick"), ("stopped process", "controller", "quick"),
              ("firewall", "follower", "quick")]
# The settings, and the seconds that they add to the limits.
DETECTIONS = {"quick": (QUICK_FAILURE_DETECTION, 0), "default": ({}, 11)}


@pytest.fixture
def cluster(servers, detection):
    return IsolatedCluster(servers, sized(KAFKAS_TIMEOUTS, {}) | DETECTIONS[detection][0]).start()


@pytest.fixture
def probes(servers, cluster):
    """One probe for each partition of a new topic. Node N leads partitions 2N - 2 and 2N - 1."""
    assignment = [[(index // 2 + k) % 3 + 1 for k in range(3)] for index in range(6)]
    topic = client.create_topic(cluster.bootstrap, "gray", assignment=assignment, config={"min.insync.replicas": 2})
    client.wait_in_sync(cluster)
    made = [Probe(servers, cluster, topic, index) for index in range(6)]
    load.wait_for_progress(made)
    return made


def rate(probes, seconds):
    """Measures acknowledgements per second."""
    before = sum(probe.acked for probe in probes)
    time.sleep(seconds)
    return (sum(probe.acked for probe in probes) - before) / seconds


@pytest.mark.parametrize(("fault", "role", "detection"),
                         short_form(itertools.product(FAULTS, ("follower", "controller"), DETECTIONS), *SHORT_FORM))
def test_other_nodes_take_over(cluster, probes, fault, role, detection):
    def is_replaced():
        with contextlib.suppress(OSError):
            return all(leader not in (victim, -1) and victim not in isr
                       for leader, _, isr in describe(cluster.nodes[victim % 3 + 1], probes[0].topic).values())

    victim = cluster.leader() if role == "controller" else cluster.leader() % 3 + 1
    is_chronik, normal = options.kind == "chronik", rate(probes, sized(0.1, 3))
    for probe in probes:
        probe.take_longest_gap()
    FAULTS[fault](cluster, victim)
    began, handover = time.monotonic(), float("inf")
    with contextlib.nullcontext() if is_chronik else contextlib.suppress(proc.Failed):
        proc.wait_until("the victim has left all ISRs", is_replaced, timeout=sized(120, 20), every=0.02)
        handover = time.monotonic() - began
        load.wait_for_progress(probes)
    degraded, gap = rate(probes, sized(0.1, 3)), max(probe.take_longest_gap() for probe in probes)
    cluster.heal()
    client.wait_in_sync(cluster)
    print(f"handover after {handover:.1f} s, longest pause {gap:.1f} s, then {degraded:.0f} of {normal:.0f} acks/s")
    if is_chronik and options.long:
        patience = DETECTIONS[detection][1]
        assert handover <= 3 + patience and gap <= 4 + patience
        assert degraded >= normal / 2


@pytest.mark.long
@pytest.mark.parametrize("detection", ["quick"])
def test_no_leader_changes_while_processors_and_disks_are_busy(servers, cluster, probes):
    before = cluster.leader(), describe(cluster.nodes[1], probes[0].topic)
    write = 'while :; do dd if=/dev/zero of="$0" bs=1M count=16 conv=fsync status=none; done'
    commands = [[sys.executable, "-c", "while True: pass"]] * (2 * os.cpu_count())
    commands += [["sh", "-c", write, cluster.disks[id_].filler] for id_ in NODES]
    hogs = [servers.program("hog", command) for command in commands]
    acks = rate(probes, float(os.environ.get("CHRONIK_BUSY_SECONDS", shortened(600, 30))))
    print(f"{acks:.0f} acks/s, longest pause {max(probe.take_longest_gap() for probe in probes):.2f} s")
    for hog in hogs:
        hog.kill()
    assert (cluster.leader(), describe(cluster.nodes[1], probes[0].topic)) == before
