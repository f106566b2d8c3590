"""Under load, three nodes of the previous release are upgraded one at a time, and then go back the same way.

The clients are those of `live.py`. Beside them run a tiered topic with a table, and a schedule. Each node that is
replaced takes over those services, and so continues what the other version has stored.
"""

import contextlib
import itertools

import pytest

from harness import client, install, load, proc, registry
from harness.brokers import NODES
from migration import live
from tables import tabling
from tiered import tiering

pytestmark = [pytest.mark.long, pytest.mark.chronik_only]
SERVICES = tiering.QUICK | {"chronik.registry.security.listener": "PLAINTEXT"}


class Load(live.Load):
    def __init__(self, servers, rng, cluster):
        super().__init__(servers, rng, cluster)
        self.orders = client.create_topic(self.bootstrap, "orders", 1, 3, tabling.APPEND | tiering.TOPIC)
        http = registry.Registry(cluster.nodes[1].registry)
        schema = proc.eventually(lambda: http.register(f"{self.orders}-value", registry.ORDER))
        self.mails = client.create_topic(self.bootstrap, "mails", 1, 3)
        self.later = client.create_topic(self.bootstrap, "later", 1, 3, {"chronik.schedule.target": self.mails})
        self.catalog, numbers = tabling.Catalog.of(cluster.nodes[1]), itertools.count()
        self.services = [
            load.Writer(servers, self.bootstrap, [(self.orders, 0)], rate=100,
                        record=lambda: {"value": registry.order(schema)}),
            load.Writer(servers, self.bootstrap, [(self.later, 0)], rate=100,
                        record=lambda: {"value": b"%d" % next(numbers), "headers": {"deliver-after": "3s"}})]
        self.clients += self.services

    @contextlib.contextmanager
    def replacing(self, cluster, id_):
        with super().replacing(cluster, id_):
            yield
        tables = range(len(client.partitions_of(self.bootstrap, "__tables")))
        for topic, index in [(self.orders, 0), (self.later, 0), *(("__tables", index) for index in tables)]:
            live.prefer(cluster.nodes[id_], topic, index)
        self.catalog.wait_current(self.bootstrap, self.orders)

    def stop_and_verify(self):
        orders, scheduled = self.services
        orders.stop()
        scheduled.stop()
        super().stop_and_verify()
        self.catalog.wait_current(self.bootstrap, self.orders)
        assert int(self.catalog.summary(self.orders)["total-records"]) == orders.acked
        assert self.catalog.metadata(self.orders)["properties"]["chronik.bad-records"] == "0"
        tiering.wait_offloaded(self.bootstrap, self.orders)
        assert len(list(load.read_messages(self.bootstrap, self.orders))) == orders.acked

        def delivered():
            return sorted(int(one.value()) for one in load.read_messages(self.bootstrap, self.mails))

        proc.wait_until("all are delivered", lambda: len(delivered()) >= scheduled.acked, every=0.5)
        assert delivered() == list(range(scheduled.acked))


def test_a_cluster_is_upgraded_and_goes_back(servers, rng):
    previous = install.previous_release()
    cluster = servers.cluster(live.PROPERTIES | SERVICES | tiering.folder(servers),
                              listeners={"SECURED": "SASL_PLAINTEXT"})
    for node in cluster.nodes.values():
        node.with_registry().binary = previous
    running = Load(servers, rng, cluster.start())
    for binary in [install.chronik_binary()] * 3 + [previous] * 3:
        leader = live.active_controller(cluster)
        id_ = min((id_ for id_ in NODES if cluster.nodes[id_].binary != binary), key=lambda id_: id_ == leader)
        live.take_longest_gaps(running.clients)
        cluster.nodes[id_].stop()
        with running.replacing(cluster, id_):
            cluster.nodes[id_].binary = binary
            cluster.nodes[id_].start()
            client.wait_in_sync(cluster)
        print(f"node {id_} runs {binary}; longest pauses:", live.take_longest_gaps(running.clients))
    running.stop_and_verify()
