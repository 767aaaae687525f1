"""Test Helm 3 by installing, upgrading, rolling back and uninstalling a chart that has a hook.

The fixture `shared_cluster` is a running cluster. Its method `inside` creates a namespace, and
returns an object that runs the `holdfast` CLI there.
"""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from tests.clients import helm
from tests.support.hollow_cluster import HollowCluster

CHART = Path(__file__).with_name("chart")
TIMEOUT_S = 50
pytestmark = pytest.mark.timeout(200)
"""Each Helm command waits for pods and Jobs."""


def test_install_upgrade_rollback_and_uninstall(shared_cluster: HollowCluster) -> None:
    program = helm.program()
    if program is None:
        pytest.skip("no helm here: python -m tests.clients.helm builds one")
    namespaced = shared_cluster.inside("shop")

    def run(*arguments: str) -> str:
        result = subprocess.run(
            [program, *arguments],
            env=namespaced.environment,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        assert result.returncode == 0, result.stderr
        return result.stdout

    def color() -> str:
        return namespaced.run("get", "configmap", "shop", "-o", "jsonpath={.data.color}")

    wait = ("--wait", "--timeout=30s")
    run("install", "shop", str(CHART), *wait)
    # The chart records the minor Kubernetes version that Helm saw, and whether Jobs are served.
    assert (
        namespaced.run("get", "configmap", "shop", "-o", "jsonpath={.data.kube}/{.data.jobs}")
        == "36/true"
    )
    hook_uid = namespaced.run("get", "job", "shop-before", "-o", "jsonpath={.metadata.uid}")
    run("upgrade", "shop", str(CHART), "--set=color=blue,replicas=2", *wait)
    assert color() == "blue"
    assert namespaced.run("get", "job", "shop-before", "-o", "jsonpath={.metadata.uid}") != hook_uid
    run("rollback", "shop", "1", *wait)
    assert color() == "red"
    history = json.loads(run("history", "shop", "-o", "json"))
    assert [release["status"] for release in history] == ["superseded", "superseded", "deployed"]
    assert "STATUS: deployed" in run("status", "shop")
    run("uninstall", "shop", *wait)
    assert json.loads(run("list", "-o", "json")) == []
    assert "shop" not in namespaced.run("get", "deployments,services,configmaps", "-o", "name")
