#!/usr/bin/env bash
# With group.protocol=consumer (KIP-848), librdkafka raises a fatal error if a consumer unsubscribes during a rebalance
# and later subscribes again, on Apache Kafka.
#
# It leaves the group, but still takes itself for a member. So it joins with a heartbeat that lacks the rebalance timeout
# and the list of partitions, which Kafka answers with INVALID_REQUEST. librdkafka's own test 0113 meets this by chance.
#
# Needs Python 3 with pip, Java 17 or newer, Maven. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Output:
#   Apache Kafka 4.4.0
#   librdkafka 2.12.1: Fatal error: Broker: Invalid request: ConsumerGroupHeartbeat fatal error: Broker: Invalid request
#   librdkafka 2.16.0: Fatal error: Broker: Invalid request: ConsumerGroupHeartbeat fatal error: Broker: Invalid request
set -euo pipefail

KAFKA=4.4.0
CLIENTS="2.12.1 2.16.1"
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
group.consumer.heartbeat.interval.ms=500
group.consumer.min.heartbeat.interval.ms=500
PROPERTIES
java -cp 'jars/*' kafka.tools.StorageTool format --standalone -t AAAAAAAAQACAAAAAAAAAAQ -c server.properties > format.log 2>&1
java -Xmx1g -cp 'jars/*' kafka.Kafka server.properties > broker.log 2>&1 &

cat > client.py <<'PY'
import sys
import time

from confluent_kafka import Consumer, libversion
from confluent_kafka.admin import AdminClient, NewTopic

version = libversion()[0]
config, topics = {"bootstrap.servers": sys.argv[1], "log_level": 0}, [f"a-{version}", f"b-{version}"]
admin = AdminClient(config)
for created in admin.create_topics([NewTopic(name, 1, 1) for name in topics], request_timeout=120).values():
    created.result()
consumer = Consumer({**config, "group.id": version, "group.protocol": "consumer"})


def subscribe(names):
    consumer.subscribe(names, on_assign=lambda *_: None, on_revoke=lambda *_: None)


def poll_until_assigned(count):
    for _ in range(600):
        if (message := consumer.poll(0.1)) is not None:
            return message.error().str()
        if len(consumer.assignment()) == count:
            return "assigned"
    return "not assigned"


subscribe(topics)
poll_until_assigned(2)
subscribe(topics[:1])
time.sleep(3)
consumer.unsubscribe()
consumer.poll(3)
subscribe(topics)
print(f"librdkafka {version}: {poll_until_assigned(2)}")
PY
echo "Apache Kafka $KAFKA"
for client in $CLIENTS; do
    python3 -m pip install --quiet --disable-pip-version-check --target "$client" "confluent-kafka==$client"
    PYTHONPATH=$client python3 client.py "127.0.0.1:$port" 2> client.log | tee seen
    grep -q 'Fatal error: Broker: Invalid request' seen
done
