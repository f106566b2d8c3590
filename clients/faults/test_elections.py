"""Traces of the elections' model checker (crates/testing/elections), followed by real processes.

A trace kills, stops and starts the brokers of one partition, replaces their disks, and predicts the leader, ISR, ELR
and records after each action. With `--broker kafka` this tests the checker's model of Kafka. Without, it tests what the
checker assumes about Chronik's brokers, since only the controller is real there.

Each prediction must come true once the cluster is at rest. A partition without a leader must then stay so for longer
than a session if one of its brokers runs, and so must the state at the end of every trace.
"""

import contextlib
import functools
import json
import pathlib
import shutil
import signal
import time

import pytest
from kafka.record import MemoryRecords

from harness import client, install, proc, protocol
from harness.brokers import NODES
from harness.options import options

pytestmark = pytest.mark.long
TRACES = 20
# The observer is a broker without replicas. It answers for the metadata while the others are down.
OBSERVER, CONTROLLER = 4, 5
SESSION_SECONDS = 4
PROPERTIES = {"broker.session.timeout.ms": SESSION_SECONDS * 1000, "broker.heartbeat.interval.ms": 500,
              "replica.lag.time.max.ms": 600_000, "auto.create.topics.enable": "false"}
PROPERTIES_BY_KIND = {
    # A busy machine must not move a leader.
    "chronik": {"chronik.failure.timeout.ms": 0, "chronik.disk.slow.ms": 0},
    # The predictions leave out Kafka's periodic unclean elections, so none may fall into a trace.
    "kafka": {"unclean.leader.election.interval.ms": 86_400_000},
}
TOPIC_RESOURCE, UNCLEAN_ELECTION = 2, 1


def numbers(batches):
    """Returns the values of the records in the bytes of a log."""
    return [int(record.value) for batch in MemoryRecords(batches) for record in batch]


@contextlib.contextmanager
def paused(node):
    def has_stopped():
        # A thread may end while it is listed.
        with contextlib.suppress(OSError):
            stats = pathlib.Path(f"/proc/{node.pid}/task").glob("*/stat")
            return all(stat.read_text().rsplit(")", 1)[1].split()[0] == "T" for stat in stats)

    node.process.send_signal(signal.SIGSTOP)
    try:
        proc.wait_until("all threads have stopped", has_stopped)
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


