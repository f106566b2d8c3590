"""The catalog forgets deleted segments. A broker with an old snapshot of it, and Kafka, still read it correctly."""

import pytest

from harness import proc
from tiered.test_tiered_recovery import ROLLING, upload_each
from tiered.test_tiered_takeover import local_tiered_storage
from tiered.tiering import AT_ONCE, commands, create

pytestmark = [pytest.mark.long, pytest.mark.chronik_only, pytest.mark.with_kafka]
CATALOG = "__remote_log_metadata"
ALONE = {f"rlmm.config.remote.log.metadata.topic.{key}": 1
         for key in ("num.partitions", "replication.factor", "min.isr")}


def test_the_records_of_deleted_segments_go_and_kafka_takes_over(servers):
    def records_of(topic):
        folder = broker.data / f"{CATALOG}-0"
        return proc.eventually(lambda: sum(path.read_bytes().count(topic.encode()) for path in folder.glob("*.log")),
                               retry_on=OSError)

    def upload():
        lines.append(str(len(lines)))
        upload_each(broker, "archive", lines[-1:])

    def write_scratch():
        commands(broker)("produce scratch -k :", stdin="".join(f"{key}:x\n" for key in range(200)))

    broker = servers.broker(ROLLING | ALONE | local_tiered_storage(servers.directory / "store")).start()
    lines, snapshot = [], broker.data / "remote-log-metadata-0.snapshot"
    create(broker, "archive", AT_ONCE)
    upload()
    commands(broker)(f"topic alter {CATALOG} --set segment.ms=200 --set delete.retention.ms=3000 "
                     "--set min.cleanable.dirty.ratio=0")
    create(broker, "scratch --partitions 20", AT_ONCE)
    proc.wait_until("there is a snapshot", lambda: write_scratch() or snapshot.exists(), timeout=300, every=0.5)
    old = snapshot.read_bytes()
    commands(broker)("topic delete scratch --execute")
    # Only new records make the catalog's log roll, and then due for a pass.
    proc.wait_until("its records are gone", lambda: upload() or records_of("scratch") == 0)

    broker.stop()
    snapshot.write_bytes(old)
    broker.start()
    assert commands(broker)("consume archive").split() == lines
    assert "has been compacted, and is read again" in broker.output()

    # Kafka also meets the tombstones of a segment whose upload it cannot see.
    upload_each(broker, create(broker, "shortlived", AT_ONCE), ["x"])
    commands(broker)("topic alter shortlived --set remote.storage.enable=false --set remote.log.delete.on.disable=true")
    proc.wait_until("the segment is deleted", lambda: records_of("shortlived") == 4)
    proc.wait_until("only its tombstones are left", lambda: upload() or records_of("shortlived") == 2)
    commands(broker)(f"topic alter {CATALOG} --unset delete.retention.ms --unset min.cleanable.dirty.ratio "
                     "--unset segment.ms")
    commands(broker)("topic alter shortlived --set remote.storage.enable=true")
    broker.stop()
    assert records_of("scratch") == 0 and records_of("shortlived") == 2
    broker = servers.successor(broker, "kafka").start()
    upload()
    upload_each(broker, "shortlived", ["y"])
    assert commands(broker)("consume archive").split() == lines
    assert commands(broker)("consume shortlived").split() == ["y"]
