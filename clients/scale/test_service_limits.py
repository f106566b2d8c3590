"""One user feeds schedules, ordered queues, tables and searches with highly compressed records, all at once.

The node stays within the memory in docs/operate/capacity.md, also after a restart, and finishes the work. Meanwhile
another user's produce, schedule and console page are served within a second. The long form has 1,000 partitions of
schedules, 100 queues, 100 tables and 16 searches. The short one has a smaller budget, and shares its machine with other
suites, so it allows a longer wait.
"""

import concurrent.futures
import http.client
import json
import threading
import time

import pytest
import zstandard

from harness import client, proc, shares
from harness.brokers import SCRAM_LISTENER
from harness.options import sized
from harness.protocol import Connection, batch
from harness.registry import Registry, framed
from harness.tools import chronik
from tables.tabling import Catalog
from tiered import tiering

pytestmark = pytest.mark.chronik_only
SCHEDULES, PARTITIONS, QUEUES, TABLES, SEARCHES = sized((2, 12, 4, 2, 6), (10, 100, 100, 100, 16))
BUDGET_MIB = sized(64, 512)
MEMORY_MIB_MAX = BUDGET_MIB + 256
WAIT_MAX = sized(30, 1)
USERS = 'x.PlainLoginModule required user_mallory="mallory" user_alice="alice";'
TARGET = "chronik.schedule.target"
TABLE = {"chronik.table": "append", "chronik.table.interval.ms": sized(300, 2000)}
POLICY_VIOLATION, DAY_MS, RECORDS = 44, 86_400_000, 16


@pytest.fixture
def node(servers, request):
    budget_mib = getattr(request, "param", BUDGET_MIB)
    properties = {**SCRAM_LISTENER, **tiering.folder(servers), "chronik.services.memory.bytes": budget_mib << 20,
                  "chronik.metrics.networks": "127.0.0.1", "sasl.enabled.mechanisms": "PLAIN",
                  "listener.name.secured.plain.sasl.jaas.config": USERS}
    return servers.broker(properties, listeners={"SECURED": "SASL_PLAINTEXT"}).with_console().with_registry().start()


def compressed(records, delay="365d"):
    return batch(records, int(time.time() * 1000), attributes=4, compress=zstandard.compress,
                 headers={b"deliver-after": delay.encode()})


def eight_megabytes(delay="365d"):
    return compressed([(b"%d" % key, bytes(500_000)) for key in range(RECORDS)], delay)


def send(connection, topic, records, index=0, expect=0):
    """Returns the throttle time."""
    data = [{"name": topic, "partition_data": [{"index": index, "records": records}]}]
    response = connection.call("Produce", 9, acks=-1, timeout_ms=60_000, topic_data=data)
    assert response["responses"][0]["partition_responses"][0]["error_code"] == expect, response
    return response["throttle_time_ms"]


def ask(node, method, path, body=None, headers=None):
    connection = http.client.HTTPConnection(node.console.removeprefix("http://"), timeout=300)
    connection.request(method, path, body, headers or {})
    return connection


def metric(node, name):
    lines = ask(node, "GET", "/metrics").getresponse().read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(name))


class User:
    def __init__(self, node, name):
        self.node, self.kafka = node, Connection(node.address("SECURED"), name)
        login = ask(node, "POST", "/login", f"user={name}&password={name}").getresponse()
        self.cookie = {"Cookie": login.headers["Set-Cookie"].split(";")[0]}

    def page(self, path):
        response = ask(self.node, "GET", path, headers=self.cookie).getresponse()
        return response.status, response.read().decode()


def peak_mib(node):
    return proc.memory_kib(node.pid, "VmHWM") // 1024


def bystander(node, topic, schedule, is_done):
    """Returns the longest wait for each of her steps."""
    alice, longest = User(node, "alice"), {}

    def be_scheduled():
        end = tiering.offset(node.bootstrap, topic, tiering.LATEST)
        send(alice.kafka, schedule, compressed([(None, b"reminder")], "0s"))
        proc.wait_until("it is delivered", lambda: tiering.offset(node.bootstrap, topic, tiering.LATEST) > end)

    def browse():
        assert "reminder" in alice.page(f"/records?topic={topic}")[1]

    steps = {"produce": lambda: send(alice.kafka, topic, compressed([(None, b"order")])), "schedule": be_scheduled,
             "page": browse}
    while not (is_done.wait(0.1) and longest):
        for name, step in steps.items():
            began = time.monotonic()
            step()
            longest[name] = max(longest.get(name, 0), round(time.monotonic() - began, 2))
    return longest


