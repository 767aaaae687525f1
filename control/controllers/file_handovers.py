"""Decides when the pods of a Compose service's old revision hand their files to the new one.

They do if a container is unchanged (`api.objects.config_hashes`). Its files can move only after it
has exited, so the Deployment controller stops the old pods first, the ReplicaSet controller keeps
them, and each new pod names the one whose files it takes over (`api.objects.run_states`).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.messages import copy_of
from holdfast.api.objects import (
    affinity,
    config_hashes,
    intorstring,
    owners,
    readiness,
    rollouts,
    run_states,
    taints,
)
from holdfast.api.objects.replica_settings import STABLE_HOSTNAMES
from holdfast.api.objects.storage import claims
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers.supervision import effective_workload
from holdfast.control.store import formats

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod, PodTemplateSpec
    from holdfast.api.objects.run_states import RunEvent, StateLayout
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView


def deployment_of(view: ClusterView, replica_set: ReplicaSet) -> CacheEntry[Deployment] | None:
    """Return the Deployment that owns a ReplicaSet, if any."""
    owner = owners.controller_of(replica_set.metadata)
    entry = (
        view.get("deployments.apps", replica_set.metadata.namespace, owner.name) if owner else None
    )
    return entry if owner and entry and entry.message.metadata.uid == owner.uid else None


def _layout_for(view: ClusterView, pod: Pod) -> StateLayout:
    """Return the layout of the states that a pod's node has to read."""
    node = view.get("nodes", "", pod.spec.nodeName)
    return run_states.pod_layout(formats.in_view(view), node.message if node else None)


def apply_event(view: ClusterView, event: RunEvent, pod: Pod) -> None:
    """Change the run state of a pod, in place."""
    run_states.store(pod, run_states.pod_state(pod).after(event), _layout_for(view, pod))


def must_stop_first(
    view: ClusterView, deployment: Deployment, old_sets: Iterable[CacheEntry[ReplicaSet]]
) -> bool:
    """Return whether old pods still run with files that those of an effective Deployment need."""
    return _may_stop_first(deployment) and any(
        _has_unchanged(old.message, deployment)
        for old in old_sets
        if not all(
            readiness.pod_finished(pod.message)
            for pod in view.by_index("pods", OWNER, old.message.metadata.uid)
        )
    )


def hands_over(replica_set: ReplicaSet, stored: Deployment) -> bool:
    """Return whether the pods of a ReplicaSet that is scaled to 0 must stay for their files."""
    if not _may_stop_first(stored):
        return False
    deployment = effective_workload(stored)  # It is unknown for a moment after a further change.
    return deployment is None or _has_unchanged(replica_set, deployment)


def _has_unchanged(replica_set: ReplicaSet, deployment: Deployment) -> bool:
    return bool(config_hashes.unchanged(replica_set.spec.template, deployment.spec.template))


def _may_stop_first(deployment: Deployment) -> bool:
    """A service starts first if it must stay available, or serve on when its new pods fail."""
    spec, annotations = deployment.spec, deployment.metadata.annotations
    if STABLE_HOSTNAMES not in annotations or not spec.replicas:
        return False
    if spec.strategy.type == "Recreate":
        return True
    unavailable = intorstring.resolve(spec.strategy.rollingUpdate.maxUnavailable, 1, round_up=True)
    return unavailable > 0 and rollouts.AUTO_ROLLBACK not in annotations


def predecessors(
    view: ClusterView, deployment: Deployment, template: PodTemplateSpec
) -> list[tuple[Pod, set[str]]]:
    """Return the kept pods whose files a template's pods can take over, in their order.

    Each comes with the names of its unchanged containers.
    """
    pods: list[Pod] = []
    found: list[tuple[Pod, set[str]]] = []
    for entry in view.by_index("replicasets.apps", OWNER, deployment.metadata.uid):
        own = [each.message for each in view.by_index("pods", OWNER, entry.message.metadata.uid)]
        kept = [pod for pod in own if run_states.is_kept(pod) and run_states.has_run(pod)]
        pods += own
        if kept and (names := config_hashes.unchanged(entry.message.spec.template, template)):
            found += ((pod, names) for pod in kept)
    taken = run_states.superseded(pods)
    free = (each for each in found if each[0].metadata.uid not in taken)
    return sorted(free, key=lambda each: run_states.seniority(each[0]))


def take_over(
    view: ClusterView, template: PodTemplateSpec, pod: Pod, unchanged: Collection[str]
) -> None:
    """Make a new pod take over the files of some containers of a kept one, on that pod's node."""
    services = (each.name for each in config_hashes.services_in(template.spec))
    changed = ",".join(name for name in services if name not in unchanged)
    state = run_states.PodRunState(files_from=pod.metadata.uid, changed=changed)
    run_states.store(template, state, _layout_for(view, pod))
    if _accepts_successor(view, pod):
        affinity.require_node(template.spec, pod.spec.nodeName)


def untied(view: ClusterView, pod: Pod) -> Pod:
    """Return a pod without the tie of `take_over`, to find out where its replacement can run."""
    owner = owners.controller_of(pod.metadata)
    if owner is None or not run_states.pod_state(pod).files_from:
        return pod
    resource = "jobs.batch" if owner.kind == "Job" else "replicasets.apps"
    if (entry := view.get(resource, pod.metadata.namespace, owner.name)) is None:
        return pod
    pod = copy_of(pod)
    pod.spec.affinity.nodeAffinity.CopyFrom(entry.message.spec.template.spec.affinity.nodeAffinity)
    return pod


def _has_moved_volume(view: ClusterView, pod: Pod) -> bool:
    """Return whether one of a pod's volumes is on another node, or a move is taking it there."""
    for name in claims.used_by(pod):
        claim = view.get(claims.CLAIMS, pod.metadata.namespace, name)
        entry = claim and view.get(claims.VOLUMES, "", claim.message.spec.volumeName)
        if entry and claims.holding_move(entry.message):
            return True
        if entry and node_of(entry.message) not in ("", pod.spec.nodeName):
            return True
    return False


def _accepts_successor(view: ClusterView, pod: Pod) -> bool:
    """A service must not wait for a node that has failed, is drained or has lost its volume."""
    entry = view.get("nodes", "", pod.spec.nodeName)
    if entry is None or run_states.was_shut_down(pod) or _has_moved_volume(view, pod):
        return False
    node = entry.message
    is_open = readiness.node_ready(node) and not node.spec.unschedulable
    return is_open and not taints.find_untolerated(node.spec.taints, pod.spec.tolerations)
