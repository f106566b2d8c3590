"""Measures for how long a partition acknowledges nothing: a process that always has one record on its way to each partition of its topic.

The producers of the load cannot tell: with one request in flight, librdkafka lets partitions wait for each other, and in a healthy cluster
some get no acknowledgement for most of a second.
"""
import sys
import time

TOPIC = "chaos-p"
# Between two records of a partition, in seconds: the precision of the measurement.
EVERY = 0.05


def main(bootstrap, partitions, *options):
    """Prints partition, time of sending and seconds to the acknowledgement of each record."""
    from confluent_kafka import Producer

    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 0, "log_level": 0, **dict(option.split("=") for option in options)})
    sent = {}

    def on_delivery(error, message):
        assert error is None, error
        at = sent.pop(message.partition())
        print(message.partition(), at, time.monotonic() - at, flush=True)

    while True:
        for p in set(range(int(partitions))) - set(sent):
            sent[p] = time.monotonic()
            producer.produce(TOPIC, b"", partition=p, on_delivery=on_delivery)
        time.sleep(EVERY)
        producer.poll(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
