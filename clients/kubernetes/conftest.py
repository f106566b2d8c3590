import functools
import os
import re
import subprocess

import pytest

from harness import client, install, proc
from kubernetes.control_plane import ControlPlane, own_network
from kubernetes.kubelet import Kubelet, chronik_image


@pytest.fixture(scope="module")
def images(module_servers):
    install.kubernetes()
    install.java("Steady")
    return {"registry.example.com/chronik": chronik_image(module_servers.directory / "image")}


@pytest.fixture(scope="module")
def plane(module_servers, images):
    with own_network():
        yield ControlPlane(module_servers)


@pytest.fixture(scope="module")
def kubelet(module_servers, plane, images):
    return Kubelet(module_servers, plane, images)


class Load:
    """Runs `Steady.java`. With `alice`, her password and the CA's file, it logs in."""

    def __init__(self, servers, kubelet, bootstrap, alice=None):
        config = [f"bootstrap.servers={bootstrap}"]
        if alice:
            config += ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", "ssl.truststore.type=PEM",
                       "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "
                       f'username="alice" password="{alice[0]}";', f"ssl.truststore.location={alice[1]}"]
        command = kubelet.client(install.java("Steady", *config))
        self.program = servers.program(client.unique("steady"), command, stdin=subprocess.PIPE)
        self.survived("start")

    def survived(self, what):
        """Waits until records are copied again, and prints the longest silences since the last call. Returns the
        longest, in seconds."""
        for _ in range(10):
            self.program.new_lines()
            self.program.wait_until("records are copied", lambda: "progress" in str(self.program.new_lines()))
        os.write(self.program.process.stdin.fileno(), f"{what}\n".encode())
        [line] = self.program.wait_until("it reports", lambda: [
            line for line in self.program.new_lines() if "longest silence" in line])
        print(f"\n{line}", end="")
        return max(int(ms) for ms in re.findall(r"(\d+) ms", line)) / 1000

    def finish(self, what):
        self.survived(what)
        self.program.process.stdin.close()
        print(f"\n{self.program.finish(proc.DEADLINE).splitlines()[-1]}")


@pytest.fixture
def load(servers, kubelet):
    return functools.partial(Load, servers, kubelet)
