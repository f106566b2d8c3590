"""Does with librdkafka what ../franz-go/tail does."""

import sys
import time

from confluent_kafka import Consumer, TopicPartition

bootstrap, topic, client_id, rack = sys.argv[1:]
consumer = Consumer({"bootstrap.servers": bootstrap, "client.id": client_id, "client.rack": rack, "group.id": "unused",
                     "enable.auto.commit": False, "isolation.level": "read_committed"})
consumer.assign([TopicPartition(topic, index, 0) for index in consumer.list_topics(topic).topics[topic].partitions])
while True:
    if not (message := consumer.poll()).error():
        print(message.partition(), message.offset(), time.time_ns() // 1000, flush=True)
