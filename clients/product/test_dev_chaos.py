"""Runs the programs of docs/use/chaos.md unchanged, and each fault of `chronik dev` against correct clients.

The first line of a program names its file. The page has two versions of shop.py: with bugs, and fixed.
"""

import concurrent.futures
import json
import re
import sys
import time
import urllib.error
import urllib.request

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer, TopicPartition

from faults.test_streams import WordCount
from harness import install, proc
from harness.asserts import assert_contains
from harness.marks import short_form
from harness.options import options
from harness.tools import chronik

pytestmark = [pytest.mark.chronik_only, pytest.mark.search]
PAGE = install.ROOT / "docs/use/chaos.md"
FAULTY, FIXED = "A shop with the usual bugs", "The shop, fixed"
STORED, CHARGED = "test_each_order_is_stored_once", "test_each_order_is_charged_once"
RETRIED, REBALANCED = "test_a_lost_response_repeats_no_order", "test_a_rebalance_repeats_no_charge"
INTERNAL = ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"]


def assert_no_node_failed(log):
    assert not re.findall(r".*(?: ERROR |has not come back).*", log)


def run_page(servers, shop, dev_options, *tests):
    """Runs pytest on the page's programs. Returns whether each test has passed, and the output."""
    sections = dict(section.split("\n", 1) for section in PAGE.read_text().split("\n## ")[1:])
    project = servers.directory / re.sub(r"\W+", "-", " ".join([shop, *dev_options, *tests]))
    project.mkdir()
    for title in (shop, "Its tests", "One fault, when your test wants it"):
        for text in re.findall(r"^```python\n(.*?)^```$", sections[title], re.M | re.S):
            (project / text.split()[1]).write_text(text)
    output = proc.run([install.chronik_binary(), "dev", "--port", "0", *dev_options, "--", sys.executable, "-m",
                       "pytest", "-rA", *tests], cwd=project, expect=None,
                      env={"PYTEST_DISABLE_PLUGIN_AUTOLOAD": 1, "COLUMNS": 200})
    assert_no_node_failed(output)
    verdicts = re.findall(r"^(PASSED|FAILED) \w+\.py::(\w+)(?: - (.*))?", output, re.M)
    assert verdicts and all("assert" in why for verdict, _, why in verdicts if verdict == "FAILED"), output
    return {name: verdict == "PASSED" for verdict, name, _ in verdicts}, output


def test_faulty_shop_fails_only_with_faults(servers):
    passed, output = run_page(servers, FAULTY, [])
    assert passed == {STORED: True, CHARGED: True, RETRIED: False, REBALANCED: False}, output


def test_fixed_shop_passes_with_chaos(servers):
    passed, output = run_page(servers, FIXED, [f"--chaos={options.seed}"])
    assert passed == dict.fromkeys([STORED, CHARGED, RETRIED, REBALANCED], True), output
    assert_contains(output, "its response was lost", "lost its member", f"--chaos={options.seed} makes the same")


@pytest.mark.long
@pytest.mark.timed
def test_ten_seeds(servers):
    def run(case):
        shop, seed = case
        began = time.monotonic()
        passed, output = run_page(servers, shop, [f"--chaos={seed}"], "test_shop.py")
        if shop == FIXED:
            assert all(passed.values()), output
        return passed, re.search(r"chaos: (\d+) faults?;", output)[1], time.monotonic() - began

    cases = [(shop, (options.seed + at) % (1 << 32)) for shop in (FAULTY, FIXED) for at in range(10)]
    # The runs mostly wait.
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        results = list(pool.map(run, cases))
    print(f"\n{'shop':8} {'seed':>10} {'producer':>9} {'consumer':>9} {'faults':>7} {'seconds':>8}")
    for (shop, seed), (passed, faults, seconds) in zip(cases, results):
        producer, consumer = ("passes" if passed[test] else "fails" for test in (STORED, CHARGED))
        print(f"{'faulty' if shop == FAULTY else 'fixed':8} {seed:10} {producer:>9} {consumer:>9} {faults:>7} "
              f"{seconds:8.1f}")
    for test in (STORED, CHARGED):
        assert sum(not passed[test] and seconds < 60 for passed, _, seconds in results[:10]) >= 9, test


