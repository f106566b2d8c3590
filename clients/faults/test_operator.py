"""The operator at random (`sim-operator`) against real nodes, with Java's and librdkafka's clients in its load.

It has what the simulation lacks: sockets, TLS, the file system, and SeaweedFS or a folder as the store. The clusters
share 15 minutes, or CHRONIK_OPERATOR_SECONDS, and each ends with the round in which its time has passed. `--keep` keeps
the history, the script and the logs of nodes and clients.
"""

import os
import re
import shlex
import sys

import pytest

from harness import install, stores
from harness.options import options

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]

SECONDS = int(os.environ.get("CHRONIK_OPERATOR_SECONDS", 900))
# The first line of each script, and whether its store is S3.
CLUSTERS = {
    "static": ("voter+broker voter+broker voter+broker chronik.tier.upload.interval.ms=1500", True),
    "dynamic": ("voter+broker voter+broker voter+broker controller+broker dynamic chronik.tier.merge.bytes=4096", True),
    "wide": ("voter broker broker broker broker broker chronik.journal.bytes=32768", False),
}


@pytest.mark.parametrize("name", CLUSTERS)
def test_nothing_is_lost_and_no_node_ends(servers, name):
    cluster, has_s3 = CLUSTERS[name]
    script = servers.directory / "cluster.txt"
    script.write_text(f"cluster {cluster}\n")
    libraries = {"java": install.java("OperatorLoad", heap="128m"),
                 "librdkafka": [sys.executable, install.PROGRAMS / "python/operator_load.py"]}
    command = [install.operator(), install.chronik_binary(), "--script", script, "--under", servers.directory, "--keep",
               "--seed", options.seed + list(CLUSTERS).index(name), "--seconds", SECONDS // len(CLUSTERS),
               *(f"--library={library}={shlex.join(map(str, words))}" for library, words in libraries.items())]
    if has_s3:
        store = stores.SeaweedFs(servers)
        command += ["--store", f"s3://tier/{name}?endpoint=http://127.0.0.1:{store.port}&region=us-east-1",
                    "--store-process", store.program.process.pid]
    keys = {"AWS_ACCESS_KEY_ID": stores.SeaweedFs.KEY, "AWS_SECRET_ACCESS_KEY": stores.SeaweedFs.SECRET}
    operator = servers.program("operator", command, env=keys)
    code, history = operator.process.wait(), operator.output()
    assert code == 0, history
    summary = history[history.rindex("passed: "):]
    print(f"\n{name}: {summary}", end="")
    for library in libraries:
        for role in ("producer", "transactions", "consumer"):
            assert re.search(rf"{library}-{role} [1-9]", summary), f"the {role} of {library} has had no record"
