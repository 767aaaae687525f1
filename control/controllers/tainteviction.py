"""Taint-based eviction: decides when a pod must leave a node that has NoExecute taints.

As in Kubernetes, a pod that does not tolerate such a taint is evicted at once, and one that
tolerates it for `tolerationSeconds` is evicted after that time. A pod without a toleration of
`not-ready` or `unreachable` tolerates each for a default time. That default does not apply to a
stateful pod on an unreachable node: it is not evicted, because it may still be running there. If
its volumes are replicated, the module `failover` decides instead. The node lifecycle controller
acts on these decisions.

A replica is replaced early only if it may run beside its replacement. Otherwise it waits for its
toleration, as in Kubernetes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import owners, readiness, surge, taints, unreachable
from holdfast.api.objects.storage import claims, fencing, replicated
from holdfast.api.objects.storage.fencing import ClaimedVolume

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView

DEFAULT_TOLERATION_S = float(unreachable.TOLERATION_S)
FAILOVER_S = 65.0
"""How long a pod without a toleration keeps its replicated volumes on an unreachable node.

An outage of under a minute must delete no pod. A taint's `timeAdded` is rounded down to a second,
and the node needs time to reconnect.
"""
REPLICA_OWNERS = {
    ("apps/v1", "ReplicaSet"): "replicasets.apps",
    ("v1", "ReplicationController"): "replicationcontrollers",
}
"""The resources of the controllers that create a replacement while the original still exists."""
_UNREACHABLE = core.Taint(key=taints.UNREACHABLE, effect=taints.NO_EXECUTE)


class DefaultTolerations(NamedTuple):
    """How long a pod tolerates the two taints of a failed node when its spec does not say."""

    not_ready_s: float = DEFAULT_TOLERATION_S
    unreachable_s: float = DEFAULT_TOLERATION_S


DEFAULTS = DefaultTolerations()


def no_execute_taints(node: core.Node) -> list[core.Taint]:
    """Return the node's NoExecute taints."""
    return [taint for taint in node.spec.taints if taint.effect == taints.NO_EXECUTE]


class UnreachableFate(StrEnum):
    """What happens to a pod whose node is unreachable."""

    REPLACED = "replaced"
    """It gets a replacement at once, and is deleted when the replacement is available."""
    SELF_FENCED = "leashed"
    """The pod opted in to self-fencing: its node stops it after losing contact with the leader.

    It is deleted when the node's fencing lease has certainly expired.
    """
    FAILED_OVER = "failed-over"
    """It is replaced once the storage pool has shut its node out of its volumes."""
    KEPT = "kept"
    """It is kept until its toleration time, or the default one, has expired, and then evicted."""
    PINNED = "pinned"
    """It stays until the node returns or an administrator declares the node out of service."""


def unreachable_fate(view: ClusterView, pod: core.Pod, node: core.Node) -> UnreachableFate:
    """Return what happens to the pod if its node is unreachable."""
    owner = owners.controller_of(pod.metadata)
    if owner is None or owner.kind == "Node":
        return UnreachableFate.KEPT
    volumes = list(claimed_volumes(view, pod))
    may_overlap = overlap_risk(view, pod) is None
    if _fails_over(pod, volumes, may_overlap=may_overlap):
        return UnreachableFate.FAILED_OVER
    if taints.tolerates_unreachable(pod):
        return UnreachableFate.KEPT
    is_replica = (owner.apiVersion, owner.kind) in REPLICA_OWNERS
    if fencing.is_node_bound(volumes):
        # No other node could run a replacement, so an eviction would only stop the pod.
        is_pinned = is_replica or owner.kind == "StatefulSet"
        return UnreachableFate.PINNED if is_pinned else UnreachableFate.KEPT
    if fencing.asks_for_fencing(pod):
        can_fence = fencing.FEATURE in node.status.declaredFeatures
        return UnreachableFate.SELF_FENCED if can_fence else UnreachableFate.PINNED
    if fencing.must_not_run_twice(pod, volumes):
        return UnreachableFate.PINNED
    return UnreachableFate.REPLACED if is_replica and may_overlap else UnreachableFate.KEPT


def overlap_risk(view: ClusterView, pod: core.Pod) -> surge.OverlapRisk | None:
    """Return why a replica must not run beside its replacement. Other pods have no such risk.

    A replica whose controller is gone counts as the only one.
    """
    owner, namespace = owners.controller_of(pod.metadata), pod.metadata.namespace
    if owner is None or not (resource := REPLICA_OWNERS.get((owner.apiVersion, owner.kind))):
        return None
    if (entry := view.get(resource, namespace, owner.name)) is None:
        return surge.overlap_risk(pod, None, replicas=1)
    parent = owners.controller_of(entry.message.metadata)
    parent_name = parent.name if parent is not None and parent.kind == "Deployment" else ""
    if top := view.get("deployments.apps", namespace, parent_name):
        return surge.overlap_risk(pod, top.message, top.message.spec.replicas)
    return surge.overlap_risk(pod, None, entry.message.spec.replicas)


