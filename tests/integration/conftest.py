"""The cluster for the tests that only need one to exist."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.cluster import Cluster, started_cluster

pytest.register_assert_rewrite("tests.integration.node.cri_suite")

_KINDS = "hpa,deployments,pods,services,configmaps,secrets,roles,rolebindings"


@pytest.fixture(scope="session")
def _started_cluster() -> Iterator[Cluster]:
    with started_cluster() as lab:
        yield lab


@pytest.fixture(scope="module")
def one_node(_started_cluster: Cluster) -> Iterator[Cluster]:
    """Yield this worker's cluster of a plain `holdfast up`, with real containers.

    What a module creates in the default namespace is deleted afterwards. A test that stops a
    program, or changes the node or the cluster's settings, must start its own cluster.
    """
    lab = _started_cluster

    def objects() -> list[str]:
        return lab.holdfast("get", _KINDS, "-o", "name").split()

    before = objects()
    yield lab
    if created := [name for name in objects() if name not in before]:
        lab.holdfast("delete", *created, "--grace-period=1", "--ignore-not-found")
