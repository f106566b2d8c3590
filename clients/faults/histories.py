"""Runs programs that record what a real client was told, and compares that with what the topics hold.

A program gets the arguments `BOOTSTRAP NAME ROLE,...`, and plays each role with the client's default settings:

- `default` and `idempotent` write 1, 2, 3 and so on to the three partitions of the topic `NAME-ROLE` in turn.
- `transactional` writes each number to all three in one transaction, with an offset, and aborts every fourth.
- `group` reads the committed records of the last two topics, as the only member of a group.

It prints lines `MILLISECONDS ROLE EVENT DETAILS`. The events are `sent N`, `acked N`, `failed N ERROR`, `committing N`,
`aborted N`, `read TOPIC PARTITION OFFSET` and `error ERROR`. If an error ends a client, the role makes a new one.
"""

import bisect
import collections
import contextlib
import re
import sys
import time

from harness import client, install, proc

PARTITIONS = 3
WRITERS = ("default", "idempotent", "transactional")
ROLES = (*WRITERS, "group")
COUNTS = ("acknowledged", "lost", "duplicated", "reordered", "uncommitted", "errors")
PYTHON = [sys.executable, install.PROGRAMS / "python/history.py"]
CLIENTS = {
    "java": lambda: install.java("History"),
    "java-2.8": lambda: install.java_with_old_client("History"),
    "librdkafka": lambda: PYTHON,
    "franz-go": lambda: [install.go_history()],
    "sarama": lambda: [install.go_history()],
    "aiokafka": lambda: ["env", f"PYTHONPATH={install.aiokafka()}", *PYTHON],
    "kafkajs": lambda: install.node("history.js"),
    "kafka-python": lambda: PYTHON,
}
Event = collections.namedtuple("Event", "at kind details")


class History:
    """One client's program, and the events of each of its roles."""

    def __init__(self, servers, bootstrap, name, command, roles=ROLES):
        self.name, self.events, self.succeeded_at = name, {role: [] for role in roles}, dict.fromkeys(roles, 0)
        self.program = servers.program(name, [*command, bootstrap, name, ",".join(roles)], split_stderr=True)

    def idle_roles(self, since):
        """Reads the new events. Returns the roles that have had no success after that time."""
        self.program.assert_alive()
        for line in self.program.new_lines():
            if found := re.fullmatch(r"(\d{13}) (\w+) (\w+) (.*)", line):
                at, role, kind = int(found[1]) / 1000, found[2], found[3]
                self.events[role].append(Event(at, kind, found[4].split(" ")))
                if kind in ("acked", "read"):
                    self.succeeded_at[role] = at
        return [f"{self.name} {role}" for role, at in self.succeeded_at.items() if at < since]

    def times(self, role, *kinds):
        """Returns number -> time, of these events."""
        return {int(event.details[0]): event.at for event in self.events[role] if event.kind in kinds}


