"""Compose files from the time of ZooKeeper get another `image:`, on a real Docker engine.

ZooKeeper's image cannot be pulled. Its stand-in runs this machine's Java, and the ZooKeeper of Kafka 3.9.
"""

import json
import pathlib
import re

import pytest

from harness import client, install, proc
from ship.engines import Docker

pytestmark = [pytest.mark.long, pytest.mark.timed, pytest.mark.chronik_only, pytest.mark.root]
ZOOKEEPER = "zookeeper:2181"
MAP = "INNER:PLAINTEXT,OUTER:PLAINTEXT"


def confluent(id_, host, port):
    return {"KAFKA_BROKER_ID": id_, "KAFKA_ZOOKEEPER_CONNECT": ZOOKEEPER, "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": MAP,
            "KAFKA_ADVERTISED_LISTENERS": f"INNER://{host}:29092,OUTER://localhost:{port}",
            "KAFKA_INTER_BROKER_LISTENER_NAME": "INNER", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": 1}


def bitnami(_, host, port):
    return {"KAFKA_CFG_ZOOKEEPER_CONNECT": f"{ZOOKEEPER}/shop", "ALLOW_PLAINTEXT_LISTENER": "yes",
            "KAFKA_CFG_LISTENERS": f"INNER://:29092,OUTER://:{port}", "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": MAP,
            "KAFKA_CFG_ADVERTISED_LISTENERS": f"INNER://{host}:29092,OUTER://localhost:{port}",
            "KAFKA_INTER_BROKER_LISTENER_NAME": "INNER"}


def wurstmeister(id_, host, port):
    listeners = {"KAFKA_LISTENERS": f"INNER://0.0.0.0:29092,OUTER://0.0.0.0:{port}"}
    return confluent(id_, host, port) | listeners | {"KAFKA_CREATE_TOPICS": "payments:2:1,prices:1:1:compact"}


def short_wurstmeister(*_):
    return {"KAFKA_ADVERTISED_HOST_NAME": "localhost", "KAFKA_ZOOKEEPER_CONNECT": ZOOKEEPER,
            "KAFKA_CREATE_TOPICS": "payments:2:1"}


@pytest.fixture(scope="module")
def docker(module_servers, release):
    engine = Docker(module_servers)
    engine("load", "--input", release("chronik-compat-image-*"))
    (root := module_servers.directory / "empty").mkdir()
    proc.run(["sh", "-ec", "mkdir -m 1777 tmp; tar -cf ../root.tar ."], cwd=root)
    engine("import", root.with_name("root.tar"), "zookeeper")
    return engine


class Project:
    def __init__(self, servers, docker, style, count):
        self.docker, self.file = docker, servers.directory / "compose.json"
        self.brokers = {f"kafka-{id_}": {
            "image": "chronik-compat", "depends_on": ["zookeeper"], "ports": [f"{9090 + id_}:{9090 + id_}"],
            "environment": style(id_, f"kafka-{id_}", 9090 + id_)} for id_ in range(2, 2 + count)}
        shared = ["/usr", "/bin", "/lib", "/lib64", "/etc/alternatives", *pathlib.Path("/etc").glob("java-*")]
        self.zookeeper = {
            "image": "zookeeper",
            "volumes": [f"{install.kafka_release('3.9.1')}:/libs:ro", *(f"{path}:{path}:ro" for path in shared)],
            "command": ["java", *install.LIGHT_JVM, "-Dzookeeper.admin.enableServer=false", "-cp", "/libs/*",
                        "org.apache.zookeeper.server.ZooKeeperServerMain", "2181", "/tmp/zookeeper"]}
        servers.defer(lambda: print(self("logs", "--tail=20"), self("down", "--volumes", "--timeout=0")))

    def __call__(self, *args, **process):
        self.file.write_text(json.dumps({"services": {"zookeeper": self.zookeeper, **self.brokers}}))
        return proc.run(["docker-compose", "--progress=quiet", "--project-name=shop", "-f", self.file, *args],
                        env=self.docker.env, **process)

    def stopped(self, count):
        def find():
            names = self("ps", "--status=exited", "--services").split()
            return len(names) == count and names

        return proc.wait_until(f"{count} brokers have stopped", find)

    def ask_zookeeper(self, command):
        line = f"until timeout 5 cli_mt -h {ZOOKEEPER} -c '{command}' 2>&1 | grep -EA9 '= (0|-110)$'; do sleep 1; done"
        return self("run", "--rm", "kafka-2", "sh", "-c", line)

    def assert_serves(self):
        self.on_host(f"cub kafka-ready -b localhost:9092 {len(self.brokers)} 90")
        with self.docker.network():
            topic = client.create_topic("localhost:9092", "orders", replicas=len(self.brokers))
            client.produce("localhost:9092", topic, [{"value": "one"}])
        read = f"kafka-console-consumer -b localhost:9092 --topic {topic} --group g --from-beginning --max-messages 1"
        assert "one\n" in self.on_host(read)

    def on_host(self, line):
        return self.docker("run", "--rm", "--network=host", "chronik-compat", *line.split())


@pytest.mark.parametrize("style", [confluent, bitnami, wurstmeister, short_wurstmeister])
def test_one_broker_serves_after_a_change_of_the_image_alone(servers, docker, style):
    project = Project(servers, docker, style, 1)
    project("up", "--detach")
    project.assert_serves()
    if "wurstmeister" in style.__name__:
        proc.eventually(lambda: project.on_host("kafka-get-offsets -b localhost:9092 --topic-partitions payments:1"))
    assert "Derived: process.roles=broker,controller" in project("logs", "kafka-2")
    project("up", "--detach", "--force-recreate", "--no-deps", "kafka-2")
    project.assert_serves()


@pytest.mark.parametrize("style", [confluent, bitnami, wurstmeister])
def test_three_brokers_become_one_cluster_with_the_printed_lines(servers, docker, style):
    project = Project(servers, docker, style, 3)
    project("up", "--detach")
    for name in project.stopped(2):
        lines = re.findall(r"^  (\w+): '(.*)'$", project("logs", "--no-log-prefix", name), re.M)
        project.brokers[name]["environment"] |= dict(lines)
    for _ in range(2):
        project("up", "--detach")
        project.assert_serves()
        project("down", "--timeout=0")


def test_replicas_of_one_service_do_not_become_two_clusters(servers, docker):
    project = Project(servers, docker, short_wurstmeister, 1)
    project.brokers["kafka-2"] |= {"ports": [], "deploy": {"replicas": 2}}
    project("up", "--detach")
    project.stopped(1)
    assert project("logs").count("give each broker a service of its own") == 1


def test_a_replica_that_is_added_while_the_first_is_stopped_forms_no_cluster(servers, docker):
    project = Project(servers, docker, short_wurstmeister, 1)
    project.brokers["kafka-2"] |= {"ports": []}
    project("up", "--detach")
    proc.wait_until("the first is its own controller", lambda: "Derived: process.roles" in project("logs"))
    project("stop", "kafka-2")
    project("create", "--no-recreate", "--scale=kafka-2=2", "kafka-2")
    docker("start", "shop-kafka-2-2")
    proc.wait_until("the second is refused", lambda: "give each broker a service of its own" in project("logs"))


@pytest.mark.parametrize(("path", "advice"), [("topics/orders", "such as orders"), ("ids/7", "Kafka's broker 7")])
def test_what_zookeeper_holds_stops_the_node_and_nothing_is_touched(servers, docker, path, advice):
    project = Project(servers, docker, confluent, 1)
    for node in ("/brokers", f"/brokers/{path.split('/')[0]}", f"/brokers/{path}"):
        project.ask_zookeeper(f"create {node}")
    script = "/etc/confluent/docker/run; echo files: $(ls -A /var/lib/kafka/data)."
    out = project("run", "--rm", "kafka-2", "sh", "-c", script)
    assert advice in out and "files: ." in out
    assert "chronik" not in project.ask_zookeeper("ls /")
