"""A topic with 1,000 keys and some tombstones is compacted. Consumers, kafka-dump-log and Apache Kafka check it."""

import pytest

from harness.client import CODECS, create_topic, produce
from harness.compacted import CONFIG, HEADERS, LastValues, cleaned_to
from harness.options import options, sized
from harness.proc import wait_until
from harness.tools import dump_log

PROPERTIES = {"log.cleaner.backoff.ms": 200, "log.index.interval.bytes": 1024}


class Topic:
    def __init__(self, broker):
        self.name = create_topic(broker.bootstrap, "compacted", config={**CONFIG, "file.delete.delay.ms": 100})
        self.folder, self.last = broker.data / f"{self.name}-0", LastValues()

    def write(self, broker, rng, count):
        for codec in CODECS:
            records = ({"key": b"key-%d" % rng.randrange(1000), "headers": HEADERS,
                        "value": None if rng.random() < 0.05 else rng.randbytes(70)}
                        for _ in range(count // len(CODECS)))
            produce(broker.bootstrap, self.name, records, self.last.acknowledge,
                    **{"compression.codec": codec, "batch.num.messages": 100})

    def verify(self, broker):
        """Waits until all but the active segment is compacted, and checks what a consumer gets."""
        wait_until("the log is compacted", every=0.2, condition=lambda: cleaned_to(broker, self.name) == max(
            int(path.stem) for path in self.folder.glob("*.log")))
        found, end = self.last.verify(broker.bootstrap, self.name), cleaned_to(broker, self.name)
        keys = [message.key() for message in found if message.offset() < end]
        assert len(keys) == len(set(keys))


@pytest.fixture
def broker(servers):
    return servers.broker(PROPERTIES).start()


@pytest.fixture
def topic(broker, rng):
    """A compacted topic that was written in the second leader epoch, and whose first batches are all superseded."""
    made = Topic(broker)
    broker.restart()
    for count in (2 * len(CODECS), sized(20_000, 100_000)):
        rng.seed(options.seed)
        made.write(broker, rng, count)
    made.verify(broker)
    return made


def test_record_without_a_key_is_rejected(broker):
    with pytest.raises(AssertionError, match="INVALID_RECORD"):
        produce(broker.bootstrap, Topic(broker).name, [{"value": b"no key"}], **{"enable.idempotence": False})


@pytest.mark.chronik_only
def test_first_batch_of_an_epoch_remains_without_records(topic):
    header = (topic.folder / f"{0:020}.log").read_bytes()[:61]
    assert (header[:8], header[57:]) == (bytes(8), bytes(4)), "base offset and record count"


def test_files_are_valid_and_survive_restarts(broker, topic):
    broker.stop()
    # Compaction leaves gaps between offsets.
    assert "| offset: " in dump_log(topic.folder.glob("*.log"), "--deep-iteration", "--print-data-log",
                                    allowed="is followed by")
    dump_log([*topic.folder.glob("*.index"), *topic.folder.glob("*.timeindex")], "--index-sanity-check")
    assert (broker.data / "cleaner-offset-checkpoint").read_text().startswith("0\n")
    assert [path for path in topic.folder.iterdir() if path.suffix in (".cleaned", ".swap")] == []
    topic.verify(broker.start())
    broker.restart()
    topic.verify(broker)


@pytest.mark.long
@pytest.mark.chronik_only
def test_kafka_continues_compacting_and_hands_the_directory_back(servers, broker, topic, rng):
    broker.stop()
    kafka = servers.successor(broker, "kafka").start()
    topic.last.verify(kafka.bootstrap, topic.name)
    topic.write(kafka, rng, 15_000)
    topic.verify(kafka)
    kafka.stop()
    topic.last.verify(broker.start().bootstrap, topic.name)
