#!/usr/bin/env bash
# `kafka-dump-log --deep-iteration` reports a gap in a healthy segment, unless the segment begins at offset 0.
#
# It compares the first record's offset with -1 and not with the file's base offset. Who checks a data directory with
# this tool gets a warning for each later segment. Here Kafka's own tools write the records and roll the segment.
#
# Needs Python 3, Java 17 and Maven. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Output:
#   Kafka 4.4.0
#   00000000000000000000.log: offset 0
#   00000000000000000001.log: offset 1, -1 is followed by 1
set -euo pipefail

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cat > pom.xml <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion><groupId>x</groupId><artifactId>x</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>4.4.0</version></dependency>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-tools</artifactId><version>4.4.0</version></dependency>
  </dependencies>
</project>
XML
mvn -q -B -Dstyle.color=never dependency:copy-dependencies -DoutputDirectory=jars

python3 - <<'PY'
import pathlib
import re
import socket
import subprocess

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
    broker, controller = (f"127.0.0.1:{each.getsockname()[1]}" for each in (one, other))
settings = {"process.roles": "broker,controller", "node.id": 1, "log.dirs": "data", "log.segment.bytes": 1 << 20,
            "listeners": f"PLAINTEXT://{broker},CONTROLLER://{controller}", "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{controller}"}
pathlib.Path("server.properties").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-cp", "jars/*"]


def tool(*arguments, text=""):
    done = subprocess.run([*JAVA, *arguments], input=text, text=True, check=True, capture_output=True)
    return done.stdout + done.stderr


tool("kafka.tools.StorageTool", "format", "-t", "A" * 21 + "g", "-c", "server.properties")
with subprocess.Popen([*JAVA, "kafka.Kafka", "server.properties"], stdout=subprocess.DEVNULL,
                      stderr=subprocess.DEVNULL) as kafka:
    try:
        tool("org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", broker, "--topic", "t", "--sync",
             text=("x" * 600_000 + "\n") * 2)
    finally:
        kafka.terminate()

print("Kafka 4.4.0")
seen = []
for segment in sorted(pathlib.Path("data/t-0").glob("*.log")):
    out = tool("org.apache.kafka.tools.DumpLogSegments", "--deep-iteration", "--files", segment)
    seen.append(", ".join(re.findall(r"\| offset: (\d+)", out) + re.findall(r"\S+ is followed by \d+", out)))
    print(f"{segment.name}: offset {seen[-1]}")
raise SystemExit(seen != ["0", "1, -1 is followed by 1"])
PY