class Table:
    """Counts, and the longest stall in seconds, by client, role and fault.

    `starts` maps each fault to the time at which it began. What happened before the first or after `end` is left out.
    """

    def __init__(self, starts, end):
        self.faults, self.starts, self.end = list(starts), list(starts.values()), end
        self.cells = collections.defaultdict(lambda: dict.fromkeys([*COUNTS, "stall"], 0))
        # An error without its numbers -> each occurrence.
        self.errors = collections.defaultdict(list)

    def cell(self, row, at):
        """Returns the cell of the fault at that time, or one that belongs to nothing."""
        if not self.starts[0] <= at <= self.end:
            return collections.Counter()
        return self.cells[f"{row} {self.faults[bisect.bisect(self.starts, at) - 1]}"]

    def stall(self, row, began, ended):
        cell = self.cell(row, began)
        cell["stall"] = max(cell["stall"], round(ended - began, 1))

    def judge(self, history, bootstrap):
        # (topic, partition, offset) -> the time from which a reader could expect that record.
        readable = {}
        for role in history.events.keys() & WRITERS:
            log = [one for one in client.read_committed(bootstrap, f"{history.name}-{role}") if one.value()]
            self._judge_writer(history, role, log)
            sent, acked = history.times(role, "sent"), history.times(role, "acked")
            if role != "default":
                readable |= {(one.topic(), one.partition(), one.offset()): acked.get(number := int(one.value()),
                                                                                     sent[number]) for one in log}
        if "group" in history.events:
            self._judge_reader(history, readable)
        for role, events in history.events.items():
            for at, kind, details in events:
                if kind in ("failed", "error") and self.starts[0] <= at <= self.end:
                    self.cell(f"{history.name} {role}", at)["errors"] += 1
                    text = f"{history.name} {role}: {' '.join(details)[:200]}"
                    self.errors[re.sub(r"\d+", "", text)].append(f"{at:.1f} {text}")

    def _judge_writer(self, history, role, log):
        row, sent, acked = f"{history.name} {role}", history.times(role, "sent"), history.times(role, "acked")
        is_transactional = role == "transactional"
        allowed = history.times(role, "committing") if is_transactional else sent
        places, highest = collections.defaultdict(set), collections.Counter()
        for message in log:
            number, partition = int(message.value()), message.partition()
            cell = self.cell(row, sent[number])
            cell["uncommitted"] += number not in allowed
            if partition in places[number]:
                cell["duplicated"] += 1
            elif number < highest[partition] and number in acked:
                cell["reordered"] += 1
            places[number].add(partition)
            highest[partition] = max(highest[partition], number)
        size = PARTITIONS if is_transactional else 1
        for number, at in sent.items():
            self.cell(row, at)["acknowledged"] += size * (number in acked)
            # A transaction that is visible in part has lost the rest, whatever its producer was told.
            if number in acked or places[number]:
                self.cell(row, at)["lost"] += size - len(places[number])
        # A number that is never answered has stalled its producer until a later one succeeds.
        answered, ended = history.times(role, "acked", "aborted"), self.end
        for number in sorted(sent, reverse=True):
            ended = answered.get(number, ended)
            self.stall(row, sent[number], ended)

    def _judge_reader(self, history, readable):
        row, seen, highest = f"{history.name} group", set(), collections.Counter()
        for at, _, (topic, partition, offset) in (one for one in history.events["group"] if one.kind == "read"):
            place = topic, int(partition), int(offset)
            if place not in readable:
                self.cell(row, at)["uncommitted"] += 1
            elif place in seen:
                self.cell(row, at)["duplicated"] += 1
            else:
                self.cell(row, readable[place])["acknowledged"] += 1
                self.cell(row, at)["reordered"] += place[2] < highest[place[:2]]
                self.stall(row, readable[place], at)
            seen.add(place)
            highest[place[:2]] = max(highest[place[:2]], place[2])
        for place in readable.keys() - seen:
            self.cell(row, readable[place])["lost"] += 1


def wait_for_progress(running, timeout, excused=()):
    """Waits until each role that is not excused has had a success, or for that long. Returns the idle ones."""
    def idle():
        return {role for history in running for role in history.idle_roles(since)}

    since = time.time() + 1
    with contextlib.suppress(proc.Failed):
        proc.wait_until("all make progress", lambda: idle() <= {*excused}, timeout=timeout, every=0.2)
    return idle()


def render(cells):
    """Returns a Markdown table with a row for each client and role, and a column for each fault."""
    def text(cell):
        anomalies = "".join(f", {cell[count]} {count}" for count in COUNTS[1:] if cell[count])
        return f"{cell['acknowledged']}{anomalies}; {cell['stall']:.1f} s"

    rows, faults = (dict.fromkeys(key.rsplit(" ", 1)[part] for key in cells) for part in (0, 1))
    lines = [["client", *faults], ["---"] * (len(faults) + 1)]
    lines += [[row, *(text(cells[key]) if (key := f"{row} {fault}") in cells else "" for fault in faults)]
              for row in rows]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def worse(ours, kafkas):
    """Yields a line for each figure that is worse than Kafka's. A stall must be so by more than a second."""
    for key in (key for key in ours if key in kafkas):
        for figure in (*COUNTS[1:], "stall"):
            if ours[key][figure] > kafkas[key][figure] + (figure == "stall"):
                yield f"{key}: {figure} {ours[key][figure]}, with Kafka {kafkas[key][figure]}"
