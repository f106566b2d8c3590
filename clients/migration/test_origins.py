"""Chronik takes over the directories of every kind of Kafka cluster, and gives them back with equal contents.

The long form makes each origin with its Kafka release, and checks its row in docs/design/deployment-tests.md.
With UPDATE_EXPECT=1 it writes that row, and records Kafka's directories and their contents in `aged/`. The short form
takes those recordings over, and starts no JVM.
"""

import json
import os
import pathlib
import re
import shutil
import tarfile

import pytest

from harness import install, proc, tools
from harness.asserts import assert_contains
from migration import contents
from migration.origins import ORIGINS

pytestmark = [pytest.mark.chronik_only, pytest.mark.parametrize("origin", ORIGINS, ids=lambda origin: origin.name)]
AGED = pathlib.Path(__file__).with_name("aged")
PAGE = install.ROOT / "docs/design/deployment-tests.md"


def row(origin, found):
    """Returns the origin's row on the page. Its first two cells identify it."""
    counts = [sum(map(len, found["records"].values())), *(len(found[what]) for what in ("topics", "groups"))]
    cells = [origin.title, "dynamic" if origin.dynamic else "static", found["features"]["metadata.version"], *counts]
    return f"| {' | '.join(map(str, cells))} | equal | equal |"


def assert_equal(found, expected, ignoring=("former settings",)):
    for part in expected.keys() - ignoring:
        assert found[part] == expected[part], part


def stop(cluster):
    """Stops the broker before its controller."""
    for node in cluster.nodes.values():
        node.stop()


def take_over(cluster, expected):
    """Starts Chronik's nodes, checks what they serve, and returns the contents after a turn of theirs."""
    def identities():
        return [(node.data / "meta.properties").read_text() for node in cluster.nodes.values()]

    before, broker = identities(), cluster.nodes[1]
    for node in cluster.nodes.values():
        report = tools.chronik("adopt", "--config", node.write_config())
        if node is broker and node.release < "4":
            assert_contains(report, "Produce 3, Fetch 4", "log.message.timestamp.after.max.ms")
        else:
            assert "runs Kafka 3" not in report
    cluster.start()
    assert_equal(contents.describe(broker, 1), expected)
    proc.eventually(lambda: tools.chronik("cluster", "status", "-b", broker.bootstrap))
    contents.fill(broker, 2)
    found = contents.describe(broker, 2)
    stop(cluster)
    assert identities() == before
    return found


def record(origin, cluster, found, directory):
    """Writes the recording of a stopped cluster to `directory`, and returns its path."""
    (expected := directory / "contents.json").write_text(json.dumps(found))
    with tarfile.open(path := directory / f"{origin.name}.tar.xz", "w:xz", format=tarfile.GNU_FORMAT) as archive:
        archive.add(expected, expected.name)
        for id_, node in cluster.nodes.items():
            archive.add(node.data, f"node-{id_}")
    return path


def test_recorded_directories_are_taken_over(servers, origin):
    cluster, unpacked = origin.cluster(servers, "chronik"), servers.directory / "unpacked"
    shutil.unpack_archive(AGED / f"{origin.name}.tar.xz", unpacked)
    expected = json.loads((unpacked / "contents.json").read_text())
    for id_, node in cluster.nodes.items():
        del node.properties["cluster.id"]
        shutil.copytree(unpacked / f"node-{id_}", node.data)
    take_over(cluster, expected)
    assert row(origin, expected) in PAGE.read_text()


@pytest.mark.long
def test_taken_over_and_given_back(servers, origin):
    cluster = origin.make(servers)
    kafka = dict(cluster.nodes)
    first = contents.describe(kafka[1], 1)
    for node in kafka.values():
        tools.chronik("adopt", "--config", node.directory / "server.properties")
    stop(cluster)
    recording = record(origin, cluster, first, servers.directory)

    cluster.nodes = {id_: servers.successor(node, "chronik") for id_, node in kafka.items()}
    second = take_over(cluster, first)

    cluster.nodes, earlier_errors = kafka, [line for node in kafka.values() for line in node.errors()]
    cluster.start()
    returned = contents.describe(kafka[1], 2)
    # Kafka lists the key in which Chronik remembers a deleted topic, without its value.
    returned["settings"] = [one for one in returned["settings"] if not one.startswith(": chronik.state.kept.topic.")]
    assert_equal(returned, second | {"former settings": first["former settings"]}, ignoring=())
    assert [line for node in kafka.values() for line in node.errors() if line not in earlier_errors] == []
    contents.fill(kafka[1], 3)
    contents.describe(kafka[1], 3)

    if os.environ.get("UPDATE_EXPECT"):
        shutil.copy(recording, AGED)
        start = re.escape("|".join(row(origin, first).split("|")[:3]))
        PAGE.write_text(re.sub(rf"(?m)^{start}\|.*", row(origin, first), PAGE.read_text()))
    assert row(origin, first) in PAGE.read_text()
