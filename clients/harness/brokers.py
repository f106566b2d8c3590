"""Chronik and Apache Kafka as processes, alone or in a cluster.

Both kinds start from the same `server.properties`, so a test can run on either, and they can take turns on one
directory or share one cluster.
"""

import contextlib
import pathlib
import re
import shutil
import socket
import ssl
import struct
import tempfile

import pytest

from . import install, proc, tools
from .options import options, sized

CLUSTER_ID = "AAAAAAAAQACAAAAAAAAAAQ"
NODES = (1, 2, 3)
# Key stores and certificates, shared with the Rust tests.
STORES = install.ROOT / "crates/cluster/security/tests/fixtures"
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
# For a listener named SECURED.
SCRAM_LISTENER = {"sasl.enabled.mechanisms": "SCRAM-SHA-512",
                  "listener.name.secured.scram-sha-512.sasl.jaas.config": f"{SCRAM};"}
BASE_PROPERTIES = {
    "process.roles": "broker,controller", "node.id": 1, "controller.listener.names": "CONTROLLER",
    "offsets.topic.replication.factor": 1, "group.initial.rebalance.delay.ms": 0,
    "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1,
    "share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1,
    "log.retention.check.interval.ms": 1000, "log.initial.task.delay.ms": 1000, "log.segment.delete.delay.ms": 1000,
    # Leaders move only when a test makes them.
    "auto.leader.rebalance.enable": "false",
}
# For three nodes that must survive the loss of one.
REPLICATED = {
    "min.insync.replicas": 2, "default.replication.factor": 3, "offsets.topic.replication.factor": 3,
    "transaction.state.log.replication.factor": 3, "transaction.state.log.min.isr": 2,
    "offsets.topic.num.partitions": sized(5, 50), "transaction.state.log.num.partitions": sized(5, 50),
    "share.coordinator.state.topic.replication.factor": 3, "share.coordinator.state.topic.min.isr": 2,
}
# What Kafka logs as errors when it lacks processor time: slow events, and a request to a controller that is not
# active yet.
SLOW_KAFKA = re.compile(r"^.*(Exceptionally slow controller event|controller event queue overloaded"
                        r"|apiKey=(CONTROLLER_REGISTRATION|BROKER_HEARTBEAT).*\n.*NotControllerException).*$",
                        re.MULTILINE)
# On a saturated machine, a healthy node must not be taken for a failed one.
SLOW_FAILURE_DETECTION = {"chronik.failure.timeout.ms": 15_000}
# With this, a pause or a cut of a few seconds changes leaders.
QUICK_FAILURE_DETECTION = {"chronik.failure.timeout.ms": 1500}
READY_SECONDS = 240
# Kafka ends if it has not registered within a minute, and on a saturated machine its quorum can take longer to form.
# This is no line of the file, so that Chronik keeps its default.
PATIENT_KAFKA = ("--override", f"initial.broker.registration.timeout.ms={READY_SECONDS * 1000}")


def write_properties(path, properties):
    path.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    return path


