"""One client takes all the time or memory that it can get, and another must not notice.

Beside each attack, the other client sends a gzip batch, asks for the metadata of 2,000 partitions, looks up a schema
over a new connection, and sends an administrative request. It may wait 250 ms in the long form; the short one shares
its machine with other suites, and allows more. The node stays below the memory in docs/operate/capacity.md, and is idle
soon after the attacker has left. Both clients have the same address.
"""

import base64
import collections
import contextlib
import gzip
import itertools
import json
import multiprocessing
import select
import socket
import time

import pytest

from harness import client, proc
from harness.brokers import AUTHORIZER, SCRAM_LISTENER, connect, receive
from harness.marks import short_form
from harness.options import sized
from harness.protocol import APIS, Connection, batch, frame, varint
from harness.registry import ORDER, Registry, framed
from harness.tools import chronik

pytestmark = pytest.mark.chronik_only
SECONDS = sized(0.5, 5)
WAIT_MAX = sized(30, 0.25)
MEMORY_MIB_MAX = 1024
STEPS = ["produce", "metadata", "schema", "admin"]
GZIP = {"attributes": 1, "compress": gzip.compress}
V2 = "application/vnd.kafka.json.v2+json"
USERS = 'x.PlainLoginModule required user_mallory="mallory" user_nobody="nobody" user_alice="alice";'
PROPERTIES = {**AUTHORIZER, **SCRAM_LISTENER, "super.users": "User:ANONYMOUS;User:alice",
              "sasl.enabled.mechanisms": "SCRAM-SHA-512,PLAIN", "listener.name.secured.plain.sasl.jaas.config": USERS}


@pytest.fixture(scope="module")
def node(module_servers):
    node = module_servers.broker(PROPERTIES, listeners={"SECURED": "SASL_PLAINTEXT"}).with_registry().start()
    node.orders = client.create_topic(node.bootstrap, "orders")
    node.wide = client.create_topic(node.bootstrap, "wide", 2000)
    node.schema_id = Registry(node.registry, "alice:alice").register(f"{node.orders}-value", ORDER)
    chronik("acl", "add", "mallory", "read", "group:mine*", "-b", node.bootstrap)
    chronik("acl", "add", "mallory", "read,write,create", "topic:mine*", "-b", node.bootstrap)
    proc.eventually(lambda: as_mallory(node).register("mine-value", ORDER))
    return node


def as_mallory(node):
    return Registry(node.registry, "mallory:mallory")


def produce_frame(topic, records, copies=1):
    data = [{"name": topic, "partition_data": [{"index": 0, "records": records}] * copies}]
    return frame(APIS["Produce"], 9, {"acks": 1, "timeout_ms": 30_000, "topic_data": data})


def bystander(node, is_ready, stop, longest):
    kafka = Connection(node.address("SECURED"), "alice").socket
    zipped = produce_frame(node.orders, batch([(None, bytes(500_000))], int(time.time() * 1000), **GZIP))
    metadata = frame(APIS["Metadata"], 9, {"topics": [{"name": node.wide}]})

    def call(request):
        kafka.sendall(request)
        receive(kafka)

    steps = [lambda: call(zipped), lambda: call(metadata),
             lambda: Registry(node.registry, "alice:alice").ask("GET", f"/schemas/ids/{node.schema_id}"),
             lambda: call(frame(APIS["ListGroups"], 0, {}))]
    while not stop.wait(0.02):
        for at, step in enumerate(steps):
            began = time.monotonic()
            step()
            longest[at] = max(longest[at], time.monotonic() - began)
        is_ready.set()


def send_http(node, login, line, body=b"", missing=0, content_type=V2):
    """Sends a request, but for `missing` bytes of its body, and returns the socket."""
    sock = connect(node.registry.removeprefix("http://"))
    credentials = base64.b64encode(login.encode()).decode()
    head = (f"{line} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic {credentials}\r\n"
            f"Content-Type: {content_type}\r\nContent-Length: {len(body) + missing}\r\n\r\n")
    # The node closes the connection if it refuses a body.
    with contextlib.suppress(OSError):
        sock.sendall(head.encode() + body)
    return sock


