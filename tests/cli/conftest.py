"""Provide the shared cluster and the working directory that the CLI tests use."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster, hollow_cluster

_numbers = itertools.count(1)


@pytest.fixture(scope="package")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HollowCluster]:
    """Start the cluster that all CLI tests share."""
    with hollow_cluster(tmp_path_factory.mktemp("cluster")) as instance:
        yield instance


@pytest.fixture(scope="module")
def local_cluster(shared_cluster: HollowCluster) -> HollowCluster:
    """Return the shared cluster, with a new namespace for this test module."""
    return shared_cluster.inside(f"test-{next(_numbers)}")


@pytest.fixture(scope="module")
def web(local_cluster: HollowCluster) -> HollowCluster:
    """Roll out the Deployment `web`, with its Service and Secret, and return the cluster."""
    text = "---\n".join((objects.SECRET, objects.DEPLOYMENT, objects.SERVICE))
    local_cluster.run("apply", "-f", "-", stdin=text)
    local_cluster.run("rollout", "status", "deployment/web", "--timeout=20s")
    return local_cluster


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Change to an empty working directory for manifests."""
    monkeypatch.chdir(tmp_path)
    return tmp_path
