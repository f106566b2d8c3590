"""A million partitions on one node: created, listed, a tenth of them written to, killed, started and stopped.

It takes the options of the suite `partitions`.
"""

import pytest

from scale.steps import cases, compare

pytestmark = [pytest.mark.long, pytest.mark.benchmark]


def steps(run):
    topics, node = run.topics, run.nodes[1]
    with run.step("created"):
        topics.create()
        topics.wait_in_sync()
    with run.step("listed by one Metadata request"):
        assert len(topics.metadata(node)) == len(topics.names)
    run.join_group()
    with run.writing_step("a record in every tenth"):
        topics.write(topics.every(10))
    run.watch("the next 4 s", 4)
    run.note_peak("peak before the kill")
    node.kill()
    with run.step("killed, started, all listed with a leader"):
        node.launch()
        topics.wait_in_sync()
    with run.writing_step("another record in every tenth"):
        topics.write(topics.every(10))
    run.finish()
    run.stop_probe()
    with run.step("stopped cleanly"):
        run.stop_cleanly(1)


def test_one_node(servers, pytestconfig):
    compare(servers, pytestconfig, cases(pytestconfig, 1_000_000), (1,), steps)
