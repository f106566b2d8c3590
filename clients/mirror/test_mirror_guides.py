"""Runs the commands of the two guides for mirrors as they stand, but for the clusters' addresses.

A block of commands that is followed by a block of text must print that text. A block that only looks is repeated until
it succeeds, since a reader takes some seconds. One that changes something must succeed at once.
"""

import itertools
import os
import re

import pytest

from harness import client, install, proc, tools
from harness.asserts import assert_contains
from harness.load import PARTITIONS
from mirror import sites

pytestmark = [pytest.mark.chronik_only, pytest.mark.long]
BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.M | re.S)
CHANGES = re.compile(r"produce|mirror (?!describe|check)")


def follow(servers, page, env):
    """Runs the sections one by one, and yields each one's title before it."""
    def run(commands, expected):
        out = proc.run(["bash", "-e", "-o", "pipefail", "-c", commands], cwd=home, env=env)
        assert_contains(" ".join(out.split()), " ".join(expected.split()))
        return out

    home = servers.directory
    (home / "tools").mkdir()
    (home / "tools/chronik").symlink_to(install.chronik_binary())
    head, *sections = (install.ROOT / "docs/use" / page).read_text().split("\n## ")
    assert set(re.findall(r"^([A-Z]+)=", head, re.M)) == env.keys() - {"CHRONIK_BOOTSTRAP_SERVER"}
    env = {**env, "PATH": f"{home}/tools:{os.environ['PATH']}"}
    for section in sections:
        yield section.splitlines()[0]
        blocks = BLOCK.findall(section)
        for (language, commands), following in itertools.zip_longest(blocks, blocks[1:], fillvalue=("", "")):
            if language == "sh":
                expected = following[1] if following[0] == "text" else ""
                out = proc.eventually(lambda: run(commands, expected), timeout=0 if CHANGES.search(commands) else 60)
                print(f"$ {commands}{out}")


def fill(cluster):
    """Writes the guides' topic, and has their group commit in it."""
    sites.create_topic(cluster, "orders", PARTITIONS)
    client.produce(cluster.bootstrap, "orders", [{"value": f"order {at}", "partition": 0} for at in range(10)])
    sites.commit(cluster, "billing", "orders", 4)


def assert_result(cluster, *values):
    found = {message.value().decode() for message in client.read_messages(cluster.bootstrap, "orders")}
    assert found == {*values, *(f"order {at}" for at in range(10))}
    assert sites.committed(cluster, "billing", "orders") == [4, 0, 0, 0]


def test_leaving_a_hosted_kafka(servers):
    old = sites.kafka_site(servers, install.KAFKA_VERSION, **sites.WITH_LOGINS).start()
    address = sites.admit_mirror(old, servers.directory / "old.properties")
    fill(old)
    new = sites.site(servers, 3).start()
    for title in follow(servers, "leave-hosted-kafka.md", {"OLD": address, "CHRONIK_BOOTSTRAP_SERVER": new.bootstrap}):
        if title == "Move the applications":
            proc.wait_until("the copy has caught up",
                            lambda: len(list(client.read_messages(new.bootstrap, "orders"))) == 10)
    old.kill()
    assert_result(new, "written here", "only here")


def test_a_second_site(servers):
    east, west = (sites.site(servers).start() for _ in range(2))
    (servers.directory / "chronik-data").symlink_to(east.nodes[1].data)
    fill(east)
    for title in follow(servers, "second-site.md", {"EAST": east.bootstrap, "WEST": west.bootstrap}):
        if title == "Fail over":
            proc.wait_until("the group has followed", lambda: sites.committed(west, "billing", "orders")[0] == 4)
            # This record does not reach the second site.
            west.kill()
            client.produce(east.bootstrap, "orders", [{"value": "lost"}])
            east.kill()
            west.start()
        elif title == "Fail back":
            east.start()
    for cluster in (east, west):
        assert_result(cluster, "written in the west", "back in the east")
    assert_contains(tools.chronik("recover", east.nodes[1].data, "--print"), "lost")
