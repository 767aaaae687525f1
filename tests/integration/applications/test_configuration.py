"""Test on real containers that a revision keeps its configuration, and that undo restores it."""

from __future__ import annotations

import pytest

from tests.support.cluster import Cluster, started_cluster
from tests.support.objects import demo_pod_spec, deployment_manifest, documents, manifest

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]

WEB_POD = demo_pod_spec(
    "c",
    command=["sleep", "999"],
    env=[{"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "keys", "key": "password"}}}],
    volumeMounts=[{"name": "settings", "mountPath": "/settings"}],
) | {"volumes": [{"name": "settings", "configMap": {"name": "settings"}}]}


def manifests(color: str, password: str) -> str:
    return documents(
        manifest("v1", "ConfigMap", "settings", data={"color": color}),
        manifest("v1", "Secret", "keys", stringData={"password": password}),
        deployment_manifest(
            "web", WEB_POD, {"annotations": {"reloader.stakater.com/auto": "true"}}
        ),
    )


def rolled_out(lab: Cluster) -> str:
    """Wait for the rollout, and return the color and the password that its container reads."""
    lab.holdfast("rollout", "status", "deployment/web")
    pods = lab.items("pods")
    (name,) = (p["metadata"]["name"] for p in pods if "deletionTimestamp" not in p["metadata"])
    script = 'echo "$(cat /settings/color) $PASSWORD"'
    return lab.holdfast("exec", name, "--", "sh", "-c", script).strip()


def test_a_change_rolls_out_and_is_undone() -> None:
    with started_cluster() as lab:
        lab.apply(manifests("red", "one"))
        assert rolled_out(lab) == "red one"
        lab.apply(manifests("blue", "two"))
        assert rolled_out(lab) == "blue two"
        lab.holdfast("rollout", "undo", "deployment/web", "--to-revision=1")
        assert rolled_out(lab) == "red one"
        lab.apply(manifests("blue", "two"))
        assert rolled_out(lab) == "blue two"
