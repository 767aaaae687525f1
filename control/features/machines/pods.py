"""What a reboot needs to know about a node's pods: which must stop, and when they are back.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.machines.v1.machines_pb2 import DisruptedWorkload
from holdfast.api.objects import affinity, eviction, owners, readiness, run_states, taints
from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.replica_settings import STABLE_HOSTNAMES
from holdfast.api.objects.storage import claims
from holdfast.control.cache.indexes import NODE, OWNER
from holdfast.control.controllers import file_handovers
from holdfast.control.registry.intents import Intent
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node, Pod
    from holdfast.control.controllers.reconcile import ClusterView

WORKLOADS_MAX = 500
_COMPARED_NODES_MAX = 200
"""Among more nodes than this, a pod is assumed to find a place."""
_RESOURCES = {
    "DaemonSet": "daemonsets.apps",
    "ReplicaSet": "replicasets.apps",
    "StatefulSet": "statefulsets.apps",
}


def running_on(view: ClusterView, node: str) -> list[Pod]:
    """Return a node's pods that have not finished, including those that are terminating."""
    pods = (entry.message for entry in view.by_index("pods", NODE, node))
    return [pod for pod in pods if not readiness.pod_finished(pod)]


def owner_kind(pod: Pod) -> str:
    """Return the kind of a pod's controller, or "". That of a static pod is Node."""
    owner = owners.controller_of(pod.metadata)
    return owner.kind if owner else ""


def is_evictable(pod: Pod) -> bool:
    """Return whether a drain removes the pod. The agent stops the others at the shutdown."""
    stays = mirrors.is_mirror(pod) or claims.is_move_helper(pod)
    return owner_kind(pod) != "DaemonSet" and not stays


def can_move(view: ClusterView, pod: Pod, others: Sequence[Node]) -> bool:
    """Return whether a pod's volumes, node affinity and tolerations allow one of these nodes."""
    for name in claims.used_by(pod):
        claim = view.get(claims.CLAIMS, pod.metadata.namespace, name)
        volume = claim and view.get(claims.VOLUMES, "", claim.message.spec.volumeName)
        if volume and node_of(volume.message):
            return False
    pod = file_handovers.untied(view, pod)
    return len(others) > _COMPARED_NODES_MAX or any(
        affinity.matches_node(pod.spec, dict(node.metadata.labels), node.metadata.name)
        and taints.find_untolerated(node.spec.taints, pod.spec.tolerations) is None
        for node in others
    )


def hands_files_on(view: ClusterView, pod: Pod) -> bool:
    """Return whether a pod's replacement gets its files, if it is stopped and not evicted."""
    owner = owners.controller_of(pod.metadata)
    if owner is None or owner.kind != "ReplicaSet" or not readiness.pod_active(pod):
        return False
    replica_set = view.get(_RESOURCES[owner.kind], pod.metadata.namespace, owner.name)
    deployment = replica_set and file_handovers.deployment_of(view, replica_set.message)
    return deployment is not None and STABLE_HOSTNAMES in deployment.message.metadata.annotations


def stop_intent(view: ClusterView, pod: Pod) -> Intent:
    """Return the write that stops a stored pod, and keeps it."""
    entry = view.get("pods", pod.metadata.namespace, pod.metadata.name)
    assert entry is not None, "the pod comes from this view"
    stopped = entry.copy_message()
    file_handovers.apply_event(view, run_states.RunEvent.STOP, stopped)
    return Intent.update_of(entry, stopped)


def format_pods(pods: Iterable[Pod]) -> str:
    """Name the first few pods."""
    return join_first(sorted(f"{pod.metadata.namespace}/{pod.metadata.name}" for pod in pods), 3)


def budget_denial(view: ClusterView, pods: Sequence[Pod], now: float) -> str:
    """Return why the disruption budgets do not allow evicting all of the pods at once, or ""."""
    protected = [pod for pod in pods if eviction.is_protected(pod)]
    for namespace in sorted({pod.metadata.namespace for pod in protected}):
        local = [pod for pod in protected if pod.metadata.namespace == namespace]
        for entry in view.list(eviction.RESOURCE, namespace):
            budget = entry.message
            try:
                for pod in local:
                    if eviction.covers(budget, pod.metadata.labels):
                        budget = eviction.consume_disruption(budget, pod, now) or budget
            except ApiError as error:
                return f"{error.message} (namespace {namespace})"
    return ""


def workloads_of(view: ClusterView, pods: Iterable[Pod]) -> list[DisruptedWorkload]:
    """Return the workloads of the ready pods. One that is broken already delays no reboot."""
    found: dict[str, DisruptedWorkload] = {}
    for pod in pods:
        owner = owners.controller_of(pod.metadata)
        if owner and owner.kind != "Job" and owner.uid not in found and _serves(pod):
            found[owner.uid] = DisruptedWorkload(
                kind=owner.kind,
                namespace=pod.metadata.namespace,
                name=owner.name,
                uid=owner.uid,
                readyPods=sum(map(_serves, _pods_of(view, owner.uid))),
            )
    return list(found.values())[:WORKLOADS_MAX]


def shortfall(view: ClusterView, workloads: Iterable[DisruptedWorkload]) -> str:
    """Describe a workload that has fewer ready pods than it had and still wants, or return ""."""
    for workload in workloads:
        pods = _pods_of(view, workload.uid)
        ready = sum(map(_serves, pods))
        needed = min(workload.readyPods, _desired(view, workload, pods))
        if ready < needed:
            name = f"{workload.kind.lower()}/{workload.name} ({workload.namespace})"
            return f"{name} has {ready} of {needed} pods ready"
    return ""


def _desired(view: ClusterView, workload: DisruptedWorkload, pods: Sequence[Pod]) -> int:
    if workload.kind not in _RESOURCES:
        return sum(map(readiness.pod_active, pods))
    entry = view.get(_RESOURCES[workload.kind], workload.namespace, workload.name)
    if entry is None or entry.is_deleting or entry.message.metadata.uid != workload.uid:
        return 0
    if workload.kind == "DaemonSet":
        return int(entry.message.status.desiredNumberScheduled)
    return int(entry.message.spec.replicas)


def _pods_of(view: ClusterView, owner_uid: str) -> list[Pod]:
    return [entry.message for entry in view.by_index("pods", OWNER, owner_uid)]


def _serves(pod: Pod) -> bool:
    return readiness.pod_active(pod) and readiness.pod_ready(pod)
