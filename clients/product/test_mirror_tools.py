"""A mirror as `apply`, `doctor`, the topic commands, the console and the metrics show it, between two single nodes."""

import json
import re
import urllib.error
import urllib.parse
import urllib.request

import pytest

from harness import proc
from harness.asserts import assert_contains
from product.causes import DASHBOARD, RULES, command, produce

pytestmark = pytest.mark.chronik_only


@pytest.fixture
def source(servers):
    broker = servers.broker()
    broker.cluster_id = "AAAAAAAAQACAAAAAAAAAAg"
    broker.start()
    command(broker, "topic", "create", "orders", "--partitions", "2", "--config", "retention.ms=1d")
    produce(broker, "orders", [0, 1], count=3)
    return broker


@pytest.fixture
def target(servers):
    return servers.broker().with_console().start()


def describe(target):
    return json.loads(command(target, "mirror", "describe", "old", "-o", "json"))


def await_copy(target):
    proc.wait_until("the copy is complete", lambda: [one["end"] for one in describe(target)["partitions"]] == [3, 3])


def browse(target, path, **form):
    url = f"http://{target.properties['chronik.http.listener']}{path}"
    if form:
        form["token"] = re.search(r'name="token" value="(.*?)"', browse(target, "/topics/new"))[1]
    return urllib.request.urlopen(url, urllib.parse.urlencode(form).encode() or None).read().decode()


def test_apply_starts_a_mirror_and_never_undoes_a_failover(servers, source, target):
    def apply():
        return command(target, "apply", str(file), "--prune", "topics,settings")

    (file := servers.directory / "declared.json").write_text(json.dumps({
        "mirrors": [{"name": "old", "source": source.bootstrap, "topics": ["ord*"], "throttle": "10MB"}],
        "topics": [{"name": "orders", "partitions": 4, "config": {"retention.ms": "7d"}}]}))
    assert_contains(apply(), "+ mirror old: copies ord*")
    await_copy(target)
    assert_contains(apply(), "nothing to change")
    assert_contains(command(target, "topic", "describe", "orders"), "mirror   old, mirroring", "retention.ms=86400000")
    assert re.search(r"orders .* old +mirroring", command(target, "topic", "list"))
    assert "chronik mirror forward" in command(target, "produce", "orders", stdin="x\n", expect="failure")

    source.kill()
    assert "--yes" in command(target, "mirror", "stop", "old", expect="failure")
    command(target, "mirror", "stop", "old", "--yes")
    assert_contains(apply(), "partitions 2 -> 4", "retention.ms 86400000 -> 604800000")
    assert ([one["state"] for one in describe(target)["topics"]], describe(target)["patterns"]) == (["stopped"], [])
    assert "raised by a mirror" in command(target, "cluster", "why", "orders-0")


def test_trouble_is_shown_everywhere_and_the_console_fails_over(source, target):
    def is_served():
        named = set(re.findall(r"chronik_mirror_\w+", RULES.read_text() + DASHBOARD.read_text()))
        assert named and named <= set(re.findall(r"^\w+", browse(target, "/metrics"), re.M))

    command(target, "mirror", "create", "old", "--source", source.bootstrap)
    command(target, "mirror", "start", "old", "--topic", "orders")
    await_copy(target)
    assert_contains(browse(target, "/topics"), "mirror: mirroring")
    assert_contains(browse(target, "/mirrors"), "1 mirroring")
    assert_contains(browse(target, "/mirror/change?step=pause", name="old"), "1 paused", "Resume…")
    assert "chronik mirror resume old" in command(target, "doctor", expect=None)
    browse(target, "/mirror/change?step=resume", name="old")

    target.expected_errors.append("the partition is no longer copied")
    command(source, "topic", "delete", "orders")
    command(source, "topic", "create", "orders", "--partitions", "2")
    produce(source, "orders", [0, 1], count=3)
    proc.eventually(lambda: assert_contains(browse(target, "/mirror?name=old"), "recover old --topic orders --anew"))
    assert "no longer copied" in command(target, "doctor", expect="failure")
    command(target, "mirror", "recover", "old", "--anew", "--yes")
    await_copy(target)

    source.kill()
    proc.eventually(is_served)
    with pytest.raises(urllib.error.HTTPError):
        browse(target, "/mirror/change?step=stop", name="old", sure="")
    assert_contains(browse(target, "/mirror/change?step=stop", name="old", sure="old"), "old has stopped")
    produce(target, "orders", [0])
