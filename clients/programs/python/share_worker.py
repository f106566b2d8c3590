"""A share consumer on librdkafka. Arguments and lines: see `clients/harness/workers.py`."""
import os
import signal
import sys
import time
import zlib

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer


def now_ms():
    return time.time_ns() // 1_000_000


def acknowledgement(message, is_away):
    fate = "release" if is_away else message.value().split()[0].decode()
    if fate == "retry":
        return "release" if message.delivery_count() == 1 else "accept"
    return fate


def poll(consumer):
    """Returns the records. An error that is not fatal, such as a lost connection, is only reported."""
    try:
        return list(consumer.poll(0.2))
    except KafkaException as error:
        if error.args[0].fatal():
            raise
        print(error, file=sys.stderr)
        return []


def main():
    bootstrap, group, topic = sys.argv[1:4]
    options = dict(argument.split("=", 1) for argument in sys.argv[4:])
    config = {"bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": "explicit",
              "max.poll.records": options.get("limit", 500), "check.crcs": True, "log_level": 3}
    if "user" in options:
        config |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512",
                   "sasl.username": options["user"], "sasl.password": "secret"}
    stopped = []
    signal.signal(signal.SIGTERM, lambda number, frame: stopped.append(True))
    with ShareConsumer(config) as consumer:
        consumer.subscribe([topic])
        began = now_ms()
        while not stopped:
            previous, began = began, max(now_ms(), began + 1)
            messages = poll(consumer)
            is_away = "needs" in options and not os.path.exists(options["needs"])
            for message in messages:
                assert message.error() is None, message.error()
                verdict = "hold" if "hold" in options else acknowledgement(message, is_away)
                print("got", message.partition(), message.offset(), message.delivery_count(), verdict,
                      zlib.crc32(message.value()), previous)
            sys.stdout.flush()
            if messages and "hold" in options:
                signal.pause()
            for message in messages:
                verdict = acknowledgement(message, is_away)
                if verdict == "accept" and "work" in options:
                    time.sleep(int(options["work"]) / 1000)
                consumer.acknowledge(message, AcknowledgeType[verdict.upper()])
            for partition, error in consumer.commit_sync().items() if messages else ():
                if error is None:
                    print("confirmed", partition.partition, now_ms(), flush=True)


main()