class Run:
    """One trace on a new topic."""

    def __init__(self, cluster, trace):
        self.nodes, self.trace = cluster.nodes, trace
        self.topic, self.min_isr, self.written = client.unique("trace"), trace["min_isr"], 0
        self.running = set(cluster.brokers)

    def call(self, id_, api, version, **values):
        connection = protocol.Connection(self.nodes[id_].bootstrap)
        with connection.socket:
            return connection.call(api, version, **values)

    def begin(self):
        """Starts the brokers that the previous trace has left down, and creates the topic."""
        for node in [self.nodes[id_].launch() for id_ in NODES if not self.nodes[id_].alive]:
            node.wait_ready()
        self.wait_for_fencing()
        replicas = self.trace["replicas"]
        config = {"min.insync.replicas": self.min_isr, "unclean.leader.election.enable": self.trace["unclean"]}
        topic = {"name": self.topic, "num_partitions": -1, "replication_factor": -1,
                 "assignments": [{"partition_index": 0, "broker_ids": replicas}],
                 "configs": [{"name": name, "value": json.dumps(value)} for name, value in config.items()]}
        [created] = self.call(OBSERVER, "CreateTopics", 4, topics=[topic], timeout_ms=60_000)["topics"]
        assert created["error_code"] == 0, created
        self.expect({"leader": 1, "isr": replicas, "elr": [], "records": []}, "the start")

    def end(self):
        # Kafka keeps its topics, because its controller has failed in later traces without that.
        if options.kind != "kafka":
            self.call(OBSERVER, "DeleteTopics", 4, topic_names=[self.topic], timeout_ms=60_000)

    def act(self, step):
        match step:
            case {"action": "write"}:
                self.write()
            case {"action": "kill", "broker": id_}:
                self.nodes[id_].kill()
                self.running.remove(id_)
            case {"action": "stop", "broker": id_}:
                self.nodes[id_].stop()
                self.running.remove(id_)
            case {"action": "copy", "broker": id_}:
                self.copy(self.nodes[id_])
            case {"action": "start", "broker": id_, "disk": "Intact" | "OldCopy" | "Empty" as disk}:
                self.start(id_, disk)
            case {"action": "min_isr", "value": value}:
                self.set_min_isr(value)
            case {"action": "elect"}:
                self.elect()
            case _:
                pytest.fail(f"unknown action: {step}")
        self.wait_for_fencing()

    def write(self):
        records = protocol.batch([(None, b"%d" % self.written)], int(time.time() * 1000))
        response = self.call(self.partition()["leader_id"], "Produce", 3, acks=-1, timeout_ms=50_000,
                             topic_data=[{"name": self.topic, "partition_data": [{"index": 0, "records": records}]}])
        assert response["responses"][0]["partition_responses"][0]["error_code"] == 0, response
        self.written += 1

    def copy(self, node):
        shutil.rmtree(node.directory / "copy", ignore_errors=True)
        with paused(node):
            # Indexes are large and sparse, and the pause must stay well below a session.
            proc.run(["cp", "--archive", "--sparse=always", node.data, node.directory / "copy"])

    def start(self, id_, disk):
        node = self.nodes[id_]
        if disk != "Intact":
            shutil.rmtree(node.data)
        if disk == "OldCopy":
            (node.directory / "copy").rename(node.data)
        if disk == "Empty":
            node.expected_errors.append("a log directory is missing")
        node.start()
        self.running.add(id_)
        if disk == "Empty" and options.kind == "kafka":
            self.unfence_after_assignment(id_)

    def unfence_after_assignment(self, id_):
        """Puts two events into the order that the predictions assume.

        Kafka's broker assigns its replicas to the new directory while it asks to be unfenced, and only the unfencing
        starts an election. If that comes first, the replica is still offline, and the partition waits until any broker
        is unfenced again.
        """
        self.wait_for_fencing()
        proc.wait_until(f"the replica on {id_} is online", lambda: id_ not in self.partition()["offline_replicas"])
        if self.partition()["leader_id"] < 0:
            with paused(self.nodes[id_]):
                proc.wait_until(f"broker {id_} is fenced", lambda: id_ not in self.unfenced(), every=0.1)

    def set_min_isr(self, value):
        resource = {"resource_type": TOPIC_RESOURCE, "resource_name": self.topic}
        change = {**resource, "configs": [{"name": "min.insync.replicas", "value": str(value)}]}
        [altered] = self.call(OBSERVER, "IncrementalAlterConfigs", 1, resources=[change])["responses"]
        assert altered["error_code"] == 0, altered
        self.min_isr = value

        def is_known(id_):
            asked = {**resource, "configuration_keys": ["min.insync.replicas"]}
            [found] = self.call(id_, "DescribeConfigs", 4, resources=[asked])["results"]
            return [config["value"] for config in found["configs"]] == [str(value)]

        proc.wait_until("all brokers know the new minimum", lambda: all(map(is_known, self.running)))

    def elect(self):
        response = self.call(OBSERVER, "ElectLeaders", 2, election_type=UNCLEAN_ELECTION, timeout_ms=50_000,
                             topic_partitions=[{"topic": self.topic, "partitions": [0]}])
        assert response["error_code"] == 0, response
        assert response["replica_election_results"][0]["partition_result"][0]["error_code"] == 0, response

    def unfenced(self):
        brokers = self.call(OBSERVER, "DescribeCluster", 2, endpoint_type=1, include_fenced_brokers=True)["brokers"]
        return {broker["broker_id"] for broker in brokers if not broker["is_fenced"]}

    def wait_for_fencing(self):
        proc.wait_until(f"the unfenced brokers are {self.running}", lambda: self.unfenced() == self.running, every=0.1)

    def partition(self):
        [topic] = self.call(OBSERVER, "DescribeTopicPartitions", 0, topics=[{"name": self.topic}],
                            response_partition_limit=1)["topics"]
        assert topic["partitions"], topic
        return topic["partitions"][0]

    def log(self, id_):
        """Reads a replica's segments: below `min.insync.replicas` a fetch may end before the log does."""
        segments = sorted(self.nodes[id_].data.glob(f"{self.topic}-0/*.log"))
        return numbers(b"".join(segment.read_bytes() for segment in segments))

    def fetch(self, id_):
        wanted = {"topic": self.topic, "partitions": [{"partition": 0, "partition_max_bytes": 1 << 20}]}
        response = self.call(id_, "Fetch", 4, replica_id=-1, max_bytes=1 << 20, topics=[wanted])
        [found] = response["responses"][0]["partitions"]
        assert found["error_code"] == 0, f"broker {id_} does not serve the partition: {found}"
        return numbers(found["records"] or b"")

    def check(self, predicted, when):
        if (unfenced := self.unfenced()) != self.running:
            pytest.fail(f"{when}: {self.running} run, but {unfenced} are unfenced. Is the machine overloaded?")
        found = self.partition()
        leader = found["leader_id"] if found["leader_id"] >= 0 else None
        seen = {"leader": leader, "isr": sorted(found["isr_nodes"]),
                "elr": sorted(found["eligible_leader_replicas"] or []), "records": leader and self.log(leader)}
        if seen != predicted:
            raise proc.Failed(f"{when}:\npredicted {predicted}\nseen      {seen}\n{found}")
        if leader:
            records = predicted["records"]
            assert all(self.log(id_) == records for id_ in seen["isr"]), f"{when}: the ISR's logs differ"
            fetched = self.fetch(leader)
            can_commit = len(seen["isr"]) >= min(self.min_isr, len(self.trace["replicas"]))
            assert fetched == (records if can_commit else records[:len(fetched)]), when

    def expect(self, predicted, when, must_last=False):
        # A broker may delete a segment while the check reads it.
        proc.eventually(lambda: self.check(predicted, when), retry_on=(AssertionError, FileNotFoundError),
                        timeout=15 * SESSION_SECONDS)
        until = time.monotonic() + 1.5 * SESSION_SECONDS
        while must_last and time.monotonic() < until:
            time.sleep(0.2)
            self.check(predicted, f"{when}, after the prediction had held")


