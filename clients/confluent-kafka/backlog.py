"""A consumer with librdkafka's default settings reads a backlog of 1 GB, from Chronik and from Apache Kafka.

Its queue fills when the broker is faster than the application, and then it pauses for a second (`broker/src/pace.rs`). With
`fetch.queue.backoff.ms=1` it does not: that is the most that pacing can reach. The figures are printed and not judged.
"""
import statistics
import time

from harness.checks import Skip, equal
from harness.client import create_topic

NEEDS = ("kafka", "python")
RECORDS, RUNS = 1_000_000, 5


def run(ctx):
    if ctx.quick or ctx.kind == "remote":
        raise Skip("a measurement on brokers of its own: in full only")
    for kind in dict.fromkeys((ctx.kind, "kafka")):
        broker, topic = ctx.broker_of(kind).start(), ctx.topic("backlog")
        fill(broker.bootstrap, topic)
        for options in ({"fetch.queue.backoff.ms": 1}, {}):
            with ctx.check(f"{kind}: {RECORDS:,} records of 1 KiB, {options or 'default settings'}"):
                rates = sorted(read(broker.bootstrap, topic, options) for _ in range(RUNS))
                ctx.check.note(f"median {statistics.median(rates):,.0f} records/s ({rates[0]:,.0f} to {rates[-1]:,.0f})")
        broker.kill()


def fill(bootstrap, topic):
    from confluent_kafka import Producer

    create_topic(bootstrap, topic)
    producer, value = Producer({"bootstrap.servers": bootstrap}), bytes(1024)
    for _ in range(RECORDS // 50_000):
        for _ in range(50_000):
            producer.produce(topic, value)
        equal(producer.flush(60), 0, "records not written")


def read(bootstrap, topic, options):
    """Records per second, from the first record on."""
    from confluent_kafka import Consumer, TopicPartition

    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False, **options})
    consumer.assign([TopicPartition(topic, 0, 0)])
    message = consumer.poll(60)
    begun = time.monotonic()
    for _ in range(RECORDS - 1):
        message = consumer.poll(60)
        assert message is not None, "nothing comes any more"
    seconds = time.monotonic() - begun
    equal(message.offset(), RECORDS - 1, "last offset")
    consumer.close()
    return RECORDS / seconds
