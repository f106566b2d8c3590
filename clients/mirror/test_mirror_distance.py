"""A source that is far away: each connection is slow, and each request takes a round trip."""

import time

import pytest

from harness import client
from harness.asserts import assert_contains
from mirror.sites import Mirror, assert_same_batches, create_topic, site, write
from mirror.switch import Switch

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]

PARTITIONS = 8
BACKLOG_BYTES = 48_000_000


def far_source(servers, delay):
    switch, source = Switch(servers, "FAR", delay), site(servers, listeners={"FAR": "PLAINTEXT"})
    switch.advertise(source.nodes[1])
    switch.lead_to(source.start().nodes[1])
    return source, switch


def backlog(servers):
    source, switch = far_source(servers, 0.025)
    create_topic(source, "big", PARTITIONS)
    records = [{"value": bytes(10_000), "partition": at % PARTITIONS} for at in range(BACKLOG_BYTES // 10_000)]
    client.produce(source.bootstrap, "big", records, **{"batch.size": 50_000})
    return source, switch


def test_added_connections_share_the_throttle_and_are_closed(servers):
    (source, switch), target, rate = backlog(servers), site(servers).start(), 5_000_000
    mirror = Mirror(target, "old", switch.address, "--throttle", rate)
    mirror.start("big")
    mirror.wait_until("connections are added", lambda: mirror.metric("connections") >= 4)
    began, left = time.monotonic(), BACKLOG_BYTES - mirror.copied_bytes()
    mirror.wait_copied(source, ["big"])
    # The first responses were on their way already, and nothing waits for the cost of the last.
    assert time.monotonic() - began > left / rate - 1
    before = switch.connections()
    mirror.wait_until("they are closed",
                      lambda: mirror.metric("connections") == 1 and switch.connections() <= before - 3)
    assert_same_batches(source, target, ["big"])


def test_a_source_that_allows_no_more_connections(servers):
    (source, switch), target = backlog(servers), site(servers).start()
    mirror = Mirror(target, "old", switch.address)
    mirror.start("big")
    mirror.wait_until("the copy has begun", mirror.copied_bytes)
    switch.is_refusing = True
    mirror.wait_copied(source, ["big"])
    assert_same_batches(source, target, ["big"])


def test_commands_take_no_round_trip_for_each_topic(servers):
    def run(*words, **process):
        began = time.monotonic()
        output = mirror(*words, **process)
        assert time.monotonic() - began < len(topics) * switch.delay, words
        return output

    def write_to_all():
        for topic in topics:
            write(source, topic, "record", 1)

    (source, switch), target = far_source(servers, 0.15), site(servers).start()
    topics = [create_topic(source, f"t-{at}") for at in range(100)]
    write_to_all()
    mirror = Mirror(target, "old", switch.address)
    run("start", "--topic", "t-*")
    mirror.wait_copied(source, topics)
    run("verify", "--batches")
    run("pause")
    write_to_all()
    assert_contains(run("verify", "--wait", "0s", expect="failure"), "only the source has offsets 1 to 1")
