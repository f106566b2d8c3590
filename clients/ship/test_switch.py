"""Compose files for Apache's, Confluent's and Bitnami's images get another `image:`, on a real Docker engine.

Those images cannot be pulled. Their stand-ins have their users, directories and volumes, and run this machine's Java
and Kafka through `switch/kafka.sh`.
"""

import json
import pathlib
import re
import shutil

import pytest

from harness import install, proc
from ship.engines import Docker

pytestmark = [pytest.mark.long, pytest.mark.timed, pytest.mark.chronik_only, pytest.mark.with_kafka, pytest.mark.root]
FILES = pathlib.Path(__file__).with_name("switch")
USERS = {"apache": "1000:1000", "confluent": "1000:1000", "bitnami": "1001:0"}


@pytest.fixture(scope="module")
def docker(module_servers, release):
    engine = Docker(module_servers)
    for name in ("chronik", "chronik-compat"):
        engine("load", "--input", release(f"{name}-image-*"))
    for style, user in USERS.items():
        root = module_servers.directory / style
        data = "bitnami/kafka/data" if style == "bitnami" else "var/lib/kafka/data"
        (root / data).mkdir(parents=True)
        shutil.copy(FILES / "kafka.sh", root)
        proc.run(["sh", "-ec", f"mkdir -m 1777 tmp; chown {user} {data}; tar -cf ../root.tar ."], cwd=root)
        changes = [f"USER {user}", f"ENV STYLE={style}", 'CMD ["/kafka.sh"]']
        changes += [] if style == "bitnami" else [f"VOLUME /{data}"]
        engine("import", *(f"--change={change}" for change in changes), root.with_name("root.tar"), style)
    return engine


class Project:
    def __init__(self, servers, docker, style, count):
        self.docker, self.style, self.written = docker, style, []
        self.nodes = [f"kafka-{number + 1}" for number in range(count)]
        self.text = (FILES / f"{style}-{count}.yml").read_text()
        self.file, self.java = servers.directory / "compose.yml", servers.directory / "java.json"
        shared = ["/usr", "/bin", "/lib", "/lib64", "/etc/alternatives", *pathlib.Path("/etc").glob("java-*")]
        volumes = [f"{install.kafka_home()}/libs:/libs:ro", *(f"{path}:{path}:ro" for path in shared)]
        service = {"volumes": volumes, "healthcheck": {"disable": True}}
        self.java.write_text(json.dumps({"services": dict.fromkeys(self.nodes, service)}))
        servers.defer(self.remove)

    def remove(self):
        print(self("logs", "--tail=8"))
        self("down", "--volumes", "--timeout=0")

    def __call__(self, *args, **process):
        return proc.run(["docker-compose", "--progress=quiet", "--project-name=shop", "-f", self.file, *args],
                        env=self.docker.env, **process)

    def use(self, image):
        self.file.write_text(re.sub(r"image: \S+/\S+", f"image: {image}", self.text))

    def start_kafka(self):
        self.use(self.style)
        self("-f", self.java, "up", "--detach", *self.nodes)
        for node in self.nodes:
            self.chronik(f"health {node}:19092 --wait 240s")

    def chronik(self, line, **process):
        return self("run", "--rm", "--no-deps", "shop", *line.split(), **process)

    def write(self):
        records = [f"order-{len(self.written) + number}" for number in range(100)]
        self.chronik(f"topic create orders --if-not-exists -p 3 -r {len(self.nodes)}")
        self.chronik("produce orders", stdin="\n".join(records) + "\n")
        self.written += records

    def assert_reads(self, *options):
        """Runs the service that waits for the health checks and for the topics."""
        out = self("run", "--rm", *options, "shop", "consume", "orders")
        assert sorted(re.findall(r"order-\d+", out)) == sorted(self.written)


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("style", USERS)
def test_only_the_image_changes_there_and_back(servers, docker, style, count):
    project = Project(servers, docker, style, count)
    project.start_kafka()
    project.write()
    project.use("chronik-compat")
    for _ in range(2):
        project("up", "--detach", *project.nodes)
        project.assert_reads()
        assert "payments" in project.chronik("topic list")
        project.write()
        project("stop", "--timeout=120")
        assert set(project("ps", "--all", "--format={{.ExitCode}}").split()) == {"0"}
        project("down")
    for number in range(count):
        volume = docker("volume", "inspect", "--format={{.Mountpoint}}", f"shop_data-{number + 1}").strip()
        files = [path.stat() for path in pathlib.Path(volume).rglob("*") if path.is_file()]
        assert {f"{file.st_uid}:{file.st_gid}" for file in files} == {USERS[style]}
    project.start_kafka()
    project.assert_reads("--no-deps")
    project.write()


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("style", USERS)
def test_new_cluster_keeps_its_records_in_the_files_volumes(servers, docker, style, count):
    project = Project(servers, docker, style, count)
    project.use("chronik-compat")
    project("up", "--wait", *project.nodes)
    project.write()
    project("down")
    project.assert_reads()
    assert "no named volume" not in project("logs")


def test_anonymous_volume_is_taken_over_with_a_warning(servers, docker):
    project = Project(servers, docker, "confluent", 1)
    project.text = project.text.replace(":/var/lib/kafka/data", ":/var/lib/kafka")
    project.start_kafka()
    project.write()
    project.use("chronik-compat")
    project("up", "--detach", *project.nodes)
    project.assert_reads()
    assert "/var/lib/kafka/data is on no named volume" in project("logs")


def test_container_that_cannot_change_its_user_prints_the_line_that_helps(servers, docker):
    project = Project(servers, docker, "bitnami", 1)
    project.text = project.text.replace("&node\n", "&node\n  cap_drop: [ALL]\n")
    project.use("chronik-compat")
    [line] = re.findall(r"  user: .*\n", project("run", "--rm", "kafka-1", expect=1))
    project.text = project.text.replace("&node\n", f"&node\n{line}")
    project.use("chronik-compat")
    project("up", "--wait", *project.nodes)
