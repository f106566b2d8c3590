"""Well-formed random requests of every API and version, on a broker listener and a controller listener, and of
every route of the registry's port.

The node must stay up, send only responses that can be decoded, stay below the memory in docs/operate/capacity.md,
and restart after kill -9. A user without rights must not be able to delay another client.
CHRONIK_RANDOM_SECONDS sets the duration for each of the two users.
"""

import collections
import multiprocessing
import os
import re
import struct
import time

import pytest

from faults.http_generator import HttpGenerator
from faults.request_generator import TOPICS, Generator
from harness import proc
from harness.brokers import AUTHORIZER, receive
from harness.options import options, shortened, sized
from harness.protocol import APIS, Connection, decode, frame
from harness.registry import Registry

pytestmark = [pytest.mark.chronik_only, pytest.mark.timed, pytest.mark.search]
SECONDS = float(os.environ.get("CHRONIK_RANDOM_SECONDS", sized(5, shortened(60, 15))))
USERS = 'x.PlainLoginModule required user_stranger="stranger" user_root="root";'
PROPERTIES = {
    **AUTHORIZER, "super.users": "User:ANONYMOUS;User:root", "controller.listener.names": "CONTROLLER,ADMIN",
    "sasl.enabled.mechanisms": "PLAIN", "connection.failed.authentication.delay.ms": 0,
    "listener.name.login.plain.sasl.jaas.config": USERS, "listener.name.admin.plain.sasl.jaas.config": USERS,
    "delegation.token.secret.key": "random-requests", "log.cleaner.backoff.ms": 500,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
}
# The APIs with the most state behind them get more of the requests.
FREQUENT = re.compile("^Produce|^Fetch$|Txn|Group|Offset|^Heartbeat|InitProducerId")
DECODED_BYTES_MAX = 256 << 10


def targets(address):
    """Yields (address, API, version) for everything that a listener announces."""
    by_key = {api.key: api for api in APIS.values()}
    for served in Connection(address).call("ApiVersions", 0)["api_keys"]:
        api = by_key[served["api_key"]]
        # Produce is announced from version 0, but served only from 3.
        for version in range(3 if api.name == "Produce" else served["min_version"], served["max_version"] + 1):
            yield address, api, version


def describe(api, version, values):
    text = re.sub(r"(.)\1{40,}", lambda run: f"{run[1]}*{len(run[0])}", repr(values)[:1 << 20])
    return f"{api.name} v{version} {text[:1500]}"


def send_requests(broker, user, generator):
    """Sends requests for SECONDS, and at least one of each version."""
    of_broker = list(targets(broker.address("LOGIN")))
    unsent = of_broker + list(targets(broker.address("ADMIN")))
    weighted = unsent + 2 * [target for target in of_broker if FREQUENT.search(target[1].name)]
    connections, outcomes, end = {}, collections.Counter(), time.monotonic() + SECONDS
    while unsent or time.monotonic() < end:
        address, api, version = unsent.pop() if unsent else generator.random.choice(weighted)
        values = generator.request(api, version)
        request = frame(api, version, values)
        copies = 50 if len(request) < 1000 and generator.chance(0.01) else 1
        try:
            if address not in connections:
                connections[address] = Connection(address, user)
            sock = connections[address].socket
            sock.settimeout(30)
            sock.sendall(request * copies)
            sock.settimeout(30 if generator.has_bulk else 0.2)
            response = [receive(sock) for _ in range(copies)][-1] if values.get("acks") != 0 else None
        except OSError as error:
            # The node closes the connection after a request beyond its limits, and some requests wait for long.
            outcomes["abandoned" if isinstance(error, TimeoutError) else "closed"] += 1
            connections.pop(address, None)
            assert broker.alive, f"the node ended after {describe(api, version, values)}"
            continue
        outcomes["answered"] += 1
        if response and len(response) <= DECODED_BYTES_MAX:
            try:
                generator.learn(decode(api, version, response))
            except (ValueError, struct.error) as error:
                pytest.fail(f"the response to {describe(api, version, values)} is malformed: {error}")
    print(dict(outcomes))


def send_http_requests(broker, user, generator):
    """Sends requests for a fifth of SECONDS, and at least one for each route."""
    registry = Registry(broker.registry, f"{user}:{user}")
    generator = HttpGenerator(generator.random, registry.ask("GET", "/openapi.json"), generator.cluster_id)
    unsent, statuses, end = list(generator.routes), collections.Counter(), time.monotonic() + SECONDS / 5
    while unsent or time.monotonic() < end:
        method, path = unsent.pop() if unsent else generator.random.choice(generator.routes)
        target, body, media_type = generator.request(method, path)
        try:
            status, _ = registry.send(method, target, body, media_type)
        except ValueError:
            assert path.endswith("/schema"), f"the response to {method} {target} is not JSON"
            status = 200
        statuses[status] += 1
        assert status < 500, f"{status} for {method} {target} {str(body)[:1500]}"
    print(dict(statuses))


def bystander(address, stop, longest):
    """Sends Metadata, Produce and Fetch requests from another process, and records the longest wait."""
    connection = Connection(address)
    fetched = [{"topic": "bystander", "partitions": [{"partition": 1, "partition_max_bytes": 1000}]}]
    while not stop.wait(0.01):
        for send in (lambda: connection.call("Metadata", 9, topics=[{"name": "bystander"}]),
                     lambda: connection.produce("bystander", 0, 30_000, acks=1),
                     lambda: connection.call("Fetch", 4, replica_id=-1, max_bytes=1000, topics=fetched)):
            began = time.monotonic()
            send()
            longest.value = max(longest.value, time.monotonic() - began)


@pytest.mark.parametrize("user", ["stranger", "root"])
def test_node_survives(servers, user):
    broker = servers.broker(PROPERTIES, listeners={"LOGIN": "SASL_PLAINTEXT", "ADMIN": "SASL_PLAINTEXT"})
    broker.properties["advertised.listeners"] = broker.urls(["PLAINTEXT", "LOGIN"])
    setup = Connection(broker.with_registry().start().bootstrap)
    topics = [{"name": name, "num_partitions": 2, "replication_factor": 1} for name in [*TOPICS, "bystander"]]
    topic_ids = [topic["topic_id"] for topic in setup.call("CreateTopics", 7, topics=topics)["topics"][:len(TOPICS)]]
    for key_type in (0, 1):
        proc.wait_until("a coordinator",
                        lambda: not setup.call("FindCoordinator", 1, key="a", key_type=key_type)["error_code"])
    generator = Generator(options.seed, topic_ids, setup.call("DescribeCluster", 0)["cluster_id"], user == "root")
    stop, longest = multiprocessing.Event(), multiprocessing.Value("d")
    other = multiprocessing.Process(target=bystander, args=(broker.bootstrap, stop, longest), daemon=True)
    other.start()
    servers.defer(other.kill)
    # First, because the other requests may give the user a quota.
    send_http_requests(broker, user, generator)
    send_requests(broker, user, generator)
    stop.set()
    other.join(proc.DEADLINE)
    peak_mib = proc.memory_kib(broker.pid, "VmHWM") // 1024
    print(f"peak memory {peak_mib} MiB; the other client's longest wait was {longest.value * 1000:.0f} ms")
    assert peak_mib < 1024
    assert other.exitcode == 0, "the other client lost its connection"
    assert user == "root" or longest.value <= sized(30, 0.25)

    broker.restart()
    connection = Connection(broker.bootstrap)
    for api in ("ListGroups", "ListTransactions"):
        proc.wait_until(f"{api} succeeds", lambda: connection.call(api, 0)["error_code"] == 0)
