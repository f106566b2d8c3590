"""Tiered storage with real stores: SeaweedFS for S3, and Azurite. It also measures cold reads and a broker's repair."""

import os
import re
import shutil
import statistics
import time

import pytest

from harness import client, install, load, proc, rdkafka, stores
from harness.brokers import REPLICATED
from harness.options import shortened
from harness.tools import chronik
from tables.tabling import APPEND, Catalog, Reader
from tiered import tiering

pytestmark = [pytest.mark.chronik_only, pytest.mark.long, pytest.mark.search]
MB = 1_000_000
RECORD_BYTES = 10_000


def fill(bootstrap, topic, megabytes):
    out = rdkafka.performance(bootstrap, topic, "-P", "-s", RECORD_BYTES, "-c", megabytes * MB // RECORD_BYTES,
                              config={"queue.buffering.max.kbytes": 100_000})
    assert " 0 failed" in out, out[-1000:]


@pytest.mark.parametrize("kind", [stores.SeaweedFs, stores.Azurite])
def test_records_are_uploaded_read_and_deleted(servers, kind):
    store = kind(servers)
    broker = servers.broker(store.properties() | tiering.BROKER | tiering.HURRIED | {
        "rsm.config.key.prefix": "a/b-", "rsm.config.compression.enabled": "true"}).start()
    topic = client.create_topic(broker.bootstrap, "tiered", config=tiering.TOPIC | {"segment.ms": 60_000,
                                                                                    "local.retention.ms": 3000})
    # Random bytes stay large enough for an upload in several parts.
    values = [os.urandom(RECORD_BYTES) for _ in range(6000)]
    client.produce(broker.bootstrap, topic, ({"value": value} for value in values))
    tiering.wait_offloaded(broker.bootstrap, topic)
    assert [message.value() for message in client.read_messages(broker.bootstrap, topic)] == values
    print(tiering.tier(broker, "verify"), *store.keys(), sep="\n")
    chronik("topic", "delete", topic, "--bootstrap-server", broker.bootstrap)
    proc.wait_until("the objects are deleted", lambda: not tiering.segment_keys(store.keys()), every=0.5)


def test_the_stores_kms_encrypts_every_object(servers):
    def check_objects():
        keys = [key for key in store.keys() if not key.startswith(".uploads/")]
        assert {"log", "parquet", "avro", "json"} <= {key.rpartition(".")[2] for key in keys}
        for key in keys:
            attributes, stored = store.stored(key)
            assert any("sse-kms" in name for name in attributes), f"{key}: {attributes}"
            assert b"confidential" not in stored and not stored.startswith((b"PAR1", b"Obj\1")), key
        print(*keys, sep="\n")

    store = stores.SeaweedFs(servers)
    broker = servers.broker(store.properties() | tiering.BROKER | tiering.HURRIED | {
        "rsm.config.storage.s3.multipart.upload.part.size": 5 << 20}).with_registry()
    broker.prefix = ["env", "AWS_SERVER_SIDE_ENCRYPTION=aws:kms", "AWS_SSE_KMS_KEY_ID=chronik"]
    topic = client.create_topic(broker.start().bootstrap, "confidential", config=tiering.TOPIC | APPEND | {
        "segment.ms": 60_000, "local.retention.ms": 3000})
    # Enough for an upload in several parts.
    values = [b"confidential" + os.urandom(RECORD_BYTES) for _ in range(1200)]
    client.produce(broker.bootstrap, topic, ({"value": value} for value in values))
    tiering.wait_offloaded(broker.bootstrap, topic)
    assert [message.value() for message in client.read_messages(broker.bootstrap, topic)] == values
    (catalog := Catalog.of(broker)).wait_current(broker.bootstrap, topic)
    assert Reader(servers, "PyIceberg")(catalog, "sum", topic, "_kafka_offset") == sum(range(len(values)))
    # An object may be replaced while it is looked at.
    proc.eventually(check_objects, retry_on=OSError)


@pytest.mark.benchmark
def test_cold_reads_from_a_distant_store(servers):
    def read(megabytes):
        """Returns the consumer's rate in MB/s, from its start to its end."""
        began, count = time.monotonic(), megabytes * MB // RECORD_BYTES
        out = rdkafka.performance(broker.bootstrap, topic, "-C", "-o", "beginning", "-c", count)
        assert int(re.findall(r"(\d+) messages \(\d+ bytes\) consumed", out)[-1]) >= count
        return megabytes / (time.monotonic() - began)

    def start_producers(count):
        return [servers.program(client.unique("paced"), [install.paced(), bootstrap, name, 100, 500, count, "all"])
                for bootstrap, name in hot.items()]

    def p99(producer):
        return statistics.quantiles(map(int, producer.finish().split()), n=100)[-1] / 1000

    proxy, megabytes = stores.Proxy(servers, (store := stores.SeaweedFs(servers)).port), 1000
    broker = servers.broker(store.properties(proxy.port) | tiering.BROKER | {"chronik.tier.merge.bytes": 0}).start()
    topic = client.create_topic(broker.bootstrap, "cold", config=tiering.TOPIC | {
        "segment.ms": 600_000, "segment.bytes": 256 << 20, "local.retention.ms": 5000})
    # The floor: the reader, the proxy and the store also take processors from a broker that serves none of them.
    hot = {it.bootstrap: client.create_topic(it.bootstrap, "hot") for it in (broker, servers.broker().start())}
    fill(broker.bootstrap, topic, megabytes)
    tiering.wait_offloaded(broker.bootstrap, topic)
    os.sync()

    proxy.first_byte, proxy.rate, proxy.gets, proxy.downloaded = 0.03, 80 * MB, 0, 0
    rate = read(megabytes)
    amplification, gets = proxy.downloaded / (megabytes * MB), proxy.gets * 100 / megabytes
    print(f"\n{rate:.0f} MB/s ({rate / 80:.2f} connections), {amplification:.3f} bytes downloaded for each served, "
          f"{gets:.1f} GETs for 100 MB, {proc.memory_kib(broker.pid, 'VmHWM') >> 10} MiB at the peak")
    for _ in range(5):
        count = int(500 * megabytes / rate)
        alone = [p99(producer) for producer in start_producers(count)]
        producers = start_producers(count)
        read(megabytes)
        beside = [p99(producer) for producer in producers]
        print(f"a producer's p99: {alone[0]:.1f} ms alone, {beside[0]:.1f} ms beside the reader; "
              f"at another broker on this machine {alone[1]:.1f} and {beside[1]:.1f} ms")
    proxy.first_byte = 2.0
    print(f"with 2 s to the first byte: {read(300):.1f} MB/s")
    assert amplification <= 1.1 and gets <= 15 and rate >= 160


