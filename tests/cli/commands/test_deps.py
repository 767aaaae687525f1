"""Test `deps`, and how other commands show dependencies, on hollow nodes."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.features.dependencies.manifests import service, workload
from tests.support.hollow_cluster import HollowCluster


def _apply(cluster: HollowCluster, kind: str, manifest: dict[str, Any]) -> None:
    del manifest["metadata"]["namespace"]
    manifest |= {"apiVersion": "v1" if kind == "Service" else "apps/v1", "kind": kind}
    cluster.run("apply", "-f", "-", stdin=json.dumps(manifest))


@pytest.mark.timeout(180)
def test_the_wait_is_shown_and_ends(local_cluster: HollowCluster) -> None:
    _apply(local_cluster, "Deployment", workload("web", "svc/api, deploy/db:started"))
    _apply(local_cluster, "Service", service("api"))
    _apply(local_cluster, "Deployment", workload("api", "deploy/db"))
    local_cluster.eventually("WaitingForDependencies", "get", "pods")
    local_cluster.eventually("0/1 (waiting)", "get", "deployment/api")
    local_cluster.eventually("Waiting for deployment/db", "describe", "deployment/api")
    local_cluster.eventually("whose deployment/api waits for deployment/db", "why", "deploy/web")
    assert local_cluster.run("deps").splitlines() == [
        "deployment/web is waiting for service/api, deployment/db:started",
        "├── service/api has no ready endpoint",
        "│   └── deployment/api is waiting for deployment/db",
        "│       └── deployment/db does not exist",
        "└── deployment/db:started does not exist",
    ]
    assert '"selects"' in local_cluster.run("deps", "-A", "-o", "dot")

    _apply(local_cluster, "Deployment", workload("db"))
    local_cluster.run("rollout", "status", "deployment/web", "--timeout=120s")
    api, _ = json.loads(local_cluster.run("deps", "deploy/api", "-o", "json"))["items"]
    assert api["dependsOn"] == [
        {"object": "deployment/db", "condition": "ready", "met": True, "state": "is ready"}
    ]


def test_invalid_arguments_are_rejected(local_cluster: HollowCluster) -> None:
    assert local_cluster.refused("deps", "pod/none") == 'pods "none" not found'
    assert "have no dependencies" in local_cluster.refused("deps", "node/a", code=2)
