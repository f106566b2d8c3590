"""Share consumers as separate processes, one program for each client library, and the check of what they did.

    PROGRAM BOOTSTRAP GROUP TOPIC [limit=RECORDS] [hold=1] [user=NAME] [work=MS] [needs=FILE]

With `limit`, a fetch asks for that many records, strictly (`record_limit`) if the library can. With `hold`, the program
never acknowledges its first records. `user` logs in with SCRAM-SHA-512 and the password "secret". With `work`, a
record that is accepted takes that long. With `needs`, all records are released while that file does not exist.

A record's value begins with its fate. `accept`, `release` and `reject` are acknowledged so at each delivery; `retry` is
released at its first delivery and accepted later. A program closes its consumer on SIGTERM, and prints these lines:

    got PARTITION OFFSET DELIVERY-COUNT ACKNOWLEDGEMENT CRC32-OF-VALUE MS   before it acknowledges; the record reached
                                                                            the client after the Unix time MS
    confirmed PARTITION MS      the broker has confirmed the acknowledgements of the latest poll in this partition
"""

import collections
import dataclasses
import itertools
import sys
import zlib

from . import client, install, load, proc
from .options import sized

LIBRARIES = {
    "java": lambda: install.java("ShareWorker"),
    "franz-go": lambda: [install.franz_go() / "worker"],
    "librdkafka": lambda: [sys.executable, install.PROGRAMS / "python/share_worker.py"],
}
FATES = ("accept",) * 7 + ("retry", "accept", "reject", "accept", "retry", "release")
# A starved client may take this long to read a response that a broker sent before it died.
READ_DELAY_MS = sized(10_000, 0)


def values():
    """Yields distinct values with all fates."""
    for number, fate in enumerate(itertools.cycle(FATES)):
        yield f"{fate} {number} ".encode().ljust(100, b".")


@dataclasses.dataclass
class Delivery:
    place: tuple
    count: int
    acknowledgement: str
    crc: int
    after_ms: int
    confirmed_ms: int = None


class Worker(load.Background):
    """A running program. It makes progress whenever the broker confirms an acknowledgement."""

    def __init__(self, servers, library, queue, bootstrap=None, **options):
        self.library, self.deliveries, self._polled = library, [], []
        arguments = [f"{key}={value}" for key, value in options.items()]
        command = [*LIBRARIES[library](), bootstrap or queue.bootstrap, queue.group, queue.topic, *arguments]
        self.program = servers.program(client.unique(library), command, split_stderr=True)
        super().__init__(servers)

    def step(self):
        self.program.assert_alive()
        self._read_lines()
        self.stopping.wait(0.05)

    def _read_lines(self):
        for event, *words in (line.split() for line in self.program.new_lines() if line):
            if event == "got":
                partition, offset, count, crc, after_ms = map(int, words[:3] + words[4:])
                if self._polled and self._polled[0].after_ms != after_ms:
                    self._polled = []
                self._polled.append(Delivery((partition, offset), count, words[3], crc, after_ms))
                self.deliveries.append(self._polled[-1])
            elif event == "confirmed":
                for delivery in self._polled:
                    if delivery.place[0] == int(words[0]):
                        delivery.confirmed_ms = int(words[1])
                self.progressed()

    def kill(self):
        self.stop()
        self.program.kill()
        self._read_lines()

    def leave(self):
        self.stop()
        self.program.process.terminate()
        assert self.program.process.wait(proc.DEADLINE) in (0, 143), self.program.tail()
        self._read_lines()


def verify(queue, workers, may_be_empty=lambda offset: False):
    """Checks a queue to which nobody writes any more, while at least one worker still runs. Returns a summary.

    Every record is processed or in the dead-letter topic, and none comes again after its end was confirmed. A dead
    letter is a copy of its record, unless `may_be_empty` excuses it.
    """
    def check_running():
        for worker in workers:
            worker.check()

    records = {(one.partition(), one.offset()): one.value()
               for one in client.read_messages(queue.bootstrap, queue.topic)}
    # A backlog may take any time, as long as the group moves on.
    while not queue.is_finished():
        before = queue.offsets()
        proc.wait_until(f"{queue.group} moves on from these start offsets and lags: {before}", every=0.2, condition=(
            lambda: check_running() or queue.is_finished() or queue.offsets() not in (before, None)))

    def account_for_all():
        deliveries, letters = [one for worker in workers for one in list(worker.deliveries)], queue.letters()
        processed = {one.place for one in deliveries if one.acknowledgement == "accept"}
        lost = sorted(records.keys() - processed - {letter[:2] for letter in letters})
        assert not lost, f"{len(lost)} records are lost: {[(place, records[place][:12]) for place in lost[:10]]}"
        # Only a record that was rejected, or has used up its attempts, may be dead.
        rejected = {one.place for one in deliveries if one.acknowledgement == "reject"}
        assert [letter for letter in letters
                if letter[:2] not in rejected and "exceeded" not in letter.headers["message"]] == []
        return deliveries, processed, letters

    # The workers' threads may not have read the last lines yet.
    deliveries, processed, letters = proc.eventually(account_for_all, timeout=60)
    assert [one for one in deliveries if one.crc != zlib.crc32(records[one.place])] == []
    differing = [letter for letter in letters if letter.value != records.get(letter[:2])]
    assert [letter for letter in differing if letter.value is not None or not may_be_empty(letter.offset)] == []
    ended = collections.defaultdict(list)
    for one in deliveries:
        if one.confirmed_ms and one.acknowledgement != "release":
            ended[one.place].append(one.confirmed_ms)
    again = [one for one in deliveries if one.place in ended and one.after_ms > min(ended[one.place]) + READ_DELAY_MS]
    assert not again, f"{len(again)} finished records came again: {again[:5]}"
    dead, seen = {letter[:2] for letter in letters}, {one.place for one in deliveries}
    releases = sum(one.acknowledgement == "release" and records[one.place].startswith(b"retry") for one in deliveries)
    accepts = sum(one.acknowledgement == "accept" for one in deliveries)
    return (f"{len(records):,} records: {len(processed):,} processed, {len(dead):,} dead; "
            f"{len(deliveries) - len(seen):,} redeliveries, of which {releases:,} retries and "
            f"{accepts - len(processed):,} of processed records; {len(letters) - len(dead)} letters written twice")
