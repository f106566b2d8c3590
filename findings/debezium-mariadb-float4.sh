#!/usr/bin/env bash
# Debezium's connector for MariaDB loses the values of a column that is added as FLOAT4.
#
# FLOAT4 is MariaDB's alias of FLOAT, and the server describes both columns alike. The connector reads the statement from the
# binary log, where the alias stands as it was written.
#
# Needs Java 17, Maven, Python and Debian's mariadb-server. Run by hand; works in a temporary folder; exits 1 if the behaviour
# has changed.
#
# Seen on 2026-12-31 with io.debezium:debezium-connector-mariadb:3.7.1.Final and MariaDB 10.11:
#   the database: 1.5 1.5
#   the event: {"id":2,"plain":1.5,"aliased":null}
set -euo pipefail

work=$(mktemp -d)
trap 'jobs -p | xargs -r kill -9; wait 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"
cat > pom.xml <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion><groupId>finding</groupId><artifactId>finding</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>io.debezium</groupId><artifactId>debezium-embedded</artifactId><version>3.7.1.Final</version></dependency>
    <dependency><groupId>io.debezium</groupId><artifactId>debezium-connector-mariadb</artifactId><version>3.7.1.Final</version></dependency>
  </dependencies>
</project>
XML
mvn --quiet --batch-mode -Dmaven.repo.local=repository -DoutputDirectory=libs org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies

await() {
    for _ in {1..120}; do grep -qsF "$1" "$2" && return; sleep 1; done
    tail -20 "$2"; exit 2
}
sql() { mariadb --no-defaults --socket=socket --user=root --batch --skip-column-names --execute="$1"; }

port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
options=(--no-defaults --datadir="$work/data" --user="$(id -un)")
mariadb-install-db "${options[@]}" --auth-root-authentication-method=normal --skip-test-db > /dev/null
mariadbd "${options[@]}" --bind-address=127.0.0.1 --port="$port" --socket="$work/socket" --log-bin=binlog --binlog-format=ROW \
    --default-time-zone=+00:00 2> server.log &
await 'ready for connections' server.log
sql 'CREATE DATABASE shop; CREATE TABLE shop.items (id INT PRIMARY KEY); INSERT INTO shop.items VALUES (1)'

cat > Finding.java <<'JAVA'
public class Finding {
    public static void main(String[] args) throws Exception {
        var settings = new java.util.Properties();
        settings.load(System.in);
        io.debezium.engine.DebeziumEngine.create(io.debezium.engine.format.Json.class).using(settings)
            .using((success, message, error) -> System.out.println(message))
            .notifying(event -> System.out.println(event.value())).build().run();
    }
}
JAVA
java -cp 'libs/*' Finding.java > events 2>&1 <<SETTINGS &
name=finding
topic.prefix=finding
connector.class=io.debezium.connector.mariadb.MariaDbConnector
database.hostname=127.0.0.1
database.port=$port
database.user=root
database.password=
database.server.id=100
database.include.list=shop
include.schema.changes=false
converter.schemas.enable=false
offset.storage.file.filename=offsets
schema.history.internal=io.debezium.relational.history.MemorySchemaHistory
SETTINGS
await '{"id":1' events
sql 'ALTER TABLE shop.items ADD plain FLOAT, ADD aliased FLOAT4; INSERT INTO shop.items VALUES (2, 1.5, 1.5)'
await '{"id":2' events
echo "the database: $(sql 'SELECT plain, aliased FROM shop.items WHERE id = 2' | xargs)"
echo "the event: $(grep -o '{"id":2[^}]*}' events)" | tee seen
grep -qF '"plain":1.5,"aliased":null' seen
