"""The release's container image and docker-compose.cluster.yml, without a container engine.

Each node runs in a chroot of the image's files and in its own network namespace, with the user, command, environment
and health check that the image and the compose file specify. The test adds what an engine would: /etc/hosts and a
volume.
"""

import json
import os
import pathlib
import re
import shutil
import ssl

import pytest

from harness import install, proc
from harness.network import Network
from ship.compose import FORMED, NAMES, assert_runbook
from ship.images import unpack

pytestmark = [pytest.mark.alone, pytest.mark.chronik_only, pytest.mark.root]
CLIENT = 4
ROOTS = "etc/ssl/certs/ca-certificates.crt"
RECORDS = sorted(f"record {number}" for number in range(1000))


@pytest.fixture(scope="module")
def image(module_servers, release):
    """The folder with the image's files in `rootfs`, and its `config.json`."""
    return unpack(release("chronik-image-*"), module_servers.directory)


@pytest.fixture(scope="module")
def services(release):
    """The services as docker-compose itself reads them."""
    text = proc.run([install.apt("docker-compose", "docker-compose"), "-f", release("docker-compose.cluster.yml"),
                     "config"])
    # Debian's docker-compose brings a YAML parser for the system's Python.
    script = "import sys, json, yaml; json.dump(yaml.safe_load(sys.stdin), sys.stdout)"
    return json.loads(proc.run(["/usr/bin/python3", "-c", script], stdin=text))["services"]


class Container(proc.Program):
    def __init__(self, servers, image, namespace, name, service):
        config = json.loads((image / "config.json").read_text())["config"]
        self.root = shutil.copytree(image / "rootfs", servers.directory / name)
        for volume in config["Volumes"]:
            os.chown(self.root / volume.lstrip("/"), *map(int, config["User"].split(":")))
        environment = [*config["Env"], *(f"{key}={value}" for key, value in service.get("environment", {}).items())]
        self.inside = ["ip", "netns", "exec", namespace, "unshare", "--uts", "sh", "-c", 'hostname "$0" && exec "$@"',
                       name, "env", "-i", *environment,
                       shutil.which("chroot"), f"--userspec={config['User']}", self.root]
        self.health_check = service.get("healthcheck", {}).get("test", config["Healthcheck"]["Test"])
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


def test_image_contains_only_the_binary_and_the_public_roots(image, libraries):
    files = {f"/{path.relative_to(image / 'rootfs')}" for path in (image / "rootfs").rglob("*") if path.is_file()}
    assert files == {"/chronik", f"/{ROOTS}", *libraries}
    roots = ssl.create_default_context(cafile=image / "rootfs" / ROOTS).get_ca_certs()
    names = {value for root in roots for part in root["subject"] for _, value in part}
    # Those of S3, Google Cloud Storage, Azure and Let's Encrypt.
    assert {"Amazon Root CA 1", "GTS Root R1", "DigiCert Global Root G2", "ISRG Root X1"} <= names


@pytest.mark.parametrize("url", ["", "s3://bucket/kafka?region=eu-west-1", "gs://bucket/kafka",
                                 "az://container/kafka?account=demo"])
def test_one_node_runs_on_the_image_alone(servers, image, url):
    service = {"environment": {"KAFKA_CHRONIK_TIER_URL": url}} if url else {}
    container = Container(servers, image, Network(servers, [1]).namespace(1), "alone", service).start()
    container.wait_healthy()
    container.stop()
    assert not re.search(" ERROR |panicked at", container.output())


@pytest.mark.timed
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
        node.wait_for_output(FORMED)
    assert_runbook([node.output() for node in nodes])

    bootstrap = ",".join(f"{name}:19092" for name in NAMES.values())
    kcat(bootstrap, "-P", "-t", "orders", "-X", "acks=all", stdin="\n".join(RECORDS) + "\n")
    assert consume(bootstrap) == RECORDS
    [topic] = json.loads(kcat(bootstrap, "-L", "-J", "-t", "orders"))["topics"]
    assert {len(partition["replicas"]) for partition in topic["partitions"]} == {3}
    # Through a published port, a request for the console comes from another address than the node's own.
    proc.run(["ip", "netns", "exec", network.namespace(CLIENT), install.apt("curl", "curl"), "-fsS", "--noproxy", "*",
              f"http://{network.address(1)}:9404/"])
    # The published listener advertises the host's ports.
    brokers = json.loads(kcat("localhost:9092", "-L", "-J", host=1))["brokers"]
    assert sorted(broker["name"] for broker in brokers) == [f"localhost:{port}" for port in (9092, 9093, 9094)]

    nodes[0].stop()
    assert consume(f"{NAMES[2]}:19092") == RECORDS
    nodes[0].start().wait_healthy()
    for node in nodes:
        node.stop()
