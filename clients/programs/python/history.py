"""Records a history with librdkafka, kafka-python or aiokafka. Arguments and lines: see clients/faults/histories.py."""

import asyncio
import functools
import importlib
import os
import sys
import threading
import time

BOOTSTRAP, NAME, ROLES = sys.argv[1:]
PARTITIONS, RECORD_PAUSE, TRANSACTION_PAUSE = 3, 0.1, 0.5
READABLE = [f"{NAME}-idempotent", f"{NAME}-transactional"]


class Player:
    """One role. A subclass has the methods `write`, `transact` and `read`, which end only with an exception."""

    def __init__(self, role, library):
        self.role, self.library, self.topic, self.number = role, library, f"{NAME}-{role}", 0

    def run(self):
        while True:
            try:
                {"transactional": self.transact, "group": self.read}.get(self.role, self.write)()
            except Exception as error:
                self.note("error", repr(error))
            time.sleep(TRANSACTION_PAUSE)

    def note(self, *words):
        line = " ".join(map(str, [time.time_ns() // 1_000_000, self.role, *words]))
        os.write(1, line.replace("\n", " ").encode() + b"\n")

    def values(self, pause):
        while True:
            self.number += 1
            self.note("sent", self.number)
            yield b"%d" % self.number
            time.sleep(pause)

    def answered(self, number, error):
        self.note(*(("failed", number, repr(error)) if error else ("acked", number)))

    def end(self, commit, abort):
        if self.number % 4 == 0:
            abort()
            self.note("aborted", self.number)
        else:
            self.note("committing", self.number)
            commit()
            self.note("acked", self.number)


class Librdkafka(Player):
    def write(self):
        producer = self.library.Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": self.role != "default"})
        for value in self.values(RECORD_PAUSE):
            producer.produce(self.topic, value, partition=self.number % PARTITIONS,
                             on_delivery=lambda error, message: self.answered(int(message.value()), error))
            producer.poll(0)

    def retry(self, call, *arguments):
        """This library leaves it to the application to repeat a transaction's calls."""
        while True:
            try:
                return call(*arguments)
            except self.library.KafkaException as error:
                if not error.args[0].retriable():
                    raise

    def transact(self):
        group = self.library.Consumer({"group.id": self.topic}).consumer_group_metadata()
        producer = self.library.Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": self.topic})
        self.retry(producer.init_transactions)
        for value in self.values(TRANSACTION_PAUSE):
            producer.begin_transaction()
            for partition in range(PARTITIONS):
                producer.produce(self.topic, value, partition=partition)
            offsets = [self.library.TopicPartition(self.topic, 0, self.number)]
            self.retry(producer.send_offsets_to_transaction, offsets, group)
            # `flush` would keep the processor busy meanwhile.
            while len(producer):
                producer.poll(RECORD_PAUSE)
            self.end(lambda: self.retry(producer.commit_transaction), lambda: self.retry(producer.abort_transaction))

    def read(self):
        consumer = self.library.Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": self.topic,
                                          "auto.offset.reset": "earliest"})
        consumer.subscribe(READABLE)
        while True:
            for message in consumer.consume(1000, 2 * RECORD_PAUSE):
                if message.error():
                    self.note("error", message.error())
                else:
                    self.note("read", message.topic(), message.partition(), message.offset())


class KafkaPython(Player):
    def write(self):
        settings = {} if self.role == "default" else {"enable_idempotence": True}
        producer = self.library.KafkaProducer(bootstrap_servers=BOOTSTRAP.split(","), **settings)
        for value in self.values(RECORD_PAUSE):
            future = producer.send(self.topic, value, partition=self.number % PARTITIONS)
            future.add_callback(lambda number, _: self.answered(number, None), self.number)
            future.add_errback(self.answered, self.number)

    def transact(self):
        producer = self.library.KafkaProducer(bootstrap_servers=BOOTSTRAP.split(","), transactional_id=self.topic)
        try:
            producer.init_transactions()
            for value in self.values(TRANSACTION_PAUSE):
                producer.begin_transaction()
                for future in [producer.send(self.topic, value, partition=index) for index in range(PARTITIONS)]:
                    future.get()
                offset = self.library.OffsetAndMetadata(self.number, "", -1)
                producer.send_offsets_to_transaction({self.library.TopicPartition(self.topic, 0): offset}, self.topic)
                self.end(producer.commit_transaction, producer.abort_transaction)
        finally:
            producer.close(timeout=0)

    def read(self):
        consumer = self.library.KafkaConsumer(*READABLE, bootstrap_servers=BOOTSTRAP.split(","), group_id=self.topic,
                                              isolation_level="read_committed", auto_offset_reset="earliest")
        self.poll_for_ever(lambda: consumer.poll(1000))

    def poll_for_ever(self, poll):
        while True:
            try:
                for records in poll().values():
                    for record in records:
                        self.note("read", record.topic, record.partition, record.offset)
            except Exception as error:
                self.note("error", repr(error))
            time.sleep(2 * RECORD_PAUSE)


class Aiokafka(KafkaPython):
    @functools.cached_property
    def loop(self):
        loop = asyncio.new_event_loop()
        threading.Thread(target=loop.run_forever).start()
        return loop

    def wait(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result()

    async def start(self, kind, *topics, **settings):
        client = kind(*topics, bootstrap_servers=BOOTSTRAP, **settings)
        await client.start()
        return client

    def write(self):
        async def send(value, number):
            future = await producer.send(self.topic, value, partition=number % PARTITIONS)
            future.add_done_callback(lambda done: self.answered(number, done.exception()))

        producer = self.wait(self.start(self.library.AIOKafkaProducer, enable_idempotence=self.role != "default"))
        for value in self.values(RECORD_PAUSE):
            self.wait(send(value, self.number))

    def transact(self):
        async def fill(value):
            await producer.begin_transaction()
            futures = [await producer.send(self.topic, value, partition=index) for index in range(PARTITIONS)]
            await asyncio.gather(*futures)
            offsets = {self.library.TopicPartition(self.topic, 0): self.number}
            await producer.send_offsets_to_transaction(offsets, self.topic)

        producer = self.wait(self.start(self.library.AIOKafkaProducer, transactional_id=self.topic))
        try:
            for value in self.values(TRANSACTION_PAUSE):
                self.wait(fill(value))
                self.end(lambda: self.wait(producer.commit_transaction()),
                         lambda: self.wait(producer.abort_transaction()))
        finally:
            asyncio.run_coroutine_threadsafe(producer.stop(), self.loop)

    def read(self):
        consumer = self.wait(self.start(self.library.AIOKafkaConsumer, *READABLE, group_id=self.topic,
                                        isolation_level="read_committed", auto_offset_reset="earliest"))
        self.poll_for_ever(lambda: self.wait(consumer.getmany(timeout_ms=1000)))


if __name__ == "__main__":
    kind, module = {"librdkafka": (Librdkafka, "confluent_kafka"), "kafka-python": (KafkaPython, "kafka"),
                    "aiokafka": (Aiokafka, "aiokafka")}[NAME]
    threads = [threading.Thread(target=kind(role, importlib.import_module(module)).run) for role in ROLES.split(",")]
    for thread in threads:
        thread.start()
    # Once the main thread has ended, Python starts no more threads.
    threads[0].join()
