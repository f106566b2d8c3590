"""`chronik doctor` and the metrics say which limit of a volume slows the producers down, and the node stays healthy."""

import json
import os
import urllib.request

import pytest

from harness import client, proc, tools
from volumes.devices import Mode, Spec, cluster_on_devices
from volumes.traffic import Traffic

pytestmark = [pytest.mark.long, pytest.mark.root, pytest.mark.chronik_only, pytest.mark.timed]


def page(node, path):
    return urllib.request.urlopen(f"{node.console}/{path}", timeout=proc.DEADLINE).read().decode()


def volume_findings(cluster):
    # Doctor also checks this machine, and adds a line to its output if it finds a problem there.
    output = tools.chronik("doctor", "-b", cluster.bootstrap, "-o", "json", expect=None)
    findings, _ = json.JSONDecoder().raw_decode(output)
    return [one for one in findings if "this volume has reached its limit" in one["text"]]


@pytest.mark.parametrize(("limit", "spec", "settings", "partitions", "load"), [
    ("bytes", Spec(mb_per_second=20, gib=4), {}, 4, {"batch_bytes": 500_000}),
    # Without the journal, each partition's small appends cost operations of their own.
    ("operations", Spec(iops=300, gib=4), {"chronik.journal.bytes": 0}, 100, {"rate": 0.5}),
], ids=["bytes", "operations"])
def test_a_saturated_volume_is_reported_while_it_lasts(servers, limit, spec, settings, partitions, load):
    def is_reported():
        found = volume_findings(cluster)
        assert [one["state"] for one in found] == ["warning"]
        wanted = f"device {device} (logs of {node.data}): this volume has reached its limit in {limit}"
        assert wanted in found[0]["text"]

    cluster, [volume] = cluster_on_devices(servers, 1, spec, settings)
    number = volume.folder.stat().st_dev
    device = f"{os.major(number)}:{os.minor(number)}"
    node = cluster.nodes[1]
    node.with_console()
    volume.state.mode = Mode.UNLIMITED
    topic = client.create_topic(cluster.start().bootstrap, "load", partitions)
    assert not volume_findings(cluster)

    volume.state.mode = Mode.LIMITED
    traffic = Traffic(servers, cluster.bootstrap, topic, buffered=4000, **load)
    proc.eventually(is_reported)
    # Each of these raises an error if the node counts as unhealthy.
    page(node, "healthz")
    page(node, "readyz")
    tools.chronik("cluster", "status", "-b", cluster.bootstrap)
    metrics = dict(line.rsplit(" ", 1) for line in page(node, "metrics").splitlines())
    assert metrics[f'chronik_log_dir_device_info{{dir="{node.data}",device="{device}",content="logs"}}'] == "1"
    assert float(metrics[f'chronik_device_limited_seconds_total{{device="{device}",limit="{limit}"}}']) > 2
    assert float(metrics[f'chronik_device_{limit}_total{{device="{device}",work="foreground"}}']) > 0

    traffic.stop()
    proc.wait_until("the warning has ended", lambda: not volume_findings(cluster))
