"""A client of the operator at random on librdkafka: operator_load.py BOOTSTRAP [USER PASSWORD AUTHORITY].

It answers each line of its input with one line. `crates/testing/sim-operator/src/load/library.rs` describes them.
"""
import datetime
import random
import sys
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

TIMEOUT_SECONDS = 10
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
UNKNOWN_SERVER_ERROR, REQUEST_TIMED_OUT = -1, 7


class Client:
    """Has a method for each request."""

    def __init__(self, bootstrap, user=None, password=None, authority=None):
        self.common = {"bootstrap.servers": bootstrap, "socket.timeout.ms": 4000, "reconnect.backoff.max.ms": 1000,
                       "topic.metadata.refresh.interval.ms": TIMEOUT_SECONDS * 1000, "allow.auto.create.topics": False}
        if user:
            self.common |= {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "sasl.username": user,
                            "sasl.password": password, "ssl.ca.location": authority}
        self.producer = self.consumer = None
        # The offset that the consumer has reached in each partition.
        self.reached, self.results = {}, []

    def open(self, own):
        # The flush sends the records, so that they form one batch.
        self.producer = Producer(self.common | own | {
            "enable.idempotence": True, "message.timeout.ms": TIMEOUT_SECONDS * 1000, "linger.ms": 5000,
            "compression.type": random.choice(CODECS)})

    def begin(self, transactional_id):
        if self.producer is None:
            self.open({"transactional.id": transactional_id, "transaction.timeout.ms": TIMEOUT_SECONDS * 1000})
            self.producer.init_transactions(TIMEOUT_SECONDS)
        self.producer.begin_transaction()

    def send(self, topic, partition, *records):
        if self.producer is None:
            self.open({})
        reports = []
        for serial, key, value in (record.split(":") for record in records):
            self.producer.produce(topic, None if value == "-" else bytes.fromhex(value), key, int(partition),
                                  headers={"serial": serial},
                                  on_delivery=lambda error, sent, serial=serial: reports.append((serial, error, sent)))
        if self.producer.flush(2 * TIMEOUT_SECONDS):
            raise KafkaException(KafkaError(KafkaError._FATAL, "a record outlasts its timeout"))
        self.results += [f"{serial}:{sent.offset() if sent.offset() is not None else -1}"
                         for serial, error, sent in reports if error is None]
        # A record that is refused only for another one of its batch has no code of the protocol.
        if errors := [error for _, error, _ in reports if error is not None]:
            raise KafkaException(max(errors, key=KafkaError.code))

    def commit(self):
        self.producer.commit_transaction(TIMEOUT_SECONDS)

    def abort(self):
        self.producer.abort_transaction(TIMEOUT_SECONDS)

    def read(self, topic, group):
        if self.consumer is None:
            self.consumer = Consumer(self.common | {
                "group.id": group, "group.protocol": "classic", "isolation.level": "read_committed",
                "auto.offset.reset": "earliest", "enable.auto.commit": False, "enable.partition.eof": True,
                "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000})
            self.consumer.subscribe([topic], on_assign=lambda *_: self.reached.clear())
        deadline, ends = time.monotonic() + TIMEOUT_SECONDS, {}
        while not ends or any(self.reached.get(partition, -1) < end for partition, end in ends.items()):
            if time.monotonic() > deadline:
                raise KafkaException(KafkaError(KafkaError._TIMED_OUT, f"it is at {self.reached}, not at {ends}"))
            while (message := self.consumer.poll(0.1)) is not None:
                self.take(message)
            if ends.keys() != {it.partition for it in self.consumer.assignment()}:
                ends = {it.partition: self.consumer.get_watermark_offsets(it, TIMEOUT_SECONDS)[1]
                        for it in self.consumer.assignment()}
        offsets = [TopicPartition(topic, partition, self.reached[partition]) for partition in ends]
        for committed in self.consumer.commit(offsets=offsets, asynchronous=False):
            if committed.error:
                raise KafkaException(committed.error)

    def take(self, message):
        if message.error() is None:
            self.reached[message.partition()] = message.offset() + 1
            if serial := dict(message.headers() or []).get("serial"):
                value = "-" if message.value() is None else message.value().hex()
                self.results.append(f"{serial.decode()}:{message.offset()}:{message.key().decode()}:{value}")
        elif message.error().code() == KafkaError._PARTITION_EOF:
            self.reached[message.partition()] = message.offset()
        else:
            raise KafkaException(message.error())

    def close(self):
        producer, consumer, self.producer, self.consumer = self.producer, self.consumer, None, None
        if producer is not None:
            producer.purge()
        if consumer is not None:
            consumer.close()


def code_of(error):
    if error.code() > 0:
        return error.code()
    return UNKNOWN_SERVER_ERROR if error.fatal() or error.code() == KafkaError._FATAL else REQUEST_TIMED_OUT


def main():
    client = Client(*sys.argv[1:])
    for line in sys.stdin.buffer:
        verb, *words = line.decode().split()
        code, message = 0, ""
        try:
            getattr(client, verb)(*words)
        except KafkaException as error:
            code, message = code_of(error.args[0]), " ".join(str(error).split())
            print(datetime.datetime.now(datetime.UTC), verb, message, file=sys.stderr)
        print(code, " ".join(client.results), message, sep="\t", flush=True)
        client.results.clear()


main()
