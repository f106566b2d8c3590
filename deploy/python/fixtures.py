"""The plugin that pytest loads when this package is installed."""

import pytest

from . import cluster


@pytest.fixture
def chronik_cluster():
    """A new cluster of three nodes, with `bootstrap_servers`, `schema_registry_url` and `inject`."""
    with cluster() as running:
        yield running
