"""Test configuration in revisions and reference warnings through kubectl."""

from __future__ import annotations

import pytest

from tests.cli.objects import MANIFESTS
from tests.clients.conftest import Kubectl


@pytest.mark.timeout(180)
def test_kubectl_warns_and_undoes_a_change_of_configuration(kubectl: Kubectl) -> None:
    kubectl("create", "namespace", "configured")

    def run(*arguments: str, stdin: str = "") -> str:
        return kubectl("-n", "configured", *arguments, stdin=stdin)

    def rolled_out_color() -> str:
        run("rollout", "status", "deployment/web")
        path = "{.items[?(@.spec.replicas==1)].spec.template.spec.containers[0].envFrom[0]..name}"
        copy = run("get", "replicasets", "-o", f"jsonpath={path}")
        return run("get", "configmap", copy, "-o", "jsonpath={.data.COLOR}")

    first = kubectl.attempt("-n", "configured", "apply", "-f", "-", stdin=MANIFESTS % "red")
    assert 'Warning: deployment/web: its pods cannot start until the ConfigMap "s' in first.err
    kubectl.cluster.eventually("settings-", "get", "replicasets", "-n", "configured", "-o", "yaml")
    assert rolled_out_color() == "red"
    run("apply", "-f", "-", stdin=MANIFESTS % "blue")
    kubectl.cluster.run("rollout", "status", "deployment/web", "-n", "configured")
    assert rolled_out_color() == "blue"
    assert "configmap/settings changed" in run("rollout", "history", "deployment/web")
    run("rollout", "undo", "deployment/web")
    assert rolled_out_color() == "red"
    run("apply", "-f", "-", stdin=MANIFESTS % "blue")
    assert rolled_out_color() == "blue"