class Broker(proc.Program):
    """One node. `directory` holds its configuration, its data and its log.

    `listeners` maps the names of additional listeners to their security protocols. `release` names another Kafka than
    the one that judges the suites. A Chronik node only passes it on to its successor.
    """

    def __init__(self, kind, directory, properties=None, listeners=None, host="127.0.0.1", ports=None, release=None):
        super().__init__(None, directory / f"{kind}.log", cwd=directory)
        self.kind, self.directory, self.host, self.data = kind, directory, host, directory / "data"
        self.release, self.cluster_id = release or install.KAFKA_VERSION, CLUSTER_ID
        protocols = {"PLAINTEXT": "PLAINTEXT", "CONTROLLER": "PLAINTEXT", **(listeners or {})}
        self.ports = ports or dict(zip(protocols, proc.free_ports(len(protocols))))
        self.port, self.bootstrap = self.ports["PLAINTEXT"], self.address("PLAINTEXT")
        self.properties = {
            **BASE_PROPERTIES, "listeners": self.urls(protocols),
            "advertised.listeners": self.urls(name for name in protocols if name != "CONTROLLER"),
            "controller.quorum.bootstrap.servers": self.address("CONTROLLER"),
        }
        if listeners is not None:
            self.properties["listener.security.protocol.map"] = ",".join(map(":".join, protocols.items()))
            self.properties["inter.broker.listener.name"] = "PLAINTEXT"
        self.properties |= properties or {}
        # Chronik formats an empty directory by itself unless a test asks for particular options.
        self.format_options = ["--standalone"] if kind == "kafka" else None
        # A command that wraps the broker's, options for Kafka's JVM, and texts of errors that a test provokes.
        self.prefix, self.java_options, self.expected_errors = [], [], []
        # Another build of Chronik than the one under test.
        self.binary = None

    def address(self, listener):
        return f"{self.host}:{self.ports[listener]}"

    def urls(self, listeners):
        return ",".join(f"{name}://{self.address(name)}" for name in listeners)

    @property
    def pid(self):
        return self.process.pid

    @property
    def tools(self):
        return tools.Tools(self.bootstrap)

    @property
    def directory_id(self):
        return re.search(r"^directory.id=(\S+)", (self.data / "meta.properties").read_text(), re.M)[1]

    def write_config(self):
        self.directory.mkdir(parents=True, exist_ok=True)
        return write_properties(self.directory / "server.properties", {"log.dirs": self.data, **self.properties})

    def with_console(self):
        """Gives the node an HTTP port, whose URL is then `console`."""
        [port] = proc.free_ports(1)
        self.properties["chronik.http.listener"], self.console = f"127.0.0.1:{port}", f"http://localhost:{port}"
        return self

    def with_registry(self, scheme="http"):
        """Gives the node a schema registry, whose URL is then `registry`."""
        [port] = proc.free_ports(1)
        self.properties["chronik.registry.listener"] = f"127.0.0.1:{port}"
        self.registry = f"{scheme}://127.0.0.1:{port}"
        return self

    def format(self):
        arguments = ["format", f"--cluster-id={self.cluster_id}", "--config", self.write_config(), *self.format_options]
        if self.kind == "chronik":
            tools.chronik(*arguments)
        elif self.release == install.KAFKA_VERSION:
            tools.run_tool("storage", *arguments)
        else:
            proc.run(install.java_of_release(self.release, "kafka.tools.StorageTool", *arguments))

    def launch(self, kafka_arguments=()):
        """Starts the process without waiting for it."""
        config = self.write_config()
        if self.format_options is not None and not (self.data / "meta.properties").exists():
            self.format()
        if self.kind == "chronik":
            self.command = [*self.prefix, self.binary or install.chronik_binary(), "start", "--config", config]
        elif self.release != install.KAFKA_VERSION:
            java = install.java_of_release(self.release, "kafka.Kafka", config, *kafka_arguments, jvm=self.java_options)
            self.command = [*self.prefix, *java]
        else:
            # Benchmarks compare performance, so there Kafka gets its usual collector and compiler.
            jvm = ["-XX:+UseG1GC"] if options.long and not options.gate else install.jvm_options()
            self.command = [*self.prefix, "env", f"KAFKA_HEAP_OPTS=-Xms{sized(256, 512)}m -Xmx1g",
                            f"KAFKA_JVM_PERFORMANCE_OPTS={' '.join([*jvm, *self.java_options])}",
                            install.kafka_home() / "bin/kafka-server-start.sh", config, *kafka_arguments]
        return super().start()

    def is_ready(self, brokers=1):
        """Whether the node answers ApiVersions and, if it is a broker, lists that many brokers in Metadata."""
        is_broker = "broker" in self.properties.get("process.roles", "broker")
        with contextlib.suppress(OSError), connect(self.address("PLAINTEXT" if is_broker else "CONTROLLER")) as sock:
            if request(sock, 18, 0)[:2] == b"\0\0":
                return not is_broker or struct.unpack_from(">i", request(sock, 3, 1, bytes(4)))[0] >= brokers
        return False

    def wait_ready(self, brokers=1):
        self.wait_until(f"{self.log} is ready", lambda: self.is_ready(brokers), timeout=READY_SECONDS,
                        every=sized(0.05, 0.005))
        return self

    def start(self):
        return self.launch().wait_ready()

    def stop(self):
        """Sends SIGTERM and waits for the process to end."""
        if self.alive:
            self.process.terminate()
            self.process.wait(proc.DEADLINE)

    def errors(self):
        """Returns the errors and panics in the log, except the expected ones."""
        output = re.sub(r"\x1b\[[0-9;]*m", "", self.output())
        lines = (SLOW_KAFKA.sub("", output) if self.kind == "kafka" else output).splitlines()
        return [line for line in lines if re.search(r"\b(ERROR|FATAL)\b|panicked at", line)
                and not any(text in line for text in self.expected_errors)]


