"""An idempotent producer, and a group that copies its records in transactions: `steady.py CONFIG_JSON FROM TO`.

It prints `progress COUNT` as records are copied. On SIGTERM it stops writing, waits for the copy, reads it, and prints
one line of JSON. An error that reaches the application ends it.
"""

import json
import signal
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer

config, source, sink = json.loads(sys.argv[1]), *sys.argv[2:]
config |= {"reconnect.backoff.max.ms": 200, "retry.backoff.max.ms": 200, "broker.address.ttl": 0, "log_level": 0,
           "socket.connection.setup.timeout.ms": 1000, "socket.timeout.ms": 5000, "request.timeout.ms": 5000}
# With its default, librdkafka 2.16 can hang in a transaction, with Kafka too.
config["metadata.recovery.strategy"] = "none"
# Numbers start here, so that those of an earlier run can be told apart.
BASE = time.time_ns()
stopping, written = threading.Event(), threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
acknowledged, last, silence = [], {}, {}


def progressed(what):
    now = time.monotonic()
    silence[what], last[what] = max(silence.get(what, 0), now - last.get(what, now)), now


def delivered(error, message):
    acknowledged.append(error or int(message.value()))
    progressed(f"produce to partition {message.partition()}")


def write():
    producer, number = Producer({**config, "enable.idempotence": True}), BASE
    partitions = len(producer.list_topics(source, timeout=120).topics[source].partitions)
    while not stopping.is_set():
        for partition in range(partitions):
            producer.produce(source, str(number := number + 1), partition=partition, on_delivery=delivered)
        time.sleep(0.02)
        producer.poll(0)
    producer.flush()
    written.set()


def retried(call, *args):
    while True:
        try:
            return call(*args)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def consumer(group, topic):
    made = Consumer({**config, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False,
                     "fetch.wait.max.ms": 100})
    made.subscribe([topic])
    return made


def values(messages):
    for message in messages:
        if message.error():
            raise KafkaException(message.error())
    return [int(message.value()) for message in messages]


(writer := threading.Thread(target=write, daemon=True)).start()
reader, copier, copied = consumer("steady", source), Producer({**config, "transactional.id": "steady"}), 0
retried(copier.init_transactions)
while writer.is_alive() or copied < len(acknowledged):
    if numbers := values(reader.consume(10_000, 0.1)):
        copier.begin_transaction()
        for number in numbers:
            copier.produce(sink, str(number))
        positions = reader.position(reader.assignment())
        retried(copier.send_offsets_to_transaction, positions, reader.consumer_group_metadata())
        retried(copier.commit_transaction)
        progressed("commit")
        print("progress", copied := copied + len(numbers), flush=True)

assert written.is_set(), "the producer has failed"
reader.close()
checker, found = consumer("steady-check", sink), []
while len(found) < copied:
    found += (number for number in values(checker.consume(10_000, 0.2)) if number > BASE)
expected = [BASE + 1 + at for at in range(len(found))]
assert sorted(found) == sorted(acknowledged) == expected, "records are lost or repeated"
checker.close()
print(json.dumps({"records": len(found), "longest silence of a partition": round(max(
    seconds for what, seconds in silence.items() if what != "commit"), 2), "of commits": round(silence["commit"], 2)}))