@pytest.mark.benchmark
def test_an_empty_broker_copies_only_the_tail(servers):
    """CHRONIK_TIER_MB is the size of the partition."""
    def replace(config):
        """Returns how long an empty broker 2 takes to be in sync, and the bytes that it then has."""
        topic = client.create_topic(cluster.bootstrap, "big", assignment=[[1, 2]],
                                    config=config | {"segment.bytes": 256 << 20})
        fill(cluster.bootstrap, topic, megabytes)
        if config:
            base = int(max((cluster.nodes[1].data / f"{topic}-0").glob("*.log")).stem)
            proc.wait_until("the closed segments are uploaded", timeout=900, every=0.5, condition=lambda: (
                tiering.offset(cluster.bootstrap, topic, tiering.LATEST_TIERED) + 1 >= base))
        cluster.nodes[2].stop()
        shutil.rmtree(cluster.nodes[2].data)
        os.sync()
        began = time.monotonic()
        cluster.nodes[2].start()
        client.wait_in_sync(cluster)
        seconds = time.monotonic() - began
        copied = sum(path.stat().st_size for path in (cluster.nodes[2].data / f"{topic}-0").glob("*.log"))
        print(f"\n{'with' if config else 'without'} tiering: in sync in {seconds:.1f} s, {copied / MB:.0f} MB copied")
        if config:
            chronik("topic", "delete", topic, "--bootstrap-server", cluster.bootstrap)
        return seconds, copied

    megabytes = int(os.environ.get("CHRONIK_TIER_MB", 5000))
    properties = REPLICATED | tiering.BROKER | stores.SeaweedFs(servers).properties() | {
        "min.insync.replicas": 1, "rlmm.config.remote.log.metadata.topic.replication.factor": 2,
        "rlmm.config.remote.log.metadata.topic.min.isr": 1}
    cluster = servers.cluster(properties, controllers=(1,), brokers=(1, 2)).start()
    # The leader keeps everything on disk too, so the new replica could copy it all.
    (tiered, tail), (plain, _) = replace({"remote.storage.enable": "true"}), replace({})
    print(f"{plain / tiered:.1f} times as fast")
    assert tail <= 256 << 20 and plain >= 5 * tiered


def test_nothing_is_lost_or_left_behind_when_the_store_is_down_and_leaders_die(servers, rng):
    """CHRONIK_OUTAGE_SECONDS is how long the store is down."""
    proxy = stores.Proxy(servers, (store := stores.SeaweedFs(servers)).port)
    cluster = servers.cluster(REPLICATED | tiering.BROKER | tiering.HURRIED | store.properties(proxy.port))
    for node in cluster.nodes.values():
        node.expected_errors += ["tier"]
    topic = client.create_topic(cluster.start().bootstrap, "orders", load.PARTITIONS, 3, tiering.TOPIC)
    writer = load.Writer(servers, cluster.bootstrap, load.partitions(topic), rate=500)
    load.wait_for_progress([writer])
    tiering.wait_offloaded(cluster.bootstrap, topic, load.PARTITIONS)

    proxy.is_down, _ = True, writer.take_longest_gap()
    time.sleep(float(os.environ.get("CHRONIK_OUTAGE_SECONDS", shortened(300, 60))))
    print(f"\nthe writer's longest pause while the store was down: {writer.take_longest_gap():.2f} s")
    print(chronik("doctor", "--bootstrap-server", cluster.bootstrap, expect=None))
    # With slow requests, every kill interrupts uploads.
    proxy.is_down, proxy.first_byte = False, 0.3
    for _ in range(6):
        cluster.crash_one(rng)
        client.wait_in_sync(cluster)
    proxy.first_byte = 0.0
    writer.stop()
    tiering.wait_offloaded(cluster.bootstrap, topic, load.PARTITIONS)
    load.verify(cluster.bootstrap, topic, [writer])
    print(proc.eventually(lambda: tiering.tier(cluster.nodes[1], "verify")))
    chronik("topic", "delete", topic, "--bootstrap-server", cluster.bootstrap)
    proc.wait_until("the store is empty", lambda: not tiering.segment_keys(store.keys()), every=1)
