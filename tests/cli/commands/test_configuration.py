"""Test the commands that show and undo changes of a workload's configuration."""

from __future__ import annotations

import pytest

from tests.cli.objects import MANIFESTS
from tests.support.hollow_cluster import HollowCluster

pytestmark = pytest.mark.timeout(180)


def rolled_out_color(cluster: HollowCluster) -> str:
    cluster.run("rollout", "status", "deployment/web", "--timeout=60s")
    path = "{.items[?(@.spec.replicas==1)].spec.template.spec.containers[0].envFrom[0]..name}"
    copy = cluster.run("get", "replicasets", "-o", f"jsonpath={path}").strip()
    return cluster.run("get", "configmap", copy, "-o", "jsonpath={.data.COLOR}").strip()


def test_a_change_is_planned_explained_and_undone(local_cluster: HollowCluster) -> None:
    run = local_cluster.run
    run("apply", "-f", "-", stdin=MANIFESTS % "red")
    assert rolled_out_color(local_cluster) == "red"
    plan = run("plan", "-f", "-", stdin=MANIFESTS % "blue")
    assert "changing configmap/settings rolls deployment/web" in plan
    assert "deployment.apps/web unchanged" in run("apply", "-f", "-", stdin=MANIFESTS % "blue")
    assert rolled_out_color(local_cluster) == "blue"
    for command in (("rollout", "history"), ("describe",), ("why",)):
        assert "configmap/settings changed" in run(*command, "deployment/web")


def test_undo_twice_and_apply_again(local_cluster: HollowCluster) -> None:
    cluster = local_cluster.inside(f"{local_cluster.namespace}-undo")
    apply = ("apply", "--server-side", "--force-conflicts", "-f", "-")
    cluster.run(*apply, stdin=MANIFESTS % "red")
    assert rolled_out_color(cluster) == "red"
    for color in ("blue", "green"):
        cluster.run("patch", "configmap/settings", "-p", f'{{"data":{{"COLOR":"{color}"}}}}')
        assert rolled_out_color(cluster) == color
        cluster.run("rollout", "undo", "deployment/web")
        assert rolled_out_color(cluster) == "red"
    cluster.run(*apply, stdin=MANIFESTS % "green")
    assert rolled_out_color(cluster) == "green"
