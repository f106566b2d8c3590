"""Runs the commands and the workers of docs/use/queues.md unchanged, but for the broker's address.

The first line of a program names its file. A block of commands that is followed by a block of text must print that
text.
"""

import os
import re
import sys

import pytest

from harness import install, proc
from harness.asserts import assert_contains

pytestmark = pytest.mark.chronik_only
PAGE = install.ROOT / "docs/use/queues.md"
BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.M | re.S)


@pytest.mark.parametrize("language", ["Java", "Python"])
def test_worker_retries_and_gets_the_dead_letters_back(servers, language):
    def run(text, expected=""):
        assert_contains(proc.run(["bash", "-ec", text], cwd=home, env=env), expected)

    def blocks(title):
        return [text.replace("localhost:9092", broker.bootstrap) for _, text in BLOCK.findall(sections[title])]

    broker, home = servers.broker().start(), servers.directory
    sections = dict(section.split("\n", 1) for section in PAGE.read_text().split("\n## ")[1:])
    (home / "tools").mkdir()
    (home / "tools/chronik").symlink_to(install.chronik_binary())
    env = {"PATH": f"{home}/tools:{os.path.dirname(sys.executable)}:{os.environ['PATH']}",
           "CHRONIK_BOOTSTRAP_SERVER": broker.bootstrap, "KAFKA_HOME": install.kafka_home(),
           "JDK_JAVA_OPTIONS": " ".join(install.LIGHT_JVM)}
    for text in blocks("Create the queue"):
        run(text)

    source, command, printed = blocks(f"A worker in {language}")
    assert len([line for line in source.splitlines()[1:] if line]) <= 20
    (home / source.split()[1]).write_text(source)
    worker = servers.program("worker", ["bash", "-ec", command], cwd=home, env=env)
    worker.wait_for_output(printed)
    proc.eventually(lambda: run(*blocks("Watch the queue")))

    look, letters, redrive, result = blocks("Put dead letters back")
    run(look, letters)
    run(redrive, result)
    worker.wait_for_output("bad.txt: 64")
    worker.wait_for_output("late.txt: 81")
    run(redrive, "put no dead letters")
