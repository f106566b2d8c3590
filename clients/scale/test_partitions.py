"""What many partitions with three replicas cost three nodes: creation, first records, a crash, a stop, a restart.

Each combination of these lists gets a new cluster and a column in the tables:

    --partitions 3000,30000     in total
    --per-topic 100,3
    --against BINARY,kafka      besides the broker under test; Kafka runs only with the fewest partitions
    --with plain,idempotent+group

    idempotent  the producer is idempotent
    group       a classic consumer group (franz-go) reads all partitions during all steps
    kip848      the same with the consumer protocol of KIP-848
    probe       another process writes to another topic every 50 ms; shows its longest wait, and the controller
    settled     after the second record, waits until background work has ended, instead of killing a node during it
    rushed      kills the node right after the second record, without the usual pause of 4 s
    idle        at the end, waits until background work has ended, and measures the idle nodes
    tools       at the end, times the metrics page, the console, the commands and kafka-topics
    floor       at the start, times what the same files cost the file system without a broker

The data is kept in TMPDIR until the end. No step may lose a record. Times are printed, and never asserted.
"""

import pytest

from harness.brokers import NODES
from harness.options import sized
from scale.steps import cases, compare

pytestmark = pytest.mark.benchmark


def steps(run):
    topics, nodes = run.topics, run.nodes
    with run.step("created and known everywhere"):
        topics.create()
        topics.wait_in_sync()
    run.join_group()
    for which in ("first", "second"):
        with run.writing_step(f"{which} record in each"):
            topics.write(topics.every())
    if "rushed" not in run.case.extras:
        run.watch("the next 4 s", sized(0.1, 4))
    if "settled" in run.case.extras:
        run.settle("journals written to the logs")
    led = topics.led_by(3)
    with run.writing_step("node 3 killed, its partitions written again"):
        nodes[3].kill()
        topics.write(led)
    with run.step("node 3 back in sync"):
        nodes[3].launch()
        topics.wait_in_sync()
    with run.step("node 2 stopped cleanly"):
        run.stop_cleanly(2)
    with run.step("node 2 back in sync"):
        nodes[2].launch()
        topics.wait_in_sync()
    run.cluster.kill()
    with run.writing_step("all killed, started, each written"):
        for node in nodes.values():
            node.launch()
        topics.write(topics.every())
    run.finish()


def test_three_nodes(servers, pytestconfig):
    defaults = sized((60, 20, "idempotent+probe+tools+floor"), ("3000,30000", 100, "plain"))
    compare(servers, pytestconfig, cases(pytestconfig, *defaults), NODES, steps)
