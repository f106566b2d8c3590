"""Three nodes of the newest Kafka become Chronik nodes under load, and Kafka nodes again: see `live.py`."""

import pytest

from harness import install
from migration import live, live_queues

pytestmark = [pytest.mark.chronik_only, pytest.mark.with_kafka]


def test_nodes_are_replaced_one_by_one_under_load(servers, rng):
    live.replace_nodes(servers, rng, install.KAFKA_VERSION)


@pytest.mark.long
def test_a_share_group_and_a_streams_application_go_on(servers, rng):
    live.replace_nodes(servers, rng, install.KAFKA_VERSION, live_queues.Load)
