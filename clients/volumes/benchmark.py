"""Measures Chronik's latency and throughput with a simulated network volume under each node.

Each run of each build gets new volumes and one cluster for all its rows. Times include 5 ms of linger. Disk bytes and
operations are those of the first node's log volume, cores those of all nodes, and MiB those of an average node.
"""

import argparse
import contextlib
import dataclasses
import pathlib
import shutil
import signal
import sys

from harness import install, proc
from harness.brokers import Servers
from volumes import devices, report
from volumes.devices import Spec
from volumes.rows import Run, rows

# With faster volumes under several nodes, the processors of a small machine would be the limit.
CLUSTER_MB_PER_SECOND = 40


def default_rate(nodes):
    return Spec.mb_per_second if nodes == 1 else CLUSTER_MB_PER_SECOND


def executable(text):
    if not (found := shutil.which(text)):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return pathlib.Path(found).resolve()


def parse_arguments():
    known = rows(Spec.mb_per_second)
    parser = argparse.ArgumentParser(
        prog="cargo xtask bench volumes", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="rows, in the order in which they run:\n" + "\n".join(
            f"  {name:9}{row.description}" for name, row in known.items()))
    add = parser.add_argument
    add("words", nargs="*", metavar="ROW|KEY=VALUE", help="rows (default: all that apply), and settings of the nodes")
    add("--binary", type=executable, help="the build to test (default: CHRONIK_BIN, or a release build of this tree)")
    add("--baseline", type=executable, help="a build that takes turns with it; the goals assume commit f142b7ee")
    add("--runs", type=int, default=1, help="runs of each build, whose medians are shown (default: 1)")
    add("--nodes", type=int, default=3, help="nodes, and replicas of each partition (default: 3)")
    add("--fs", choices=[*devices.MKFS, "local"], default="xfs", help="local is the disk of TMPDIR (default: xfs)")
    add("--mbps", type=float, help="a volume's MB/s; also sizes third, cold and rebuild (default: 40; one node: 125)")
    add("--iops", type=int, default=Spec.iops, help="a volume's operations a second (default: %(default)s)")
    add("--latency-ms", type=float, default=Spec.latency_ms, help="a volume's latency (default: %(default)s)")
    add("--seconds", type=float, default=float("inf"), help="shorten the rows, and with them the old data")
    add("--journal-device", action="store_true", help="give each node a second volume for chronik.journal.dir")
    add("--keep-logs", type=pathlib.Path, metavar="FOLDER", help="copy the nodes' logs there")
    chosen = parser.parse_intermixed_args()

    if any(value is not None and value <= 0
           for value in (chosen.runs, chosen.nodes, chosen.mbps, chosen.iops, chosen.seconds)):
        parser.error("--runs, --nodes, --mbps, --iops and --seconds must be positive")
    if chosen.fs == "local":
        del known["pauses"]
        if chosen.journal_device or (chosen.iops, chosen.latency_ms) != (Spec.iops, Spec.latency_ms):
            parser.error("--journal-device, --iops and --latency-ms need volumes: use --fs xfs or ext4")
    if chosen.nodes < 3:
        del known["rebuild"]
    chosen.settings = dict(word.split("=", 1) for word in chosen.words if "=" in word)
    chosen.rows = [word for word in chosen.words if "=" not in word] or list(known)
    if unknown := [name for name in chosen.rows if name not in known]:
        parser.error(f"no row {unknown[0]} with these nodes and disks; there are: {', '.join(known)}")
    return chosen


def measure(chosen, spec, binary, title):
    """Runs the chosen rows on a new cluster, and returns their figures."""
    results = {}
    with contextlib.closing(Servers()) as servers:
        try:
            run = Run(servers, binary, chosen.nodes, spec, chosen.settings, chosen.journal_device)
            for name, row in rows(spec.mb_per_second).items():
                if name in chosen.rows:
                    shortened = dataclasses.replace(row, seconds=min(row.seconds, chosen.seconds))
                    results[name] = run.measure(name, shortened)
                    print(f"{title:11} {name:8}{report.line(results[name])}", flush=True)
        finally:
            if chosen.keep_logs:
                chosen.keep_logs.mkdir(parents=True, exist_ok=True)
                for log in servers.directory.glob("node-*/chronik.log"):
                    shutil.copy(log, chosen.keep_logs / f"{title}-{log.parent.name}.log")
    return results


def main():
    chosen = parse_arguments()
    spec = Spec(chosen.fs, chosen.mbps or default_rate(chosen.nodes), chosen.iops, chosen.latency_ms)
    disks = "the local disk"
    if chosen.fs != "local":
        devices.check_prerequisites()
        disks = f"{chosen.fs}, {spec.mb_per_second:g} MB/s, {spec.iops} operations/s, {spec.latency_ms:g} ms"
    if not shutil.which("go"):
        raise proc.Failed("the load is a Go program: install Go from https://go.dev/dl")
    # Nothing is installed during a measurement.
    install.traffic()
    install.kcat()
    builds = {"baseline": chosen.baseline} if chosen.baseline else {}
    builds["tested"] = chosen.binary or install.chronik_binary()
    print(f"nodes: {chosen.nodes}; disks: {disks}", *(f"{build}: {path}" for build, path in builds.items()),
          sep="; ", flush=True)

    runs = [{build: measure(chosen, spec, binary, f"{build}-{at + 1}") for build, binary in builds.items()}
            for at in range(chosen.runs)]
    results = {row: {build: report.medians([run[build][row] for run in runs]) for build in builds}
               for row in runs[0]["tested"]}
    report.print_figures(results)
    is_default_volume = chosen.fs != "local" and spec == Spec(chosen.fs, default_rate(chosen.nodes))
    report.print_goals(results, chosen.nodes, spec, is_default_volume)


def interrupt(number, _frame):
    """Unwinds, so that the volumes are unmounted. A repeated signal must not interrupt that."""
    signal.signal(number, signal.SIG_IGN)
    sys.exit(128 + number)


def run_main(main):
    for ending in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, interrupt)
    try:
        main()
    except AssertionError as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    run_main(main)
