"""Detects whether a CSI driver brings its own sidecar, such as external-provisioner.

Holdfast's built-in CSI controllers do the work of the Kubernetes sidecars. If a driver has its own
sidecar, the corresponding controller must leave that work to it.

Detection relies on objects that remain while the sidecar's pods restart or are scaled to zero: the
workload that declares the sidecar, and the sidecar's leader election Lease.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import PurePosixPath
from typing import TYPE_CHECKING

from holdfast.api.objects.rbac_subjects import CLUSTER_BINDINGS
from holdfast.api.objects.storage import csi, sidecars
from holdfast.control.cache.indexes import CSI_SIDECARS, LEASE_NAME
from holdfast.control.controllers.reconcile import NOTHING, ClusterView, Decision

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry

RECHECK_S = 30.0
"""The interval for checking that a sidecar still exists, so that its work can be taken over."""


def find(view: ClusterView, driver: str, sidecar: sidecars.Sidecar) -> str:
    """Return the name of an object that shows that the driver has this sidecar, or "" if none."""
    csi_driver = view.get(csi.DRIVERS, "", driver)
    declared = (
        csi_driver.message.metadata.annotations.get(sidecars.ANNOTATION) if csi_driver else None
    )
    if declared is not None:
        return f"csidrivers/{driver}" if sidecar in map(str.strip, declared.split(",")) else ""
    leases = view.by_index(sidecars.LEASES, LEASE_NAME, sidecars.lease_name(sidecar, driver))
    for entry in (*_workloads(view, driver, sidecar), *leases):
        if _is_trusted(view, entry.key.namespace):
            resource = entry.key.resource.partition(".")[0]
            return f"{resource}/{entry.key.name} in namespace {entry.key.namespace}"
    return ""


def has_snapshot_controller(view: ClusterView) -> bool:
    """Return whether Kubernetes' snapshot-controller, which serves all drivers, is installed."""
    leases = view.by_index(sidecars.LEASES, LEASE_NAME, sidecars.SNAPSHOT_CONTROLLER_LEASE)
    workloads = [
        entry
        for entry in _sidecar_workloads(view)
        if sidecars.has_snapshot_controller(_pod_spec(entry))
    ]
    return any(_is_trusted(view, entry.key.namespace) for entry in (*workloads, *leases))


def defer_to_sidecar(now: float, decision: Decision = NOTHING) -> Decision:
    """Return the decision of a controller that leaves a step to a sidecar."""
    return replace(decision, requeue_at=now + RECHECK_S)


def _workloads(view: ClusterView, driver: str, sidecar: sidecars.Sidecar) -> list[CacheEntry]:
    """Return the workloads that run the sidecar for this driver.

    A sidecar learns its driver's name over a socket, so its manifest need not contain the name. It
    belongs to the driver if its pod names the driver, mounts the directory of the driver's socket,
    or runs the same image as a pod that does either.
    """
    workloads = _sidecar_workloads(view)
    candidates = [entry for entry in workloads if sidecars.has_sidecar(_pod_spec(entry), sidecar)]
    if not candidates:
        return []
    directory = _socket_directory(view, driver)

    def is_of_driver(spec: core.PodSpec) -> bool:
        return sidecars.mentions_driver(spec, driver) or directory in sidecars.host_paths(spec)

    images: set[str] = set()
    for entry in workloads:
        if is_of_driver(_pod_spec(entry)) and _is_trusted(view, entry.key.namespace):
            images |= sidecars.driver_images(_pod_spec(entry))
    return [
        entry
        for entry in candidates
        if is_of_driver(_pod_spec(entry)) or images & sidecars.driver_images(_pod_spec(entry))
    ]


def _sidecar_workloads(view: ClusterView) -> list[CacheEntry]:
    return [
        entry for kind in sidecars.WORKLOADS for entry in view.by_index(kind, CSI_SIDECARS, "yes")
    ]


def _pod_spec(workload: CacheEntry) -> core.PodSpec:
    spec: core.PodSpec = workload.message.spec.template.spec
    return spec


def _socket_directory(view: ClusterView, driver: str) -> str:
    for entry in view.list(csi.NODES):
        capabilities = csi.node_capabilities(entry.message, driver)
        if capabilities is not None and capabilities.endpoint:
            return str(PurePosixPath(capabilities.endpoint).parent)
    return ""


def _is_trusted(view: ClusterView, namespace: str) -> bool:
    """Return whether a real sidecar, which needs cluster-wide rights, could run in the namespace.

    Objects in other namespaces must not be able to disable a driver for the whole cluster.
    """
    return namespace == "kube-system" or any(
        subject.kind == "ServiceAccount" and subject.namespace == namespace
        for entry in view.list(CLUSTER_BINDINGS)
        for subject in entry.message.subjects
    )
