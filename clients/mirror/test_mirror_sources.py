"""Every kind of source is mirrored under load, while a leader is killed on each side, and is then cut over.

The long form checks each source's row in docs/reference/mirror-sources.md, and writes it with UPDATE_EXPECT=1. The
short form has one Chronik node on each side, and kills nothing.
"""

import dataclasses
import os
import re
import struct

import pytest

from harness import client, compacted, install, load, proc, registry, transactions
from harness.load import PARTITIONS
from harness.options import options, sized
from harness.readers import LibrdkafkaReader
from mirror import sites

pytestmark = pytest.mark.chronik_only
PAGE = install.ROOT / "docs/reference/mirror-sources.md"
RATE = sized(100, 500)
SCHEMAS = {7: registry.ORDER, 100_042: '"string"'}


@dataclasses.dataclass
class Source:
    title: str
    release: str | None
    nodes: int
    has_login: bool = False

    def start(self, servers):
        """Returns the running cluster, and the arguments with which a mirror reaches it."""
        more = sites.WITH_LOGINS if self.has_login else {}
        cluster = (sites.kafka_site(servers, self.release, self.nodes, **more) if self.release
                   else sites.site(servers, self.nodes, **more)).start()
        if not self.has_login:
            return cluster, [cluster.bootstrap]
        login = servers.directory / "source.properties"
        return cluster, [sites.admit_mirror(cluster, login), "--source-config", login]


SOURCES = [
    *(pytest.param(Source(f"Kafka {release} with ZooKeeper", release, 2), id=release[:3], marks=pytest.mark.long)
      for release in ("1.1.1", "2.8.2", "3.9.1")),
    pytest.param(Source(f"Kafka {install.KAFKA_VERSION}", install.KAFKA_VERSION, 3, has_login=True),
                 id=install.KAFKA_VERSION[:3], marks=pytest.mark.long),
    pytest.param(Source("Chronik", None, sized(1, 3), has_login=True), id="chronik"),
]


class Load:
    """Topics at the source, and their clients: a plain topic with a group, transactions, and a compacted topic."""

    def __init__(self, servers, rng, source):
        def create(name, partitions, config=None):
            return sites.create_topic(source, name, partitions, config)

        def keyed_record():
            # Some keys are written once, so that compaction leaves gaps between their records.
            key = rng.randbytes(8) if rng.random() < 0.02 else b"%d" % rng.randrange(10)
            return {"key": key, "value": None if rng.random() < 0.05 else rng.randbytes(50),
                    "headers": compacted.HEADERS}

        bootstrap, self.last_values = source.bootstrap, compacted.LastValues()
        self.orders, self.transfers = create("orders", PARTITIONS), create("transfers", transactions.PARTITIONS)
        self.table = create("table", 1, compacted.CONFIG | {"segment.ms": 1000})
        self.topics = [self.orders, self.transfers, self.table, create("_schemas", 1, {"cleanup.policy": "compact"})]
        client.produce(bootstrap, "_schemas", [registry.version_record(f"subject-{id_}", 1, id_, schema)
                                               for id_, schema in SCHEMAS.items()])
        self.writers = [load.Writer(servers, bootstrap, load.partitions(self.orders), number, rate=RATE,
                                    config=load.SHORT_BACKOFFS | {"compression.codec": codec})
                        for number, codec in enumerate(["none", "lz4"])]
        self.transactional = transactions.Producer(servers, bootstrap, self.transfers, open_ms=100)
        self.reader = LibrdkafkaReader(servers, bootstrap, self.orders, "classic")
        self.producers = [*self.writers, self.transactional, load.Writer(
            servers, bootstrap, [(self.table, 0)], 2, rate=RATE / 5, record=keyed_record,
            on_ack=self.last_values.acknowledge)]
        load.wait_for_progress([*self.producers, self.reader])
        proc.wait_until("the source has compacted", lambda: has_gaps(sites.batches(source, self.table, 0)), every=0.2)


def is_whole(span, batch):
    """Whether compaction has left a batch as it was written. It marks one with a tombstone in its attributes."""
    return struct.unpack_from(">i", batch, 57)[0] == span[1] - span[0] and not batch[22] & 0x40


def has_gaps(batches):
    return any(before[1] < after[0] for before, after in zip(batches, list(batches)[1:]))


