"""A cluster of three nodes that each have their own network namespace and disk, so that each can fail alone.

A disk is an ext4 file system on a loop device. It is filled with one large file, and slowed down with the kernel's
write throttle for that device. All this needs root.
"""

import contextlib
import os
import pathlib
import resource
import signal

from harness import proc
from harness.brokers import NODES, Cluster, connect
from harness.network import CLIENTS, Network

PORTS = {"PLAINTEXT": 9092, "CONTROLLER": 9093}
THROTTLES = pathlib.Path("/sys/fs/cgroup/blkio")
DISK_BYTES = 6 << 30


class Disk:
    def __init__(self, servers, mount):
        self.mount, self.filler = mount, mount / "filler"
        self.image, self.copy = mount.with_suffix(".img"), mount.with_suffix(".copy")
        mount.mkdir(parents=True)
        self.image.touch()
        os.truncate(self.image, DISK_BYTES)
        proc.run(["mkfs.ext4", "-q", "-F", "-m", 0, "-E", "lazy_itable_init=0", self.image])
        self._attach()
        servers.defer(self._detach)

    def _attach(self):
        self.device = proc.run(["losetup", "--find", "--show", "--direct-io=on", self.image]).strip()
        self.number = pathlib.Path(f"/sys/block/{os.path.basename(self.device)}/dev").read_text().strip()
        proc.run(["mount", "-o", "noatime", self.device, self.mount])

    def _detach(self):
        proc.eventually(lambda: proc.run(["umount", self.mount]))
        proc.run(["losetup", "-d", self.device])

    def snapshot(self):
        """Copies the raw disk, without what is only in the page cache. No process may sync meanwhile."""
        # The few writes that still get through may or may not be in the copy, as in a power failure.
        self.throttle(writes=1)
        proc.run(["cp", "--sparse=always", self.image, self.copy])
        self.throttle()

    def restore(self):
        self._detach()
        self.copy.replace(self.image)
        self._attach()

    def fill(self):
        with open(self.filler, "ab") as file:
            size, step = 0, 1 << 30
            while step >= 4096:
                try:
                    os.posix_fallocate(file.fileno(), size, step)
                    size += step
                except OSError:
                    step //= 2

    def throttle(self, writes=0, bytes_=0):
        """Limits the writes and the bytes per second. 0 is no limit."""
        (THROTTLES / "blkio.throttle.write_iops_device").write_text(f"{self.number} {writes}")
        (THROTTLES / "blkio.throttle.write_bps_device").write_text(f"{self.number} {bytes_}")

    def hang(self):
        self.throttle(bytes_=2)

    @contextlib.contextmanager
    def frozen(self):
        """Blocks every change to the file system, as before a snapshot. Unlike `hang`, this also blocks writes to the
        page cache."""
        proc.run(["fsfreeze", "--freeze", self.mount])
        try:
            yield
        finally:
            proc.run(["fsfreeze", "--unfreeze", self.mount])


class NetworkedCluster(Cluster):
    """Three nodes with a network namespace each, on the machine's own disk."""

    def __init__(self, servers, properties):
        self.network, nodes = Network(servers, NODES), {}
        for id_ in NODES:
            nodes[id_] = servers.broker(properties, listeners={}, host=self.network.address(id_), ports=PORTS)
            nodes[id_].prefix = self.network.enter(id_)
        super().__init__(servers.directory, nodes)

    def pause(self, id_):
        self.nodes[id_].process.send_signal(signal.SIGSTOP)

    def cut_off(self, id_):
        """Drops all packets between this node and the others. Clients still reach it."""
        for other in set(NODES) - {id_}:
            self.network.cut(id_, other)
            self.network.cut(other, id_)

    def drop_all_packets(self, id_):
        """Cuts the node off from the clients too. Its link stays up, so no sender gets an error."""
        self.cut_off(id_)
        self.network.cut(id_, CLIENTS)

    def heal(self):
        """Ends every fault, and launches the nodes that are down."""
        self.network.heal()
        for node in self.nodes.values():
            node.process.send_signal(signal.SIGCONT)
            if not node.alive:
                node.launch()


class IsolatedCluster(NetworkedCluster):
    def __init__(self, servers, properties):
        # Disks are made first, so that they are removed after their nodes have ended.
        self.disks = {id_: Disk(servers, servers.directory / f"disk-{id_}") for id_ in NODES}
        # (node id, directory name) for each flipped bit.
        self.flipped, self._undo = set(), contextlib.ExitStack()
        super().__init__(servers, properties)
        for id_, disk in self.disks.items():
            self.nodes[id_].data = disk.mount / "data"
            # This runs before the node is killed: a process that waits for its disk cannot be killed.
            servers.defer(disk.throttle)

    def exhaust_descriptors(self, id_, left):
        """Lets the node open only `left` more files, and then opens more connections to it than that."""
        node = self.nodes[id_]
        pid, limits = node.pid, resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
        highest = max(map(int, os.listdir(f"/proc/{pid}/fd")))
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (highest + 1 + left, limits[1]))
        self._undo.callback(lambda: node.alive and resource.prlimit(pid, resource.RLIMIT_NOFILE, limits))
        with contextlib.suppress(OSError):
            for _ in range(left + 50):
                self._undo.enter_context(connect(node.bootstrap, 0.2))

    def heal(self):
        self._undo.close()
        for disk in self.disks.values():
            disk.filler.unlink(missing_ok=True)
            disk.throttle()
        super().heal()
