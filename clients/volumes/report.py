"""The benchmark's output: a line for each measurement, and Markdown tables of the medians and the goals."""

import statistics

LATENCIES = ["p50 ms", "p99 ms"]
RATES = ["MB/s", "consumer MB/s", "transactions/s"]
COLUMNS = [*LATENCIES, "max ms", "MB/s", "disk bytes a byte", "operations/s", "cores", "MiB", "warnings"]
# Rows without a fixed rate. Their latency is that of the producers' own buffers.
SATURATING = ["full", "large"]
VOLUME_SHARE_MIN = 0.85
# (nodes, row) -> the ratios to commit f142b7ee, which has no I/O scheduler, that are wanted on the default volumes.
GOALS = {
    (3, "light"): {"p50 ms": 1, "p99 ms": 1, "cores": 0.7},
    (3, "cold"): {"p50 ms": 0.1, "p99 ms": 0.1, "consumer MB/s": 0.7},
    (3, "rebuild"): {"p99 ms": 0.1, "seconds to rebuild": 1.5},
    (3, "third"): {"p99 ms": 0.2},
    (1, "third"): {"p99 ms": 1 / 3},
    (1, "wide"): {"p99 ms": 1 / 3},
}
LOCAL_TOLERANCE = 0.1


def number(value):
    return f"{value:,.0f}" if value >= 100 else f"{round(value, 3):.3g}"


def line(figures):
    return ", ".join(f"{label} {number(value)}" for label, value in figures.items())


def medians(runs):
    return {label: statistics.median(run[label] for run in runs if label in run) for label in runs[0]}


def ratios(builds):
    return {label: builds["tested"][label] / value for label, value in builds.get("baseline", {}).items()
            if value and label in builds["tested"]}


def print_table(header, lines):
    if lines:
        print("", *(f"| {' | '.join(cells)} |" for cells in [header, ["---"] * len(header), *lines]), sep="\n")


def print_figures(results):
    """`results` is row -> build -> label -> median."""
    print_table(["row", "build", *COLUMNS, "other figures"], [
        [row, build, *(number(figures[label]) if label in figures else "" for label in COLUMNS),
         line({label: value for label, value in figures.items() if label not in COLUMNS})]
        for row, builds in results.items() for build, figures in (builds | {"ratio": ratios(builds)}).items()
        if figures])


def print_goals(results, nodes, spec, is_default_volume):
    """Where `GOALS` has nothing, the goal is to be no worse than the baseline."""
    def judge(row, label, ratio, limit, reference):
        bound, is_met = ("at least", ratio >= limit) if label in RATES else ("at most", ratio <= limit)
        return [row, label, f"{bound} {number(limit)} of {reference}", number(ratio), "met" if is_met else "**missed**"]

    tolerance = LOCAL_TOLERANCE if spec.file_system == "local" else 0
    lines = []
    for row, builds in results.items():
        labels = ["MB/s"] if row in SATURATING else [*LATENCIES, "consumer MB/s", "seconds to rebuild"]
        limits = {label: 1 - tolerance if label in RATES else 1 + tolerance for label in labels}
        if is_default_volume:
            limits = GOALS.get((nodes, row), limits)
        lines += [judge(row, label, ratio, limits[label], "the baseline")
                  for label, ratio in ratios(builds).items() if label in limits]
        if is_default_volume and row in SATURATING:
            share = builds["tested"]["MB/s"] / spec.mb_per_second
            lines.append(judge(row, "MB/s", share, VOLUME_SHARE_MIN, "the volume"))
    print_table(["row", "figure", "goal", "measured", "result"], lines)
