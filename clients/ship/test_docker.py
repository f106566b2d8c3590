"""The release's image and its compose file on a real Docker engine."""

import json
import shutil
import tarfile
import urllib.request

import pytest

from harness import client, install, proc
from harness.asserts import assert_same
from harness.brokers import STORES
from harness.stores import SeaweedFs
from ship.compose import FORMED, NAMES, assert_runbook
from ship.engines import Docker

pytestmark = [pytest.mark.long, pytest.mark.chronik_only, pytest.mark.root]
BOOTSTRAP = "localhost:9092,localhost:9093,localhost:9094"
ROOTS = "/etc/ssl/certs/ca-certificates.crt"


@pytest.fixture(scope="module")
def docker(module_servers, release):
    engine = Docker(module_servers)
    engine("load", "--input", release("chronik-image-*"))
    return engine


@pytest.fixture
def compose(docker, release):
    """Starts the compose file's cluster, and runs the test where its ports are published."""
    command = ["docker-compose", "--project-name=shop", "-f", release("docker-compose.cluster.yml")]
    try:
        proc.run([*command, "up", "--wait"], env=docker.env)
        with docker.network():
            yield
    finally:
        proc.run([*command, "down", "--volumes"], env=docker.env)


def get(url):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=60) as response:
        return response.read().decode()


@pytest.mark.usefixtures("compose")
@pytest.mark.timed
def test_compose_cluster_follows_the_runbook_and_serves_its_console_and_registry(docker):
    for name in NAMES.values():
        proc.wait_until(f"{name} has joined", lambda: FORMED in docker("logs", name))
    assert_runbook([docker("logs", name) for name in NAMES.values()])
    topic = client.create_topic(BOOTSTRAP, "orders", replicas=3)
    for name, port in zip(NAMES.values(), (9404, 9405, 9406)):
        proc.wait_until(f"{name} shows the topic", lambda: topic in get(f"http://localhost:{port}/topics"))
        assert docker("port", name, "9404").split() == [f"127.0.0.1:{port}"]
    assert json.loads(proc.eventually(lambda: get("http://localhost:8081/subjects"), retry_on=OSError)) == []


@pytest.mark.usefixtures("compose")
def test_compose_cluster_survives_a_killed_a_frozen_and_a_disconnected_leader(docker):
    def partition():
        return client.partitions_of(BOOTSTRAP, topic).get((topic, 0))

    def write():
        numbers = range(len(written), len(written) + 100)
        client.produce(BOOTSTRAP, topic, [{"value": str(number)} for number in numbers])
        written.extend(numbers)

    topic, written = client.create_topic(BOOTSTRAP, "orders", replicas=3), []
    for fault, repair in [("kill", "start"), ("pause", "unpause"),
                          ("network disconnect shop_default", "network connect shop_default")]:
        write()
        leader = NAMES[proc.wait_until("the partition is known", partition).leader]
        docker(*fault.split(), leader)
        write()
        docker(*repair.split(), leader)
        proc.eventually(lambda: docker("exec", leader, "/chronik", "cluster", "status", "-b", "localhost:19092"))
    assert_same([int(message.value()) for message in client.read_messages(BOOTSTRAP, topic)], written)


