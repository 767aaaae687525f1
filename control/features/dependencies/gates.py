"""Gives a new pod the scheduling gate that holds it back until its dependencies are met.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.core.v1.core_pb2 import Pod, PodSpec
from holdfast.api.messages import copy_of
from holdfast.api.objects import affinity, dependencies, rollouts
from holdfast.api.objects.pods.mirrors import MIRROR
from holdfast.control.cache.indexes import OWNER
from holdfast.control.features.dependencies.lookup import CachedNamespace

if TYPE_CHECKING:
    from holdfast.api.messages import Workload
    from holdfast.control.controllers.reconcile import ClusterView


class PodGates:
    """Gates the new pods of one commit, and looks each of their owners up only once."""

    __slots__ = ("_started", "_view", "_waiting")

    def __init__(self, view: ClusterView) -> None:
        self._view = view
        self._waiting: dict[str, Any] = {}  # by a pod's owner's UID: its waiting workload or None
        self._started: dict[tuple[str, str], bool] = {}  # by that UID and the pod's revision

    def apply(self, pod: Pod, namespace: str) -> Pod:
        """Return the pod, or a gated copy of it if it must wait."""
        metadata = pod.metadata
        if metadata.ownerReferences:
            uid = metadata.ownerReferences[0].uid
            if len(metadata.ownerReferences) > 1 or uid not in self._waiting:
                self._waiting[uid] = self._waiting_workload(pod, namespace)
            if (workload := self._waiting[uid]) is not None:
                # A lost pod of an earlier revision is replaced while the new revision waits.
                key = (uid, dependencies.revision_of_pod(pod, workload))
                if len(metadata.ownerReferences) > 1 or key not in self._started:
                    self._started[key] = self._has_started(pod, workload)
                return pod if self._started[key] else _gated(pod)
        if dependencies.DEPENDS_ON not in metadata.annotations or MIRROR in metadata.annotations:
            return pod
        return _gated(pod) if dependencies.of(pod) else pod

    def _has_started(self, pod: Pod, workload: Workload) -> bool:
        """Return whether the pod's revision has started.

        The last good revision has, even if it predates the dependencies or is no longer listed.
        """
        status = dependencies.status_of(workload)
        assert status is not None
        get = CachedNamespace(self._view, workload.metadata.namespace).get
        if any(r in status.started for r in dependencies.revisions_of_pod(pod, workload, get)):
            return True
        suffix = f"-{dependencies.revision_of_pod(pod, workload)}"
        records = (
            rollouts.record_of(revision.message)
            for resource in (dependencies.REPLICA_SETS, "controllerrevisions.apps")
            for revision in self._view.by_index(resource, OWNER, workload.metadata.uid)
            if revision.key.name.endswith(suffix)
        )
        return any(record and record.phase is rollouts.RevisionPhase.STABLE for record in records)

    def _waiting_workload(self, pod: Pod, namespace: str) -> Any:
        workload = dependencies.top_workload(pod, CachedNamespace(self._view, namespace).get)
        if workload is None or workload is pod or not dependencies.is_waiting(workload):
            return None
        return workload


def _gated(sent: Pod) -> Pod:
    if dependencies.is_gated(sent):
        return sent
    pod = copy_of(sent)
    if pod.spec.nodeName and not pod.spec.schedulingGates:
        _replace_node_name(pod.spec)
    pod.spec.schedulingGates.add(name=dependencies.GATE)
    return pod


def _replace_node_name(spec: PodSpec) -> None:
    """Name the node by affinity, because a node starts the pods that are bound to it at once."""
    required = spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
    for term in required.nodeSelectorTerms or [required.nodeSelectorTerms.add()]:
        term.matchFields.add(key=affinity.NAME_FIELD, operator="In", values=[spec.nodeName])
    spec.ClearField("nodeName")


def keep_gate(new: Pod, old: Pod) -> None:
    """Let the manifest of a waiting pod be applied again, without starting the pod."""
    if not dependencies.is_gated(old):
        return
    is_manifest = dependencies.STATUS not in new.metadata.annotations and dependencies.of(new)
    if is_manifest and not dependencies.is_gated(new):
        new.spec.schedulingGates.add(name=dependencies.GATE)
    terms = old.spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
    fields = (field for term in terms.nodeSelectorTerms for field in term.matchFields)
    if any(field.values == [new.spec.nodeName] for field in fields):
        new.spec.ClearField("nodeName")
        new.spec.affinity.CopyFrom(old.spec.affinity)
