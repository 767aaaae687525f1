"""The cluster on which the tests of replicated volumes run."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.machines.light.storage_pools import cluster_with_pool
from tests.support.cluster import Cluster


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Yield three nodes with a healthy pool. Their logs go to pytest's temporary directory."""
    with cluster_with_pool(tmp_path_factory.mktemp("logs")) as instance:
        yield instance
