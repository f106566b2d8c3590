"""The power fails for three nodes at once, 30 times under load: they start from copies of their raw disks, and nothing is lost.

This is `suite.py` with one fault. Journals are emptied no more often than by default, so the last seconds are only in them.
"""
from harness.checks import Skip

import faults
import suite

NEEDS = suite.NEEDS


def run(ctx):
    if ctx.quick:
        raise Skip("in full only: `chaos` has this fault too")
    suite.run(ctx, only=[faults.PowerOfAll], rounds=30)
