"""Consumer groups of 600 members with unequal subscriptions: what assigning them costs, and how long others wait.

With CHRONIK_BASELINE, that binary runs the same steps, and its result must not be better.
"""

import contextlib
import os
import threading
import time

import pytest

from harness import client, proc
from harness.protocol import Connection

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]
MEMBERS = 600
# One shard, so that the other user's group shares its lock. Members send heartbeats only when the test needs them.
PROPERTIES = {"offsets.topic.num.partitions": 1, "group.consumer.session.timeout.ms": 3_600_000,
              "group.consumer.max.session.timeout.ms": 3_600_000}


class Group:
    def __init__(self, broker):
        self.broker, self.connection, self.epochs = broker, Connection(broker.bootstrap, timeout=300), {}
        client.coordinator_of(broker.bootstrap, "large")

    def beat(self, member, topics=None):
        def attempt():
            response = self.connection.call(
                "ConsumerGroupHeartbeat", 1, group_id="large", member_id=member, subscribed_topic_names=topics,
                member_epoch=self.epochs.get(member, 0), rebalance_timeout_ms=3_600_000, topic_partitions=[])
            assert response["error_code"] == 0, response
            self.epochs[member] = response["member_epoch"]

        proc.eventually(attempt)

    def targets(self, member):
        """Has `member` send heartbeats until the target assignment is current, and returns its partitions' owners."""
        def is_assigned():
            self.beat(member)
            listed = self.connection.call("ListGroups", 5)["groups"]
            return next(group["group_state"] for group in listed if group["group_id"] == "large") != "Assigning"

        proc.wait_until("the group is assigned", is_assigned, timeout=300, every=0.25)
        self.cpu = proc.cpu_seconds(self.broker.pid)
        [group] = self.connection.call("ConsumerGroupDescribe", 1, group_ids=["large"])["groups"]
        return {(topic["topic_name"], index): one["member_id"] for one in group["members"]
                for topic in one["target_assignment"]["topic_partitions"] for index in topic["partitions"]}


def create(broker, counts):
    topics = [{"name": name, "num_partitions": count, "replication_factor": 1} for name, count in counts.items()]
    response = client.ask_any(broker.bootstrap, "CreateTopics", 7, topics=topics, timeout_ms=60_000)
    assert not any(topic["error_code"] for topic in response["topics"]), response


def assign_beside_idle_members(servers, binary):
    """Returns the CPU seconds that the last join takes, the partitions that it moves, and the members' loads."""
    broker = servers.broker(PROPERTIES)
    broker.binary = binary
    create(broker.start(), {"a": 2000, "b": 1000})
    group = Group(broker)
    for number in range(MEMBERS):
        group.beat(f"idle{number}", ["none"])
    group.beat("a", ["a"])
    group.beat("b", ["b"])
    before = group.targets("idle0")
    cpu = proc.cpu_seconds(broker.pid)
    group.beat("c", ["b"])
    after = group.targets("idle0")
    broker.kill()
    loads = sorted(list(after.values()).count(member) for member in "abc")
    return group.cpu - cpu, sum(before[partition] != owner for partition, owner in after.items()), loads


def test_idle_members_cost_an_assignment_little(servers):
    cpu, moved, loads = assign_beside_idle_members(servers, None)
    print(f"{cpu:.2f} CPU s, {moved} partitions moved, loads {loads}")
    assert (moved, loads) == (500, [500, 500, 2000])
    if baseline := os.environ.get("CHRONIK_BASELINE"):
        former_cpu, *former = assign_beside_idle_members(servers, baseline)
        print(f"baseline: {former_cpu:.2f} CPU s, {former[0]} partitions moved, loads {former[1]}")
        assert former == [moved, loads] and cpu <= former_cpu


@contextlib.contextmanager
def other_user(broker):
    """Produces and commits until the block ends. Yields a list with the seconds that each request has taken."""
    create(broker, {"orders": 1})
    connection, waits, is_over = Connection(broker.bootstrap), [], threading.Event()
    topics = [{"name": "orders", "partitions": [{"committed_offset": 1}]}]

    def work():
        while not is_over.wait(0.02):
            for request in (lambda: connection.produce("orders", 0, 30_000),
                            lambda: connection.call("OffsetCommit", 8, group_id="small", topics=topics,
                                                    generation_id_or_member_epoch=-1)):
                began = time.monotonic()
                request()
                waits.append(time.monotonic() - began)

    (thread := threading.Thread(target=work)).start()
    try:
        yield waits
    finally:
        is_over.set()
        thread.join()


@pytest.mark.parametrize("topics", [30, 3000])
@pytest.mark.timed
def test_random_subscriptions_hold_up_no_other_user(servers, rng, topics):
    broker = servers.broker(PROPERTIES).start()
    names = [f"t{number}" for number in range(topics)]
    create(broker, dict.fromkeys(names, 3000 // topics))
    group = Group(broker)
    with other_user(broker) as waits:
        for number in range(MEMBERS):
            group.beat(f"m{number}", rng.sample(names, rng.randint(1, topics // 2)))
        owners = list(group.targets("m0").values())
    loads = [owners.count(f"m{number}") for number in range(MEMBERS)]
    print(f"{len(waits)} requests of another user, the longest {max(waits):.2f} s; loads {min(loads)} to {max(loads)}")
    assert len(owners) == 3000 and max(waits) < 1
