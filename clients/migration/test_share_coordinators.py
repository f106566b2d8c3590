"""A share group's coordinator works with leaders and share coordinators on other nodes, and Kafka can replace it."""

import itertools

import pytest

from harness import client, shares
from harness.brokers import NODES
from harness.proc import eventually, wait_until

pytestmark = [pytest.mark.chronik_only, pytest.mark.long]
PARTITIONS = range(6)
FENCED_STATE_EPOCH = 124


def ask(bootstrap, group, api, version, **values):
    """Sends a request to the group's coordinator, until that is available."""
    def attempt():
        found = client.ask_any(bootstrap, "FindCoordinator", 1, key=group)
        assert found and not found["error_code"]
        response = client.ask_any(f"{found['host']}:{found['port']}", api, version, **values)
        result = response.get("groups", response.get("results", [response]))[0]
        assert result["error_code"] not in shares.NO_COORDINATOR
        return result

    return eventually(attempt, timeout=60)


def heartbeat(bootstrap, group, epoch, topic):
    response = ask(bootstrap, group, "ShareGroupHeartbeat", 1, group_id=group, member_id="me", member_epoch=epoch,
                   subscribed_topic_names=[topic])
    assert response["error_code"] == 0, response
    return response


def join(bootstrap, group, topic):
    """Returns the member's epoch, once it has all partitions."""
    def attempt():
        response = heartbeat(bootstrap, group, 0, topic)
        assigned = [index for one in response["assignment"]["topic_partitions"] for index in one["partitions"]]
        return sorted(assigned) == [*PARTITIONS] and response["member_epoch"]

    return wait_until(f"the member of {group} has its partitions", attempt)


def write(bootstrap, topic):
    client.produce(bootstrap, topic, [{"value": b"job", "partition": index} for index in PARTITIONS])


def expect_offsets(bootstrap, group, start, lag):
    def attempt():
        described = ask(bootstrap, group, "DescribeShareGroupOffsets", 1, groups=[{"group_id": group}])
        found = [(one["start_offset"], one["lag"]) for topic in described["topics"] for one in topic["partitions"]]
        assert found == [(start, lag)] * len(PARTITIONS)

    eventually(attempt)


def reset(bootstrap, group, topic):
    partitions = [{"partition_index": index, "start_offset": 0} for index in PARTITIONS]
    response = ask(bootstrap, group, "AlterShareGroupOffsets", 0, group_id=group,
                   topics=[{"topic_name": topic, "partitions": partitions}])
    assert [one["error_code"] for one in response["responses"][0]["partitions"]] == [0] * len(PARTITIONS)


def delete(bootstrap, group):
    return ask(bootstrap, group, "DeleteGroups", 2, groups_names=[group])["error_code"]


def test_a_new_group_keeps_its_place_in_a_mixed_cluster(servers):
    cluster = servers.cluster(shares.PROPERTIES, kinds=dict(zip(NODES, ("chronik", "kafka", "chronik")))).start()
    bootstrap = cluster.bootstrap
    topic = client.create_topic(bootstrap, "jobs", partitions=len(PARTITIONS), replicas=3)
    write(bootstrap, topic)
    groups = (f"workers-{number}" for number in itertools.count())
    group = next(group for group in groups if cluster.nodes[client.coordinator_of(bootstrap, group)].kind == "chronik")
    join(bootstrap, group, topic)
    heartbeat(bootstrap, group, -1, topic)
    write(bootstrap, topic)
    expect_offsets(bootstrap, group, start=1, lag=1)
    reset(bootstrap, group, topic)
    expect_offsets(bootstrap, group, start=0, lag=2)
    assert delete(bootstrap, group) == 0
    join(bootstrap, group, topic)
    expect_offsets(bootstrap, group, start=2, lag=0)


def test_each_kind_continues_from_the_others_group_records(servers):
    single = {"share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1}
    broker = servers.broker(shares.PROPERTIES | single).start()
    bootstrap = broker.bootstrap
    topic = client.create_topic(bootstrap, "jobs", partitions=len(PARTITIONS))
    write(bootstrap, topic)
    for successor in ("kafka", "chronik"):
        busy, idle, gone = (f"{broker.kind}-{name}" for name in ("busy", "idle", "gone"))
        for group in (idle, gone):
            join(bootstrap, group, topic)
            heartbeat(bootstrap, group, -1, topic)
        reset(bootstrap, idle, topic)
        assert delete(bootstrap, gone) == 0
        epoch = join(bootstrap, busy, topic)
        broker.stop()
        broker = servers.successor(broker, successor).start()
        assert heartbeat(bootstrap, busy, epoch, topic)["member_epoch"] == epoch
        expect_offsets(bootstrap, idle, start=0, lag=1)
        reset(bootstrap, idle, topic)
        assert (delete(bootstrap, idle), delete(bootstrap, gone)) == (0, 69)


@pytest.mark.parametrize("kind", ["kafka", "chronik"])
def test_the_first_result_of_a_partition_shows_that_a_later_write_has_failed(servers, kind):
    """A Kafka leader puts several writes of a partition into one request, and Kafka gives one result for them all."""
    bootstrap = servers.broker(shares.PROPERTIES, kind=kind).start().bootstrap
    topic = client.create_topic(bootstrap, "jobs", partitions=len(PARTITIONS))
    join(bootstrap, "workers", topic)
    [described] = client.ask_any(bootstrap, "Metadata", 12, topics=[{"name": topic}])["topics"]

    def first_result(*state_epochs):
        writes = [{"partition": 0, "state_epoch": epoch} for epoch in state_epochs]
        response = client.ask_any(bootstrap, "WriteShareGroupState", 1, group_id="workers",
                                  topics=[{"topic_id": described["topic_id"], "partitions": writes}])
        return response["results"][0]["partitions"][0]["error_code"]

    wait_until("the share coordinator stores both writes", lambda: first_result(100, 100) == 0)
    assert first_result(100, 0) == FENCED_STATE_EPOCH
