"""Socket buffers fit the distance, the kernel's memory stays bounded, and the operator sees what limits a link."""

import json
import re
import resource
import socket
import time

import pytest

from distance.rows import COASTS, FULL, LINK_RATE, NARROW, REGIONS, Build, Run, at_leader, two_sites
from harness import client, proc, tools
from harness.brokers import connect, receive
from harness.network import Links
from harness.protocol import APIS, frame

pytestmark = pytest.mark.chronik_only

SAMPLE = {"socket.send.buffer.bytes": 102_400, "socket.receive.buffer.bytes": 102_400}


def fetch(topic):
    wanted = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 8 << 20}
    return frame(APIS["Fetch"], 4, {"replica_id": -1, "max_bytes": 8 << 20,
                                    "topics": [{"topic": topic, "partitions": [wanted]}]})


def sockets(node, selection=""):
    """Returns what `ss` says of each connection that the node has accepted."""
    return proc.run([*node.prefix, "ss", "-HOtnmo", "state", "established",
                     f"sport = {node.port} {selection}"]).splitlines()


def memory(line, field):
    return int(re.search(rf"[(,]{field}(\d+)", line)[1])


def write(node, megabytes):
    topic = client.create_topic(node.bootstrap, "t")
    client.produce(node.bootstrap, topic, [{"value": b"%09d," % at * 10_000} for at in range(megabytes * 10)])
    return topic


def test_a_near_client_gets_kafkas_buffer_unless_a_size_is_set(servers):
    node = servers.broker({"socket.receive.buffer.bytes": 50_000}).start()
    with connect(node.bootstrap) as reader:
        selection = f"dport = {reader.getsockname()[1]}"
        proc.wait_until("keep-alive is on", lambda: "keepalive" in "".join(sockets(node, selection)))
        request = fetch(write(node, 1))

        def check():
            # On a busy machine, the handshake alone may look like a long way.
            reader.sendall(request)
            receive(reader)
            [line] = sockets(node, selection)
            assert (memory(line, "tb"), memory(line, "rb")) == (204_800, 100_000)

        proc.eventually(check)
    assert "with socket.receive.buffer.bytes=50000" in tools.chronik("doctor", "-b", node.bootstrap, expect=None)


def test_responses_arrive_whole_and_no_faster_than_the_links_rate(servers):
    node = servers.broker({LINK_RATE: 2_000_000}).start()
    topic, began = write(node, 3), time.monotonic()
    assert [int(message.value()[:9]) for message in client.read_messages(node.bootstrap, topic)] == list(range(30))
    assert time.monotonic() - began > 1.5


@pytest.mark.long
@pytest.mark.root
def test_far_clients_that_do_not_read_hold_no_more_than_kafkas_buffers(servers):
    count, run = 10_000, Run(servers, Build(settings={"socket.listen.backlog.size": 4096}))
    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
    run.connect(2, Links(20, 1250))
    node = run.cluster([1]).nodes[1]
    request = fetch(write(node, 10))
    readers = run.network.sockets(2, count)
    servers.defer(lambda: [reader.close() for reader in readers])
    for first in range(0, count, 100):
        for reader in readers[first:first + 100]:
            # The clients' own buffers count against the same kernel's limit.
            reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16_384)
            reader.setblocking(False)
            reader.connect_ex((node.host, node.port))
        for reader in readers[first:first + 100]:
            reader.settimeout(proc.DEADLINE)
            reader.sendall(request)
    for reader in readers:
        assert reader.recv(1)
    held = [memory(line, "w") for line in sockets(node, f"dst {run.network.address(2)}")]
    print(f"{len(held)} clients hold {sum(held) >> 20} MiB in the kernel, and one at most {max(held) >> 10} KiB")
    assert len(held) == count and max(held) <= 204_800


@pytest.mark.long
@pytest.mark.root
def test_a_far_client_that_stops_reading_gives_its_large_window_back(servers):
    run = Run(servers, Build())
    run.connect(2, COASTS)
    node = run.cluster([1]).nodes[1]
    with run.network.sockets(2, 1)[0] as reader:
        reader.settimeout(20)
        reader.connect((node.host, node.port))
        reader.sendall(fetch(write(node, 10)) * 200)
        for _ in range(20):
            receive(reader)

        def stalled():
            return [line for line in sockets(node, f"dst {run.network.address(2)}") if "persist" in line]

        [line] = proc.wait_until("the client's window is closed", stalled, timeout=20)
        print(f"of a buffer of {memory(line, 'tb') >> 10} KiB, {memory(line, 'w') >> 10} KiB are in use")
        assert memory(line, "tb") > 1 << 20 and memory(line, "w") <= 204_800


def wait_for_doctor(run, host, cluster, text):
    def lines():
        return [line for line in run.chronik(host, cluster, "doctor", expect=None).splitlines() if text in line]

    print(proc.wait_until(f"doctor says {text!r}", lines, every=1, timeout=40)[0])


@pytest.mark.long
@pytest.mark.root
@pytest.mark.parametrize(("links", "settings", "limit"), [
    (REGIONS, SAMPLE, "a TCP window"), (REGIONS, {"replica.socket.receive.buffer.bytes": 65_536}, "a TCP window"),
    (Links(20, 10), {}, "the link")])
@pytest.mark.timed
def test_doctor_names_the_limit_of_replication_only_when_it_is_reached(servers, links, settings, limit):
    run = Run(servers, Build(settings=settings))
    leader, cluster, topic = at_leader(run, links)
    light = run.traffic(leader, cluster, topic, rate=1)

    def measured():
        peers = json.loads(run.chronik(leader, cluster, "cluster", "network", "--output", "json"))
        assert all(peer["limit"] is None for peer in peers)
        busy = [peer for peer in peers if peer["bytes_per_second"] > 900_000]
        return len(busy) == 2 and busy

    assert all(19 < peer["round_trip_ms"] < 25 for peer in proc.wait_until("rates are known", measured, every=1))
    light.stop()
    run.traffic(leader, cluster, topic, **FULL)
    wait_for_doctor(run, leader, cluster, f"{limit} limits")
    print(run.chronik(leader, cluster, "cluster", "network"))


@pytest.mark.long
@pytest.mark.root
@pytest.mark.timed
def test_doctor_names_the_window_of_a_mirrors_source(servers):
    run = Run(servers, Build())
    source, copy = two_sites(run, Build(settings=SAMPLE))
    run.chronik(2, copy, "mirror", "start", "far", "--topic", write(source.nodes[1], 200))
    wait_for_doctor(run, 2, copy, f"a TCP window limits what broker 2 receives from the source at {source.bootstrap}")


@pytest.mark.long
@pytest.mark.root
@pytest.mark.timed
def test_doctor_sees_consumers_fill_a_link_and_its_remedy_works(servers):
    run = Run(servers, Build())
    run.connect(3, NARROW)
    cluster = run.cluster([1])
    node = cluster.nodes[1]
    topic = write(node, 200)
    run.consume([2, 3] * 3, cluster, topic)
    wait_for_doctor(run, 1, cluster, "to its clients is full")
    run.consume([2], cluster, topic)
    proc.wait_until("a consumer that comes late is near too", timeout=10,
                    condition=lambda: [memory(line, "tb") for line in sockets(node)].count(204_800) == 7)
    run.chronik(1, cluster, "config", "set", f"{LINK_RATE}={NARROW.mb_per_second * 10**6}")
    proc.wait_until("the queue is gone", lambda: "is full" not in run.chronik(1, cluster, "doctor", expect=None),
                    every=1, timeout=10)