def _fails_over(pod: core.Pod, volumes: list[ClaimedVolume], *, may_overlap: bool) -> bool:
    return (
        fencing.is_fenced_by_storage(pod, volumes)
        and (
            fencing.must_not_run_twice(pod, volumes)
            or (not may_overlap and _writes_only_to_the_pool(pod, volumes))
        )
        and not fencing.asks_for_fencing(pod)
        and _own_toleration_s(pod, _UNREACHABLE) != math.inf
    )


def _writes_only_to_the_pool(pod: core.Pod, volumes: list[ClaimedVolume]) -> bool:
    """Return whether shutting the pod's node out of the storage pool ends all of its writes."""
    pooled = {
        claim.metadata.name
        for claim, volume in volumes
        if volume is not None and replicated.is_replicated(volume)
    }
    return all(
        each.persistentVolumeClaim.claimName in pooled for each in surge.written_sources(pod)
    )


def claimed_volumes(view: ClusterView, pod: core.Pod) -> Iterable[ClaimedVolume]:
    """Yield the pod's existing claims, with their volumes."""
    for name in claims.used_by(pod):
        claim = view.get(claims.CLAIMS, pod.metadata.namespace, name)
        if claim is not None:
            volume = view.get(claims.VOLUMES, "", claim.message.spec.volumeName)
            yield ClaimedVolume(claim.message, volume.message if volume is not None else None)


def due_at(
    pod: core.Pod, node: core.Node, fate: UnreachableFate, defaults: DefaultTolerations = DEFAULTS
) -> float | None:
    """Return when the pod must be evicted, in Unix seconds. 0 means at once, None means never."""
    due: float | None = None
    for taint in no_execute_taints(node):
        wait_s = _toleration_s(pod, taint, fate, defaults)
        if wait_s is not None:
            when = _tainted_at(taint, node) + wait_s if wait_s > 0 else 0.0
            due = when if due is None else min(due, when)
    return due


def failover_at(pod: core.Pod, node: core.Node) -> float:
    """Return from when the pod's tolerations allow taking its replicated volumes from its node.

    The node must be unreachable. The time is in Unix seconds, and infinite for never.
    """
    taint = next(taint for taint in no_execute_taints(node) if taint.key == taints.UNREACHABLE)
    own_s = _own_toleration_s(pod, taint)
    return _tainted_at(taint, node) + (FAILOVER_S if own_s is None else own_s)


def forced_at(pod: core.Pod, node: core.Node, fate: UnreachableFate) -> float | None:
    """Return when the pod may be removed without its node's confirmation that it has stopped.

    The time is in Unix seconds; 0 means at once, and None means never.
    """
    terminating = pod.metadata.HasField("deletionTimestamp")
    if taints.is_out_of_service(node):
        is_kept = fate is UnreachableFate.KEPT and taints.tolerates_unreachable(pod)
        is_tolerated = is_kept and due_at(pod, node, fate) is None
        return None if is_tolerated and not terminating else 0.0
    if not taints.is_dead(node):
        return None
    if fate is UnreachableFate.SELF_FENCED and taints.is_fenced(node):
        return 0.0
    if fate is UnreachableFate.REPLACED and terminating:
        return float(pod.metadata.deletionTimestamp.seconds)  # the end of its grace period
    return None


def _toleration_s(
    pod: core.Pod, taint: core.Taint, fate: UnreachableFate, defaults: DefaultTolerations
) -> float | None:
    """Return the pod's shortest toleration of a taint in seconds, or None if it has no limit."""
    if taint.key == taints.UNREACHABLE and fate is UnreachableFate.FAILED_OVER:
        return None  # The module `failover` decides.
    if (own_s := _own_toleration_s(pod, taint)) is not None:
        return None if own_s == math.inf else own_s
    if taint.key == taints.UNREACHABLE:
        stays = fate in (UnreachableFate.SELF_FENCED, UnreachableFate.PINNED)
        return None if stays else defaults.unreachable_s
    return defaults.not_ready_s if taint.key == taints.NOT_READY else 0.0


def _own_toleration_s(pod: core.Pod, taint: core.Taint) -> float | None:
    """Return how long the spec tolerates a taint, which may be infinite, or None if it does not."""
    limits = (
        max(0.0, float(t.tolerationSeconds)) if t.HasField("tolerationSeconds") else math.inf
        for t in pod.spec.tolerations
        if taints.tolerates(t, taint)
    )
    return min(limits, default=None)


def _tainted_at(taint: core.Taint, node: core.Node) -> float:
    """Return when the taint was added, falling back to the last change of the Ready condition."""
    if taint.HasField("timeAdded"):
        return float(taint.timeAdded.seconds)
    ready = readiness.condition(node.status.conditions, "Ready")
    if ready is not None:
        return float(ready.lastTransitionTime.seconds)
    return float(node.metadata.creationTimestamp.seconds)
