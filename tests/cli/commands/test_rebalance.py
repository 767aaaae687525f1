"""Test `rebalance` on two hollow nodes with 32 cores each.

One node is cordoned while the pods are scheduled, so all of them start on the other.

Hollow nodes simulate their containers, as in Kubemark.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

import pytest

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster, hollow_cluster

# Four pods that request 7 cores each, which nearly fill one node.
FULL = (
    objects.DEPLOYMENT.replace("name: web", "name: full")
    .replace("app: web", "app: full")
    .replace("replicas: 2", "replicas: 4")
    .replace("cpu: 50m", 'cpu: "7"')
    .replace("      - {name: scratch, emptyDir: {}}\n", "")
    .replace("      volumes:\n", "")
    .replace("        volumeMounts: [{name: scratch, mountPath: /scratch}]\n", "")
)


@pytest.fixture(scope="module")
def local_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HollowCluster]:
    """Start a separate cluster, because the pods of other tests would affect the result."""
    with hollow_cluster(tmp_path_factory.mktemp("cluster")) as instance:
        yield instance.inside("moves")


def pods_per_node(local_cluster: HollowCluster) -> Counter[str]:
    """Count the pods with the label app=full on each node."""
    pods = local_cluster.items("pods", "-l", "app=full")
    return Counter(pod["spec"].get("nodeName", "") for pod in pods)


def test_pods_move_to_an_uncordoned_node(local_cluster: HollowCluster) -> None:
    local_cluster.run("cordon", "node-1")
    try:
        local_cluster.run("apply", "-f", "-", stdin=objects.SECRET + "---\n" + FULL)
        local_cluster.run("rollout", "status", "deployment/full", "--timeout=40s")
        assert pods_per_node(local_cluster) == {"node-0": 4}
    finally:
        local_cluster.run("uncordon", "node-1")
    planned = local_cluster.run("rebalance", "--plan")
    assert planned.count(f"{local_cluster.namespace} ") == 2
    assert pods_per_node(local_cluster) == {"node-0": 4}, "--plan must not move pods"
    output = local_cluster.run("rebalance", "--per-minute=100")
    assert output.splitlines()[-1] == "2 pods moved."
    local_cluster.run("rollout", "status", "deployment/full", "--timeout=40s")
    assert pods_per_node(local_cluster) == {"node-0": 2, "node-1": 2}
    assert "No move" in local_cluster.run("rebalance", "--plan")
