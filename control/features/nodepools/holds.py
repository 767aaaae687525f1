"""Finds the pods that must leave a machine, and those that keep it from being drained.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.objects import eviction, lone_pods, machine_ports, owners, readiness
from holdfast.api.objects.pods import mirrors, scratch
from holdfast.api.objects.surge import should_replace_first
from holdfast.control.cache.indexes import NODE, OWNER
from holdfast.control.planning import snippets

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.controllers.reconcile import ClusterView

INHERITED = "it was adopted, and may hold data that is newer than the backup"
POD_START_S = 600
"""How long a drain waits for a new pod of the same workload to become ready."""
_SAFE_TO_EVICT = "cluster-autoscaler.kubernetes.io/safe-to-evict"


def belongs_to_node(pod: Pod) -> bool:
    """Return whether a pod exists only for its node, as a static pod or that of a DaemonSet."""
    owner = owners.controller_of(pod.metadata)
    return mirrors.is_mirror(pod) or (owner is not None and owner.kind == "DaemonSet")


def pods_to_move(view: ClusterView, node: str) -> list[Pod]:
    """Return the pods that must leave a node before its machine is deleted."""
    pods = (entry.message for entry in view.by_index("pods", NODE, node))
    return [pod for pod in pods if not (belongs_to_node(pod) or readiness.pod_finished(pod))]


def pinned_pod(pods: list[Pod]) -> str:
    """Return why one of the pods may not be evicted merely to save a machine, or ""."""
    for pod in pods:
        if reason := _pin(pod):
            return f"the pod {pod.metadata.namespace}/{pod.metadata.name} {reason}"
    return ""


def published_port(view: ClusterView, node: str) -> str:
    """Return which Service has its address on a node, or ""."""
    for entry in view.by_index("services", machine_ports.INDEX, machine_ports.ANY):
        if node in machine_ports.lasting_nodes(entry.message):
            return f"the Service {entry.key.namespace}/{entry.key.name} is published on its address"
    return ""


def _pin(pod: Pod) -> str:
    if (is_safe := pod.metadata.annotations.get(_SAFE_TO_EVICT)) in ("true", "false"):
        return "" if is_safe == "true" else "is marked as not safe to evict"
    if owners.controller_of(pod.metadata) is None:
        return "has no controller to replace it"
    if pod.spec.restartPolicy != "Always":
        return "has not finished its work"
    used = (each for each in pod.spec.volumes if not scratch.is_only_for_start(pod.spec, each))
    for source in (volume.volumeSource for volume in used):
        is_on_disk = source.HasField("emptyDir") and not source.emptyDir.medium
        if is_on_disk or source.HasField("hostPath"):
            return "has an emptyDir or hostPath volume"
    return ""


def _peers_elsewhere(view: ClusterView, pod: Pod) -> Iterator[Pod]:
    owner = owners.controller_of(pod.metadata)
    if not owner:
        return
    for entry in view.by_index("pods", OWNER, owner.uid):
        if entry.message.spec.nodeName != pod.spec.nodeName and readiness.pod_active(entry.message):
            yield entry.message


def is_last_replica(view: ClusterView, pod: Pod) -> bool:
    """Return whether evicting the pods of this one's node would stop its workload unasked."""
    return (
        readiness.pod_active(pod)
        and readiness.pod_ready(pod)
        and pod.metadata.annotations.get(_SAFE_TO_EVICT) != "true"
        and not any(map(readiness.pod_ready, _peers_elsewhere(view, pod)))
    )


def outage(view: ClusterView, pods: list[Pod], now: float) -> str:
    """Return why moving these pods of one node now could interrupt a workload, or ""."""
    by_owner = {owner.uid: pod for pod in pods if (owner := owners.controller_of(pod.metadata))}
    for pod in by_owner.values():
        for peer in _peers_elsewhere(view, pod):
            meta = peer.metadata
            if now < meta.creationTimestamp.seconds + POD_START_S and not readiness.pod_ready(peer):
                return f"the pod {meta.namespace}/{meta.name} of the same workload is not ready yet"
    for pod in pods:
        if is_last_replica(view, pod) and not _can_surge(view, pod):
            return f"the pod {pod.metadata.namespace}/{pod.metadata.name} has no replica elsewhere"
    return ""


def _can_surge(view: ClusterView, pod: Pod) -> bool:
    """Return whether a drain starts a pod's replacement before it stops the pod."""
    top = snippets.top_owner(view, pod)
    entry = view.get("deployments.apps", pod.metadata.namespace, top.name)
    if entry is None or top.kind.resource != entry.key.resource:
        return False
    return not lone_pods.runs_alone(entry.message, pod) and should_replace_first(
        entry.message, [pod] * (entry.message.status.readyReplicas or 1), ()
    )


def spent_budget(view: ClusterView, pods: list[Pod]) -> str:
    """Return which disruption budget forbids evicting one of the pods, or ""."""
    for pod in pods:
        for budget in view.list(eviction.RESOURCE, pod.metadata.namespace):
            is_spent = not budget.message.status.disruptionsAllowed
            if is_spent and eviction.covers(budget.message, pod.metadata.labels):
                name = f"{budget.key.namespace}/{budget.key.name}"
                return f"the disruption budget {name} allows no eviction"
    return ""
