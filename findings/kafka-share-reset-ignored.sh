#!/usr/bin/env bash
# Apache Kafka accepts new offsets for a share group, reports the lag, and yet delivers nothing, if a former member is
# still connected.
#
# A consumer finishes ten records and unsubscribes, so that the group is empty. The offsets are reset to 0. A new consumer
# then gets the ten records only if the former one was closed too.
#
# Needs Java 17 or newer, Maven and Python 3. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2026-12-26:
#   Apache Kafka 4.4.0
#   former member closed: lag 10, delivered again 10
#   former member unsubscribed: lag 10, delivered again 0
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cat > pom.xml <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion><groupId>x</groupId><artifactId>x</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>4.4.0</version></dependency>
  </dependencies>
</project>
XML
mvn -q -B -Dstyle.color=never dependency:copy-dependencies -DoutputDirectory=jars

read -r port controller < <(python3 -c '
import socket
print(*(each.getsockname()[1] for each in [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]))')
cat > server.properties <<EOF
process.roles=broker,controller
node.id=1
log.dirs=$work/data
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$controller
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:$controller
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=1
group.share.heartbeat.interval.ms=500
group.share.min.heartbeat.interval.ms=500
EOF

cat > Reset.java <<'JAVA'
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

class Reset {
    static final TopicPartition JOBS = new TopicPartition("jobs", 0);
    static String address;

    public static void main(String[] args) throws Exception {
        new Thread(() -> kafka.Kafka.main(new String[] {"server.properties"})).start();
        address = args[0];
        Map<String, Object> config = Map.of("bootstrap.servers", address);
        Admin admin = Admin.create(config);
        admin.createTopics(List.of(new NewTopic("jobs", 1, (short) 1))).all().get();
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int i = 0; i < 10; i++) producer.send(new ProducerRecord<>("jobs", "job")).get();
        }
        for (String group : List.of("closed", "unsubscribed")) {
            admin.alterShareGroupOffsets(group, Map.of(JOBS, 0L)).all().get();
            var former = consumer(group);
            if (read(former) != 10) throw new AssertionError("the first delivery is incomplete");
            former.commitSync();
            former.unsubscribe();
            if (group.equals("closed")) former.close();
            Thread.sleep(2000);
            admin.alterShareGroupOffsets(group, Map.of(JOBS, 0L)).all().get();
            long lag = admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec())).all().get().get(group)
                .get(JOBS).lag().get();
            System.out.println("former member " + group + ": lag " + lag + ", delivered again " + read(consumer(group)));
        }
        Runtime.getRuntime().halt(0);
    }

    static KafkaShareConsumer<String, String> consumer(String group) {
        var consumer = new KafkaShareConsumer<>(Map.<String, Object>of("bootstrap.servers", address, "group.id", group),
            new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("jobs"));
        return consumer;
    }

    /** Returns how many of the ten records come within about 20 seconds. */
    static int read(KafkaShareConsumer<String, String> consumer) {
        int count = 0;
        for (int i = 0; i < 40 && count < 10; i++) count += consumer.poll(Duration.ofMillis(500)).count();
        return count;
    }
}
JAVA
java=(timeout 300 java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp 'jars/*')
"${java[@]}" kafka.tools.StorageTool format -t AAAAAAAAQACAAAAAAAAAAQ -c server.properties >/dev/null 2>&1
seen=$("${java[@]}" Reset.java "127.0.0.1:$port" 2>/dev/null | grep '^former member')

echo "Apache Kafka 4.4.0"
echo "$seen"
[[ $seen == $'former member closed: lag 10, delivered again 10\nformer member unsubscribed: lag 10, delivered again 0' ]]
