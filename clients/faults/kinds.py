"""The faults that the chaos suite injects. `IsolatedCluster.heal` ends all of them."""

import dataclasses
import time

from harness.brokers import NODES
from harness.client import wait_in_sync
from harness.network import CLIENTS


@dataclasses.dataclass(frozen=True)
class Fault:
    name: str
    # Called with the cluster, the victim's id and a random generator. It may return details for the report.
    inject: callable
    # The shortest and the longest duration, in seconds.
    seconds: tuple
    # Whether a second fault may happen at the same time.
    combines: bool
    # Why a partition may go without an acknowledgement for more than a second.
    pause_reason: str


FAULTS = {}
DETECTION = "chronik.failure.timeout.ms, then the client's socket.timeout.ms"


def fault(name, seconds, combines=True, pause_reason=""):
    def register(inject):
        FAULTS[name] = Fault(name, inject, seconds, combines, pause_reason)
        return inject

    return register


def others(victim):
    return [id_ for id_ in NODES if id_ != victim]


@fault("Kill", (0, 4))
def kill(cluster, victim, rng):
    cluster.nodes[victim].kill()


@fault("KillWhileStarting", (0, 1))
def kill_while_starting(cluster, victim, rng):
    for _ in range(3):
        cluster.nodes[victim].kill()
        cluster.nodes[victim].launch()
        time.sleep(rng.uniform(0, 0.3))
    cluster.nodes[victim].kill()


@fault("KillAll", (0, 2), combines=False, pause_reason="all nodes are down")
def kill_all(cluster, victim, rng):
    for node in cluster.nodes.values():
        node.process.kill()
    cluster.kill()


@fault("Power", (1, 14), pause_reason=DETECTION)
def power(cluster, victim, rng):
    """The host disappears, so its peers do not see connections close."""
    cluster.network.unplug(victim)
    cluster.nodes[victim].kill()


@fault("PowerOfAll", (0, 2), combines=False, pause_reason="all nodes are down")
def power_of_all(cluster, victim, rng):
    """All nodes restart from copies of their raw disks, which lack whatever was not synced."""
    for id_ in NODES:
        cluster.pause(id_)
    for disk in cluster.disks.values():
        disk.snapshot()
    kill_all(cluster, victim, rng)
    for disk in cluster.disks.values():
        disk.restore()


@fault("PauseShort", (0.5, 5), pause_reason=DETECTION)
@fault("PauseLong", (11, 15), pause_reason=DETECTION)
def pause(cluster, victim, rng):
    """SIGSTOP. After a long pause, the node's session has expired while it still believes that it leads."""
    cluster.pause(victim)


@fault("Rolling", (0, 0), combines=False)
def rolling_restart(cluster, victim, rng):
    for node in cluster.nodes.values():
        node.stop()
        assert node.process.returncode == 0
        node.start()
        wait_in_sync(cluster)


@fault("FullDisk", (4, 12))
@fault("FullForMinutes", (90, 180), combines=False)
def full_disk(cluster, victim, rng):
    cluster.disks[victim].fill()


@fault("FlippedBit", (0, 1), combines=False)
def flip_bit(cluster, victim, rng):
    """The node is killed or stopped, and one bit of one of its files flips."""
    node, ending = cluster.nodes[victim], rng.choice(("kill", "stop"))
    getattr(node, ending)()
    # A node refuses to start if the files that identify its directory are damaged.
    files = sorted(path for path in node.data.rglob("*") if path.is_file() and path.stat().st_size
                   and path.name not in ("meta.properties", ".lock") and not path.name.startswith("reserve."))
    path = rng.choice([path for path in files if path.suffix == ".log"] if rng.random() < 0.5 else files)
    at, bit = rng.randrange(path.stat().st_size), rng.randrange(8)
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ 1 << bit]))
    cluster.flipped.add((victim, path.parent.name))
    return f"{ending}, bit {bit} of byte {at} of {path.relative_to(node.data)}"


@fault("NoDescriptors", (5, 20))
def no_descriptors(cluster, victim, rng):
    cluster.exhaust_descriptors(victim, left := rng.choice((0, 5, 30)))
    return f"{left} left"


@fault("SlowDisk", (6, 14), pause_reason="every acknowledgement waits for a sync")
def slow_disk(cluster, victim, rng):
    cluster.disks[victim].throttle(writes := rng.choice((10, 25, 60)))
    return f"{writes} writes/s"


# This fault does not combine, because a process that waits for its disk cannot be killed.
@fault("HangingDisk", (3, 10), combines=False, pause_reason=DETECTION)
def hanging_disk(cluster, victim, rng):
    cluster.disks[victim].hang()


@fault("Mute", (3, 14), pause_reason=DETECTION)
def mute(cluster, victim, rng):
    for other in others(victim):
        cluster.network.cut(victim, other)


@fault("Deaf", (3, 14), pause_reason=DETECTION)
def deaf(cluster, victim, rng):
    for other in others(victim):
        cluster.network.cut(other, victim)


@fault("CutOff", (3, 14), pause_reason=DETECTION)
def cut_off(cluster, victim, rng):
    """The node loses the other nodes in both directions. Clients still reach it."""
    mute(cluster, victim, rng)
    deaf(cluster, victim, rng)


@fault("Unplugged", (3, 14), pause_reason=DETECTION)
def unplugged(cluster, victim, rng):
    cluster.network.unplug(victim)


@fault("OneLink", (3, 14), pause_reason=DETECTION)
def one_link(cluster, victim, rng):
    cluster.network.cut(victim, other := rng.choice(others(victim)))
    return f"to {other}"


@fault("NoAnswers", (3, 10), pause_reason="the client's socket.timeout.ms")
def no_answers(cluster, victim, rng):
    cluster.network.cut(victim, CLIENTS)
