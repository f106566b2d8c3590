"""kafka-dump-log finds no problem in what the broker wrote: segments, indexes, snapshots and the metadata log."""

import re

import pytest
from kafka import KafkaProducer

from harness.client import CODECS, create_topic
from harness.options import sized
from harness.tools import dump_log

PROPERTIES = {"log.segment.bytes": 1 << 20, "log.index.interval.bytes": 512,
              "metadata.log.max.record.bytes.between.snapshots": 2000}
SUFFIXES = (".log", ".index", ".timeindex", ".snapshot", ".txnindex")


def write(broker, topic, count):
    """Sends `count` records with each codec, and returns the total."""
    for codec in CODECS:
        producer = KafkaProducer(bootstrap_servers=broker.bootstrap, enable_idempotence=True, linger_ms=1,
                                 batch_size=8192, compression_type=None if codec == "none" else codec)
        for i in range(count):
            producer.send(topic, b"%d " % i + b"x" * 300, key=b"k%d" % i, partition=i % 2, headers=[("h", b"1")])
        producer.flush(120)
        producer.close()
    return count * len(CODECS)


@pytest.fixture(scope="module", params=["clean stop", "recovery after kill -9"])
def written(request, module_servers):
    """A stopped broker, its topic, and the number of records in it."""
    broker = module_servers.broker(PROPERTIES).start()
    topic = create_topic(broker.bootstrap, "dumped", 2)
    count = write(broker, topic, sized(1_000, 20_000))
    broker.stop()
    if request.param != "clean stop":
        count += write(broker.start(), topic, 500)
        broker.restart()
        count += write(broker, topic, 100)
        broker.stop()
    return broker, topic, count


def test_partition_files(written):
    broker, topic, count = written
    logs, offsets, times, snapshots, aborted = (list(broker.data.glob(f"{topic}-*/*{end}")) for end in SUFFIXES)
    assert len(logs) >= sized(2, 4) and offsets and times and snapshots
    out = dump_log(logs, "--deep-iteration", "--print-data-log")
    assert re.findall(r"\| offset: (\d+)", out) == [*map(str, range(count // 2))] * 2
    assert set(re.findall(r"compresscodec: (\w+)", out)) == set(CODECS)
    out = dump_log(offsets + times)
    assert re.search(r"offset: \d+ position: \d+", out) and re.search(r"timestamp: \d+ offset: \d+", out)
    dump_log(offsets + times, "--index-sanity-check")
    assert re.search(r"producerId: \d+ producerEpoch: \d+", dump_log(snapshots + aborted))
    for index in range(2):
        others = [path.name for path in (broker.data / f"{topic}-{index}").iterdir() if path.suffix not in SUFFIXES]
        assert sorted(others) == ["leader-epoch-checkpoint", "partition.metadata"]


def test_metadata_log(written):
    folder = written[0].data / "__cluster_metadata-0"
    out = dump_log(folder.glob("*.log"), "--cluster-metadata-decoder")
    if indexes := list(folder.glob("*index")):
        dump_log(indexes)
    if snapshots := list(folder.glob("*.checkpoint")):
        out = dump_log(snapshots, "--cluster-metadata-decoder")
        assert "SnapshotHeader" in out and "SnapshotFooter" in out
    else:
        assert all(name in out for name in ("TOPIC_RECORD", "PARTITION_RECORD", "REGISTER_BROKER_RECORD",
                                            "LeaderChange"))
