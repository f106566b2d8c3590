"""What the nodes and the store use over time: the samples, the verdict on them, and their chart.

A sample maps `seconds` to its time, and each measure to a value for each node, or to one for the store.
"""

import collections
import contextlib
import math
import os
import re
import statistics

from harness import proc

MIB = 1 << 20
# A measure is level if it grows by no more than `share` of its value, or by `slack`. It must never exceed `limit`.
Measure = collections.namedtuple("Measure", "title share slack limit")
MEASURES = {
    "memory": Measure("Memory (RSS), MiB", 0.05, 0, 1000),
    # RSS can hide growth, when the system takes pages of the program away.
    "allocated": Measure("Memory without the program's code, MiB", 0.1, 0, 1000),
    "descriptors": Measure("Open files and connections", 0.05, 0, 5000),
    "threads": Measure("Threads", 0, 2, 300),
    "disk": Measure("Disk, MiB", 0.05, 0, 1200),
    "files": Measure("Files and folders on disk", 0.05, 0, 20_000),
    "objects": Measure("Objects in the store", 0.1, 0, 20_000),
    "store": Measure("Store, MiB", 0.1, 0, 1000),
}
COLOURS = ["#0072b2", "#d55e00", "#009e73"]


def _sizes(folder):
    for parent, folders, files in os.walk(folder):
        for name in folders + files:
            with contextlib.suppress(FileNotFoundError):
                path = os.path.join(parent, name)
                yield os.path.relpath(path, folder), os.stat(path).st_blocks * 512


def _parts(sizes):
    """Returns the number and the bytes of files by kind of topic, which show what has grown."""
    parts = collections.defaultdict(list)
    for path, size in sizes.items():
        parts[re.match(r"(tables/|\.chronik/)*[a-z_.]*", path)[0]].append(size)
    return {name: [len(part), sum(part)] for name, part in sorted(parts.items())}


def take(site, seconds):
    pids, disks = [node.pid for node in site.nodes], [dict(_sizes(node.data)) for node in site.nodes]
    # A folder may be removed while the store is listed.
    objects = proc.eventually(site.store.sizes, retry_on=OSError)
    return {
        "seconds": seconds, "memory": [proc.memory_kib(pid) / 1024 for pid in pids],
        "descriptors": [len(os.listdir(f"/proc/{pid}/fd")) for pid in pids],
        "threads": [len(os.listdir(f"/proc/{pid}/task")) for pid in pids],
        "cpu seconds": [proc.cpu_seconds(pid) for pid in pids],
        "disk": [sum(disk.values()) / MIB for disk in disks], "files": [len(disk) for disk in disks],
        "objects": [len(objects)], "store": [sum(objects.values()) / MIB],
        "allocated": [proc.memory_kib(pid, "RssAnon") / 1024 for pid in pids],
        "on the disks": [_parts(disk) for disk in disks], "in the store": _parts(objects),
    }


def growth(samples, length, leniency=1):
    """Compares the medians of the run's second quarter with those of the last quarter of `length` seconds so far.

    Returns a line for each measure, and whether it is level. The nodes are added up, since work moves between them.
    """
    def median(name, end):
        return statistics.median(sum(one[name]) for one in samples if end - length / 4 < one["seconds"] <= end)

    verdicts = {}
    for name, measure in MEASURES.items():
        early, late = median(name, length / 2), median(name, samples[-1]["seconds"])
        allowed = max(measure.share * early, measure.slack * len(samples[0][name]))
        verdicts[f"{measure.title}: {early:,.1f}, then {late:,.1f}"] = late - early <= leniency * allowed
    return verdicts


def _ticks(highest):
    """Returns at most seven round values from 0 to `highest` or beyond."""
    step = next(digit * 10 ** power for power in range(9) for digit in (1, 2, 5) if digit * 10 ** power * 6 >= highest)
    return range(0, max(1, math.ceil(highest / step)) * step + 1, step)


def _panel(samples, name, length, restart):
    width, height = 370, 110
    values, minutes = _ticks(max(max(one[name]) for one in samples)), _ticks(length / 60)

    def x(seconds):
        return round(seconds / 60 / minutes[-1] * width, 1)

    def y(value):
        return round(height - value / values[-1] * height, 1)

    yield f'<text y="-12" font-weight="bold">{MEASURES[name].title}</text>'
    for value in values:
        yield f'<path d="M0 {y(value)}h{width}" stroke="#ddd"/>'
        yield f'<text x="-6" y="{y(value) + 4}" text-anchor="end">{value:,}</text>'
    for minute in minutes:
        unit = " min" if minute == minutes[-1] else ""
        yield f'<text x="{x(minute * 60)}" y="{height + 16}" text-anchor="middle">{minute}{unit}</text>'
    yield f'<path d="M{x(restart)} 0v{height}" stroke="#555" stroke-dasharray="3"/>'
    for at, colour in enumerate(COLOURS if len(samples[0][name]) > 1 else ["#333"]):
        points = " ".join(f"{x(one['seconds'])},{y(one[name][at])}" for one in samples)
        yield f'<polyline points="{points}" fill="none" stroke="{colour}" stroke-opacity="0.8"/>'


def chart(samples, title, length, restart):
    """Returns an SVG image with a panel for each measure."""
    legend = ", ".join(f'<tspan fill="{colour}">node {at + 1}</tspan>' for at, colour in enumerate(COLOURS))
    lines = ['<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 910 730" font-family="sans-serif" font-size="12">',
             '<rect width="910" height="730" fill="white"/>',
             f'<text x="55" y="24" font-size="14">{title}: {legend}. The dashed line is a rolling restart.</text>']
    for at, name in enumerate(MEASURES):
        lines += [f'<g transform="translate({55 + at % 2 * 450} {70 + at // 2 * 170})">',
                  *_panel(samples, name, length, restart), "</g>"]
    return "\n".join([*lines, "</svg>\n"])
