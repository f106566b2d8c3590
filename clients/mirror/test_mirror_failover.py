"""A site is killed under load, the second one takes over, and the first one comes back without being copied anew.

One topic is paused shortly before, so that the first site has records that the second lacks whatever the timing.
"""

import itertools
import json
import time

import pytest
from confluent_kafka import Producer

from harness import client, load, proc, tools
from harness.asserts import assert_contains
from harness.load import PARTITIONS
from harness.options import options, sized
from mirror import sites

pytestmark = [pytest.mark.chronik_only, pytest.mark.timed]
RATE = sized(200, 2000)


class TimedWriter(load.Writer):
    """Notes when each (partition, offset) was acknowledged, which is after the source had committed it."""

    def __init__(self, servers, cluster, topic, number):
        self.times = {}
        super().__init__(servers, cluster.bootstrap, load.partitions(topic), number, rate=RATE,
                         on_ack=lambda message: self.times.update({place(message): time.monotonic()}))


def place(message):
    return message.partition(), message.offset()


def size(cluster, topics, starts=None):
    """Returns the bytes of these topics, or of their batches from the offsets `starts[topic][index]` on."""
    return sum(len(batch) for topic in topics for index in sites.describe(cluster, topic)
               for (first, _), batch in sites.batches(cluster, topic, index).items()
               if not starts or first >= starts[topic][index])


def test_failover_and_failback(servers):
    first, second = (sites.site(servers, sized(1, 3)).start() for _ in range(2))
    writers = {name: TimedWriter(servers, first, sites.create_topic(first, name, PARTITIONS), 0)
               for name in ("current", "behind")}
    topics = [*writers, sites.create_topic(first, "history")]
    client.produce(first.bootstrap, "history", [{"value": bytes(10_000)}] * sized(100, 2000))
    unfinished = Producer({"bootstrap.servers": first.bootstrap, "transactional.id": "unfinished", "log_level": 0})
    unfinished.init_transactions()
    unfinished.begin_transaction()
    unfinished.produce("history", "open")
    assert unfinished.flush(proc.DEADLINE) == 0
    sites.commit(first, "billing", "history", 10)
    mirror = sites.Mirror(second, "first", first.bootstrap)
    mirror.start(*topics)
    load.wait_for_progress(writers.values())
    mirror.wait_copied(first, topics)
    mirror.wait_until("the group follows", lambda: sites.committed(second, "billing", "history") == [10])
    mirror("pause", "--topic", "behind")
    mirror.wait_until("the paused topic lags", lambda: all(
        (mirror.partitions()["behind", index]["lagMs"] or 0) > 500 for index in range(PARTITIONS)))

    # The lag counts back from a moment within the command.
    asked, described = time.monotonic(), mirror.partitions()
    first.kill()
    killed, described_after = time.monotonic(), mirror.partitions()
    for writer in writers.values():
        writer.abort()
        writer.producer.purge()
    stopping = time.monotonic()
    print(stopped := mirror("stop", "--yes"))
    successors = {name: TimedWriter(servers, second, name, 1) for name in writers}
    load.wait_for_progress(successors.values())
    seconds = max(min(at for (index, _), at in one.times.copy().items() if index == wanted)
                  for one in successors.values() for wanted in range(PARTITIONS)) - stopping
    print(f"every partition has taken a write {seconds:.2f} s after `stop` was called")
    assert seconds < 2 or not options.long
    assert_contains(stopped, "history")
    client.wait_stable(second.bootstrap, "history")
    assert b"open" not in [message.value() for message in client.read_committed(second.bootstrap, "history")]

    lost, common = {}, {"history": [sites.ends(second, "history")[0] - 1]}
    for name, writer in writers.items():
        kept = {place(one) for one in client.read_messages(second.bootstrap, name) if load.parse(one.value())[0] == 0}
        common[name] = [sum(index == wanted for index, _ in kept) for wanted in range(PARTITIONS)]
        lost[name] = writer.times.keys() - kept
        for since, rows in ((asked, described), (killed, described_after)):
            assert all(writer.times[one] >= since - rows[name, one[0]]["lagMs"] / 1000 for one in lost[name])
        oldest = min((writer.times[one] for one in lost[name]), default=killed)
        print(f"{name}: {len(lost[name])} records of the last {killed - oldest:.3f} s are lost; the lag was",
              max(described[name, index]["lagMs"] for index in range(PARTITIONS)), "ms")
    assert lost["behind"]

    sites.commit(second, "billing", "history", 20)
    first.start()
    back = sites.Mirror(first, "second", second.bootstrap)
    assert_contains(back("start", "--topic", "history", expect="failure"), "--failback")
    back.start(*topics, options=["--failback"])
    for writer in successors.values():
        writer.stop()
    back.wait_until("the logs are compared", lambda: all(one["verified"] for one in back.partitions().values()))
    back.wait_copied(second, topics)
    total, difference = sites.assert_same_batches(second, first, topics), size(second, topics, common)
    print(f"the failback has copied {back.copied_bytes():,} of {total:,} bytes; the difference is {difference:,}")
    assert back.copied_bytes() == difference
    for name in writers:
        saved = tools.chronik("salvage", *(node.data for node in first.nodes.values()), "--topic", name, "--print",
                              "-o", "json")
        records = [json.loads(line) for line in saved.splitlines() if line.startswith("{")]
        assert lost[name] <= {(one["partition"], one["offset"]) for one in records}

    back("forward")
    returned = load.Writer(servers, first.bootstrap, load.partitions("current"), 2, rate=RATE)
    load.wait_for_progress([returned])
    back("cutover", "--yes")
    load.wait_for_progress([returned])
    returned.stop()
    assert sites.committed(first, "billing", "history") == [20]
    for index, offset in lost["current"]:
        column = writers["current"].offsets["current", index]
        column[column.index(offset)] = load.UNACKED
    load.verify(first.bootstrap, "current", [writers["current"], successors["current"], returned])


