#!/usr/bin/env bash
# Kafka's hash of a topic (KIP-1101) counts a rack once for each replica in it, not once for each partition.
#
# The group coordinator stores this hash, and starts a rebalance when it changes. It is natural to hash the set of a
# partition's racks, and that gives Kafka's value as long as all replicas are in different racks. With three replicas in
# two racks, only the sorted list with the repeated rack does.
#
# Needs Java 17 or newer and Maven. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2027-01-05:
#   kafka-group-coordinator 4.4.0
#   [a, b] gives Kafka's hash: false
#   [a, a, b] gives Kafka's hash: true
set -euo pipefail

KAFKA=4.4.0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

cat > pom.xml <<POM
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>finding</groupId><artifactId>finding</artifactId><version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId><artifactId>kafka-group-coordinator</artifactId><version>$KAFKA</version>
    </dependency>
  </dependencies>
</project>
POM
mvn -q -B -Dstyle.color=never dependency:copy-dependencies -DoutputDirectory=jars

cat > Racks.java <<'JAVA'
import java.util.List;

import com.dynatrace.hash4j.hashing.Hashing;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.metadata.*;
import org.apache.kafka.coordinator.common.runtime.KRaftCoordinatorMetadataImage;
import org.apache.kafka.coordinator.group.Utils;
import org.apache.kafka.image.*;

class Racks {
    public static void main(String[] none) {
        var delta = new MetadataDelta.Builder().setImage(MetadataImage.EMPTY).build();
        var brokers = List.of(1, 2, 3);
        for (int id : brokers) delta.replay(new RegisterBrokerRecord().setBrokerId(id).setRack(id == 1 ? "b" : "a"));
        var id = new Uuid(7, 1000);
        delta.replay(new TopicRecord().setName("t").setTopicId(id));
        delta.replay(new PartitionRecord().setTopicId(id).setPartitionId(0).setReplicas(brokers).setIsr(brokers));
        var image = new KRaftCoordinatorMetadataImage(delta.apply(MetadataProvenance.EMPTY));
        for (var racks : List.of(List.of("a", "b"), List.of("a", "a", "b"))) {
            var hash = Hashing.xxh3_64().hashStream().putByte((byte) 0).putLong(7).putLong(1000).putString("t");
            hash.putInt(1).putInt(0);
            for (var rack : racks) hash.putInt(rack.length()).putString(rack);
            var isKafkas = hash.getAsLong() == Utils.computeTopicHash("t", image);
            System.out.println(racks + " gives Kafka's hash: " + isKafkas);
        }
    }
}
JAVA
seen=$(java -cp 'jars/*' Racks.java 2>/dev/null)

echo "kafka-group-coordinator $KAFKA"
echo "$seen"
[[ $seen == $'[a, b] gives Kafka\'s hash: false\n[a, a, b] gives Kafka\'s hash: true' ]]
