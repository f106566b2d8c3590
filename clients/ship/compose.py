"""What the nodes of docker-compose.cluster.yml must log when they first start."""

import re

from harness.options import sized

NAMES = {id_: f"chronik-node-{id_}" for id_ in (1, 2, 3)}
FORMED = "Assigned partition __meta-0: replicas=[1, 2, 3], leader=1, ISR=[1, 2, 3]"
# The warnings that may appear. On a busy machine, a disk or a start may be slow.
WARNINGS = "without authentication" + sized("|log directory is degraded|the node does not serve yet", "")


def assert_runbook(logs):
    """Checks the nodes' logs, once each contains FORMED."""
    assert sum("became leader at term 1," in log for log in logs) == 1
    assert sum("Skipping metadata initialization - this node is a Raft follower" in log for log in logs) == 2
    for log in logs:
        assert not re.search("Failed to propose|Failed to elect leader|Cannot propose", log)
        assert [line for line in re.findall(r".* (?:WARN|ERROR) .*", log) if not re.search(WARNINGS, line)] == []
