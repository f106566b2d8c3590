"""librdkafka over SASL_SSL with SCRAM, on three nodes with an authorizer and sessions of ten seconds."""

import pytest

from harness import rdkafka
from harness.brokers import AUTHORIZER, STORES
from harness.client import create_user, sasl, unique
from harness.options import sized

PROPERTIES = {
    **AUTHORIZER, "allow.everyone.if.no.acl.found": "true", "num.partitions": 4,
    **rdkafka.KEEPS_OLD_RECORDS,
    # The tests create ACLs for the cluster, which must not lock the nodes out.
    "super.users": "User:ANONYMOUS",
    "ssl.keystore.location": STORES / "openssl.p12", "ssl.keystore.password": "secret",
    "sasl.enabled.mechanisms": "SCRAM-SHA-512", "connections.max.reauth.ms": 10_000,
    "listener.name.secure.scram-sha-512.sasl.jaas.config":
        "org.apache.kafka.common.security.scram.ScramLoginModule required;",
}
LOGIN = {**sasl("tester", "testers", protocol="SASL_SSL"), "ssl.ca.location": STORES / "ca.pem"}


@pytest.fixture(scope="module")
def bootstrap(module_servers):
    cluster = module_servers.cluster(PROPERTIES, listeners={"SECURE": "SASL_SSL"}).start()
    create_user(cluster.bootstrap, "tester", "testers")
    return ",".join(node.address("SECURE") for node in cluster.nodes.values())


def test_rdkafka_performance(bootstrap):
    rdkafka.round_trip(bootstrap, unique("secured"), sized(20_000, 1_000_000), "-a", -1, config=LOGIN)


@pytest.mark.long
@pytest.mark.parametrize("name", rdkafka.listed("secured"))
def test_upstream(bootstrap, name):
    rdkafka.run_test(name, bootstrap, config=LOGIN)
