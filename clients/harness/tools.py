"""Runs Kafka's unmodified command-line tools, and Chronik's own commands.

The long form starts a JVM for every call, as users do. The short form runs the admin tools in one resident JVM
(`ToolServer.java`). Calls then follow each other within milliseconds, so a test that reads a change of metadata
must poll for it: see `Tools.shows`.
"""

import json
import re
import subprocess
import tempfile
import urllib.parse

from . import install, proc
from .asserts import assert_contains
from .options import options

# These tools read stdin, keep static state or install shutdown hooks, so they always get a JVM of their own.
OWN_JVM = re.compile("producer$|consumer$|perf-test|server-start")
# What kafka-dump-log prints about a damaged file. A gap after -1 is none (findings/kafka-dump-log-false-gap.sh).
DUMP_PROBLEMS = re.compile(r"mismatch|out of order|invalid bytes|isvalid: false|not found in the log|"
                           r"unknown file|ignoring|exception|corrupt|could not|(?<!-1) is followed by", re.I)

_server = None


def command(tool, *args):
    jvm = f"KAFKA_JVM_PERFORMANCE_OPTS={' '.join(install.jvm_options())}"
    return ["env", jvm, install.kafka_home() / f"bin/kafka-{tool}.sh", *args]


def run_tool(tool, *args, expect=0, **process):
    """Runs `kafka-TOOL.sh` and returns its stdout and stderr. The keyword arguments are those of `proc.run`."""
    if options.long and not options.gate or process or OWN_JVM.search(tool):
        return proc.run(command(tool, *args), expect=expect, **process)
    return proc.check_exit([tool, *args], *run_resident(tool, args), expect)


def run_resident(tool, args, with_stderr=True):
    """Runs a tool in the resident JVM. Returns its exit code and its output."""
    global _server
    home = install.kafka_home()
    if _server is None or _server.poll() is not None:
        java, *rest = install.java("ToolServer", heap="512m")
        _server = proc.spawn([java, f"-Dlog4j2.configurationFile={home}/config/log4j2.properties", *rest],
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    main = re.search(r'kafka-run-class.sh"? (\S+)', (home / f"bin/kafka-{tool}.sh").read_text())[1]
    reusable = b"false"
    try:
        words = (with_stderr, main, *args)
        _server.stdin.write(" ".join(urllib.parse.quote_plus(str(word)) for word in words).encode() + b"\n")
        _server.stdin.flush()
        code, length, reusable = _server.stdout.readline().split()
        return int(code), _server.stdout.read(int(length)).decode(errors="replace")
    finally:
        if reusable != b"true":
            proc.kill(_server)


class Tools:
    """`tools("topics", "--list")` runs `kafka-topics.sh --bootstrap-server ADDRESS --list`."""

    def __init__(self, bootstrap, flag="--bootstrap-server"):
        self.bootstrap, self.flag = bootstrap, flag

    def __call__(self, tool, *args, **process):
        # kafka-cluster takes its subcommand first.
        at = int(tool == "cluster")
        return run_tool(tool, *args[:at], self.flag, self.bootstrap, *args[at:], **process)

    def shows(self, arguments, *parts, without=None):
        """Repeats a read-only command until its output has all `parts` and lacks `without`. Returns the output."""
        def attempt():
            out = self(*arguments.split())
            assert_contains(out, *parts)
            assert without is None or without not in out
            return out

        return proc.eventually(attempt)

    def create_topic(self, topic, *args):
        """Creates the topic and waits until all its partitions are served."""
        out = self("topics", "--create", "--topic", topic, *args)
        self.shows(f"get-offsets --topic {topic}", f"{topic}:0:", without="Skip")
        return out

    def offsets(self, topic, time="latest"):
        """Returns partition -> offset from kafka-get-offsets, for the partitions that have one."""
        out = self("get-offsets", "--topic", topic, "--time", time)
        return {int(p): int(offset) for p, offset in re.findall(rf"^{re.escape(topic)}:(\d+):(-?\d+)$", out, re.M)}

    def with_json(self, tool, flag, content, *args, **process):
        """Runs a tool with `flag` naming a file that holds `content`."""
        with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
            json.dump({"version": 1, **content}, file)
            file.flush()
            return self(tool, flag, file.name, *args, **process)

    def reassign(self, topic, replicas, *args, **process):
        """Runs kafka-reassign-partitions with a plan for partition 0."""
        plan = {"partitions": [{"topic": topic, "partition": 0, "replicas": replicas}]}
        return self.with_json("reassign-partitions", "--reassignment-json-file", plan, *args, **process)

    def log_dirs(self, topic):
        out = self("log-dirs", "--describe", "--topic-list", topic)
        return json.loads(next(line for line in out.splitlines() if line.startswith("{")))["brokers"]


def dump_log(files, *args, allowed="^$"):
    """Runs kafka-dump-log, and fails if it reports a problem that does not match `allowed`."""
    out = run_tool("dump-log", "--files", ",".join(map(str, sorted(files))), *args)
    problems = [line for line in out.splitlines()
                if not line.startswith("|") and DUMP_PROBLEMS.search(line) and not re.search(allowed, line, re.I)]
    assert not problems, "\n".join(problems[:20])
    return out


def chronik(*args, **process):
    return proc.run([install.chronik_binary(), *args], **process)


def json_in(out):
    """Returns the JSON in a command's output, without the notes that the command prints to stderr."""
    return json.JSONDecoder().raw_decode(out, re.search(r"^[\[{]", out, re.MULTILINE).start())[0]