def doubling_schema(node, topic):
    """Registers a JSON Schema that takes its whole budget for the record `12`, and returns that record."""
    levels = {f"d{at}": {"anyOf": [{"$ref": f"#/$defs/d{at + 1}"}] * 2} for at in range(40)}
    schema = json.dumps({"$ref": "#/$defs/d0", "$defs": {**levels, "d40": {"type": "string"}}})
    return framed(as_mallory(node).register(f"{topic}-value", schema, "JSON"), b"12")


def large_schema(name):
    return json.dumps({"type": "fixed", "name": name, "size": 1, "doc": "x" * 1_000_000})


# Each attack returns how many connections it keeps, and a function that opens one more.

def wrong_passwords(node):
    names = itertools.count()

    def attack():
        sock = send_http(node, f"user{next(names)}:wrong", "GET /")
        # The start of a further request must not hide that the client has left.
        sock.sendall(b"G")
        return sock

    return 200, attack


def costly_reads(node):
    topic = client.create_topic(node.bootstrap, "mine")
    client.produce(node.bootstrap, topic, [{"value": doubling_schema(node, topic)}] * 10_000)
    path = f"/topics/{topic}/partitions/0/records?count=10000"
    assert 0 < len(as_mallory(node).ask("GET", path)["records"]) < 10_000
    return 20, lambda: send_http(node, "mallory:mallory", f"GET {path}")


def send_kafka(node, request):
    sock = Connection(node.address("SECURED"), "mallory").socket
    sock.sendall(request)
    return sock


def costly_validation(node):
    config = {"chronik.value.validation": "payload", "chronik.validation.action": "count"}
    topic = client.create_topic(node.bootstrap, "mine", config=config)
    request = produce_frame(topic, batch([(None, doubling_schema(node, topic))] * 20, 0), copies=500)
    return 20, lambda: send_kafka(node, request)


def compressed_zeros(node):
    topic = client.create_topic(node.bootstrap, "mine")
    request = produce_frame(topic, batch([(None, bytes(sized(20, 250) << 20))], 0, **GZIP), copies=sized(100, 20))
    return 10, lambda: send_kafka(node, request)


def administrative_requests(node):
    request = frame(APIS["ListTransactions"], 2, {"transactional_id_pattern": r"\w{100}" * 20, "duration_filter": -1})
    return 100, lambda: send_kafka(node, request * 10)


def resolved_schemas(node):
    registry, subject = as_mallory(node), client.unique("mine")
    for name in "ABCD":
        registry.register(f"{subject}{name}", large_schema(name))
    references = [{"name": name, "subject": f"{subject}{name}", "version": 1} for name in "ABCD"]
    for at in range(20):
        registry.ask("POST", f"/subjects/{subject}-{at}/versions",
                     {"schema": json.dumps(list("ABCD")), "references": references})
    path = f"/schemas?format=resolved&subjectPrefix={subject}-"
    assert registry.send("GET", path)[0] == 413
    return 20, lambda: send_http(node, "mallory:mallory", f"GET {path}")


def unread_responses(node):
    registry, subject = as_mallory(node), client.unique("mine")
    for at in range(20):
        registry.register(f"{subject}-{at}", large_schema("A"))
    return 100, lambda: send_http(node, "mallory:mallory", f"GET /schemas?subjectPrefix={subject}-")


def lookups_of_much_metadata(node):
    metadata = {"properties": {str(at): "" for at in range(80_000)}}
    path = f"/subjects/{client.unique('mine')}/versions"
    as_mallory(node).ask("POST", path, {"schema": '"int"', "metadata": metadata})
    return 100, lambda: send_http(node, "mallory:mallory", f"GET {path}/1")


def unfinished_bodies(node):
    body = b" " * ((4 << 20) - 1)
    return 100, lambda: send_http(node, "nobody:nobody", "POST /", body, missing=1)