def kill_leader(cluster, running, while_down):
    """Kills the leader of a partition, and starts it again when others lead in its place."""
    id_ = sites.leaders(cluster, running.orders)[0]
    cluster.nodes[id_].kill()
    proc.wait_until("other brokers lead", every=0.2, condition=lambda: all(
        leader not in (id_, -1) for topic in running.topics for leader in sites.leaders(cluster, topic).values()))
    load.wait_for_progress(running.producers)
    while_down()
    cluster.nodes[id_].start()
    proc.wait_until("all replicas are in sync", every=0.2, condition=lambda: all(
        len(one["isr_nodes"]) == len(one["replica_nodes"])
        for topic in running.topics for one in sites.describe(cluster, topic).values()))


def compare(source, target, running):
    print(f"{sites.assert_same_batches(source, target, [running.orders, running.transfers, '_schemas']):,} bytes equal")
    assert {one.outcome for one in running.transactional.history.values()} >= {"committed", "aborted"}
    transactions.verify(target.bootstrap, running.transfers, [running.transactional])
    # Each side compacts by itself.
    theirs, own = (sites.batches(cluster, running.table, 0) for cluster in (source, target))
    whole = [span for span in theirs.keys() & own.keys() if is_whole(span, theirs[span]) and is_whole(span, own[span])]
    assert has_gaps(own) and whole and all(theirs[span] == own[span] for span in whole)
    running.last_values.verify(target.bootstrap, running.table)
    for id_, schema in SCHEMAS.items():
        served = proc.eventually(lambda: registry.Registry(target.nodes[1].registry).ask("GET", f"/schemas/ids/{id_}"))
        assert served["schema"].replace(" ", "") == schema.replace(" ", "")


@pytest.mark.parametrize("kind", SOURCES)
def test_mirrored_and_cut_over(servers, rng, kind):
    def wait_copied():
        mirror.wait_copied(source, running.topics)

    source, arguments = kind.start(servers)
    target = sites.site(servers, sized(1, 3))
    for node in target.nodes.values():
        node.with_registry()
    target.start()
    running = Load(servers, rng, source)
    mirror = sites.Mirror(target, "old", *arguments)
    mirror.start(*running.topics)
    wait_copied()
    if options.long:
        kill_leader(source, running, wait_copied)
        kill_leader(target, running, wait_copied)
    # The group stops short of the end.
    running.reader.stop()
    load.wait_for_progress(running.producers)
    for producer in running.producers:
        producer.stop()
    client.wait_stable(source.bootstrap, running.transfers)
    wait_copied()
    compare(source, target, running)
    print(mirror("verify", "--topic", "*", "--batches", "--exclude", "acl:*"))

    reader = LibrdkafkaReader(servers, target.bootstrap, running.orders, "classic", after=running.reader)
    mirror("forward")
    moved = load.Writer(servers, target.bootstrap, load.partitions(running.orders), 3, rate=RATE)
    load.wait_for_progress([moved])
    forwarded = moved.acked
    assert sum(sites.ends(source, running.orders)) >= forwarded + sum(writer.acked for writer in running.writers)
    mirror("cutover", "--yes", "--exclude", "acl:User:mirror", *["--exclude", "acl:*"] * (kind.release == "1.1.1"))
    load.wait_for_progress([moved])
    moved.stop()
    reader.wait_for(load.verify(target.bootstrap, running.orders, [*running.writers, moved]))
    reader.stop()
    assert reader.repeated == 0
    # Even the smallest batch is refused.
    with pytest.raises(AssertionError, match="MSG_SIZE_TOO_LARGE"):
        client.produce(source.bootstrap, running.orders, [{"value": ""}])
    assert registry.Registry(target.nodes[1].registry).register("new", '"int"') > max(SCHEMAS)

    if options.long:
        cells = [kind.title, kind.nodes, "SCRAM, ACLs" if kind.has_login else "none", "equal", "equal", "equal",
                 "same offsets", "same ids", "exact"]
        row = f"| {' | '.join(map(str, cells))} |"
        if os.environ.get("UPDATE_EXPECT"):
            page, count = re.subn(rf"(?m)^\| {re.escape(kind.title)} \|.*", row, PAGE.read_text())
            PAGE.write_text(page if count else f"{page}{row}\n")
        assert row in PAGE.read_text(), "run this with UPDATE_EXPECT=1"
