"""What a schedule costs: memory for ten million records, lateness at 10,000 due each second, failovers, and CPU.

The pending records are written in an order unrelated to their times, so each second's come from all over the log.
"""

import json
import time

import pytest

from harness import client, install, proc
from harness.tools import chronik

pytestmark = [pytest.mark.chronik_only, pytest.mark.long, pytest.mark.alone, pytest.mark.benchmark]
RATE, COUNT = 10_000, 10_000_000
MIB = 1024


def delay(servers, bootstrap, mode, topic, start, count, *more):
    arguments = [bootstrap, mode, topic, int(start * 1000), RATE, count, *more]
    return servers.program(client.unique(mode), [install.franz_go() / "delay", *map(str, arguments)])


def memory(node):
    """Returns the KiB of memory that the node has allocated, without the pages of its program."""
    return proc.memory_kib(node.pid, "RssAnon")


def report(reader):
    reader.finish()
    return json.loads(reader.output().splitlines()[-1])


def topics(bootstrap, replicas):
    target = client.create_topic(bootstrap, "due", 3, replicas)
    return client.create_topic(bootstrap, "later", 1, replicas, {"chronik.schedule.target": target}), target


def fill(servers, bootstrap, schedule, seconds, count, *more):
    """Returns when the first record is due, which is `seconds` from now."""
    start = time.time() + seconds
    delay(servers, bootstrap, "fill", schedule, start, count, *more).finish()
    proc.wait_until("all are pending", lambda: str(count) in chronik("schedule", "list", "-o", "json", "-b", bootstrap),
                    timeout=600)
    print(f"{count:,} records were scheduled in {time.time() - start + seconds:.1f} s")
    return start


@pytest.mark.parametrize("more", [(COUNT,), (3_000_000, "ids")], ids=["plain", "ids"])
def test_millions_of_pending_records_take_little_memory(servers, more):
    install.franz_go()
    broker = servers.broker().start()
    schedule, _ = topics(broker.bootstrap, 1)
    idle, resident = memory(broker), proc.memory_kib(broker.pid)
    fill(servers, broker.bootstrap, schedule, 3600, *more)
    held, peak = memory(broker) - idle, proc.memory_kib(broker.pid, "VmHWM") - resident
    print(f"idle {idle / MIB:.0f} MiB; {held / MIB:.0f} MiB more with the records, and {peak / MIB:.0f} at the peak")
    assert max(held, peak) < 100 * MIB


def test_records_are_on_time_and_a_new_leader_goes_on(servers):
    install.franz_go()
    cluster = servers.cluster({"min.insync.replicas": 2}).start()
    schedule, target = topics(cluster.bootstrap, 3)
    idle = {id_: memory(node) for id_, node in cluster.nodes.items()}
    start = fill(servers, cluster.bootstrap, schedule, 80, COUNT)
    assert time.time() < start, "the machine is too slow to write the records before the first is due"
    calm, kills = 20, (22, 32, 42)
    first, whole = (delay(servers, cluster.bootstrap, "read", target, start, RATE * end) for end in (calm, 50))
    calmly = report(first)
    held = max(memory(node) - idle[id_] for id_, node in cluster.nodes.items())
    for at in kills:
        time.sleep(max(0, start + at - time.time()))
        leader = proc.wait_until("it has a leader", lambda: cluster.nodes.get(
            client.partitions_of(cluster.bootstrap, schedule)[schedule, 0].leader))
        leader.restart(2)
    seen = report(whole)
    gaps = [max(second["Max"] for second in seen["Seconds"][at - 1:at + 9]) for at in kills]
    print(f"p99 lateness {calmly['P99']} ms; at most {gaps} ms when the leader was killed; {held / MIB:.0f} MiB more")
    print("p99 by second:", [second["P99"] for second in seen["Seconds"]])
    assert (seen["Early"], seen["Twice"]) == (0, 0)
    assert calmly["P99"] < 100 and max(gaps) < 2000 and held < 100 * MIB


@pytest.mark.parametrize("lead_ms", [1000, 15_000], ids=["from-memory", "from-tables"])
def test_cpu_beside_producing_and_consuming(servers, lead_ms):
    def spend(written, read, lead):
        before, start = proc.cpu_seconds(broker.pid), time.time() + lead / 1000 + 0.5
        reader = delay(servers, broker.bootstrap, "read", read, start, count)
        delay(servers, broker.bootstrap, "pace", written, start, count, lead).finish()
        return report(reader), proc.cpu_seconds(broker.pid) - before

    install.franz_go()
    broker, count = servers.broker().start(), 20 * RATE
    plain = client.create_topic(broker.bootstrap, "plain")
    _, base = spend(plain, plain, 0)
    seen, cost = spend(*topics(broker.bootstrap, 1), lead_ms)
    print(f"{cost:.2f} CPU s against {base:.2f}: {cost / base:.2f} times; p99 lateness {seen['P99']} ms")
    assert (seen["Early"], seen["Twice"]) == (0, 0)
    assert cost <= 3 * base and seen["P99"] < 100
