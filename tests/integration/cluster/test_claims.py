"""Test that a PersistentVolumeClaim's data survives pod deletion, drain and restart.

The data outlives the claim until it is discarded.

`lab` is the test cluster, and `lab.holdfast(...)` runs the CLI against it.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.machines.light import examples
from tests.support.cluster import HOLDFAST, Cluster, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]
DATA_PATH = "/var/lib/postgresql"
WAIT_FOR_ROLLOUT = ("rollout", "status", "deployment/database", "--timeout=60s")


def test_database_lifecycle() -> None:
    with started_cluster("--nodes", "2") as lab:
        examples.import_images(lab, "postgres:18")
        _check_data_survives_pod_deletion(lab)
        _check_data_survives_drain(lab)
        _check_data_survives_restart(lab)
        _check_claim_expansion_and_deletion(lab)


def pod(lab: Cluster) -> dict[str, Any]:
    """Return the current database pod, preferring one that is not terminating."""
    output = lab.holdfast("get", "pods", "-l", "app=database", "-o", "json")
    items: list[dict[str, Any]] = json.loads(output)["items"]
    return max(items, key=lambda candidate: not candidate["metadata"].get("deletionTimestamp"))


def exec_in_database(cluster: Cluster, command: str) -> str:
    return cluster.holdfast(
        "exec", "deployment/database", "--", "sh", "-c", f"cd {DATA_PATH}; {command}"
    )


def volume_directories(cluster: Cluster) -> list[Path]:
    return [*cluster.data_dir.glob("nodes/*/volumes/pvc-*")]


def _check_data_survives_pod_deletion(cluster: Cluster) -> None:
    """Run the example's commands, which store a row, delete the pod and read the row back.

    Then write the file "greeting" to the volume, for the later checks.
    """
    outputs_by_command = examples.run_example(cluster, "database.yaml")
    assert "hello" in [*outputs_by_command.values()][-1]
    exec_in_database(cluster, "echo hello >greeting")


def _check_data_survives_drain(cluster: Cluster) -> None:
    """After a drain, the replacement pod stays pending and names the node that has its data."""
    node = pod(cluster)["spec"]["nodeName"]
    cluster.holdfast("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--force")

    def message() -> str:
        conditions = pod(cluster)["status"].get("conditions", [])
        return next((c.get("message", "") for c in conditions if c["type"] == "PodScheduled"), "")

    until(
        lambda: f'the data of claim "database" is on {node}' in message(),
        "the pending pod names the node with its data",
    )
    cluster.holdfast("uncordon", node)
    cluster.holdfast(*WAIT_FOR_ROLLOUT)
    assert exec_in_database(cluster, "cat greeting").strip() == "hello"


def _check_data_survives_restart(cluster: Cluster) -> None:
    cluster.holdfast("down")
    assert [path.joinpath("greeting").read_text() for path in volume_directories(cluster)] == [
        "hello\n"
    ]
    cluster.holdfast("up", "--detach", "--nodes", "2")
    cluster.holdfast(*WAIT_FOR_ROLLOUT)
    # The Deployment's status can still be the one from before the restart.
    probe = (HOLDFAST, "exec", "deployment/database", "--", "true")
    until(lambda: cluster.attempt(*probe).returncode == 0, "the database runs again")
    assert exec_in_database(cluster, "cat greeting").strip() == "hello"


def _check_claim_expansion_and_deletion(cluster: Cluster) -> None:
    patch = json.dumps({"spec": {"resources": {"requests": {"storage": "2Gi"}}}})
    cluster.holdfast("patch", "pvc", "database", "-p", patch)
    condition = "--for=jsonpath={.status.capacity.storage}=2Gi"
    cluster.holdfast("wait", condition, "pvc/database", "--timeout=90s")
    cluster.holdfast("delete", "pvc", "database", "--wait=false")
    assert "Terminating" in cluster.holdfast("get", "pvc", "database"), "a pod still uses the claim"
    cluster.holdfast("delete", "deployment", "database")
    until(lambda: not cluster.items("pv"), "no volume")
    assert volume_directories(cluster)
    cluster.holdfast("volume", "discard", "--all", "--yes")
    assert not volume_directories(cluster)