class Dev:
    """A `chronik dev` without a command."""

    def __init__(self, servers, *arguments):
        self.program = servers.program("dev", [install.chronik_binary(), "dev", "--port", "0", "-o", "json", "--log",
                                               "warn", *arguments], env={"TMPDIR": servers.directory})
        self.program.wait_for_output("bootstrapServers")
        [printed] = [json.loads(line) for line in self.program.output().splitlines() if "bootstrapServers" in line]
        self.url, self.config = printed["chaosUrl"], {"bootstrap.servers": printed["bootstrapServers"], "log_level": 2}
        self.options = ["-b", printed["bootstrapServers"]]
        if file := printed["commandConfig"]:
            self.options += ["--command-config", file]
            with open(printed["librdkafkaConfig"]) as properties:
                self.config |= dict(line.strip().split("=", 1) for line in properties)

    def chaos(self, line, **process):
        return chronik("chaos", *line.split(), "--url", self.url, **process)

    def run(self, line, **process):
        return chronik(*line.split(), *self.options, **process)

    def faults(self):
        """Returns each fault that was injected, with the type of its request."""
        output = self.program.output()
        assert_no_node_failed(output)
        events = [json.loads(line)["chaos"] for line in output.splitlines() if line.startswith('{"chaos"')]
        return [(event["fault"], event["at"]) for event in events if event.get("injected")]

    def read(self, topic, last):
        consumer = Consumer(self.config | {"group.id": "reader", "enable.auto.commit": False})
        consumer.assign([TopicPartition(topic, 0, 0)])
        values = []
        while last not in values:
            record = consumer.poll(proc.DEADLINE)
            values += [] if record.error() else [record.value().decode()]
        consumer.close()
        return values


def transact(producer, value):
    """Writes a value in a transaction, with the retries that librdkafka asks for."""
    def retried(call):
        while True:
            try:
                return call()
            except KafkaException as error:
                if not error.args[0].retriable():
                    raise

    while True:
        producer.begin_transaction()
        producer.produce("ledger", value)
        try:
            return retried(producer.commit_transaction)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            retried(producer.abort_transaction)


def work(dev, jobs, faults=frozenset()):
    """Acknowledges jobs one by one until the queue is empty and `faults` have happened. Returns the deliveries."""
    def is_done():
        for job in queue.poll(0.5):
            delivered.append(job.value().decode())
        return (set(delivered) == set(jobs) and faults <= set(dev.faults())
                and json.loads(dev.run("group lag workers -o json"))[0]["lag"] == 0)

    dev.run("group alter workers --set share.auto.offset.reset=earliest --set share.delivery.count.limit=10")
    producer = Producer(dev.config | {"enable.idempotence": True})
    for job in jobs:
        producer.produce("jobs", job)
        producer.flush()
    delivered = []
    with ShareConsumer(dev.config | {"group.id": "workers", "max.poll.records": 1}) as queue:
        queue.subscribe(["jobs"])
        proc.wait_until("the queue is empty", is_done, every=0)
    return delivered


@pytest.mark.parametrize("arguments", short_form(["", "--nodes 1 --secure"], ""))
def test_each_fault_on_request(servers, arguments):
    dev = Dev(servers, *arguments.split(), *(f"--set={topic}.num.partitions=2" for topic in INTERNAL))
    producer = Producer(dev.config | {"transactional.id": "books"})
    producer.init_transactions()
    lines = ["lose-response --at end-txn", "crash --at produce", "restart --node 1", "disconnect"]
    lines += [] if arguments else ["move-leader --at produce", "move-coordinator --transactional-id books"]
    for line in lines:
        dev.chaos(line)
        transact(producer, line)
    assert dev.read("ledger", lines[-1]) == lines

    consumer = Consumer(dev.config | {"group.id": "audit", "group.protocol": "consumer", "enable.auto.commit": False,
                                      "auto.offset.reset": "earliest", "fetch.wait.max.ms": 20})
    consumer.subscribe(["ledger"])
    first = consumer.poll(proc.DEADLINE)
    dev.chaos("lose-response --at offset-commit")
    proc.eventually(lambda: consumer.commit(first, asynchronous=False), retry_on=KafkaException)
    dev.chaos("rebalance --at offset-commit")
    with pytest.raises(KafkaException, match="UNKNOWN_MEMBER_ID"):
        consumer.commit(first, asynchronous=False)
    consumer.close()

    dev.chaos("expire-locks --at share-acknowledge")
    dev.chaos("lose-response --at share-acknowledge")
    expected = {(line.split()[0], line.split()[2] if "--at" in line else None) for line in lines}
    expected |= {("lose-response", "offset-commit"), ("rebalance", "offset-commit"),
                 ("expire-locks", "share-acknowledge"), ("lose-response", "share-acknowledge")}
    assert work(dev, ["a"], expected) == ["a", "a"]


