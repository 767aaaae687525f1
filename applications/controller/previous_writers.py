"""Finds the pods that must have stopped before a release gives their volume to another workload.

These are the pods whose Deployment is gone, is scaled to 0, or no longer has the volume. They are
found in the cluster and not in the plan, so those that a user has left behind count too.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.objects import dependencies, owners
from holdfast.applications.model import handovers
from holdfast.control.planning import workloads

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.core.v1.core_pb2 import Pod, PodSpec
    from holdfast.applications.model.records import ObjectChange
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

STOP_MARGIN_S = 60.0
"""How long a release waits for such a pod, in addition to the pod's grace period."""


def find(view: ClusterView, namespace: str, changes: Iterable[ObjectChange]) -> Pod | None:
    """Return the pod that holds some changes back and may take longest to stop, or None."""
    if not (wanted := {volume for change in changes for volume in handovers.gained(change)}):
        return None
    lookup, found = partial(workloads.message_of, view, namespace), []
    for entry in view.list("pods", namespace):
        pod = entry.message
        owner = owners.controller_of(pod.metadata)
        if pod.status.phase in ("Succeeded", "Failed") or not owner or owner.kind != "ReplicaSet":
            continue
        if shared := wanted & _volumes_of(pod.spec):
            workload = dependencies.top_workload(pod, lookup)
            is_gone = workload is None or workload.metadata.HasField("deletionTimestamp")
            if (
                is_gone
                or not workload.spec.replicas
                or shared - _volumes_of(workload.spec.template.spec)
            ):
                found.append(pod)
    return max(found, key=lambda pod: (patience_s(pod), pod.metadata.name), default=None)


def is_scaled_down(view: ClusterView, deployment: CacheEntry[Deployment]) -> bool:
    """Return whether none of a Deployment's ReplicaSets asks for a pod."""
    owned = view.by_index("replicasets.apps", "owner", deployment.message.metadata.uid)
    return not any(each.message.spec.replicas for each in owned)


def patience_s(pod: Pod) -> float:
    """Return how long a release waits for a result of `find`."""
    return pod.spec.terminationGracePeriodSeconds + STOP_MARGIN_S


def _volumes_of(spec: PodSpec) -> set[str]:
    sources = (volume.volumeSource for volume in spec.volumes)
    return {source.persistentVolumeClaim.claimName or source.hostPath.path for source in sources}
