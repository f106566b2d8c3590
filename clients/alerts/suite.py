"""The rules in `deploy/prometheus/`: Prometheus takes them, they fire when they should, and the metrics that they and the dashboard in
`deploy/grafana/` name are served; Prometheus understands every query of the dashboard."""
import json
import pathlib
import re
import time
import urllib.request

from harness import install, proc
from harness.checks import Skip, contains

NEEDS = ()
RULES = pathlib.Path(__file__).resolve().parent.parent.parent / "deploy/prometheus"
DASHBOARD = RULES.parent / "grafana/chronik.json"


def run(ctx):
    if ctx.kind != "chronik":
        raise Skip("this suite is about Chronik's metrics")
    port = proc.free_ports(1)[0]
    broker = ctx.own_broker(properties={"chronik.http.listener": f"127.0.0.1:{port}", "log.retention.check.interval.ms": "100"}).start()

    def chronik(*words, **options):
        return proc.run([install.chronik_binary(), *words, "--bootstrap-server", broker.bootstrap], **options)

    def page():
        return urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10).read().decode()

    with ctx.check("a record that is dated in the future blocks retention, and the page says so"):
        chronik("topic", "create", "early", "--config", "retention.ms=100")
        chronik("produce", "early", "--json", stdin=json.dumps({"value": "x", "timestamp": int(time.time() + 1800) * 1000}) + "\n")
        proc.wait_until("the metric", lambda: 'chronik_retention_blocked_age_seconds{topic="early",reason="future_timestamp"}' in page())
        contains(page(), 'chronik_topic_produced_records_total{topic="early"} 1\n', 'chronik_topic_size_bytes{topic="early"} 69\n')
    with ctx.check("every metric that a rule or the dashboard names is on the page"):
        # Lag is told of groups that there are.
        chronik("produce", "orders", stdin="coffee\n")
        chronik("consume", "orders", "--group", "shop")
        # Errors are told of once there are some.
        chronik("topic", "create", "orders", expect="failure")
        served = set(re.findall(r"^\w+", page(), re.M))
        named = set(re.findall(r"(?:chronik|process)_\w+", (RULES / "alerts.yml").read_text() + DASHBOARD.read_text()))
        assert named and named <= served, f"not served: {named - served}"
    broker.stop()
    promtool = install.apt("promtool", "prometheus")
    with ctx.check("Prometheus takes the rules, and they fire when they should"):
        proc.run([promtool, "check", "rules", RULES / "alerts.yml"])
        proc.run([promtool, "test", "rules", RULES / "alerts.test.yml"])
    with ctx.check("Prometheus understands the dashboard's queries"):
        queries = [target["expr"] for panel in json.loads(DASHBOARD.read_text())["panels"] for target in panel["targets"]]
        rules = [{"record": f"panel_{at}", "expr": query.replace("$__rate_interval", "1m")} for at, query in enumerate(queries)]
        file = broker.directory / "dashboard.json"
        file.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
        proc.run([promtool, "check", "rules", file])
