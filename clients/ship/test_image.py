"""The container image and docker-compose.cluster.yml, without a container engine.

Each node runs in a chroot of the image's files and in its own network namespace, with the user, command, environment
and health check that the image and the compose file specify. The test adds what an engine would: /etc/hosts and a
volume.
"""

import json
import os
import pathlib
import re
import shutil
import tarfile

import pytest

from harness import install, proc
from harness.network import Network
from harness.options import sized

pytestmark = [pytest.mark.alone, pytest.mark.chronik_only, pytest.mark.root]
NAMES = {id_: f"chronik-node-{id_}" for id_ in (1, 2, 3)}
CLIENT = 4
# The warnings that may appear. On a busy machine, a disk or a start may be slow.
WARNINGS = "without authentication" + sized("|log directory is degraded|the node does not serve yet", "")
RECORDS = sorted(f"record {number}" for number in range(1000))


@pytest.fixture(scope="module")
def image(module_servers):
    """The folder with the image's root file system and archive."""
    assert "docker load" in install.xtask("image", "--out", module_servers.directory)
    return module_servers.directory


@pytest.fixture(scope="module")
def services():
    """The services as docker-compose itself reads them."""
    text = proc.run([install.apt("docker-compose", "docker-compose"), "-f", install.ROOT / "docker-compose.cluster.yml",
                     "config"])
    # Debian's docker-compose brings a YAML parser for the system's Python.
    script = "import sys, json, yaml; json.dump(yaml.safe_load(sys.stdin), sys.stdout)"
    return json.loads(proc.run(["/usr/bin/python3", "-c", script], stdin=text))["services"]


class Container(proc.Program):
    def __init__(self, servers, image, namespace, name, service):
        with tarfile.open(image / "chronik.tar") as archive:
            [manifest] = json.load(archive.extractfile("manifest.json"))
            config = json.load(archive.extractfile(manifest["Config"]))["config"]
        self.root = shutil.copytree(image / "rootfs", servers.directory / name)
        for volume in config["Volumes"]:
            os.chown(self.root / volume.lstrip("/"), *map(int, config["User"].split(":")))
        environment = [*config["Env"], *(f"{key}={value}" for key, value in service.get("environment", {}).items())]
        self.inside = ["ip", "netns", "exec", namespace, "unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"',
                       name, "env", "-i", *environment,
                       shutil.which("chroot"), f"--userspec={config['User']}", self.root]
        self.health_check = service["healthcheck"]["test"] if service else config["Healthcheck"]["Test"]
        super().__init__([*self.inside, *config["Entrypoint"], *config["Cmd"]], servers.directory / f"{name}.log")
        servers.defer(self.kill)

    def wait_healthy(self):
        assert self.health_check[0] == "CMD", "the image has no shell"
        command = [*self.inside, *self.health_check[1:]]
        self.wait_until(f"{self.log} is healthy", lambda: proc.spawn(command).wait() == 0)

    def stop(self):
        self.process.terminate()
        self.finish()


def test_compose_file_has_three_nodes(services):
    assert {name: (service["container_name"], service["hostname"]) for name, service in services.items()} == {
        name: (name, name) for name in NAMES.values()}


def test_image_contains_only_the_binary(image):
    files = {f"/{path.relative_to(image / 'rootfs')}" for path in (image / "rootfs").rglob("*") if path.is_file()}
    assert files == {"/chronik", *install.packed_libraries()}


def test_one_node_runs_on_the_image_alone(servers, image):
    container = Container(servers, image, Network(servers, [1]).namespace(1), "alone", {}).start()
    container.wait_healthy()
    container.stop()
    assert not re.search(" ERROR |panicked at", container.output())


def test_three_nodes_follow_the_runbook_serve_clients_and_restart(servers, image, services):
    def kcat(bootstrap, *args, host=CLIENT, **process):
        command = ["ip", "netns", "exec", network.namespace(host), install.kcat(), "-b", bootstrap, "-m", 60, *args]
        return proc.run(command, **process)

    def consume(bootstrap):
        out = kcat(bootstrap, "-C", "-t", "orders", "-o", "beginning", "-e", "-q", "-X", "log_level=0")
        return sorted(line for line in out.splitlines() if not line.startswith("%"))

    install.kcat()
    network = Network(servers, [*NAMES, CLIENT])
    nodes = [Container(servers, image, network.namespace(id_), name, services[name]) for id_, name in NAMES.items()]
    hosts = "127.0.0.1 localhost\n" + "".join(f"{network.address(id_)} {name}\n" for id_, name in NAMES.items())
    # `ip netns exec` mounts the files in /etc/netns/NAMESPACE over those in /etc.
    for etc in [pathlib.Path("/etc/netns", network.namespace(CLIENT)), *(node.root / "etc" for node in nodes)]:
        etc.mkdir(parents=True, exist_ok=True)
        (etc / "hosts").write_text(hosts)
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_healthy()
        node.wait_for_output("Assigned partition __meta-0: replicas=[1, 2, 3], leader=1, ISR=[1, 2, 3]")

    logs = [node.output() for node in nodes]
    assert sum("became leader at term 1," in log for log in logs) == 1
    assert sum("Skipping metadata initialization - this node is a Raft follower" in log for log in logs) == 2
    for log in logs:
        assert not re.search("Failed to propose|Failed to elect leader|Cannot propose", log)
        assert [line for line in re.findall(r".* (?:WARN|ERROR) .*", log) if not re.search(WARNINGS, line)] == []

    bootstrap = ",".join(f"{name}:19092" for name in NAMES.values())
    kcat(bootstrap, "-P", "-t", "orders", "-X", "acks=all", stdin="\n".join(RECORDS) + "\n")
    assert consume(bootstrap) == RECORDS
    [topic] = json.loads(kcat(bootstrap, "-L", "-J", "-t", "orders"))["topics"]
    assert {len(partition["replicas"]) for partition in topic["partitions"]} == {3}
    # The published listener advertises the host's ports.
    brokers = json.loads(kcat("localhost:9092", "-L", "-J", host=1))["brokers"]
    assert sorted(broker["name"] for broker in brokers) == [f"localhost:{port}" for port in (9092, 9093, 9094)]

    nodes[0].stop()
    assert consume(f"{NAMES[2]}:19092") == RECORDS
    nodes[0].start().wait_healthy()
    for node in nodes:
        node.stop()
