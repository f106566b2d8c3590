"""librdkafka's own tests of consumer groups, with the classic protocol and with KIP-848's."""

import re

import pytest

from harness import install, rdkafka

pytestmark = pytest.mark.long
# The tests expect members that start together to join together, and new topics to have several partitions.
PROPERTIES = {
    "group.initial.rebalance.delay.ms": 3000, "num.partitions": 4, "group.min.session.timeout.ms": 6000,
    "group.consumer.heartbeat.interval.ms": 1000, "group.consumer.min.heartbeat.interval.ms": 1000,
    "group.consumer.session.timeout.ms": 6000, "group.consumer.min.session.timeout.ms": 6000,
    "log.cleaner.backoff.ms": 1000,
}


@pytest.fixture(scope="module")
def broker(module_servers):
    return module_servers.shared_broker(PROPERTIES)


def subtests(protocol, name):
    """Leaves out a variation that fails half of the time on Kafka too: findings/librdkafka-subscribe-again.sh."""
    if (protocol, name) != ("consumer", "0113_cooperative_rebalance"):
        return [""]
    source = (install.librdkafka_tests() / "0113-cooperative_rebalance.cpp").read_text()
    others = re.findall(r"\b([a-tv-z]_\w+)\(", source.split(f"int main_{name}(")[1])
    return [*(f"{one}:" for one in dict.fromkeys(others)), "subscription_variation: 0", "subscription_variation: 1"]


@pytest.mark.parametrize(("protocol", "name"), [
    (protocol, name) for protocol in ("classic", "consumer") for name in rdkafka.listed("groups", protocol)])
def test_upstream(broker, protocol, name):
    for part in subtests(protocol, name):
        rdkafka.run_test(name, broker.bootstrap, protocol, subtests=part)
