"""The `chronik` binary, and clusters of it for tests."""

import contextlib
import dataclasses
import os
import pathlib
import subprocess
import sys

BINARY = pathlib.Path(__file__).with_name("chronik")
# `chronik dev` stops when its command ends. This one prints the addresses and waits for a line or the end of its
# input, so the cluster also stops if Python is killed.
_WAIT = 'echo "$BOOTSTRAP_SERVERS $SCHEMA_REGISTRY_URL $CHRONIK_CHAOS_URL"; read -r line'


@dataclasses.dataclass(frozen=True)
class Cluster:
    """The addresses of a running cluster."""

    bootstrap_servers: str
    schema_registry_url: str
    chaos_url: str


@contextlib.contextmanager
def cluster(nodes=3, settings=None):
    """Starts a cluster on free ports and yields its `Cluster`. Afterwards it stops the cluster and deletes its data.

    `settings` maps keys of `server.properties` to values. The nodes' warnings go to stderr.
    """
    command = [BINARY, "dev", "--port=0", f"--nodes={nodes}"]
    command += [f"--set={key}={value}" for key, value in (settings or {}).items()]
    process = subprocess.Popen([*command, "--", "/bin/sh", "-c", _WAIT], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                               text=True)
    try:
        addresses = process.stdout.readline().split()
        if not addresses:
            raise RuntimeError(f"chronik dev ended with exit code {process.wait()}; the reason is on stderr")
        yield Cluster(*addresses)
    finally:
        process.communicate("\n")


def main():
    """Replaces this process with the binary. It is the command `chronik`."""
    os.execv(BINARY, ["chronik", *sys.argv[1:]])
