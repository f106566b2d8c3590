"""What the suites of tiered storage share: settings that make it quick, and ways to see how far it has come."""

import contextlib
import os

import zstandard

from harness import client, proc
from harness.tools import chronik

EARLIEST, LATEST, EARLIEST_LOCAL, LATEST_TIERED = -2, -1, -4, -5
BROKER = {"remote.log.manager.task.interval.ms": 300, "rlmm.config.remote.log.metadata.topic.num.partitions": 2,
          "log.retention.check.interval.ms": 300}
TOPIC = {"remote.storage.enable": "true", "segment.ms": 1000, "local.retention.ms": 500}
# For a Chronik broker: what normally takes minutes takes seconds.
HURRIED = {"chronik.tier.save.interval.ms": 500, "chronik.tier.settle.ms": 2000, "chronik.tier.replace.delay.ms": 2000,
           "remote.log.manager.task.retry.backoff.max.ms": 2000}
QUICK = BROKER | HURRIED | {"chronik.tier.settle.ms": 0, "chronik.tier.replace.delay.ms": 100,
                            "log.cleaner.backoff.ms": 200}
AT_ONCE = TOPIC | {"local.retention.ms": 1}


def folder(servers, name="bucket"):
    (servers.directory / name).mkdir(exist_ok=True)
    return {"chronik.tier.url": f"file://{servers.directory / name}"}


def commands(broker):
    return lambda line, **process: chronik(*line.split(), "--bootstrap-server", broker.bootstrap, **process)


def create(broker, topic, config):
    settings = [f"--config={key}={value}" for key, value in config.items()]
    chronik("topic", "create", *topic.split(), *settings, "--bootstrap-server", broker.bootstrap)
    return topic


def offset(bootstrap, topic, which, index=0):
    """Returns the leader's answer to ListOffsets."""
    def attempt():
        wanted = {"partition_index": index, "current_leader_epoch": -1, "timestamp": which}
        response = client.ask_any(bootstrap, "ListOffsets", 9, replica_id=-1,
                                  topics=[{"name": topic, "partitions": [wanted]}])
        assert response and (found := response["topics"][0]["partitions"][0])["error_code"] == 0, response
        return found["offset"]

    return proc.eventually(attempt)


def wait_uploaded(bootstrap, topic):
    """Waits until the store has all records that the first partition has now."""
    end = offset(bootstrap, topic, LATEST)
    proc.wait_until(f"{topic} is uploaded below {end}", lambda: offset(bootstrap, topic, LATEST_TIERED) >= end - 1)


def wait_offloaded(bootstrap, topic, partitions=1):
    """Waits until the leaders have deleted their local copies of all records that the topic has now."""
    ends = [offset(bootstrap, topic, LATEST, index) for index in range(partitions)]
    for index, end in enumerate(ends):
        proc.wait_until(f"{topic}-{index} is only remote below {end}", timeout=300, every=0.2,
                        condition=lambda: offset(bootstrap, topic, EARLIEST_LOCAL, index) >= end)


def tier(broker, *args, **process):
    """Runs `chronik tier` with the store of this broker's configuration."""
    return chronik("tier", *args, "--config", broker.write_config(), env={"CHRONIK_BOOTSTRAP_SERVER": broker.bootstrap},
                   **process)


def segment_keys(keys):
    """Leaves out the objects that hold the state for a restore."""
    return [key for key in keys if ".chronik/" not in key]


def segments(bucket):
    """Returns the segments in a bucket's folder. A broker may remove folders meanwhile, which `rglob` fails on."""
    return [name for _, _, names in os.walk(bucket) for name in names if name.endswith(".log")]


def is_saved(servers, text, times=1):
    """Whether the JSON that some broker has saved for a restore has this text so many times."""
    for path in (servers.directory / "bucket/.chronik/saved").rglob("*.zst"):
        with contextlib.suppress(FileNotFoundError), zstandard.open(path, "rt") as saved:
            if saved.read().count(text) >= times:
                return True
    return False
