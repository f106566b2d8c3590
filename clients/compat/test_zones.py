"""Consumers that name no rack read in their own zone, and the traffic between zones is reported.

Three brokers are in the racks a, b and c, and the map puts the loopback into b. Brokers reach each other through
proxies, so that a follower can be made to fall behind. The simulation's scenario `zones` has the other faults.
"""

import re
import statistics
import time
import urllib.request

import pytest

from harness import client, install
from harness.asserts import assert_contains
from harness.brokers import write_properties
from harness.marks import short_form
from harness.options import options, sized
from harness.proc import DEADLINE, eventually, wait_until
from harness.protocol import Connection
from harness.stores import Proxy
from harness.tools import chronik

pytestmark = pytest.mark.chronik_only
SETTINGS = ["replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
            "chronik.client.racks=127.0.0.0/8=b,::1=b"]
NEAR, LEADERS = 2, (1, 3)
READERS = {
    "librdkafka": lambda: [install.python(), install.PROGRAMS / "python/tail.py"],
    "java": lambda: install.java("Tail"),
    "franz-go": lambda: [install.franz_go() / "tail"],
    "sarama": lambda: [install.sarama()],
}


class Zones:
    def __init__(self, servers):
        # Without failure detection, a leader that its follower cannot reach stays the leader.
        properties = {"inter.broker.listener.name": "PEER", "replica.lag.time.max.ms": sized(1500, 3000),
                      "chronik.failure.timeout.ms": 0, "broker.session.timeout.ms": 600_000,
                      "offsets.topic.num.partitions": 1}
        cluster = servers.cluster(properties, listeners={"PEER": "PLAINTEXT"}, controllers=(1,))
        self.nodes, self.bootstrap, self.proxies, self.written = cluster.nodes, cluster.bootstrap, [], 0
        for node, rack in zip(self.nodes.values(), "abc"):
            self.proxies.append(proxy := Proxy(servers, node.ports["PEER"]))
            advertised = f"PLAINTEXT://{node.bootstrap},PEER://127.0.0.1:{proxy.port}"
            node.with_console().properties |= {"broker.rack": rack, "advertised.listeners": advertised}
        cluster.start()
        chronik("config", "set", *SETTINGS, "-b", self.bootstrap)
        self.topic = client.create_topic(self.bootstrap, "orders", 2, assignment=[[id_, NEAR] for id_ in LEADERS])
        self.leaders = [Connection(self.nodes[id_].bootstrap, timeout=2 * DEADLINE) for id_ in LEADERS]
        for partition, id_ in enumerate(LEADERS):
            wait_until(f"{id_} refers", lambda: self.fetch(Connection(self.nodes[id_].bootstrap), 12, partition)[0])

    def fetch(self, connection, version, partition=0):
        """Returns whether the answer is a referral to the near follower, and whether it has records."""
        wanted = {"partition": partition, "current_leader_epoch": -1, "last_fetched_epoch": -1,
                  "partition_max_bytes": 1 << 20}
        response = connection.call("Fetch", version, replica_id=-1, max_bytes=1 << 20, session_epoch=-1,
                                   topics=[{"topic": self.topic, "partitions": [wanted]}])
        [answer] = response["responses"][0]["partitions"]
        return answer["preferred_read_replica"] == NEAR, bool(answer["records"])

    def write(self, readers):
        """Writes a record to each partition, and waits until the readers have them."""
        for partition, leader in enumerate(self.leaders):
            assert leader.produce(self.topic, partition, DEADLINE * 1000) == 0
        self.written += 1
        for reader in readers:
            reader.wait_until(f"{reader.log} has all", lambda: len(arrivals(reader)) >= 2 * self.written)

    def page(self, id_, path):
        return urllib.request.urlopen(self.nodes[id_].console + path).read().decode()

    def bytes(self, path, zone, ids=(1, 2, 3)):
        sample = rf'chronik_zone_bytes_total{{path="{path}",peer_zone="{zone}"}} (\d+)'
        return sum(int(re.search(sample, self.page(id_, "/metrics"))[1]) for id_ in ids)

    def cut_off_follower(self, is_down):
        for proxy in self.proxies:
            proxy.is_down = is_down

    def until_follower_serves(self, action):
        def attempt():
            action()
            return self.bytes("fetch", "same", [NEAR]) > before

        before = self.bytes("fetch", "same", [NEAR])
        wait_until("the follower serves records", attempt)


