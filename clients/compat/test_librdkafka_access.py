"""librdkafka's own tests of transactions and ACLs. They expect new topics to have several partitions."""

import pytest

from harness import rdkafka
from harness.brokers import AUTHORIZER

pytestmark = pytest.mark.long


@pytest.mark.parametrize("name", rdkafka.listed("transactions"))
def test_transactions(servers, name):
    rdkafka.run_test(name, servers.cluster({"num.partitions": 4}).start().bootstrap)


@pytest.mark.parametrize("name", rdkafka.listed("acls"))
def test_acls(servers, name):
    broker = servers.broker({"num.partitions": 4, "allow.everyone.if.no.acl.found": "true", **AUTHORIZER,
                             **rdkafka.KEEPS_OLD_RECORDS}).start()
    # Some tests allow only five seconds for several of Kafka's Java tools.
    rdkafka.run_test(name, broker.bootstrap, config={"test.timeout.multiplier": 3})
