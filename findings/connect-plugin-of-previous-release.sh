#!/usr/bin/env bash
# Kafka 4.3's own file connector does not work with Kafka 4.4's libraries.
#
# A Connect plugin gets `kafka-clients` from the worker, and usually survives an upgrade of the worker. But 4.4 has moved
# `AppInfoParser`, which is not a public API, to another package. This connector asks it for its version, and a worker asks
# for that version before it creates a connector. So upgrade such a plugin together with the worker.
#
# Needs Java 17 or newer, Maven. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2027-01-01:
#   connect-file 4.3.1 with 4.3.1: version 4.3.1
#   connect-file 4.3.1 with 4.4.0: lacks org/apache/kafka/common/utils/AppInfoParser
set -euo pipefail

PLUGIN=4.3.1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

fetch() { mvn -q -B dependency:copy "-Dartifact=$2" "-DoutputDirectory=$1" >&2; }

cat > Ask.java <<'JAVA'
class Ask {
    public static void main(String[] unused) {
        try {
            System.out.println("version " + new org.apache.kafka.connect.file.FileStreamSourceConnector().version());
        } catch (NoClassDefFoundError missing) {
            System.out.println("lacks " + missing.getMessage());
        }
    }
}
JAVA
fetch plugin org.apache.kafka:connect-file:$PLUGIN
fetch plugin org.slf4j:slf4j-api:1.7.36
for worker in 4.3.1 4.4.0; do
    fetch $worker org.apache.kafka:kafka-clients:$worker
    fetch $worker org.apache.kafka:connect-api:$worker
    echo "connect-file $PLUGIN with $worker: $(java -cp "$worker/*:plugin/*" Ask.java 2>/dev/null)" | tee -a seen
done
grep -q 'with 4.3.1: version 4.3.1$' seen && grep -q 'with 4.4.0: lacks .*/AppInfoParser$' seen
