"""Hosts in network namespaces on one bridge, with faults between them. This needs root."""

import dataclasses
import json
import os
import pathlib
import re
import shutil
import socket

from . import install, namespaces, proc

# Hosts are numbered by the last byte of their address. The bridge itself is where the tests' clients are.
CLIENTS, NO_HOST = 254, 99
WRONG_MAC, FIREWALL_TABLE = "02:00:00:00:00:99", 100


def ip(*args, **options):
    return proc.run(["ip", *args], **options)


def _remove(tag):
    for path in pathlib.Path("/run/netns").glob(f"{tag}n*"):
        # The kernel frees a namespace's interfaces only later, when the next test may already need their names.
        ip("link", "del", f"{tag}v{path.name.removeprefix(f'{tag}n')}", expect=None)
        ip("netns", "del", path.name, expect=None)
        shutil.rmtree(f"/etc/netns/{path.name}", ignore_errors=True)
    ip("link", "del", f"{tag}b", expect=None)


class Network:
    """Names and addresses are derived from the process id, so that parallel workers do not collide."""

    def __init__(self, servers, hosts):
        install.apt("ip", "iproute2")
        pid = os.getpid()
        self.hosts, self.tag, self.prefix = hosts, f"cx{pid}", f"10.{96 + pid // 250 % 128}.{pid % 250}"
        self._cuts, self._firewalls = set(), []
        for path in pathlib.Path("/run/netns").glob("cx*"):
            if (owner := re.fullmatch(r"cx(\d+)n\d+", path.name)) and not os.path.exists(f"/proc/{owner[1]}"):
                _remove(f"cx{owner[1]}")
        servers.defer(lambda: _remove(self.tag))
        bridge = f"{self.tag}b"
        ip("link", "add", bridge, "type", "bridge")
        ip("addr", "add", f"{self.address(CLIENTS)}/24", "dev", bridge)
        ip("link", "set", bridge, "up")
        for host in hosts:
            ip("netns", "add", self.namespace(host))
            ip("link", "add", f"{self.tag}v{host}", "type", "veth", "peer", "eth0", "netns", self.namespace(host))
            ip("link", "set", f"{self.tag}v{host}", "master", bridge, "up")
            self._ip(host, f"addr add {self.address(host)}/24 dev eth0")
            self._ip(host, "link set lo up")
        self.heal()

    def namespace(self, host):
        return f"{self.tag}n{host}"

    def path(self, host):
        return f"/run/netns/{self.namespace(host)}"

    def enter(self, host):
        """Returns the prefix of a command that runs on the host."""
        return ["nsenter", f"--net={self.path(host)}"]

    def sockets(self, host, count):
        """Returns unconnected sockets of the host."""
        with namespaces.entered(self.path(host)):
            return [socket.socket() for _ in range(count)]

    def address(self, host):
        return f"{self.prefix}.{host}"

    def _ip(self, host, arguments):
        ip("-n", self.namespace(host), *arguments.split())

    def cut(self, sender, receiver):
        """Silently drops packets in one direction, by giving the sender a wrong MAC address for the receiver."""
        self._ip(sender, f"neigh replace {self.address(receiver)} lladdr {WRONG_MAC} dev eth0 nud permanent")
        self._cuts.add((sender, receiver))

    def firewall(self, host, ports):
        """Drops what other hosts send to this host's `ports`. Clients still reach it, and it reaches every host."""
        for other in set(self.hosts) - {host}:
            self.cut(other, NO_HOST)
            self._ip(other, f"route replace default via {self.address(NO_HOST)} table {FIREWALL_TABLE}")
            self._ip(other, f"rule add to {self.address(host)} ipproto tcp dport {ports} table {FIREWALL_TABLE}")
            self._firewalls.append(other)

    def unplug(self, host):
        """Takes the link down, so that peers do not even see connections close."""
        self._ip(host, "link set eth0 down")

    def heal(self):
        while self._firewalls:
            self._ip(self._firewalls.pop(), f"rule del table {FIREWALL_TABLE}")
        while self._cuts:
            sender, receiver = self._cuts.pop()
            # Unlike `del`, `flush` accepts that the entry vanished when the link went down.
            self._ip(sender, f"neigh flush to {self.address(receiver)} dev eth0 nud all")
        for host in self.hosts:
            self._ip(host, "link set eth0 up")


@dataclasses.dataclass(frozen=True)
class Links:
    """The round trip between any two hosts, each one's link, and the share of packets that are lost."""

    round_trip_ms: float
    mb_per_second: int
    queue_ms: float = 50
    loss: float = 0


class WideNetwork(Network):
    """Hosts 1 to `count`, whose packets to each other go through `programs/c/wan.c`. The bridge stays near all."""

    def __init__(self, servers, count, links, congestion):
        self._congestion, self._switch = congestion, None
        super().__init__(servers, range(1, count + 1))
        self._switch = servers.program("wan", ["nice", "-n", -15, install.wan(), *dataclasses.astuple(links),
                                               *map(self.path, self.hosts)])
        self._switch.wait_for_output("ready")
        for host in self.hosts:
            proc.run([*self.enter(host), "sysctl", "net.ipv4.tcp_no_metrics_save=1"])
        self.heal()

    def received_bytes(self, host):
        [device] = json.loads(ip("-n", self.namespace(host), "-json", "-statistics", "link", "show", "wan"))
        return device["stats64"]["rx"]["bytes"]

    def forget(self, host, port):
        """Drops what arrives for one of the host's connections, like a firewall that no longer knows it."""
        rules = f"table ip forgotten {{ chain input {{ type filter hook input priority 0; tcp dport {port} drop; }}; }}"
        proc.run([*self.enter(host), install.apt("nft", "nftables"), rules])

    def unplug(self, host):
        super().unplug(host)
        self._ip(host, "link set wan down")

    def heal(self):
        for host in self.hosts if self._switch else ():
            routes = [f"route replace {self.address(other)} dev wan src {self.address(host)} congctl {self._congestion}"
                      for other in self.hosts if other != host]
            ip("-n", self.namespace(host), "-batch", "-",
               stdin="\n".join(["link set wan mtu 9000 txqueuelen 10000 up", *routes]))
        super().heal()