def test_a_running_producer_with_the_id_of_a_copied_one_loses_nothing(servers):
    def send(producer, topic, name, count):
        for number in range(count):
            producer.produce(topic, f"{name} {number}", partition=0, timestamp=now_ms)
            assert producer.flush(proc.DEADLINE) == 0

    source, target = (sites.site(servers).start() for _ in range(2))
    def count_requests(text):
        requests.append(sum(one.get("req", {}).get("Produce", 0) for one in json.loads(text)["brokers"].values()))

    errors, requests = [], [0]
    now_ms = int(time.time() * 1000)
    # Both clusters give their first producer the id 0.
    old = Producer({"bootstrap.servers": source.bootstrap, "enable.idempotence": True})
    new = Producer({"bootstrap.servers": target.bootstrap, "enable.idempotence": True, "batch.num.messages": 1,
                    "statistics.interval.ms": 50, "stats_cb": count_requests})
    send(new, client.create_topic(target.bootstrap, "own"), "new", 1)
    counts = {client.create_topic(source.bootstrap, "copied", config={"message.timestamp.type": kind}): count
              for kind, count in [("LogAppendTime", 3), ("CreateTime", 1), ("CreateTime", 3), ("CreateTime", 9)]}
    for topic, count in counts.items():
        send(old, topic, "old", count)
    mirror = sites.Mirror(target, "old", source.bootstrap)
    mirror.start(*counts)
    mirror.wait_copied(source, counts)
    mirror("forward")
    mirror.wait_until("the topics forward", lambda: all(
        one["state"] == "forwarding" for one in mirror.describe()["topics"]))
    # These batches wait until the topic is writable, since the source would take them for the other producer's.
    waiting = [f"waiting {number}" for number in range(4)]
    for topic, value in itertools.product(counts, waiting):
        new.produce(topic, value, partition=0, timestamp=now_ms, on_delivery=lambda error, _: errors.append(error))
    mirror.wait_until("the batches are retried", lambda: new.poll(0) is not None and requests[-1] > 40)
    assert not errors
    assert mirror.metric("forwarded_bytes_total") == 0
    mirror("stop", "--yes")
    # A topic that is paused, however briefly, refuses the waiting batches for good.
    metadata = b"".join(path.read_bytes() for path in target.directory.glob("**/__cluster_metadata-0/*.log"))
    assert b"forwarding" in metadata and b"paused" not in metadata
    for topic, count in counts.items():
        send(new, topic, "new", 4)
        values = [message.value().decode() for message in client.read_messages(target.bootstrap, topic)]
        assert not any(errors), errors
        assert values[count:] == [*waiting, "new 0", "new 1", "new 2", "new 3"]