def bodies_of_tiny_values(node):
    topic = client.create_topic(node.bootstrap, "mine")
    body = json.dumps({"records": [{"value": [[{}]] * 490_000}, {"value": 1, "partition": 7}]}).encode()
    return 20, lambda: send_http(node, "mallory:mallory", f"POST /topics/{topic}", body)


def records_of_tiny_values(node):
    topic = client.create_topic(node.bootstrap, "mine")
    send = Connection(node.bootstrap).socket
    send.sendall(produce_frame(topic, batch([(None, b"[" + b"[0]," * 4_000_000 + b"0]")], 0, **GZIP)))
    receive(send)
    return 20, lambda: send_http(node, "mallory:mallory", f"GET /topics/{topic}/partitions/0/records")


def share_sessions(node):
    def attack():
        opens = ({"group_id": "mine", "member_id": client.unique("m"), "max_records": 1} for _ in range(64))
        return send_kafka(node, b"".join(frame(APIS["ShareFetch"], 1, values) for values in opens))

    return 40, attack


def client_metrics(node):
    def field(number, data):
        return varint(number << 3 | 2) + varint(len(data)) + data

    Connection(node.bootstrap).call("IncrementalAlterConfigs", 1, resources=[
        {"resource_type": 16, "resource_name": "all", "configs": [{"name": "metrics", "value": "*"}]}])
    gauge = field(5, field(1, b"\x21" + bytes(8)))
    metrics = field(1, field(2, b"".join(field(2, field(1, b"m%d" % at) + gauge) for at in range(500))))

    def attack():
        connection = Connection(node.address("SECURED"), "nobody")
        ids = connection.call("GetTelemetrySubscriptions", 0)
        connection.call("PushTelemetry", 0, client_instance_id=ids["client_instance_id"],
                        subscription_id=ids["subscription_id"], metrics=metrics)
        return connection.socket

    return 50, attack


def streams_topologies(node):
    source = client.create_topic(node.bootstrap, "mine", 200)
    client.coordinator_of(node.bootstrap, "mine")
    chronik("quota", "set", "--user", "mallory", "controller_mutation_rate=1", "-b", node.bootstrap)

    def attack():
        group = client.unique("mine")
        logs = [{"name": f"{group}-{at}-changelog"} for at in range(3)]
        return send_kafka(node, frame(APIS["StreamsGroupHeartbeat"], 0, {
            "group_id": group, "member_id": "m", "rebalance_timeout_ms": 30_000, "process_id": "p", "active_tasks": [],
            "standby_tasks": [], "warmup_tasks": [], "topology": {"subtopologies": [
                {"subtopology_id": "0", "source_topics": [source], "state_changelog_topics": logs}]}}))

    return 20, attack


ATTACKS = [wrong_passwords, costly_reads, costly_validation, compressed_zeros, administrative_requests,
           resolved_schemas, unread_responses, lookups_of_much_metadata, unfinished_bodies, bodies_of_tiny_values,
           records_of_tiny_values, share_sessions, client_metrics, streams_topologies]


def cpu_until_idle(node):
    """Returns the processor time that the node takes before it is idle."""
    first = proc.cpu_seconds(node.pid)
    readings = collections.deque([first], maxlen=5)

    def is_idle():
        readings.append(proc.cpu_seconds(node.pid))
        return len(readings) == readings.maxlen and readings[-1] - readings[0] < 0.05

    proc.wait_until("the node is idle", is_idle)
    return readings[-1] - first


