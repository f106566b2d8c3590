import json
import sys

import pytest

from harness import client, install, proc
from kubernetes.control_plane import ControlPlane, own_network
from kubernetes.kubelet import Kubelet, chronik_image


@pytest.fixture(scope="module")
def images(module_servers):
    install.kubernetes()
    return {"chronik": chronik_image(module_servers.directory / "image")}


@pytest.fixture(scope="module")
def plane(module_servers, images):
    with own_network():
        yield ControlPlane(module_servers)


@pytest.fixture(scope="module")
def kubelet(module_servers, plane, images):
    return Kubelet(module_servers, plane, images)


class Load:
    """Runs `steady.py`."""

    def __init__(self, servers, kubelet, config):
        command = [sys.executable, install.PROGRAMS / "python/steady.py", json.dumps(config), "orders", "copies"]
        self.program = servers.program(client.unique("steady"), kubelet.client(command))
        self.goes_on()

    def goes_on(self):
        self.program.new_lines()
        self.program.wait_until("records are copied", lambda: "progress" in str(self.program.new_lines()))

    def finish(self, what):
        self.goes_on()
        self.program.process.terminate()
        print(f"\n{what}: {self.program.finish(proc.DEADLINE).splitlines()[-1]}")


@pytest.fixture
def load(servers, kubelet):
    return lambda config: Load(servers, kubelet, config)
