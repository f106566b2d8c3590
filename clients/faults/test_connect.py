"""Kafka Connect copies each line of two growing files exactly once, while workers and brokers are killed.

The connector (`Lines.java`) commits its position in a file in the same transaction as the records.
"""

import os
import time

import pytest

from faults.connect_worker import (
    BROKER_PROPERTIES,
    SECONDS_MAX,
    lines_connector,
    put_connector,
    restart_orphaned_tasks,
    start_worker,
)
from harness import client, load
from harness.asserts import assert_same
from harness.options import shortened
from harness.proc import wait_until

pytestmark = [pytest.mark.long, pytest.mark.search]


class Appender(load.Background):
    """Appends 300 numbered lines a second to each file."""

    def __init__(self, servers, files):
        self.files, self.count = files, 0
        super().__init__(servers)

    def step(self):
        for path in self.files:
            with open(path, "a") as file:
                file.writelines(f"{number}\n" for number in range(self.count, self.count + 30))
        self.count += 30
        self.stopping.wait(0.1)


def test_each_line_is_copied_once(servers, rng):
    def check_workers():
        for worker in workers:
            worker.assert_alive()
        restart_orphaned_tasks(workers[0], "lines")

    def copied():
        check_workers()
        found = {str(path): [] for path in files}
        for message in client.read_committed(cluster.bootstrap, topic):
            found[message.key().decode()].append(int(message.value()))
        return found.values()

    def end_offset():
        check_workers()
        return client.watermarks(consumer, topic, 0)[1]

    def wait_for_more():
        before = end_offset()
        wait_until("more lines are copied", lambda: end_offset() > before + 300, timeout=SECONDS_MAX, every=0.5)

    classes = lines_connector(servers)
    cluster = servers.cluster(BROKER_PROPERTIES).start()
    topic = client.create_topic(cluster.bootstrap, "lines", 1, 3)
    files = [servers.directory / f"lines-{number}" for number in range(2)]
    workers = [start_worker(servers, cluster, classes) for _ in range(2)]
    appender, consumer = Appender(servers, files), client.consumer(cluster.bootstrap)
    put_connector(workers[0], "lines", {"connector.class": "Lines", "tasks.max": "2", "topic": topic,
                                        "files": ",".join(map(str, files))})
    for _ in range(int(os.environ.get("CHRONIK_KILLS", shortened(10, 4)))):
        wait_for_more()
        for victim in rng.sample([rng.choice(workers), cluster.nodes[rng.randint(1, 3)]], 2):
            time.sleep(rng.uniform(0, 2))
            victim.restart(0 if victim in workers else rng.uniform(0, 2))
    wait_for_more()
    appender.stop()
    wait_until("every line is copied", lambda: min(map(len, copied())) >= appender.count, timeout=SECONDS_MAX, every=1)
    for numbers in copied():
        assert_same(numbers, range(appender.count))
