"""The power fails for all three nodes at once, 30 times under load, and no acknowledged record is lost.

The nodes restart from copies of their raw disks, on which the last seconds of writes are only in the journals.
"""

import pytest

from faults.chaos import Chaos, Checks
from faults.kinds import FAULTS
from harness.options import shortened

pytestmark = [pytest.mark.long, pytest.mark.search]


@pytest.fixture(scope="module")
def chaos(module_servers):
    made = Chaos(module_servers)
    for _ in range(shortened(30, 8)):
        made.play([FAULTS["PowerOfAll"]])
    return made.finish()


class TestAfterPowerFailures(Checks):
    pass
