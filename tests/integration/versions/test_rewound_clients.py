"""A released agent and client-go follow a control node that has gone back in time."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.clients import kubectl
from tests.integration.versions import builds
from tests.integration.versions.cluster import MixedVersionCluster, cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def take_snapshot(lab: MixedVersionCluster, snapshot: Path) -> None:
    lab.members["c1"].stop()
    shutil.copytree(lab.data_dir("c1"), snapshot)
    lab.members["c1"].start(builds.CURRENT)


def restore(lab: MixedVersionCluster, snapshot: Path) -> None:
    lab.members["c1"].kill()
    shutil.rmtree(lab.data_dir("c1"))
    shutil.copytree(snapshot, lab.data_dir("c1"))
    lab.members["c1"].start(builds.CURRENT)


def deploy(lab: MixedVersionCluster, name: str, replicas: int) -> None:
    lab.holdfast("create", "deployment", name, "--image=web", f"--replicas={replicas}")
    lab.holdfast("rollout", "status", f"deployment/{name}", "--timeout=90s")


def test_an_old_agent_starts_new_pods(tmp_path: Path) -> None:
    old = builds.released(tmp_path)
    with cluster() as lab:
        lab.member(builds.CURRENT)
        lab.agent(old)
        take_snapshot(lab, tmp_path / "snapshot")
        deploy(lab, "lost", 20)
        restore(lab, tmp_path / "snapshot")
        deploy(lab, "new", 1)
        assert "lost" not in lab.holdfast("get", "pods")


@pytest.mark.skipif(not kubectl.host_program(), reason="kubectl is not installed")
def test_an_informer_of_client_go_lists_again(tmp_path: Path) -> None:
    """No watch event brings back the old value, so only a new list can end `kubectl wait`."""
    log = tmp_path / "kubectl.log"
    with cluster() as lab, log.open("w") as output:
        lab.member(builds.CURRENT)
        lab.holdfast("create", "configmap", "state", "--from-literal=age=old")
        take_snapshot(lab, tmp_path / "snapshot")
        lab.holdfast("patch", "configmap", "state", "-p", '{"data": {"age": "lost"}}')
        flags = (f"--kubeconfig={lab.kubeconfig}", f"--cache-dir={tmp_path}", "-v=6")
        wait = ("wait", "configmap/state", "--for=jsonpath={.data.age}=old", "--timeout=90s")
        with subprocess.Popen([kubectl.host_program(), *flags, *wait], stderr=output) as waiter:
            until(lambda: "watch=true" in log.read_text(), "kubectl watches")
            assert waiter.poll() is None
            restore(lab, tmp_path / "snapshot")
        assert waiter.returncode == 0, log.read_text()
