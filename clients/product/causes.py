"""What makes alerts fire, for the suites `alerts` and `prometheus`."""

import json
import time

from harness import install
from harness.tools import chronik

RULES, DASHBOARD = install.ROOT / "deploy/prometheus/alerts.yml", install.ROOT / "deploy/grafana/chronik.json"


def command(cluster, *args, **process):
    return chronik(*args, "--bootstrap-server", cluster.bootstrap, **process)


def produce(cluster, topic, partitions, count=1, age=0):
    """Writes `count` records to each of the partitions, with timestamps of `age` seconds ago."""
    line = json.dumps({"value": "x", "timestamp": int(time.time() - age) * 1000}) + "\n"
    for partition in partitions:
        command(cluster, "produce", topic, "--json", "--partition", str(partition), stdin=line * count)


def block_retention(cluster):
    command(cluster, "topic", "create", "early", "--config", "retention.ms=100")
    produce(cluster, "early", [0], age=-1800)


def block_dead_letters(cluster):
    """Rejects a record of a group whose dead-letter topic does not exist, and leaves another one waiting."""
    command(cluster, "produce", "jobs", stdin="poison\nnext\n")
    command(cluster, "group", "alter", "workers", "--set", "share.auto.offset.reset=earliest",
            "--set", "errors.deadletterqueue.topic.name=dlq.jobs")
    command(cluster, "consume", "jobs", "--share", "workers", "--reject", "-n", "1")
