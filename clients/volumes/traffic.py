"""Runs `programs/franz-go/traffic`, the load whose latency is measured."""

import json
import subprocess

from harness import client, install

RECORDS_PER_MB = 1000
# What a record takes in a log, with its key and its share of a batch's header.
STORED_RECORD_BYTES = 1020


class Traffic:
    """Producers that have begun to send. `flags` are the program's, and `prefix` is a command that wraps it."""

    def __init__(self, servers, bootstrap, topic, prefix=(), **flags):
        command = [*prefix, install.traffic(), f"-bootstrap={bootstrap}", f"-topic={topic}",
                   *(f"-{name.replace('_', '-')}={value}" for name, value in flags.items())]
        self._count = 0
        self.program = servers.program(client.unique("traffic"), command, stdin=subprocess.PIPE, split_stderr=True)
        self.program.wait_until("the producers have started", self.program.output, every=0.005)

    def acknowledged(self):
        self.program.assert_alive()
        if lines := self.program.new_lines():
            self._count = json.loads(lines[-1])["count"]
        return self._count

    def finish(self):
        """Waits for the end, and returns the summary."""
        return json.loads(self.program.finish(timeout=900).splitlines()[-1])

    def stop(self):
        self.program.process.stdin.close()
        return self.finish()