def test_node_tiers_to_s3_over_tls_once_the_stores_ca_is_among_the_images_roots(servers, docker):
    def chronik(line, **process):
        return docker("exec", "--interactive", "tiered", "/chronik", *line.split(), **process)

    with docker.network():
        store = SeaweedFs(servers, keystore=STORES / "node.pem")
    url = f"s3://tier/shop?region=us-east-1&endpoint=https://localhost:{store.tls_port}"
    environment = {"KAFKA_CHRONIK_TIER_URL": url, "KAFKA_CHRONIK_TIER_UPLOAD_INTERVAL_MS": 1000,
                   "AWS_ACCESS_KEY_ID": store.KEY, "AWS_SECRET_ACCESS_KEY": store.SECRET}
    docker("run", "--detach", "--name=tiered", "--network=host",
           *(f"--env={name}={value}" for name, value in environment.items()), "chronik")
    servers.defer(lambda: print(docker("logs", "--tail=10", "tiered"), docker("rm", "--force", "tiered")))
    chronik("health --wait 60s")
    assert "is not in the trust store" in chronik(f"tier verify --url {url}", expect="failure")

    roots = servers.directory / "roots.pem"
    docker("cp", f"tiered:{ROOTS}", roots)
    roots.write_text(roots.read_text() + (STORES / "ca.pem").read_text())
    docker("cp", roots, f"tiered:{ROOTS}")
    docker("restart", "tiered")
    chronik("health --wait 60s")
    chronik("topic create orders --config remote.storage.enable=true")
    records = "".join(f"{number}\n" for number in range(1000))
    chronik("produce orders", stdin=records)
    proc.wait_until("the store has the records",
                    lambda: chronik(f"tier cat orders --url {url}", expect=None) == records, every=0.5)


def build_stand_in_for_rust(docker, base):
    """Rust's image cannot be pulled. Its stand-in has this machine's tools, and a `cargo` that copies the binaries."""
    (tools := base / "root/usr/local/bin").mkdir(parents=True)
    programs = [install.xtask_binary(), *map(shutil.which, ("getconf", "git", "ldd", "objcopy", "objdump"))]
    for program in programs:
        shutil.copy(program, tools)
    proc.run(["sh", "-c", "ldd root/usr/local/bin/* | grep -o '\\s/[^ ]*' | xargs cp --parents -t root"], cwd=base,
             env=install.SYSTEM_LIBRARIES)
    (base / "root/metadata.json").write_text(
        proc.run(["cargo", "metadata", "--format-version=1", "--no-deps"], cwd=install.ROOT))
    # xtask looks for the checkout where it was compiled.
    cargo = f"""[ "$1" = metadata ] && exec cat /metadata.json
        mkdir -p target/release '{install.ROOT.parent}' && cp /chronik /usr/local/bin/xtask target/release
        ln -s "$PWD" '{install.ROOT}'"""
    for name, script in {"cargo": cargo, "apt-get": ""}.items():
        (tools / name).write_text(f"#!/bin/sh\n{script}\n")
        (tools / name).chmod(0o755)
    (base / "Dockerfile").write_text("FROM chronik-compat\nCOPY root /\nENV PATH=/usr/local/bin:/bin\n")
    docker("build", "--tag=rust:1-bookworm", base)


def test_compose_file_of_a_clone_builds_its_image(servers, release):
    def describe(image):
        config = json.loads(docker("image", "inspect", image))[0]["Config"]
        docker("export", "--output", exported := servers.directory / "files.tar", docker("create", image).strip())
        with tarfile.open(exported) as files:
            listing = {file.name: (file.uid, file.gid, file.mode, file.linkname) for file in files}
        # The builder adds `Image` and orders `Env` in its own way, and only xtask knows the version for the labels.
        return {**config, "Env": sorted(config["Env"]), "Image": None, "Labels": None}, listing

    docker, clone = Docker(servers), servers.directory / "clone"
    docker("load", "--input", release("chronik-compat-image-*"))
    build_stand_in_for_rust(docker, servers.directory / "base")
    shutil.copytree(install.ROOT / "deploy", clone / "deploy")
    file = shutil.copy(install.ROOT / "docker-compose.cluster.yml", clone)
    proc.run(["docker-compose", "-f", file, "up", "--wait"], env=docker.env)

    for image in ("chronik", "chronik-strimzi", "chronik-compat"):
        target = image.removeprefix("chronik-")
        docker("build", "--file=deploy/Dockerfile", f"--target={target}", f"--tag=built-{target}", ".", cwd=clone)
        docker("load", "--input", release(f"{image}-image-*"))
        assert describe(f"built-{target}") == describe(image)
    docker("run", "--detach", "--name=bare", "built-compat")
    docker("exec", "bare", "kafka-topics", "--bootstrap-server=localhost:9092", "--list")
