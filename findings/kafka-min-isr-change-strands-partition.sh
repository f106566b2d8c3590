#!/usr/bin/env bash
# Apache Kafka leaves a partition without a leader if `min.insync.replicas` is changed while its only replica is down.
#
# A broker stops cleanly, and stays an eligible leader replica of two topics. One of them gets a new minimum, which makes
# the controller forget that. When the broker is back with all records, only the other topic gets its leader.
#
# Needs Java 17 or newer, Maven and Python 3. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2027-01-04:
#   Apache Kafka 4.4.0
#   unchanged: leader 2
#   changed: no leader
set -euo pipefail

work=$(mktemp -d)
trap 'kill -9 $(jobs -p) 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
cat > pom.xml <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion><groupId>x</groupId><artifactId>x</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>4.4.0</version></dependency>
  </dependencies>
</project>
XML
mvn -q -B -Dstyle.color=never dependency:copy-dependencies -DoutputDirectory=jars >&2
java=(java -XX:TieredStopAtLevel=1 -Xmx400m -cp 'jars/*')

read -r controller first second < <(python3 -c '
import socket
print(*(each.getsockname()[1] for each in [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]))')
configure() {
    printf '%s\n' "node.id=$1" "process.roles=$2" "listeners=$3" "log.dirs=$work/data-$1" \
        controller.listener.names=CONTROLLER "controller.quorum.voters=1@127.0.0.1:$controller" \
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT > "$1.properties"
    "${java[@]}" kafka.tools.StorageTool format -t AAAAAAAAQACAAAAAAAAAAQ -c "$1.properties" &>/dev/null
}
configure 1 broker,controller "PLAINTEXT://127.0.0.1:$first,CONTROLLER://127.0.0.1:$controller"
configure 2 broker "PLAINTEXT://127.0.0.1:$second"

cat > Step.java <<'JAVA'
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.config.ConfigResource;

class Step {
    static Admin admin;

    static Node leader(String topic) throws Exception {
        return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic).partitions().get(0).leader();
    }

    static void awaitBrokers(int count) throws Exception {
        while (admin.describeCluster().nodes().get().size() != count) Thread.sleep(200);
    }

    public static void main(String[] args) throws Exception {
        admin = Admin.create(Map.<String, Object>of("bootstrap.servers", args[1]));
        List<String> topics = List.of("unchanged", "changed");
        awaitBrokers(args[0].equals("change") ? 1 : 2);
        switch (args[0]) {
            case "create" -> admin.createTopics(
                topics.stream().map(name -> new NewTopic(name, Map.of(0, List.of(2)))).toList()).all().get();
            case "change" -> admin.incrementalAlterConfigs(Map.of(
                new ConfigResource(ConfigResource.Type.TOPIC, "changed"),
                List.of(new AlterConfigOp(new ConfigEntry("min.insync.replicas", "2"), AlterConfigOp.OpType.SET)))).all().get();
            default -> {
                Thread.sleep(10_000);
                for (String topic : topics) {
                    Node leader = leader(topic);
                    System.out.println(topic + ": " + (leader == null || leader.isEmpty() ? "no leader" : "leader " + leader.id()));
                }
            }
        }
        admin.close();
    }
}
JAVA
step() { timeout 180 "${java[@]}" Step.java "$1" "127.0.0.1:$first" 2>>steps.log; }

"${java[@]}" kafka.Kafka 1.properties &>1.log &
"${java[@]}" kafka.Kafka 2.properties &>2.log &
broker=$!
step create
until [[ -d data-2/changed-0 && -d data-2/unchanged-0 ]]; do sleep 0.2; done
kill "$broker"
wait "$broker" || true
step change
"${java[@]}" kafka.Kafka 2.properties &>>2.log &
echo "Apache Kafka 4.4.0"
step look | tee seen
[[ $(cat seen) == $'unchanged: leader 2\nchanged: no leader' ]]
