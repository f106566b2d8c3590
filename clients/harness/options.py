"""The command line's choices. conftest.py sets them before it imports the tests."""

import dataclasses


@dataclasses.dataclass
class Options:
    # The broker under test: "chronik", "kafka", or "remote" with its address in `remote`.
    kind: str = "chronik"
    remote: str = ""
    # Only the long form may assert tight time limits, and only in tests that are marked `timed` or `benchmark`.
    long: bool = True
    # The gate runs the long form with fewer repetitions, and with JVMs that start quickly.
    gate: bool = False
    seed: int = 1
    keep: bool = False


options = Options()


def sized(short, long):
    """Picks the value for the form that is running."""
    return long if options.long else short


def shortened(full, in_gate):
    """Picks a length of the long form. A suite that uses this is marked `search`, so that its full length runs too."""
    return in_gate if options.gate else full