def arrivals(reader):
    """Returns the partition, the offset and the time of arrival of each record that a reader has printed."""
    return sorted(tuple(map(int, line.split())) for line in reader.output().split("\n")[:-1])


@pytest.mark.parametrize("library", short_form(READERS, "librdkafka"))
@pytest.mark.timed
def test_consumer_without_a_rack_reads_in_its_zone_and_goes_on_when_its_follower_falls_behind(servers, library):
    program, zones = READERS[library](), Zones(servers)
    # No broker is in the second reader's rack, so it stays with the leaders.
    readers = [servers.program(name, [*program, zones.bootstrap, zones.topic, name, rack], split_stderr=True)
               for name, rack in [("mapped", ""), *sized([], [("leaders", "nowhere")])]]
    zones.until_follower_serves(lambda: zones.write(readers))
    if options.long:
        first = zones.written
        for _ in range(300):
            zones.write(readers)
        crossed = 1 - zones.bytes("fetch", "same", [NEAR]) / zones.bytes("produce", "other")
        late_ms = [(near[2] - far[2]) / 1000 for near, far in zip(*map(arrivals, readers)) if near[1] >= first]
        p99 = statistics.quantiles(late_ms, n=100)[-1]
        print(f"\n{library}: {crossed:.2%} of the bytes from another zone; later than the leaders' reader by "
              f"{statistics.median(late_ms):.1f} ms (median), {p99:.1f} ms (p99), {max(late_ms):.1f} ms (most)")

    zones.cut_off_follower(True)
    zones.write(readers)
    if options.long:
        stalled_ms = max(near[2] - far[2] for near, far in zip(*map(arrivals, readers))
                         if near[1] == zones.written - 1) / 1000
        zones.cut_off_follower(False)
        healed = time.monotonic()
        zones.until_follower_serves(lambda: zones.write(readers))
        print(f"{library}: {stalled_ms:.0f} ms late when its follower fell behind, and back there "
              f"{time.monotonic() - healed:.1f} s after the repair")
        assert crossed < 0.02 and p99 < 20
    expected = [(partition, offset) for partition in (0, 1) for offset in range(zones.written)]
    assert [arrival[:2] for arrival in arrivals(readers[0])] == expected


def test_who_is_referred_and_what_is_reported(servers):
    zones = Zones(servers)
    client.produce(zones.bootstrap, zones.topic, [{"value": bytes(500_000), "partition": 0}], **{"client.id": "shop"})

    def only_a_new_version_is_referred_and_only_once():
        connection = Connection(zones.nodes[1].bootstrap, client_id="billing")
        answers = [zones.fetch(connection, version) for version in (11, 12, 12)]
        assert answers == [(False, True), (True, False), (False, True)]

    def consume(*more):
        assert len(chronik("consume", zones.topic, "-b", zones.bootstrap, *more)) >= 500_000

    eventually(only_a_new_version_is_referred_and_only_once)
    consume()
    assert zones.bytes("fetch", "same") == 0, "our own readers are referred only if they name a rack"
    config = write_properties(servers.directory / "client.properties", {"client.rack": "b"})
    zones.until_follower_serves(lambda: consume("--command-config", config))

    assert all(zones.bytes(path, "other") >= 500_000 for path in ("produce", "replication", "fetch"))
    reported = ["consumers in other zones read", "billing at 127.0.0.1", "shop at 127.0.0.1", "chronik.leader.rack"]
    eventually(lambda: assert_contains(chronik("doctor", "-b", zones.bootstrap, expect=None), *reported))
    eventually(lambda: assert_contains(zones.page(1, "/zones"), *reported), retry_on=(AssertionError, OSError))


@pytest.mark.long
def test_kafka_takes_back_a_node_with_both_settings(servers):
    former = servers.broker({"broker.rack": "b"}).start()
    chronik("config", "set", *SETTINGS, "-b", former.bootstrap)
    assert_contains(chronik("doctor", "-b", former.bootstrap, expect=None), "way back", "replica.selector.class")
    chronik("topic", "create", "led", "-c", "chronik.leader.rack=b", "-b", former.bootstrap)
    former.stop()
    kafka = servers.successor(former, "kafka").start()
    assert "will be ignored: [replica.selector.class]" in kafka.output()
    chronik("config", "set", "log.retention.ms=86400000", "-y", "-b", kafka.bootstrap)
    chronik("topic", "alter", "led", "--set", "retention.ms=86400000", "-y", "-b", kafka.bootstrap)
    chronik("config", "set", "--unset", "replica.selector.class", "-b", kafka.bootstrap)
