#!/usr/bin/env bash
# With Iceberg's sink for Kafka Connect, the last records of a topic that has gone idle can take over a minute to reach
# the table, although iceberg.control.commit.interval-ms is short. The delay follows the worker's
# offset.flush.interval.ms: it is seconds with 2 s, and was almost two of those intervals with the default of 60 s.
#
# The sink's interval is 3 s. Records flow until the table has its first rows; five more follow, and then none. The
# script measures how long those take to reach the table.
#
# Needs Java 17 or newer, Maven and Python 3. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2026-12-30:
#   Iceberg 1.12.0, Apache Kafka and Connect 4.3.1
#   flush interval short: 4 s
#   flush interval default: 111 s
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
{
  echo '<project><modelVersion>4.0.0</modelVersion><groupId>x</groupId><artifactId>x</artifactId><version>1</version><dependencies>'
  printf '<dependency><groupId>org.apache.%s</groupId><artifactId>%s</artifactId><version>%s</version></dependency>\n' \
    kafka connect-runtime 4.3.1 kafka kafka_2.13 4.3.1 \
    iceberg iceberg-kafka-connect 1.12.0 iceberg iceberg-parquet 1.12.0 iceberg iceberg-orc 1.12.0 \
    parquet parquet-hadoop 1.17.1 hadoop hadoop-client-api 3.4.3 hadoop hadoop-client-runtime 3.4.3
  echo '</dependencies></project>'
} > pom.xml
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
group.initial.rebalance.delay.ms=0
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
EOF
for name in short default; do
  cat > "$name.worker" <<EOF
bootstrap.servers=127.0.0.1:$port
listeners=http://127.0.0.1:0
plugin.discovery=service_load
offset.storage.file.filename=$work/$name.offsets
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
value.converter.schemas.enable=false
EOF
  cat > "$name.sink" <<EOF
name=$name
connector.class=org.apache.iceberg.connect.IcebergSinkConnector
topics=$name
iceberg.tables=db.$name
iceberg.tables.auto-create-enabled=true
iceberg.catalog.type=hadoop
iceberg.catalog.warehouse=file://$work
iceberg.control.topic=$name-control
iceberg.control.commit.interval-ms=3000
iceberg.kafka.bootstrap.servers=127.0.0.1:$port
iceberg.kafka.auto.offset.reset=earliest
EOF
done
echo offset.flush.interval.ms=2000 >> short.worker

cat > Idle.java <<'JAVA'
import java.util.*;
import org.apache.iceberg.hadoop.HadoopTables;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

class Idle {
    static final HadoopTables TABLES = new HadoopTables();

    public static void main(String[] args) throws Exception {
        new Thread(() -> kafka.Kafka.main(new String[] {"server.properties"})).start();
        Map<String, Object> config = Map.of("bootstrap.servers", args[0]);
        Admin admin = Admin.create(config);
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        for (String name : List.of("short", "default")) {
            for (String topic : List.of(name, name + "-control"))
                admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
            Process worker = new ProcessBuilder("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", "jars/*",
                "org.apache.kafka.connect.cli.ConnectStandalone", name + ".worker", name + ".sink").inheritIO().start();
            int sent = 0;
            for (int more = 5; more > 0; sent++) {
                if (rows(name) > 0) more--;
                producer.send(new ProducerRecord<>(name, "{\"n\": 1}")).get();
                Thread.sleep(100);
            }
            long began = System.nanoTime();
            while (rows(name) < sent) Thread.sleep(200);
            System.out.println("flush interval " + name + ": " + (System.nanoTime() - began) / 1_000_000_000 + " s");
            worker.destroyForcibly().waitFor();
        }
        Runtime.getRuntime().halt(0);
    }

    static int rows(String name) {
        String folder = new java.io.File("db/" + name).getAbsolutePath();
        var snapshot = TABLES.exists(folder) ? TABLES.load(folder).currentSnapshot() : null;
        return snapshot == null ? 0 : Integer.parseInt(snapshot.summary().get("total-records"));
    }
}
JAVA
java=(timeout 600 java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp 'jars/*')
"${java[@]}" kafka.tools.StorageTool format -t AAAAAAAAQACAAAAAAAAAAQ -c server.properties >/dev/null 2>&1
seen=$("${java[@]}" Idle.java "127.0.0.1:$port" 2>/dev/null | grep '^flush interval')

echo "Iceberg 1.12.0, Apache Kafka and Connect 4.3.1"
echo "$seen"
{ read -r _ _ _ short _; read -r _ _ _ default _; } <<< "$seen"
((short < 10 && default > 20))
