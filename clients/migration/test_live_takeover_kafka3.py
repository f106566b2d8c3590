"""Three nodes of Kafka 3 become Chronik nodes under load, and Kafka nodes again: see `live.py`.

The nodes must agree on older versions of their requests and records, and Kafka 3 knows no pre-votes.
"""

import pytest

from harness.marks import short_form
from harness.options import shortened
from migration import live

pytestmark = [pytest.mark.chronik_only, pytest.mark.with_kafka, pytest.mark.search]


@pytest.mark.parametrize("release", short_form(shortened(["3.9.1", "3.7.2"], ["3.9.1"]), "3.9.1"))
def test_nodes_are_replaced_one_by_one_under_load(servers, rng, release):
    live.replace_nodes(servers, rng, release)
