#!/bin/bash -e
# Runs Kafka as the documentation of the image of $STYLE describes it, since the real images cannot be pulled.
prefix=KAFKA_ id=${CLUSTER_ID:-5L6g3nShT-eMCtK--X86sw}
case $STYLE in
    confluent) echo log.dirs=/var/lib/kafka/data ;;
    bitnami)
        prefix=KAFKA_CFG_ id=${KAFKA_KRAFT_CLUSTER_ID:-c29tZS1yYW5kb20taWQtMQ}
        printf '%s\n' log.dirs=/bitnami/kafka/data offsets.topic.replication.factor=1 ;;
esac > /tmp/server.properties
for name in $(compgen -e "$prefix"); do
    key=${name#"$prefix"} && key=${key,,}
    echo "${key//_/.}=${!name}"
done >> /tmp/server.properties
java=(java -Xmx400m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC
    -XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote -cp '/libs/*')
dir=$(sed -n 's/^log.dirs=//p' /tmp/server.properties | tail -1)
[ -e "${dir:-/tmp/kafka-logs}/meta.properties" ] ||
    "${java[@]}" kafka.tools.StorageTool format --cluster-id "$id" --config /tmp/server.properties
exec "${java[@]}" kafka.Kafka /tmp/server.properties
