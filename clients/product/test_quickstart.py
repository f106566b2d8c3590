"""Runs the commands of docs/use/quickstart.md in order, in a directory laid out like a Kafka release.

A block of commands that is followed by a block of text must print that text. Ports and `/tmp` are replaced, because
tests share the machine. The short form leaves out the sections on Connect and Streams.
"""

import os
import re
import signal

import pytest

from harness import install, proc
from harness.options import options

pytestmark = pytest.mark.chronik_only
PAGE = install.ROOT / "docs/use/quickstart.md"
BLOCK = re.compile(r"^```(sh|text)\n(.*?)^```$", re.M | re.S)
# These run with the jars of the release that `quickstart-pom.xml` names.
EXAMPLES = ("bin/connect-standalone.sh", "bin/kafka-run-class.sh")
# These commands run until they are interrupted, even if the page shows no output for them.
LONG_RUNNING = ("chronik start", *EXAMPLES)
# Maven Central has Kafka's jars, but not these files of its release.
FILES = {
    "bin/connect-standalone.sh":
        '#!/bin/bash\nexec "$(dirname "$0")/kafka-run-class.sh" org.apache.kafka.connect.cli.ConnectStandalone "$@"\n',
    "config/server.properties": """
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,\
SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=2
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
""",
    "config/connect-standalone.properties": """
bootstrap.servers=localhost:9092
listeners=http://localhost:8083
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
key.converter.schemas.enable=true
value.converter.schemas.enable=true
offset.storage.file.filename=/tmp/connect.offsets
offset.flush.interval.ms=10000
""",
    "config/connect-file-source.properties":
        "name=local-file-source\nconnector.class=FileStreamSource\ntasks.max=1\nfile=test.txt\ntopic=connect-test\n",
    "config/connect-file-sink.properties":
        "name=local-file-sink\nconnector.class=FileStreamSink\ntasks.max=1\nfile=test.sink.txt\ntopics=connect-test\n",
}


def lay_out(home, translate):
    kafka = install.kafka_home()
    for folder in ("bin", "config", "libs", "tmp", "tools"):
        (home / folder).mkdir()
    for source in (*kafka.glob("bin/*"), *kafka.glob("config/*"), *kafka.glob("libs/*.jar")):
        (home / source.relative_to(kafka)).symlink_to(source)
    for name in ("connect-file", "kafka-streams-examples") if options.long else ():
        [jar] = install.jars("quickstart").glob(f"{name}-*.jar")
        (home / f"libs/{name}-{install.KAFKA_VERSION}.jar").symlink_to(jar)
    for name, text in FILES.items():
        (home / name).write_text(translate(text))
        (home / name).chmod(0o755)
    (home / "tools/chronik").symlink_to(install.chronik_binary())


def has_lines(output, expected):
    """Whether the expected lines start lines of the output, in this order. Ids and whitespace do not count."""
    found, wanted = ((re.sub(r"(?<=TopicId: )\S+", "ID", " ".join(line.split())) for line in text.splitlines())
                     for text in (output, expected))
    return all(any(line.startswith(start) for line in found) for start in wanted)


def test_commands_print_what_the_page_shows_and_end_on_ctrl_c(servers):
    home, programs, services = servers.directory, [], []
    replacements = {f":{usual}": f":{port}" for usual, port in zip((9092, 9093, 8083), proc.free_ports(3))}
    replacements["/tmp/"] = f"{home}/tmp/"

    def translate(text):
        return re.sub("|".join(replacements), lambda found: replacements[found[0]], text)

    def prints(program, expected):
        for service in services:
            service.assert_alive()
        return has_lines(program.output(), expected)

    lay_out(home, translate)
    env = {"PATH": f"{home}/tools:{os.environ['PATH']}", "KAFKA_OPTS": f"-Djava.io.tmpdir={home}/tmp",
           "KAFKA_JVM_PERFORMANCE_OPTS": " ".join(install.LIGHT_JVM)}
    blocks = [block for section in PAGE.read_text().split("\n## ")[1:] for block in BLOCK.findall(section)
              if options.long or not re.match(r".*Kafka (Connect|Streams)", section)]
    assert blocks
    for (language, text), (next_language, expected) in zip(blocks, [*blocks[1:], ("", "")]):
        if language != "sh":
            continue
        # A test run that was started in the background ignores SIGINT, and its children would inherit that.
        shell = ["env", "--default-signal=INT", "bash", "-ec", translate(text)]
        own = {"CLASSPATH": f"{install.jars('quickstart')}/*"} if text.startswith(EXAMPLES) else {}
        programs.append(program := servers.program(f"block-{len(programs)}", shell, cwd=home, env=env | own))
        if next_language == "text":
            program.wait_until(f"{text} prints {expected}", lambda: prints(program, expected), timeout=300)
        elif text.startswith(LONG_RUNNING):
            services.append(program)
        else:
            program.finish()
    for program in reversed(programs):
        if program.alive:
            os.killpg(program.process.pid, signal.SIGINT)
            # A JVM reports the SIGINT in its exit code.
            assert program.process.wait(proc.DEADLINE) in (0, 130, -signal.SIGINT), program.output()