class Remote:
    """The broker that `--broker HOST:PORT` names."""

    kind, data = "remote", None

    def __init__(self, bootstrap):
        self.bootstrap, self.tools = bootstrap, tools.Tools(bootstrap)


class Cluster:
    """Nodes by id. A node that is in both `controllers` and `brokers` has both roles.

    With `dynamic`, the first controller is the only voter, and the others observe until they are added (KIP-853).
    """

    def __init__(self, directory, nodes, controllers=NODES, brokers=NODES, dynamic=False):
        self.directory, self.nodes, self.brokers, self.dynamic = directory, nodes, brokers, dynamic
        self.bootstrap = ",".join(nodes[id_].bootstrap for id_ in brokers)
        voters = {id_: nodes[id_].address("CONTROLLER") for id_ in controllers}
        for id_, node in nodes.items():
            roles = [role for role, ids in (("broker", brokers), ("controller", controllers)) if id_ in ids]
            listeners = node.urls(name for name in node.ports if (name == "CONTROLLER" and id_ in controllers)
                                  or (name != "CONTROLLER" and id_ in brokers))
            node.properties |= {"node.id": id_, "process.roles": ",".join(roles), "listeners": listeners,
                                "advertised.listeners": listeners, **self.quorum_properties(voters)}
            if node.release < "3.9" and id_ in brokers:
                # These releases refuse a controller listener among the advertised ones.
                node.properties["advertised.listeners"] = node.urls(name for name in node.ports if name != "CONTROLLER")
            if node.kind == "chronik":
                node.properties["cluster.id"] = node.cluster_id
            if dynamic:
                node.format_options = ["--standalone" if id_ == controllers[0] else "--no-initial-controllers"]
            elif node.kind == "kafka":
                node.format_options = []

    def quorum_properties(self, voters):
        if self.dynamic:
            return {"controller.quorum.bootstrap.servers": ",".join(voters.values())}
        return {"controller.quorum.bootstrap.servers": "",
                "controller.quorum.voters": ",".join(f"{id_}@{address}" for id_, address in voters.items())}

    def start(self):
        # No node is ready before a majority of the voters runs.
        for node in self.nodes.values():
            node.launch(PATIENT_KAFKA)
        # librdkafka fails its requests to a broker as soon as another one's metadata lacks it.
        for node in self.nodes.values():
            node.wait_ready(len(self.brokers))
        return self

    def kill(self):
        for node in self.nodes.values():
            node.kill()

    def crash_one(self, rng):
        """Kills a random node, and starts it again after a random pause."""
        self.nodes[rng.choice(self.brokers)].restart(rng.uniform(0, 2))

    def leader(self):
        """Returns the id of the active controller."""
        if all(node.kind == "chronik" for node in self.nodes.values()):
            return max((int(term), id_) for id_, node in self.nodes.items()
                       for term in re.findall(r"became leader at term (\d+)", node.output()))[1]
        status = tools.Tools(self.bootstrap).shows("metadata-quorum describe --status")
        return int(re.search(r"LeaderId:\s+(\d+)", status)[1])


