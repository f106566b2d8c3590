"""A Kafka Connect worker in distributed mode, with exactly-once sources."""

import contextlib
import json
import urllib.error
import urllib.request

from harness import install, proc
from harness.brokers import REPLICATED, write_properties

BROKER_PROPERTIES = {**REPLICATED, "transaction.abort.timed.out.transaction.cleanup.interval.ms": 1000}
SECONDS_MAX = 300
# What a task's trace says if the leading worker was down, or had only just started.
LEADER_UNAVAILABLE = ("forward REST request", "worker is still starting up")


def lines_connector(servers):
    """Returns the class path of the source connector `Lines`, which has a task for each of its files."""
    services = servers.directory / "plugin/META-INF/services"
    services.mkdir(parents=True)
    (services / "org.apache.kafka.connect.source.SourceConnector").write_text("Lines\n")
    return f"{install.java_classes('Lines')}:{servers.directory}/plugin"


def start_worker(servers, cluster, classes=None, settings=None, more_listeners=(), libs=None):
    """Starts a worker. The returned program has the URL of its REST API as `url`.

    `classes` is a folder with connectors, and `libs` one with the jars of another release of Connect.
    """
    [port], converter = proc.free_ports(1), "org.apache.kafka.connect.storage.StringConverter"
    listeners = ",".join([f"http://127.0.0.1:{port}", *more_listeners])
    config = write_properties(servers.directory / f"worker-{port}.properties", {
        "bootstrap.servers": cluster.bootstrap, "group.id": "connect", "listeners": listeners,
        "rest.advertised.host.name": "127.0.0.1", "key.converter": converter, "value.converter": converter,
        "exactly.once.source.support": "enabled", "plugin.discovery": "service_load",
        # Short sessions, so that a killed worker or sink task is noticed soon.
        "scheduled.rebalance.max.delay.ms": 0, "session.timeout.ms": 6000, "heartbeat.interval.ms": 1500,
        "consumer.session.timeout.ms": 6000, "consumer.heartbeat.interval.ms": 1500,
        **{f"{name}.storage.topic": f"connect-{name}" for name in ("config", "offset", "status")}, **(settings or {})})
    main = "org.apache.kafka.connect.cli.ConnectDistributed"
    command = (install.java_with(libs, main, config) if libs
               else install.java(main, config, classes=classes, level="WARN"))
    worker = servers.program(f"worker-{port}", command)
    worker.url = f"http://127.0.0.1:{port}"
    return worker


def put_connector(worker, name, config):
    """Creates a connector, retrying while the worker starts or rebalances."""
    def attempt():
        try:
            return json.load(urllib.request.urlopen(request, timeout=30))
        except urllib.error.HTTPError as error:
            if error.code not in (404, 409, 500, 503):
                raise AssertionError(error.read().decode()) from error
        except OSError:
            pass
        return None

    request = urllib.request.Request(f"{worker.url}/connectors/{name}/config", json.dumps(config).encode(),
                                     {"Content-Type": "application/json"}, method="PUT")
    worker.wait_until("the connector is created", attempt, timeout=SECONDS_MAX, every=0.5)


def restart_orphaned_tasks(worker, name):
    """Restarts the tasks that could not reach the leading worker when they began. Connect leaves that to its user.

    A task that has failed for any other reason, such as a broker's answer, stays failed.
    """
    url = f"{worker.url}/connectors/{name}"
    # The worker may be starting or rebalancing.
    with contextlib.suppress(OSError):
        for task in json.load(urllib.request.urlopen(f"{url}/status", timeout=5))["tasks"]:
            if task["state"] == "FAILED" and any(words in task["trace"] for words in LEADER_UNAVAILABLE):
                urllib.request.urlopen(urllib.request.Request(f"{url}/tasks/{task['id']}/restart", method="POST"),
                                       timeout=30)
                print(f"task {task['id']} was restarted")