@pytest.fixture(scope="module")
def traces():
    found = [json.loads(line) for line in proc.run([install.elections(), "--traces", TRACES]).splitlines()]
    assert len(found) == TRACES
    return found


@pytest.fixture(scope="module")
def cluster_with(module_servers):
    """Returns a function that gives the cluster with or without ELR, and starts it at the first call."""
    @functools.cache
    def cluster_with(has_elr):
        cluster = module_servers.cluster(PROPERTIES | PROPERTIES_BY_KIND.get(options.kind, {}),
                                         controllers=(CONTROLLER,), brokers=(*NODES, OBSERVER))
        cluster.nodes[CONTROLLER].format_options = ["--feature", f"eligible.leader.replicas.version={int(has_elr)}"]
        if options.kind == "kafka":
            # Nothing is measured here, and most of the time goes into starting brokers.
            for node in cluster.nodes.values():
                node.java_options = ["-XX:-UseG1GC", *install.jvm_options()]
        return cluster.start()

    return cluster_with


@pytest.mark.parametrize("number", range(TRACES))
def test_trace_goes_as_predicted(traces, cluster_with, number):
    trace = traces[number]
    print("\n", {key: value for key, value in trace.items() if key != "steps"})
    run = Run(cluster_with(trace["elr"]), trace)
    try:
        run.begin()
        for at, step in enumerate(trace["steps"]):
            action = " ".join(str(step[key]) for key in ("action", "broker", "disk", "value") if key in step)
            predicted = step[options.kind]
            print(f"{time.strftime('%T')} {at}: {action:16} {predicted}", flush=True)
            run.act(step)
            could_elect = predicted["leader"] is None and not run.running.isdisjoint(trace["replicas"])
            run.expect(predicted, f"step {at} ({action})", must_last=could_elect or at == len(trace["steps"]) - 1)
    finally:
        run.end()