def test_calls_are_checked(servers):
    def status(body='{"fault": "disconnect"}', url=None, **headers):
        try:
            with urllib.request.urlopen(urllib.request.Request(url or dev.url, body.encode() or None, headers)) as ok:
                return ok.status
        except urllib.error.HTTPError as error:
            with error:
                return error.code

    dev = Dev(servers, "--nodes", "1", "--secure")
    assert [status(Origin="http://localhost:3000"), status(Host="rebound.example")] == [403, 403]
    assert [status(url=dev.url.rsplit("/", 1)[0]), status(""), status('{"fault": "fire"}')] == [404, 405, 400]
    assert_contains(dev.chaos("crash --node 2", expect="failure"), "there is no node 2")
    assert dev.faults() == []
    assert status() == 200


def test_exposed_cluster_serves_under_its_name_after_a_restart(servers):
    # A socket that is bound to 127.0.0.1 does not answer at this address.
    host, kept = "127.0.0.2", ["--nodes=1", "--secure", f"--data-dir={servers.directory}/kept"]
    chronik("dev", "--port=0", *kept, "--", "true")
    dev = Dev(servers, *kept, f"--expose={host}")
    assert dev.url.startswith(f"http://{host}:")
    dev.chaos("restart --node 1")
    producer = Producer(dev.config)
    assert [broker.host for broker in producer.list_topics(timeout=proc.DEADLINE).brokers.values()] == [host]
    producer.produce("orders", "one")
    assert producer.flush(proc.DEADLINE) == 0
    assert dev.read("orders", "one") == ["one"]


@pytest.mark.long
def test_acks_1_loses_a_record_at_a_crash(servers):
    dev = Dev(servers)
    producer = Producer(dev.config | {"acks": 1})
    producer.produce("orders", "before")
    producer.flush()
    assert dev.read("orders", "before") == ["before"]
    dev.chaos("crash --at produce")
    producer.produce("orders", "lost")
    producer.flush()
    dev.program.wait_for_output('"started"')
    producer.produce("orders", "after")
    producer.flush()
    assert dev.read("orders", "after") == ["before", "after"]


@pytest.mark.long
@pytest.mark.parametrize("arguments", ["--nodes 1", "--nodes 2", "--nodes 3 --secure", "--nodes 5",
                                       "--secure --expose=127.0.0.2"])
def test_correct_clients_pass(servers, arguments):
    dev = Dev(servers, f"--chaos={options.seed}", *arguments.split())
    values = [str(number) for number in range(25)]
    producer = Producer(dev.config | {"transactional.id": "books"})
    producer.init_transactions()
    for value in values:
        transact(producer, value)
    assert dev.read("ledger", values[-1]) == values
    work(dev, values)
    print(f"\n{arguments}: {len(dev.faults())} faults")


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["streams", "classic"])
def test_kafka_streams_counts_exactly_once(servers, protocol):
    dev = Dev(servers, f"--chaos={options.seed}")
    count = WordCount(servers, dev.config["bootstrap.servers"], protocol, 1)
    count.judge.wait_until("a rebalance and an ended transaction have met faults", lambda: {"rebalance", "end-txn"} <= {
        word for fault in dev.faults() for word in fault})
    print(f"\n{protocol}: {count.verify()}; {len(dev.faults())} faults")
