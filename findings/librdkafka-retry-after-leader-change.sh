#!/usr/bin/env bash
# librdkafka may repeat a refused record only after about a second, whatever retry.backoff.ms says, if the refusal arrives after
# the producer has already turned to the partition's new leader.
#
# Two records are in flight to a broker that no longer leads. The first refusal moves the partition to the new leader's thread. The second
# puts its record back into the partition's queue, where it stays until that thread wakes up for another reason. A test that measures
# a failover with a few records at a time takes this second for the broker's. The cluster here is librdkafka's own mock.
#
# Needs Python 3 with pip. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Output:
#   librdkafka 2.16.0 with retry.backoff.ms=10
#   refused after 100 ms: delivered after 111 ms
#   refused after 300 ms: delivered after 1112 ms
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
python3 -m pip install --quiet --disable-pip-version-check --target packages confluent-kafka==2.16.1

PYTHONPATH=packages python3 - <<'PY'
import ctypes
import glob
import os
import time

import confluent_kafka

PRODUCE, REFUSED_AFTER_MS = 0, (100, 300)
library = ctypes.CDLL(glob.glob("packages/confluent_kafka.libs/librdkafka*")[0])
library.rd_kafka_new.restype = library.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
owner = ctypes.c_void_p(library.rd_kafka_new(0, None, None, 0))
cluster = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(owner, 2))
library.rd_kafka_mock_topic_create(cluster, b"orders", 1, 2)
library.rd_kafka_mock_partition_set_leader(cluster, b"orders", 0, 1)

producer = confluent_kafka.Producer({"bootstrap.servers": library.rd_kafka_mock_cluster_bootstraps(cluster).decode(), "linger.ms": 0,
                                     "batch.num.messages": 1, "retry.backoff.ms": 10, "retry.backoff.max.ms": 10, "log_level": 0})
producer.produce("orders", b"before", partition=0)
producer.flush(30)

library.rd_kafka_mock_partition_set_leader(cluster, b"orders", 0, 2)
took = {}
for delay in REFUSED_AFTER_MS:
    library.rd_kafka_mock_broker_push_request_error_rtts(cluster, 1, PRODUCE, 1, 0, delay)
begun = time.monotonic()
for delay in REFUSED_AFTER_MS:
    producer.produce("orders", b"after", partition=0, on_delivery=lambda error, _, delay=delay: took.update({delay: error or time.monotonic() - begun}))
while len(took) < 2:
    producer.poll(0.01)

print("librdkafka", confluent_kafka.libversion()[0], "with retry.backoff.ms=10")
for delay in REFUSED_AFTER_MS:
    print(f"refused after {delay} ms: delivered after {took[delay] * 1000:.0f} ms", flush=True)
os._exit(0 if took[100] < 0.3 and took[300] > 0.8 else 1)
PY
