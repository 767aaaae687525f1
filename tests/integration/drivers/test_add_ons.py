"""Test the real local-path-provisioner and the real CSI sidecars, as pods on real containers.

`local_cluster` is the test cluster, and `local_cluster.holdfast(...)` runs the CLI against it.
`refused` runs a CLI command that must fail and returns its output, and `attempt` runs any command.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator

import pytest

from tests.integration.drivers import add_ons, binaries
from tests.integration.drivers.scenarios import pod_with_claim
from tests.support import waiting
from tests.support.cluster import HOLDFAST, Cluster, started_cluster

pytestmark = [
    pytest.mark.integration,
    pytest.mark.timeout(3600),  # the programs are built the first time
    pytest.mark.skipif(binaries.MISSING, reason="go, which builds the add-ons, is missing"),
]
WAIT_S = 180.0
BY_SIDECARS = (
    "CreateVolume",
    "ControllerPublishVolume",
    "ControllerExpandVolume",
    "ControllerUnpublishVolume",
    "DeleteVolume",
)
"""The CSI methods that only the sidecars may call, and the node agent must not."""


@pytest.fixture
def local_cluster() -> Iterator[Cluster]:
    binaries.sidecars()
    with started_cluster() as lab:
        yield lab


def until(local_cluster: Cluster, condition: Callable[[], object], description: str) -> None:
    """Wait for the condition. On a timeout, add objects, Events and pod logs to the error."""
    try:
        waiting.until(condition, description, WAIT_S)
    except AssertionError as error:
        for words in ("get pods,pvc,pv,volumeattachments -A", "events -A"):
            error.add_note(local_cluster.attempt(HOLDFAST, *words.split()).stdout)
        for log in local_cluster.data_dir.glob("nodes/*/logs/*/*/*.log"):
            error.add_note(f"--- {log}\n{log.read_text(errors='replace')[-1500:]}")
        raise


def run_pod(local_cluster: Cluster, name: str, script: str) -> str:
    """Start a pod with the claim at /data, and return what its script prints. The pod stays."""
    local_cluster.apply(pod_with_claim(name, "data", script))
    until(
        local_cluster,
        lambda: local_cluster.attempt(HOLDFAST, "logs", name).stdout,
        f"output of the pod {name}",
    )
    return local_cluster.holdfast("logs", name)


def check_data_outlives_its_pod(local_cluster: Cluster) -> None:
    run_pod(local_cluster, "first", "echo kept | tee /data/file")
    local_cluster.holdfast("delete", "pod", "first")
    until(
        local_cluster,
        lambda: not local_cluster.items("volumeattachments"),
        "the volume to be detached",
    )
    assert run_pod(local_cluster, "second", "cat /data/file") == "kept\n"


def delete_claim(local_cluster: Cluster) -> None:
    local_cluster.holdfast("delete", "pod/second", "pvc/data")
    until(
        local_cluster,
        lambda: not local_cluster.items("pv,volumeattachments"),
        "the volume to be deleted",
    )


def test_local_path_provisions_and_deletes_a_volume(local_cluster: Cluster) -> None:
    data = local_cluster.data_dir.parent / "local-path"
    add_ons.install_local_path(local_cluster, data)
    add_ons.create_claim(local_cluster, "local-path")
    check_data_outlives_its_pod(local_cluster)
    assert [file.read_text() for file in data.glob("pvc-*_default_data/file")] == ["kept\n"]
    larger = '{"spec": {"resources": {"requests": {"storage": "2Gi"}}}}'
    assert "must support resize" in local_cluster.refused("patch", "pvc", "data", "-p", larger)
    delete_claim(local_cluster)
    assert not [*data.iterdir()]


def test_sidecars_provision_attach_expand_and_delete_a_volume(local_cluster: Cluster) -> None:
    (kubelet,) = local_cluster.data_dir.glob("nodes/*/kubelet")
    # Make the mount shared, as all mounts are on a machine that runs systemd.
    local_cluster.run("mount", "--bind", "--make-shared", str(kubelet), str(kubelet))
    plugin = add_ons.install_hostpath(local_cluster, local_cluster.data_dir.parent / "hostpath")
    head = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "csi"}}
    local_cluster.apply({**head, "provisioner": add_ons.DRIVER, "allowVolumeExpansion": True})
    add_ons.create_claim(local_cluster, "csi")
    _check_volume_lifecycle(local_cluster)

    # Move the sidecars into a Deployment of their own and scale it to 0. The driver's controller
    # service still answers on the node, but Holdfast must leave provisioning to the sidecars.
    add_ons.separate_sidecars(local_cluster, plugin)
    until(
        local_cluster,
        lambda: len(local_cluster.items("leases")) == 3,
        "the sidecars to elect their leaders",
    )
    local_cluster.holdfast("scale", f"deployment/{add_ons.CONTROLLER}", "--replicas=0")

    def is_driver_alone() -> bool:
        pods = local_cluster.items("pods")
        is_alone = [len(pod["spec"]["containers"]) for pod in pods] == [2]
        running = is_alone and pods[0]["status"]["phase"] == "Running"
        return running and "NodeGetInfo" in _callers(local_cluster)

    until(local_cluster, is_driver_alone, "the driver to run without its sidecars")
    add_ons.create_claim(local_cluster, "csi")
    hint = f"see deployments/{add_ons.CONTROLLER}"
    until(
        local_cluster,
        lambda: hint in local_cluster.holdfast("describe", "pvc", "data"),
        "the claim's description to name the sidecars' Deployment",
    )
    assert "CreateVolume" not in _callers(local_cluster)
    local_cluster.holdfast("scale", f"deployment/{add_ons.CONTROLLER}", "--replicas=1")
    _check_volume_lifecycle(local_cluster)


def _check_volume_lifecycle(local_cluster: Cluster) -> None:
    check_data_outlives_its_pod(local_cluster)
    (attachment,) = local_cluster.items("volumeattachments")
    assert attachment["status"]["attached"]
    larger = '{"spec": {"resources": {"requests": {"storage": "2Gi"}}}}'
    local_cluster.holdfast("patch", "pvc", "data", "-p", larger)

    def is_expanded() -> bool:
        status = local_cluster.items("pvc")[0]["status"]
        return status["capacity"] == {"storage": "2Gi"} and not status.get("conditions")

    until(local_cluster, is_expanded, "the volume to be expanded")
    delete_claim(local_cluster)
    callers = _callers(local_cluster)
    assert {method: callers.get(method) for method in BY_SIDECARS} == {
        method: {"sidecar"} for method in BY_SIDECARS
    }
    assert callers["NodeExpandVolume"] == {"agent"}


def _callers(local_cluster: Cluster) -> dict[str, set[str]]:
    """Return who has called each method of the driver since it started."""
    log = local_cluster.holdfast("logs", f"{add_ons.PLUGIN}-0", "-c", "hostpath")
    callers: dict[str, set[str]] = {}
    for method, client in re.findall(r"call (\w+) by (.*)", log):
        callers.setdefault(method, set()).add("sidecar" if "grpc-go" in client else "agent")
    return callers
