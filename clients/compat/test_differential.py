"""The same commands print the same text on the broker under test and on Apache Kafka.

Ids, ports, paths, sizes and times are replaced by placeholders first, and the sentences of errors are left out. The
commands build on each other, so a fixture runs them all, and each test compares the output of one.
"""

import difflib
import re

import pytest

from harness.options import options

# Intended differences: Chronik defaults to flush.messages=1 and to follower.fetch.last.tiered.offset.enable=true; has
# two keys and one topic of its own; sizes socket buffers by distance; and gives the size of a batch that is too
# large.
INTENDED = re.compile(r"flush\.messages|log\.flush\.interval\.messages|log\.dirs?=|chronik\.http\.listener|"
                      r"follower\.fetch\.last\.tiered|cluster\.id=|RecordTooLargeException|\b__meta\b|"
                      r"socket\.(send|receive)\.buffer\.bytes=")
TWO, BROKERS = "--entity-type topics --entity-name two", "--entity-type brokers"
KEYED = "console-producer --topic two --property parse.key=true --property key.separator=:"
# Name -> command. What follows " < " is its input. The short form runs the commands marked with "*".
SCRIPT = {
    "list, empty": "topics --list",
    "*create": "topics --create --topic one --partitions 3",
    "*create with configs":
        "topics --create --topic two --partitions 1 --config compression.type=lz4 --config retention.ms=1000000",
    "*create existing": "topics --create --topic one",
    "create with a dot": "topics --create --topic a.b",
    "create with a colliding name": "topics --create --topic a_b",
    "create with a bad name": "topics --create --topic bad*name",
    "*create with a bad config value": "topics --create --topic x --config segment.bytes=1",
    "create with min.insync.replicas=0": "topics --create --topic x --config min.insync.replicas=0",
    "create with a bad policy": "topics --create --topic x --config cleanup.policy=burn",
    "*create with 3 replicas": "topics --create --topic x --replication-factor 3",
    "create on an unknown broker": "topics --create --topic x --replica-assignment 9",
    "grow": "topics --alter --topic one --partitions 4",
    "*shrink": "topics --alter --topic one --partitions 2",
    "*describe all": "topics --describe",
    "describe one": "topics --describe --topic two",
    "describe missing": "topics --describe --topic zero",
    "at min ISR": "topics --describe --at-min-isr-partitions",
    "offsets": "get-offsets --topic one",
    "offsets of missing": "get-offsets --topic zero",
    "offsets, max timestamp": "get-offsets --topic one --time max-timestamp",
    "topic configs": f"configs --describe {TWO}",
    "*all topic configs": f"configs --describe --all {TWO}",
    "alter a topic config": f"configs --alter {TWO} --add-config retention.ms=5,max.message.bytes=777",
    "alter an unknown topic config": f"configs --alter {TWO} --add-config no=1",
    "*alter with a bad value": f"configs --alter {TWO} --add-config retention.ms=x",
    "delete a topic config": f"configs --alter {TWO} --delete-config retention.ms",
    "delete an unset config": f"configs --alter {TWO} --delete-config segment.ms",
    "topic configs again": f"configs --describe {TWO}",
    "cluster default": f"configs --alter {BROKERS} --entity-default --add-config log.retention.ms=77777777",
    "broker value": f"configs --alter {BROKERS} --entity-name 1 --add-config log.retention.ms=88888888",
    "a topic inherits both": "configs --describe --all --entity-type topics --entity-name one",
    "*read-only broker config": f"configs --alter {BROKERS} --entity-name 1 --add-config node.id=3",
    "dynamic broker configs": f"configs --describe {BROKERS} --entity-name 1",
    "cluster defaults": f"configs --describe {BROKERS} --entity-default",
    "*all broker configs": f"configs --describe --all {BROKERS} --entity-name 1",
    "configs of an unknown broker": f"configs --describe {BROKERS} --entity-name 5 --all",
    "*produce": "console-producer --topic one < a\nb\nc\n",
    "produce too large": f"{KEYED} < k:{'x' * 900}\n",
    "produce without a key": "console-producer --topic two < no key\n",
    "produce with a key": f"{KEYED} < k:v\n",
    "consume": "console-consumer --topic two --partition 0 --from-beginning --max-messages 2 --timeout-ms 20000 "
               "--property print.key=true --property print.offset=true",
    "offsets after producing": "get-offsets --topic two",
    "*log dirs": "log-dirs --describe --topic-list one,two",
    "delete": "topics --delete --topic one",
    "*delete missing": "topics --delete --topic zero",
    "list": "topics --list",
}


def run_script(broker):
    found = {}
    for name, line in SCRIPT.items():
        if options.long or name.startswith("*"):
            command, _, stdin = line.partition(" < ")
            out = broker.tools(*command.split(), expect=None, **({"stdin": stdin} if stdin else {}))
            found[name] = normalize(out, broker)
            if created := re.search(r"Created topic (\S+)\.", out):
                broker.tools.shows(f"get-offsets --topic {created[1]}", ":0:0", without="Skip")
            elif name == "broker value":
                # Kafka applies the value to its topics a moment after it has answered.
                broker.tools.shows(SCRIPT["a topic inherits both"], " retention.ms=88888888")
    broker.stop()
    return found


def normalize(text, broker):
    for pattern, replacement in [
        (re.escape(str(broker.directory)), "FOLDER"), (rf":{broker.port}\b", ":PORT"),
        (rf":{broker.ports['CONTROLLER']}\b", ":CONTROLLER_PORT"), (r"TopicId: [\w-]{22}", "TopicId: ID"),
        (r"\[\d{4}-\d\d-\d\d [\d:,]+\] ", ""), (r"(?m)^\s+at .*\n", ""),
        (r'"(size|totalBytes|usableBytes)":\d+', r"\1"),
        # Errors have the same class, but each broker explains them in its own words.
        (r"(errors\.\w+Exception): .*", r"\1"), (r"(?m)^(Error while executing topic command) : .*", r"\1"),
        # Partitions and configs come in no particular order.
        (r'(?<="partitions":\[\{).*?(?=\}\])', lambda found: ",".join(sorted(found[0].split("},{")))),
        (r"(?<=Configs: )\S+", lambda found: ",".join(sorted(re.split(r",(?=[a-z.]+=)", found[0])))),
    ]:
        text = re.sub(pattern, replacement, text)
    return [line.rstrip() for line in text.splitlines() if line.strip() and not INTENDED.search(line)]


@pytest.fixture(scope="module")
def outputs(module_servers):
    return [run_script(module_servers.broker(kind=kind).start()) for kind in ("kafka", options.kind)]


@pytest.mark.parametrize("name", [
    pytest.param(name, id=name.lstrip("*"), marks=[] if name[0] == "*" else pytest.mark.long) for name in SCRIPT])
@pytest.mark.with_kafka
def test_same_output(outputs, name):
    difference = list(difflib.unified_diff(*(output[name] for output in outputs), "kafka", options.kind, n=0))
    assert not difference, "\n".join(difference[:60])
