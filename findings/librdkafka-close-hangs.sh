#!/usr/bin/env bash
# Closing a consumer of librdkafka can hang for ever if it has just learnt of a rebalance and unsubscribed, on Apache Kafka.
#
# The consumer then leaves its group without waiting for the rebalance callback. A call that the callback makes just as
# the group ends is dropped without an answer. librdkafka's own test 0018 meets this by chance; here the callback
# repeats its call.
#
# Needs Python 3.14 with pip, Java 17 or newer, Maven. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Output:
#   Apache Kafka 4.4.0
#   confluent-kafka 2.16.1: close() is still in the callback after 20 s
set -euo pipefail

KAFKA=4.4.0
CLIENT=2.16.1
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"

cat > pom.xml <<XML
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion><groupId>x</groupId><artifactId>x</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>$KAFKA</version></dependency>
  </dependencies>
</project>
XML
mvn -q -B -Dstyle.color=never dependency:copy-dependencies -DoutputDirectory=jars

read -r port controller < <(python3 -c '
import socket
free = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
print(*(one.getsockname()[1] for one in free))')
cat > server.properties <<PROPERTIES
process.roles=broker,controller
node.id=1
log.dirs=$work/data
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$controller
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:$controller
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
PROPERTIES
java -cp 'jars/*' kafka.tools.StorageTool format --standalone -t AAAAAAAAQACAAAAAAAAAAQ -c server.properties > format.log 2>&1
java -Xmx1g -cp 'jars/*' kafka.Kafka server.properties > broker.log 2>&1 &

cat > client.py <<'PY'
import contextlib
import faulthandler
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer

config = {"bootstrap.servers": sys.argv[1], "log_level": 0}
producer = Producer(config)
producer.produce("topic", b"record")
producer.flush()


def revoke(consumer, _):
    end = time.monotonic() + 0.2
    with contextlib.suppress(KafkaException):
        while time.monotonic() < end:
            consumer.unassign()


for attempt in range(100):
    first, second = (Consumer({**config, "group.id": f"group-{attempt}", "auto.offset.reset": "earliest",
                               "heartbeat.interval.ms": 100}) for _ in range(2))
    first.subscribe(["topic"], on_revoke=revoke)
    while first.poll(0.1) is None:
        pass
    second.subscribe(["topic"])
    time.sleep(0.5)
    first.unsubscribe()
    # The call that hangs holds the interpreter's lock, so no thread of ours could notice.
    faulthandler.dump_traceback_later(20, exit=True)
    first.close()
    faulthandler.cancel_dump_traceback_later()
    second.close()
PY
echo "Apache Kafka $KAFKA"
python3 -m pip install --quiet --disable-pip-version-check --target client "confluent-kafka==$CLIENT"
PYTHONPATH=client python3 client.py "127.0.0.1:$port" 2> client.log || true
grep -q 'in revoke' client.log
echo "confluent-kafka $CLIENT: close() is still in the callback after 20 s"
