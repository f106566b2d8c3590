"""The Prometheus rules and the Grafana dashboard in `deploy/` are valid, and use only metrics that Chronik serves."""

import json
import re
import time
import urllib.request

import pytest

from harness import install, proc
from harness.asserts import assert_contains
from harness.tools import chronik

pytestmark = pytest.mark.chronik_only
RULES, DASHBOARD = install.ROOT / "deploy/prometheus/alerts.yml", install.ROOT / "deploy/grafana/chronik.json"


@pytest.fixture
def broker(servers):
    return servers.broker({"chronik.http.listener": f"127.0.0.1:{proc.free_ports(1)[0]}",
                           "chronik.tier.url": f"file://{servers.directory}",
                           "log.retention.check.interval.ms": 100}).start()


def command(broker, *args, **process):
    return chronik(*args, "--bootstrap-server", broker.bootstrap, **process)


def metrics(broker):
    return urllib.request.urlopen(f"http://{broker.properties['chronik.http.listener']}/metrics").read().decode()


def promtool(*args):
    proc.run([install.apt("promtool", "prometheus"), *args])


def block_retention(broker):
    command(broker, "topic", "create", "early", "--config", "retention.ms=100")
    record = {"value": "x", "timestamp": int(time.time() + 1800) * 1000}
    command(broker, "produce", "early", "--json", stdin=json.dumps(record) + "\n")


def block_dead_letters(broker):
    """Rejects a record of a group whose dead-letter topic does not exist, and leaves another one waiting."""
    command(broker, "produce", "jobs", stdin="poison\nnext\n")
    command(broker, "group", "alter", "workers", "--set", "share.auto.offset.reset=earliest",
            "--set", "errors.deadletterqueue.topic.name=dlq.jobs")
    command(broker, "consume", "jobs", "--share", "workers", "--reject", "-n", "1")


def test_dead_letters_that_cannot_be_written_are_reported_until_they_are(broker):
    block_dead_letters(broker)
    proc.eventually(lambda: assert_contains(
        metrics(broker), 'chronik_share_dead_letters_blocked{group="workers",topic="dlq.jobs",reason="missing"} 1\n'))
    command(broker, "topic", "create", "dlq.jobs", "--config", "errors.deadletterqueue.group.enable=true")
    proc.wait_until("nothing is blocked", lambda: "chronik_share_dead_letters_blocked{" not in metrics(broker))


def test_future_timestamp_that_blocks_retention_is_reported(broker):
    block_retention(broker)
    proc.eventually(lambda: assert_contains(
        metrics(broker), 'chronik_retention_blocked_age_seconds{topic="early",reason="future_timestamp"}',
        'chronik_topic_produced_records_total{topic="early"} 1\n', 'chronik_topic_size_bytes{topic="early"} 69\n'))


def test_every_metric_in_the_rules_and_the_dashboard_is_served(broker):
    def check():
        assert named and named <= set(re.findall(r"^\w+", metrics(broker), re.M))

    # Some metrics appear only when there is a blocked topic, a group, a queue, a tiered topic or an error.
    block_retention(broker)
    block_dead_letters(broker)
    command(broker, "topic", "create", "archive", "--config", "remote.storage.enable=true")
    command(broker, "produce", "orders", stdin="coffee\n")
    command(broker, "consume", "orders", "--group", "shop")
    command(broker, "topic", "create", "orders", expect="failure")
    named = set(re.findall(r"(?:chronik|process)_\w+", RULES.read_text() + DASHBOARD.read_text()))
    proc.eventually(check)


def test_rules_are_valid_and_fire_as_expected():
    promtool("check", "rules", RULES)
    promtool("test", "rules", RULES.with_name("alerts.test.yml"))


def test_dashboard_queries_are_valid(tmp_path):
    queries = [target["expr"] for panel in json.loads(DASHBOARD.read_text())["panels"] for target in panel["targets"]]
    rules = [{"record": f"panel_{at}", "expr": text.replace("$__rate_interval", "1m")}
             for at, text in enumerate(queries)]
    (tmp_path / "rules.json").write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    promtool("check", "rules", tmp_path / "rules.json")