@pytest.mark.timed
def test_all_services_at_once_stay_within_the_budget_and_delay_no_other_user(node):
    def create(name, partitions=1, config=None):
        return client.create_topic(node.bootstrap, name, partitions, config=config)

    def consume(member):
        member.connection = Connection(node.address("SECURED"), "mallory")
        for _ in range(2):
            member.take(max_records=1, share_acquire_mode=1)

    def search():
        for _ in range(sized(1, 5)):
            assert mallory.page(f"/records?topic={searched}&text=absent")[0] == 200

    def wait_for_schedules():
        proc.wait_until("all records are pending", timeout=sized(60, 300), every=0.25, condition=lambda: metric(
            node, "chronik_schedule_pending") == SCHEDULES * PARTITIONS * RECORDS)

    mallory, is_done, records = User(node, "mallory"), threading.Event(), eight_megabytes()
    target, searched, orders = create("due", config={"compression.type": "zstd"}), create("searched"), create("orders")
    tables = [create("events", config=TABLE) for _ in range(TABLES)]
    queues = [shares.Queue(node.bootstrap, {"chronik.share.order": "key"}) for _ in range(QUEUES)]
    schedules = [create("later", PARTITIONS, {TARGET: target}) for _ in range(SCHEDULES)]
    for topic in [searched, *(queue.topic for queue in queues)]:
        send(mallory.kafka, topic, records)
    with concurrent.futures.ThreadPoolExecutor(QUEUES + SEARCHES + 1) as pool:
        members = list(pool.map(lambda queue: shares.Member(queue).join(), queues))
        before, began = peak_mib(node), time.monotonic()
        waits = pool.submit(bystander, node, orders, create("reminders", config={TARGET: orders}), is_done)
        try:
            searches = [pool.submit(search) for _ in range(SEARCHES)]
            consumers = [pool.submit(consume, member) for member in members]
            for topic in tables:
                send(mallory.kafka, topic, records)
            due = compressed([(None, bytes(500_000))], "0s")
            for index in range(PARTITIONS):
                for topic in schedules:
                    send(mallory.kafka, topic, records, index)
                    send(mallory.kafka, topic, due, index)
            wait_for_schedules()
            for topic in tables:
                Catalog.of(node, "alice:alice").wait_current(node.bootstrap, topic)
            concurrent.futures.wait(searches + consumers)
        finally:
            is_done.set()
    for future in searches + consumers:
        future.result()
    peak, seconds = peak_mib(node), time.monotonic() - began
    node.kill()
    node.start()
    wait_for_schedules()
    print(f"{seconds:.0f} s; MiB: {before} before, {peak} at most, {peak_mib(node)} after a restart; {waits.result()}")
    assert tiering.offset(node.bootstrap, target, tiering.LATEST) == SCHEDULES * PARTITIONS
    assert max(peak, peak_mib(node)) < MEMORY_MIB_MAX
    assert max(waits.result().values()) < WAIT_MAX


def test_records_from_before_a_topic_became_a_schedule_fill_neither_memory_nor_disk(node):
    mallory, records = User(node, "mallory"), eight_megabytes()
    target, topic = client.create_topic(node.bootstrap, "due"), client.create_topic(node.bootstrap, "later")
    count = MEMORY_MIB_MAX // 8
    for _ in range(count):
        send(mallory.kafka, topic, records)
    shares.configure(node.bootstrap, shares.TOPIC, topic, {TARGET: target, "max.message.bytes": 100})
    proc.wait_until("it is reported", lambda: "read-only" in chronik("schedule", "list", "-b", node.bootstrap))
    shares.configure(node.bootstrap, shares.TOPIC, topic, {"max.message.bytes": 1_000_000})
    proc.wait_until("all are pending", lambda: metric(node, "chronik_schedule_pending") == count * RECORDS)
    assert peak_mib(node) < MEMORY_MIB_MAX
    assert metric(node, "chronik_topic_size_bytes") < 100 * count * len(records)


