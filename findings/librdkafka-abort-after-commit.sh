#!/usr/bin/env bash
# librdkafka loses its producer for good when it aborts a transaction soon after it has committed another, on Apache Kafka.
#
# Kafka answers a commit when it is decided, and tells the partitions afterwards. Until they know, a partition that is added to the next transaction
# is refused with CONCURRENT_TRANSACTIONS, to be tried again. An application that aborts just then has librdkafka send EndTxn for a
# transaction that the coordinator has never heard of: INVALID_TXN_STATE, which is fatal to the producer. Both keep to the protocol. A
# broker can spare its users that by answering when the transaction before is over; an application by waiting for a delivery before it aborts.
#
# Needs Python 3 with pip, Java 17 or newer, Maven. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Output:
#   Apache Kafka 4.3.1, confluent-kafka 2.16.1
#   of 40 aborts: 29 INVALID_TXN_STATE, fatal; 11 aborted
set -euo pipefail

KAFKA=4.3.1
CLIENT=2.16.1
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"

python3 -m pip install --quiet --disable-pip-version-check --target packages "confluent-kafka==$CLIENT"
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
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
PROPERTIES
java -cp 'jars/*' kafka.tools.StorageTool format --standalone -t AAAAAAAAQACAAAAAAAAAAQ -c server.properties > format.log 2>&1
java -Xmx1g -cp 'jars/*' kafka.Kafka server.properties > broker.log 2>&1 &

seen=$(PYTHONPATH=packages python3 - "127.0.0.1:$port" 2> client.log <<'PY'
import sys
from collections import Counter

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

servers, partitions, times = sys.argv[1], 100, 40
admin = AdminClient({"bootstrap.servers": servers, "log_level": 0})
admin.create_topics([NewTopic("numbers", partitions, 1)], request_timeout=60)["numbers"].result()
outcomes = Counter()
for number in range(times):
    producer = Producer({"bootstrap.servers": servers, "transactional.id": f"producer-{number}", "linger.ms": 0, "log_level": 0})
    producer.init_transactions(60)
    producer.begin_transaction()
    for partition in range(partitions):
        producer.produce("numbers", b"kept", partition=partition)
    producer.commit_transaction(60)
    producer.begin_transaction()
    producer.produce("numbers", b"thought better of", partition=0)
    producer.poll(0.003 * (number % 5))
    try:
        producer.abort_transaction(60)
        outcomes["aborted"] += 1
    except KafkaException as error:
        outcomes[f"{error.args[0].name()}, {'fatal' if error.args[0].fatal() else 'not fatal'}"] += 1
print(f"of {times} aborts:", "; ".join(f"{count} {what}" for what, count in sorted(outcomes.items())))
PY
)
echo "Apache Kafka $KAFKA, confluent-kafka $CLIENT"
echo "$seen"
grep -q 'INVALID_TXN_STATE, fatal' <<<"$seen"
