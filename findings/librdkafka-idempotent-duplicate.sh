#!/usr/bin/env bash
# librdkafka's idempotent producer writes a record twice if a later request is answered with OUT_OF_ORDER_SEQUENCE_NUMBER
# while the record is being retried.
#
# The first record is appended, but its answer is lost, so it is sent again with two newer ones behind it. The first two
# requests are refused, as by a broker that is about to become the leader, and Kafka finds a gap before the third.
# librdkafka then raises its epoch and renumbers all three. Kafka can no longer recognize the first one, and the
# application sees no error. With max.in.flight=1 no gap arises. A proxy loses the answer and gives the two refusals.
#
# If the refused request is a producer's first one, Kafka finds no gap, since it accepts any sequence number from a
# producer that it does not know. librdkafka takes the second request's success for proof of the first, and reports a
# record as delivered that was never written.
#
# Needs Python 3 with pip, Java 17 and Maven. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Output:
#   librdkafka 2.16.0, Kafka 4.4.0
#   max.in.flight=5: the log has a a b c
#   max.in.flight=1: the log has a b c
#   a new producer: delivered x y, and the log has y
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
python3 -m pip install --quiet --disable-pip-version-check --target packages confluent-kafka==2.16.1
cat > pom.xml <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion><groupId>x</groupId><artifactId>x</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>4.4.0</version></dependency>
  </dependencies>
</project>
XML
mvn -q -B -Dstyle.color=never dependency:copy-dependencies -DoutputDirectory=jars

PYTHONPATH=packages python3 - <<'PY'
import contextlib
import os
import pathlib
import socket
import subprocess
import threading

import confluent_kafka

PRODUCE, NOT_LEADER = b"\0\0", b"\0\6"
proxy, *spare = (socket.create_server(("127.0.0.1", 0)) for _ in range(3))
public, broker, controller = (f"127.0.0.1:{each.getsockname()[1]}" for each in (proxy, *spare))
for each in spare:
    each.close()
pathlib.Path("server.properties").write_text(f"""process.roles=broker,controller
node.id=1
log.dirs=data
listeners=PLAINTEXT://{broker},CONTROLLER://{controller}
advertised.listeners=PLAINTEXT://{public},CONTROLLER://{controller}
controller.listener.names=CONTROLLER
controller.quorum.voters=1@{controller}
offsets.topic.replication.factor=1
""")
java = ["java", "-XX:TieredStopAtLevel=1", "-cp", "jars/*"]
quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
subprocess.run([*java, "kafka.tools.StorageTool", "format", "-t", "A" * 21 + "g", "-c", "server.properties"],
               check=True, **quiet)
kafka = subprocess.Popen([*java, "kafka.Kafka", "server.properties"], **quiet)
common = {"bootstrap.servers": public, "log_level": 0}
script, lost, queued, answer = [], threading.Event(), threading.Event(), None


def frame(stream):
    if len(size := stream.read(4)) < 4:
        raise OSError("closed")
    return size + stream.read(int.from_bytes(size, "big"))


def relay(client):
    global answer
    with contextlib.suppress(OSError), client, socket.create_connection(broker.split(":")) as server, \
            client.makefile("rb") as requests, server.makefile("rb") as responses:
        while request := frame(requests):
            step = script.pop(0) if request[4:6] == PRODUCE and script else None
            if step == "refuse":
                # The lost answer with another correlation id and error. It names its topic ("t5", "t1") or the topic's id.
                at = 10 + (16 if request[7] >= 13 else 3) + 5
                client.sendall(answer[:4] + request[8:12] + answer[8:at] + NOT_LEADER + answer[at + 2:])
                continue
            server.sendall(request)
            response = frame(responses)
            if step == "lose":
                answer = response
                lost.set()
                queued.wait()
                return
            client.sendall(response)


def serve():
    while True:
        threading.Thread(target=relay, args=[proxy.accept()[0]], daemon=True).start()


def new_producer(in_flight):
    return confluent_kafka.Producer({**common, "enable.idempotence": True, "max.in.flight": in_flight,
                                     "linger.ms": 0, "batch.num.messages": 1})


def read(topic, offset):
    consumer = confluent_kafka.Consumer({**common, "group.id": "reader", "enable.partition.eof": True})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, offset)])
    log = []
    while not (message := consumer.poll(60)).error():
        log.append(message.value().decode())
    return log


def run(in_flight):
    topic, producer = f"t{in_flight}", new_producer(in_flight)
    producer.produce(topic, b"before")
    assert producer.flush(120) == 0
    script.extend(["lose", "refuse", "refuse"])
    lost.clear()
    queued.clear()
    producer.produce(topic, b"a")
    lost.wait()
    producer.produce(topic, b"b")
    producer.produce(topic, b"c")
    queued.set()
    assert producer.flush(120) == 0
    log = read(topic, 1)
    print(f"max.in.flight={in_flight}: the log has {' '.join(log)}", flush=True)
    return log


def refuse_first():
    producer, delivered = new_producer(5), []
    script.append("refuse")
    for value in "xy":
        producer.produce("t1", value, on_delivery=lambda error, sent: error or delivered.append(sent.value().decode()))
    assert producer.flush(120) == 0
    log = read("t1", 4)
    print(f"a new producer: delivered {' '.join(delivered)}, and the log has {' '.join(log)}", flush=True)
    return delivered, log


threading.Thread(target=serve, daemon=True).start()
print(f"librdkafka {confluent_kafka.libversion()[0]}, Kafka 4.4.0")
try:
    same = (run(5), run(1), refuse_first()) == (list("aabc"), list("abc"), (["x", "y"], ["y"]))
finally:
    kafka.kill()
    kafka.wait()
os._exit(0 if same else 1)
PY