@pytest.mark.parametrize("prepare", short_form(ATTACKS, wrong_passwords, costly_reads, unfinished_bodies))
@pytest.mark.timed
def test_another_client_is_served(node, servers, prepare):
    kept, attack = prepare(node)
    is_ready, stop, longest = multiprocessing.Event(), multiprocessing.Event(), multiprocessing.Array("d", len(STEPS))
    other = multiprocessing.Process(target=bystander, args=(node, is_ready, stop, longest), daemon=True)
    other.start()
    servers.defer(other.kill)
    assert is_ready.wait(proc.DEADLINE)

    held, end = collections.deque(attack() for _ in range(kept)), time.monotonic() + SECONDS
    # Each connection stays for about a second.
    while not stop.wait(1 / kept) and time.monotonic() < end:
        held.popleft().close()
        held.append(attack())
    large = {"records": [{"value": "x" * 500_000}]}
    Registry(node.registry, "alice:alice").ask("POST", f"/topics/{node.orders}", large, content_type=V2)
    stop.set()
    other.join(proc.DEADLINE)
    for sock in held:
        sock.close()

    left, peak_mib = cpu_until_idle(node), proc.memory_kib(node.pid, "VmHWM") >> 10
    waits = ", ".join(f"{name} {wait * 1000:.0f} ms" for name, wait in zip(STEPS, longest))
    print(f"\n{prepare.__name__}: {waits}; {left:.2f} s of CPU after it left; peak memory so far {peak_mib} MiB")
    assert other.exitcode == 0, "the other client was refused"
    assert max(longest) <= WAIT_MAX
    assert left < sized(0.4, 2) and peak_mib < MEMORY_MIB_MAX


def test_what_a_registration_stores_is_charged_to_the_quota(node):
    subject = client.unique("mine")
    as_mallory(node).register(subject, large_schema("A"))
    quota = ["--user", "mallory", "producer_byte_rate=10000", "-b", node.bootstrap]
    chronik("quota", "set", *quota)
    path, observer = f"/subjects/{subject}/versions", Registry(node.registry, "alice:alice")

    def is_refused():
        # The response to the request that exceeds the quota is held back, so its new version shows that it was served.
        versions, mallory = observer.ask("GET", path), as_mallory(node)
        body = json.dumps({"metadata": {"properties": {"copy": str(len(versions))}}})
        with contextlib.closing(mallory.connection) as connection:
            connection.request("POST", path, body, {"Content-Type": "application/json", **mallory.headers})
            while not select.select([connection.sock], [], [], 0.05)[0]:
                if observer.ask("GET", path) != versions:
                    return False
            return connection.getresponse().status == 429

    proc.wait_until("the quota applies", is_refused)
    assert as_mallory(node).register(subject, large_schema("A")), "a known schema is still found"
    Connection(node.bootstrap).call("AlterClientQuotas", 0, entries=[{
        "entity": [{"entity_type": "user", "entity_name": "mallory"}],
        "ops": [{"key": "producer_byte_rate", "remove": True}]}])


def test_clients_leave_descriptors_to_the_inter_broker_listener(servers):
    node = servers.broker(PROPERTIES, listeners={"SECURED": "SASL_PLAINTEXT"})
    node.prefix = ["prlimit", "--nofile=512:512"]
    node.start()
    held = []
    with contextlib.suppress(OSError):
        while len(held) < 512:
            # A timeout means that the node accepts no more, which is not expected of the first hundred.
            timeout = proc.DEADLINE if len(held) <= 100 else 2
            held.append(Connection(node.address("SECURED"), "nobody", timeout=timeout))
    assert 100 < len(held) < 512
    assert Connection(node.bootstrap).call("ApiVersions", 0)["error_code"] == 0


def test_a_connection_has_ten_tries_to_log_in(node):
    registry = Registry(node.registry, "alice:wrong")
    for tried in range(1, 11):
        assert registry.send("GET", "/subjects")[0] == 401
        assert (registry.connection.sock is None) == (tried == 10)


@pytest.mark.long
def test_a_connection_has_thirty_seconds_to_log_in(node):
    logged_in, began = Registry(node.registry, "alice:alice"), time.monotonic()
    logged_in.ask("GET", "/subjects")
    with socket.create_connection(node.registry.removeprefix("http://").split(":"), 60) as silent:
        assert silent.recv(1) == b"" and time.monotonic() - began < 35
    logged_in.ask("GET", "/subjects")
