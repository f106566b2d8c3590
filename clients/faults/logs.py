"""Matches every WARN and ERROR in the nodes' logs with a fault that explains it."""

import collections
import re

from harness.options import sized

# Faults that end a process in the middle of a write.
KILLED = {"Kill", "KillWhileStarting", "KillAll", "Power", "PowerOfAll"}
# Faults that keep a node from the others for longer than they wait for it.
AWAY = KILLED | {"PauseShort", "PauseLong", "CutOff", "Unplugged", "Mute", "Deaf", "OneLink", "HangingDisk"}
FULL = {"FullDisk", "FullForMinutes"}
ALWAYS = {"always"}
# A pattern, and the faults during which it may appear.
EXPECTED = [
    (r"listener.*(without authentication|open to the network)", ALWAYS),
    # The harness sets some keys that only Kafka uses.
    (r"(is|are) ignored: |(has|have) no effect: not built yet", ALWAYS),
    # In a rolling restart, a broker may stop before the others are back, so that no broker can take over from it.
    (r"a broker is lost, without a controlled shutdown", AWAY | {"Rolling", "SlowDisk", "NoDescriptors", "FlippedBit"}),
    # The nodes' disks are files on one shared disk, which may be slow at any time.
    (r"log directory is degraded|a disk that hangs keeps this broker from following", ALWAYS),
    (r"most other brokers cannot reach this one|cannot reach a leader that others can",
     AWAY | {"NoDescriptors", "FlippedBit", "Rolling"}),
    (r"replicas have not fetched from their leader", AWAY | FULL | {"SlowDisk", "NoDescriptors", "FlippedBit"}),
    (r"the node was ended while these tasks ran", KILLED),
    (r"the journal's last write is incomplete", KILLED | {"FlippedBit"}),
    (r"resigned as controller: a majority of the voters does not answer", AWAY | FULL | {"SlowDisk"}),
    (r"the node does not serve yet", AWAY | {"Rolling", "FlippedBit"}),
    # When a process is killed, the kernel ends its write at a page boundary. The torn batch was never acknowledged.
    (r"recovery truncated the (metadata )?log .*reason=batch needs \d+ bytes but only \d+ are there", KILLED),
    # After a power failure, any part of what was not synced may be there. None of it was acknowledged.
    (r"recovery truncated the (metadata )?log", {"PowerOfAll", "FlippedBit"}),
    (r"changes to (transactions|groups) could not be written: the requests are refused", FULL | {"NoDescriptors"}),
    # The disk may fill up between the append and its write. Those changes were never acknowledged.
    (r"changes to (transactions|groups) were lost: they are loaded again .*code=KAFKA_STORAGE_ERROR", FULL),
    (r"log directory is full: writes are refused until there is room|disk full: other brokers take over"
     r"|the disk is full: the quorum uses its reserved space|the metadata log is waiting for room on the disk"
     r"|the metadata log's indexes were not written error=disk full", FULL),
    (r"(is|was|are) damaged|damaged and is repaired|does not vote until it has fetched|records cannot be read"
     r"|the topic of a log is unknown to the cluster|log cannot be compacted", {"FlippedBit"}),
    (r"open files|descriptors|EMFILE|os error 24", {"NoDescriptors"}),
]


class Watch:
    """Reads the nodes' logs as they grow. Explained lines are exempt from the fixtures' check for errors."""

    def __init__(self, nodes):
        self.nodes, self.expected, self.unexpected = nodes, collections.Counter(), []
        # To a node, a saturated machine looks like a short pause of its peers.
        self.lasting = ALWAYS | sized({"PauseShort"}, set())

    def scan(self, faults):
        """Classifies the lines that were written since the previous call, while `faults` were active."""
        # A reader may find a flipped bit much later.
        self.lasting |= faults & {"FlippedBit"}
        patterns = [pattern for pattern, causes in EXPECTED if causes & (faults | self.lasting)]
        for id_, node in self.nodes.items():
            for line in (re.sub(r"\x1b\[[0-9;]*m", "", line) for line in node.new_lines()):
                if not re.search(r"\b(WARN|ERROR|FATAL)\b|panicked at", line):
                    continue
                if pattern := next((pattern for pattern in patterns if re.search(pattern, line)), None):
                    self.expected[pattern] += 1
                    node.expected_errors.append(line)
                # The short form shares the machine with other suites, which can cause warnings of its own.
                elif sized(" WARN " not in line, True):
                    self.unexpected.append(f"node {id_} during {'+'.join(sorted(faults)) or 'no fault'}: {line}")
