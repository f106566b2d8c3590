"""Group members that commit as they read a topic without gaps. They may read a record twice, but must not skip one.

A member continues the group of the stopped member `after`, or else has a new group.
"""

import json

from . import client, install, load, proc, tools
from .brokers import write_properties
from .load import PARTITIONS, SHORT_BACKOFFS
from .options import sized


class _Reader(load.Background):
    def __init__(self, servers, bootstrap, topic, group_protocol, login=None, after=None):
        self.group, self.group_protocol = after.group if after else client.unique(topic), group_protocol
        self.next, self.repeated = list(after.next) if after else [0] * PARTITIONS, 0
        self.subscribe(servers, bootstrap, topic, login or {})
        super().__init__(servers)

    def received(self, partition, first, count):
        assert first <= self.next[partition], f"partition {partition}: records were skipped"
        self.repeated += min(count, self.next[partition] - first)
        self.next[partition] = max(self.next[partition], first + count)
        self.progressed()

    def wait_for(self, ends):
        proc.wait_until(f"{type(self).__name__} ({self.group_protocol}) has read everything", timeout=180,
                        condition=lambda: self.check() or all(self.next[at] >= end for at, end in ends.items()))


class LibrdkafkaReader(_Reader):
    def subscribe(self, servers, bootstrap, topic, login):
        self.consumer = client.consumer(bootstrap, **SHORT_BACKOFFS, **login, **{
            "group.id": self.group, "group.protocol": self.group_protocol, "auto.offset.reset": "earliest",
            "enable.auto.commit": True, "auto.commit.interval.ms": sized(2000, 500)})
        self.consumer.subscribe([topic])

    def step(self):
        for message in self.consumer.consume(1000, sized(0.25, 0.05)):
            assert message.error() is None, message.error()
            self.received(message.partition(), message.offset(), 1)

    def finish(self):
        self.consumer.close()


class _ProgramReader(_Reader):
    """A program that prints the events of kafka-verifiable-consumer, and commits and leaves at SIGTERM."""

    def subscribe(self, servers, bootstrap, topic, login):
        command = self.command(servers, bootstrap, topic, login)
        self.program = servers.program(client.unique(self.group), command, split_stderr=True)

    def step(self):
        self.program.assert_alive()
        self._read_lines()
        self.stopping.wait(0.02)

    def _read_lines(self):
        for line in self.program.new_lines():
            if line.startswith("{") and (event := json.loads(line))["name"] == "records_consumed":
                for batch in event["partitions"]:
                    assert batch["maxOffset"] - batch["minOffset"] + 1 == batch["count"]
                    self.received(batch["partition"], batch["minOffset"], batch["count"])

    def finish(self):
        if not self.aborted:
            self.program.process.terminate()
            self.program.process.wait(proc.DEADLINE)
            self._read_lines()


class JavaReader(_ProgramReader):
    def command(self, servers, bootstrap, topic, login):
        config = write_properties(servers.directory / f"{self.group}.properties", {"max.poll.records": 10_000, **login})
        return tools.command("verifiable-consumer", "--bootstrap-server", bootstrap, "--topic", topic,
                             "--command-config", config, "--group-id", self.group,
                             "--group-protocol", self.group_protocol.upper())


class GoReader(_ProgramReader):
    def command(self, servers, bootstrap, topic, login):
        assert not login
        return [install.franz_go() / "load", "read", bootstrap, topic, self.group, self.group_protocol]
