"""Mixed faults on three nodes with their own networks and disks, under plain and transactional load.

Each round injects one or two faults (`kinds.py`) on the controller, on a partition leader or on any node, heals them,
and waits until all replicas are in sync and all clients make progress. `chaos.Checks` then examines the result.

The short form has one round of each fault in SHORT_FORM. The long form draws faults for an hour, or for
CHRONIK_CHAOS_SECONDS, and CHRONIK_CHAOS_FAULTS=Kill,Mute restricts them.
"""

import os

import pytest

from faults.chaos import Chaos, Checks
from faults.kinds import FAULTS
from harness import history
from harness.options import shortened, sized

pytestmark = pytest.mark.search
SHORT_FORM = ("Kill", "PowerOfAll", "PauseShort", "FullDisk", "CutOff")
SECONDS = float(os.environ.get("CHRONIK_CHAOS_SECONDS", sized(0, shortened(3600, 0))))


@pytest.fixture(scope="module")
def chaos(module_servers):
    made, chosen = Chaos(module_servers), os.environ.get("CHRONIK_CHAOS_FAULTS")
    if SECONDS:
        made.play_random(chosen.split(",") if chosen else [*FAULTS, "Kill", "FlippedBit"], SECONDS)
    else:
        for name in chosen.split(",") if chosen else sized(SHORT_FORM, FAULTS):
            made.play([FAULTS[name]])
    return made.finish()


class TestAfterMixedFaults(Checks):
    pass


def reads(number, at=6):
    return [history.Read(index, number, ("p", number), at) for index in range(history.PARTITIONS)]


@pytest.mark.parametrize(("kind", "observed"), [
    (None, reads(0)), (None, reads(0) + reads(2)), ("lost", []), ("duplicated", reads(0) * 2),
    ("aborted read", reads(0) + reads(1)), ("torn", reads(0) + reads(2)[1:]), ("out of order", reads(2) + reads(0)),
    ("read past an open transaction", reads(0, at=4)),
])
def test_history_checker_finds_each_anomaly(kind, observed):
    known = {("p", n): history.Transaction(outcome, 5) for n, outcome in enumerate(("committed", "aborted", "unknown"))}
    assert {found for found, _ in history.anomalies(known, observed)} == {kind} - {None}