def test_a_search_refuses_a_huge_batch_and_ends_when_its_visitor_leaves(node):
    mallory, topic = User(node, "mallory"), client.create_topic(node.bootstrap, "searched", 3)
    send(mallory.kafka, topic, compressed([(None, bytes(40 << 20))]))
    assert "use the command line" in mallory.page(f"/records?topic={topic}&partition=0&text=a")[1]
    send(mallory.kafka, topic, compressed([(None, bytes(4 << 20))]), 2)
    before = proc.cpu_seconds(node.pid)
    assert mallory.page(f"/records?topic={topic}&partition=2&text={'00' * 30_000}01")[0] == 200
    assert proc.cpu_seconds(node.pid) - before < 2
    slow = compressed([(None, json.dumps([0] * 10_000).encode())] * 1000)
    for _ in range(10):
        send(mallory.kafka, topic, slow, 1)
    search = ask(node, "GET", f"/records?topic={topic}&partition=1&window=10000&where=value==1", None, mallory.cookie)
    proc.wait_until("it searches", lambda: metric(node, "chronik_services_memory_working_bytes"))
    search.close()
    before = proc.cpu_seconds(node.pid)
    proc.wait_until("it has ended", lambda: not metric(node, "chronik_services_memory_working_bytes"))
    assert proc.cpu_seconds(node.pid) - before < 1


def test_a_quota_counts_what_records_become(node):
    def connect(name):
        return Connection(node.bootstrap, client_id=name)

    def send_days(connection, topic, value, days, **expected):
        return send(connection, topic, batch([(None, value)] * days, 0, step_ms=DAY_MS), **expected)

    plain = client.create_topic(node.bootstrap, "due")
    quota = {"entity": [{"entity_type": "client-id", "entity_name": None}],
             "ops": [{"key": "producer_byte_rate", "value": 10_000.0}]}
    assert connect("admin").call("AlterClientQuotas", 1, entries=[quota])["entries"][0]["error_code"] == 0
    schedule = client.create_topic(node.bootstrap, "later", config={TARGET: plain})
    narrow, wide = (client.create_topic(node.bootstrap, "events", config=TABLE) for _ in range(2))
    assert send(connect("plain"), plain, eight_megabytes()) == 0
    assert send(connect("schedule"), schedule, eight_megabytes()) > 0
    assert send_days(connect("late"), narrow, b"a", 2) == 0
    assert send_days(connect("history"), narrow, b"a", 120) > 0
    fields = "".join(f"int32 f{number} = {number};" for number in range(1, 1901))
    registry = Registry(node.registry, "alice:alice")
    value = framed(registry.register(f"{wide}-value", f'syntax = "proto3"; message M {{{fields}}}', "PROTOBUF"), b"\0")
    send_days(connect("wide"), wide, value, 120, expect=POLICY_VIOLATION)
    # A row without a value is as wide as its table.
    send(connect("today"), wide, compressed([(None, value)]))
    Catalog.of(node, "alice:alice").wait_current(node.bootstrap, wide)
    send_days(connect("empty"), wide, None, 120, expect=POLICY_VIOLATION)


@pytest.mark.long
@pytest.mark.parametrize("node", [16], indirect=True)
def test_rounds_that_wait_for_their_target_give_their_memory_up_and_arrive_once(node):
    def delivered(topic):
        return tiering.offset(node.bootstrap, topic, tiering.LATEST)

    mallory, partitions = User(node, "mallory"), 24
    closing, other = (client.create_topic(node.bootstrap, "due", config={"max.message.bytes": size})
                      for size in (100, 1_000_000))
    stuck = client.create_topic(node.bootstrap, "later", partitions, config={TARGET: closing})
    free = client.create_topic(node.bootstrap, "later", config={TARGET: other})
    for index in range(partitions):
        send(mallory.kafka, stuck, eight_megabytes("0s"), index)
    shares.configure(node.bootstrap, shares.TOPIC, closing, {"max.message.bytes": 2_000_000})
    proc.wait_until("rounds are on their way", lambda: delivered(closing), every=0.01)
    shares.configure(node.bootstrap, shares.TOPIC, closing, {"max.message.bytes": 100})
    began = time.monotonic()
    send(mallory.kafka, free, eight_megabytes("0s"))
    proc.wait_until("another schedule delivers", lambda: delivered(other))
    print(f"another schedule waited {time.monotonic() - began:.1f} s")
    shares.configure(node.bootstrap, shares.TOPIC, closing, {"max.message.bytes": 2_000_000})
    proc.wait_until("none is pending", lambda: not metric(node, "chronik_schedule_pending"))
    assert (delivered(closing), delivered(other)) == (partitions * RECORDS, RECORDS)
