"""The `chronik` binary, and clusters of it for tests."""

import contextlib
import os
import pathlib
import subprocess
import sys
import threading

BINARY = pathlib.Path(__file__).with_name("chronik")


class Cluster:
    """A running cluster, with `bootstrap_servers`, `schema_registry_url` and `chaos_url`.

    `environment` has all the variables that `chronik dev` gives to a command.
    """

    def __init__(self, process):
        self._process = process
        self._lock = threading.Lock()
        self.environment = dict(pair.split("=", 1) for pair in self._answer().split("\t"))
        self.bootstrap_servers = self.environment["BOOTSTRAP_SERVERS"]
        self.schema_registry_url = self.environment["SCHEMA_REGISTRY_URL"]
        self.chaos_url = self.environment["CHRONIK_CHAOS_URL"]

    def inject(self, fault):
        """Injects a fault, written as for `chronik chaos`, such as "crash --node 2". Returns what has happened."""
        with self._lock:
            print(fault.replace("\n", " "), file=self._process.stdin, flush=True)
            return self._answer()

    def _answer(self):
        status, _, text = self._process.stdout.readline().rstrip("\n").partition(" ")
        if status != "ok":
            raise RuntimeError(f"chronik dev: {text or 'it has ended; the reason is on stderr'}")
        return text


@contextlib.contextmanager
def cluster(nodes=3, settings=None, options=()):
    """Starts a cluster on free ports and yields its `Cluster`. Afterwards it stops the cluster and deletes its data.

    `settings` maps keys of `server.properties` to values, and `options` lists other options of `chronik dev`, such as
    "--chaos". The nodes' warnings go to stderr.
    """
    command = [os.environ.get("CHRONIK_BIN") or BINARY, "dev", "--attached", f"--nodes={nodes}", *options]
    command += [f"--set={key}={value}" for key, value in (settings or {}).items()]
    try:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8")
    except OSError as error:
        raise RuntimeError(f"{error}: name a `chronik` binary for this machine in CHRONIK_BIN") from error
    try:
        yield Cluster(process)
    finally:
        process.communicate("stop\n")
    if process.returncode:
        raise RuntimeError(f"chronik dev ended with exit code {process.returncode}; the reason is on stderr")


def main():
    """Replaces this process with the binary. It is the command `chronik`."""
    os.execv(BINARY, ["chronik", *sys.argv[1:]])