class Servers:
    """Owns the brokers of one test or fixture, their temporary directory, and whatever is registered with `defer`."""

    def __init__(self):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="chronik-clients-"))
        self.keep = options.keep
        self._brokers, self._cleanup = [], contextlib.ExitStack()

    def defer(self, action):
        """Calls `action` at the end. Actions run in reverse order, like the kills of the brokers between them."""
        self._cleanup.callback(action)

    def program(self, name, command, **process):
        """Starts a background process that logs to NAME.log."""
        program = proc.Program(command, self.directory / f"{name}.log", **process)
        self.defer(program.kill)
        return program.start()

    def broker(self, properties=None, *, kind=None, directory=None, **more):
        """Returns a broker that is not started yet, by default of the kind under test."""
        if options.kind == "remote":
            pytest.skip("this test starts its own brokers")
        directory = directory or self.directory / f"node-{len(self._brokers) + 1}"
        self._brokers.append(made := Broker(kind or options.kind, directory, properties, **more))
        self.defer(made.kill)
        return made

    def shared_broker(self, properties=None):
        """Returns a running broker for tests that only talk to it, and so can use a remote one."""
        return Remote(options.remote) if options.remote else self.broker(properties).start()

    def successor(self, broker, kind=None):
        """Returns a broker with the directory, ports, configuration and Kafka release of another one."""
        return self.broker(broker.properties, kind=kind, directory=broker.directory, ports=broker.ports,
                           release=broker.release)

    def cluster(self, properties=None, *, kinds=None, listeners=None, controllers=NODES, brokers=NODES, dynamic=False,
                release=None, cluster_id=CLUSTER_ID):
        """Returns a cluster that is not started yet. `kinds` is one kind for all nodes, or a kind by node id."""
        properties = {**sized(SLOW_FAILURE_DETECTION, {}), **(properties or {})}
        nodes = {id_: self.broker(properties, kind=kinds[id_] if isinstance(kinds, dict) else kinds,
                                  listeners=listeners or {}, release=release)
                 for id_ in sorted({*controllers, *brokers})}
        for node in nodes.values():
            node.cluster_id = cluster_id
        return Cluster(self.directory, nodes, controllers, brokers, dynamic)

    def zookeeper(self):
        """Starts ZooKeeper. Returns the program, and the settings of a broker that uses it."""
        [port] = proc.free_ports(1)
        config = write_properties(self.directory / "zoo.cfg", {
            "dataDir": self.directory / "zookeeper", "clientPort": port, "clientPortAddress": "127.0.0.1",
            "admin.enableServer": "false", "forceSync": "no"})
        program = self.program("zookeeper", install.java_of_release(
            "3.9.1", "org.apache.zookeeper.server.ZooKeeperServerMain", config))
        return program, {"zookeeper.connect": f"127.0.0.1:{port}", "zookeeper.connection.timeout.ms": 120_000}

    def has_kafka(self):
        return any(broker.kind == "kafka" for broker in self._brokers)

    def errors(self):
        return [line for broker in self._brokers if broker.kind == "chronik" for line in broker.errors()]

    def kill(self):
        self._cleanup.close()

    def close(self):
        self.kill()
        if self.keep and any(self.directory.iterdir()):
            print(f"kept {self.directory}")
        else:
            shutil.rmtree(self.directory, ignore_errors=True)


def tls_context():
    """Returns a client's context that trusts the CA of STORES."""
    context = ssl.create_default_context(cafile=STORES / "ca.pem")
    # That CA has no key usage extension, which the strict checks require.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def connect(address, timeout=60):
    host, port = address.rsplit(":", 1)
    return socket.create_connection((host, int(port)), timeout)


def request(sock, key, version, body=b""):
    """Sends a request with a v1 header, and returns the response after its correlation id."""
    message = struct.pack(">hhih", key, version, 7, 7) + b"harness" + body
    sock.sendall(struct.pack(">i", len(message)) + message)
    return receive(sock)[4:]


def receive(sock):
    """Reads one frame."""
    def exactly(count):
        data = bytearray()
        while len(data) < count:
            if not (part := sock.recv(min(count - len(data), 1 << 20))):
                raise ConnectionError("the broker closed the connection")
            data += part
        return bytes(data)

    return exactly(struct.unpack(">i", exactly(4))[0])
