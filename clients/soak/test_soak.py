"""The shipped binary under a steady load of every feature: nothing is lost, and what the nodes use levels off.

The nodes are restarted one by one after a tenth of the run, which is before the samples that are compared. The
applications of `steady.py` run through that, while the chores wait. The samples and their chart are written as the run
goes, and the logs are copied to them at its end, also after a failure.
"""

import contextlib
import json
import os
import pathlib
import shutil
import time

import pytest

from harness import install, tools
from soak import chores, samples, steady
from soak.site import Site

SECONDS = int(os.environ.get("CHRONIK_SOAK_SECONDS", 7200))
OUT = pathlib.Path(os.environ.get("CHRONIK_SOAK_OUT", install.ROOT / "target/soak"))
RESTART = max(40, SECONDS / 10)
# In a shorter run, retention has hardly begun by the second quarter.
JUDGED_SECONDS_MIN = 1200
pytestmark = [pytest.mark.long, pytest.mark.chronik_only, pytest.mark.timeout(SECONDS + 3600), pytest.mark.benchmark]


@pytest.fixture
def site(servers):
    if "CHRONIK_BIN" not in os.environ:
        install.xtask("image", "--out", servers.directory / "image", is_shipped=True)
        os.environ["CHRONIK_BIN"] = str(servers.directory / "image/rootfs/chronik")
    # Once the writers run, retention may delete their first records before an installation ends.
    install.java("WordCount")
    install.table_readers()
    install.kcat()
    return Site(servers)


@pytest.fixture
def out(site):
    (folder := OUT / time.strftime("%Y%m%d-%H%M%S")).mkdir(parents=True)
    print(f"\nthe samples, the chart and the logs are in {folder}")
    yield folder
    for node in [*site.nodes, site.source]:
        shutil.copy(node.log, folder / f"{node.directory.name}.log")


def check(site, loads):
    for node in site.nodes:
        node.assert_alive()
        assert [line for line in node.new_lines() if " ERROR " in line or "panicked at" in line] == []
    for one in loads:
        one.check()


def test_nothing_is_lost_and_nothing_grows(site, out):
    applications = steady.start(site)
    errands = {kind.__name__: kind(site, applications) for kind in chores.ALL}
    version, began, taken, has_restarted = tools.chronik("--version").strip(), time.monotonic(), [], False
    verdicts, is_growing = {}, False
    while time.monotonic() - began < SECONDS and not is_growing:
        # No period of the load is a multiple of this one.
        time.sleep(7)
        check(site, [*applications.values(), *errands.values()])
        taken.append(sample := samples.take(site, time.monotonic() - began))
        with open(out / "samples.jsonl", "a") as file:
            print(json.dumps(sample), file=file)
        (out / "soak.svg").write_text(samples.chart(taken, version, SECONDS, RESTART))
        assert [name for name, measure in samples.MEASURES.items() if max(sample[name]) > measure.limit] == []
        if sample["seconds"] > RESTART and not has_restarted:
            with contextlib.ExitStack() as held:
                for chore in errands.values():
                    held.enter_context(chore.lock)
                site.roll()
            has_restarted = True
        if SECONDS >= JUDGED_SECONDS_MIN and sample["seconds"] > SECONDS / 2:
            verdicts = samples.growth(taken, SECONDS)
            is_growing = not all(samples.growth(taken, SECONDS, leniency=2).values())

    print("rounds:", {name: chore.verify() for name, chore in errands.items()})
    for name, application in applications.items():
        print(f"{name}: {application.verify():,} records checked")
    for name in ("Replays", "Queries"):
        errands[name].work(site.nodes[0])
    print(*verdicts or ["the run was too short to judge growth"], sep="\n")
    assert [line for line, is_level in verdicts.items() if not is_level] == []
