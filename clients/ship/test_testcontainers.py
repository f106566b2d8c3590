"""Testcontainers' own Kafka modules for Java, Python and Node start the image for tests and send one order.

They need a container engine: Docker if one is running, else Debian's Podman, which serves Docker's API.
"""

import os
import shutil
import sys

import pytest

from harness import install, proc

pytestmark = [pytest.mark.alone, pytest.mark.chronik_only]
SOURCES = install.PROGRAMS / "testcontainers"
ORDER = "one coffee after a start in "
# The modules for Confluent's image compare the tag with Confluent's versions.
IMAGE, CONFLUENT = "localhost/chronik-test:latest", "localhost/chronik-test:8.3.0"


def start_podman(servers):
    """Starts a Podman service that keeps everything in the test's directory, and returns its clients' environment."""
    if os.geteuid() != 0:
        pytest.skip("needs Docker, or root for Podman")
    install.apt("podman", "podman", "runc", "containernetworking-plugins", "iptables")
    work = servers.directory
    (work / "storage.conf").write_text(
        f'[storage]\ndriver = "vfs"\nrunroot = "{work}/run"\ngraphroot = "{work}/graph"\n')
    (work / "containers.conf").write_text(
        '[containers]\ndefault_ulimits = ["nofile=10000:10000", "nproc=4096:4096"]\n'
        '[engine]\nruntime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\n')
    env = {"CONTAINERS_STORAGE_CONF": work / "storage.conf", "CONTAINERS_CONF": work / "containers.conf",
           "DOCKER_HOST": f"unix://{work}/podman.sock",
           # The Python module finds its host from fields that Podman's list of containers lacks.
           "TESTCONTAINERS_CONNECTION_MODE": "docker_host", "TESTCONTAINERS_HOST_OVERRIDE": "localhost"}
    service = servers.program("podman", ["podman", "system", "service", "--time=0", env["DOCKER_HOST"]], env=env)
    servers.defer(lambda: proc.run(["podman", "rm", "--all", "--force"], env=env, expect=None))
    service.wait_until("Podman listens", (work / "podman.sock").exists)
    return env


@pytest.fixture(scope="module")
def place_order(module_servers):
    """Loads the image into the engine. Returns a function that runs an example and checks its output."""
    def run(command, **more):
        out = proc.run(command, env={**env, **more}, expect=None)
        if ORDER not in out:
            logs = [proc.run([engine, "logs", id_], env=env, expect=None)
                    for id_ in proc.run([engine, "ps", "--all", "--quiet"], env=env).split()]
            pytest.fail("\n".join([out[-3000:], *logs]))
        print(out[out.index(ORDER):].splitlines()[0])

    install.apt("busybox", "busybox-static")
    engine = "docker" if proc.run(["sh", "-c", "docker info >/dev/null 2>&1 && echo up"], expect=None) else "podman"
    env = {"TESTCONTAINERS_RYUK_DISABLED": "true", **(start_podman(module_servers) if engine == "podman" else {})}
    install.xtask("image", "--for-tests", "--out", module_servers.directory)
    proc.run([engine, "load", "--input", module_servers.directory / "chronik-test.tar"], env=env)
    for tag in (IMAGE, CONFLUENT):
        proc.run([engine, "tag", "chronik-test:latest", tag], env=env)
    return run


def test_java(place_order):
    def build(folder):
        shutil.copytree(SOURCES / "java", folder, dirs_exist_ok=True)
        install.maven("compile", "dependency:copy-dependencies", cwd=folder)

    sources = sorted(path for path in (SOURCES / "java").rglob("*") if path.is_file())
    target = install.once("testcontainers-java", sources, build) / "target"
    place_order(["java", *install.LIGHT_JVM, "-cp", f"{target}/classes:{target}/dependency/*", "Shop", IMAGE])


@pytest.mark.parametrize("mode", ["kraft", "zookeeper"])
def test_python(place_order, mode):
    packages = install.pip("testcontainers-python", "testcontainers==4.15.0", "packaging")
    place_order([sys.executable, SOURCES / "shop.py", CONFLUENT, mode], PYTHONPATH=packages)


@pytest.mark.long
def test_node(place_order):
    command = ["npm", "install", "--silent", "--no-audit", "--no-fund", "@testcontainers/kafka@11.14.0",
               "kafkajs@2.2.4"]
    folder = install.once("testcontainers-node", command, lambda to: proc.run([*command, "--prefix", to], timeout=900))
    place_order(["node", SOURCES / "shop.js", CONFLUENT], NODE_PATH=folder / "node_modules")
