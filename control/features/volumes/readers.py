"""Finds a pod through which a node can read a claim, and provides one if there is none.

A reader is an idle pod in the claim's namespace that mounts it read-only, for the Backup or
VolumeMove that owns the pod. It gives way to the claim's own pods: whoever reads through it must
then start again through one of those.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.kinds.indexes import CLAIM
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.objects import conditions, owners, readiness
from holdfast.api.objects.storage import claims, colocation
from holdfast.api.values import quantity
from holdfast.control.cache.indexes import CLAIMS_AT
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.features.volumes import helper_pods
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.messages import ApiObject
    from holdfast.control.cache import CacheUpdate

PREFIX = "holdfast-read-"
_NOBODY = 65534
_RESOURCES = {"cpu": "100m", "memory": "32Mi"}
"""A reader's requests and limits in a namespace with a quota, which may demand some."""


def is_reader(pod: core.Pod) -> bool:
    """Return whether the pod is a reader, as opposed to one of the claim's own pods."""
    owner = owners.controller_of(pod.metadata)
    return pod.metadata.name.startswith(PREFIX) and bool(
        owner and owner.apiVersion.startswith("holdfast.dev/")
    )


def name_for(owner: ApiObject, claim: str) -> str:
    """Return the name of an owner's reader of a claim."""
    return PREFIX + hashlib.sha256(f"{owner.metadata.uid}/{claim}".encode()).hexdigest()[:16]


def scheduled_pods(view: ClusterView, namespace: str, claim: str) -> list[core.Pod]:
    """Return the unfinished pods of a claim that have a node, including readers."""
    pods = (entry.message for entry in view.by_index("pods", CLAIM, f"{namespace}/{claim}"))
    return [pod for pod in pods if pod.spec.nodeName and not readiness.pod_finished(pod)]


def best_mount(view: ClusterView, namespace: str, claim: str) -> tuple[core.Pod, str] | None:
    """Return a pod that has the claim mounted and is likely to keep it, and the volume's name.

    It prefers a pod that may write, because a backup can pause only the pods of the reading node.
    """
    mounts = {}
    for pod in filter(helper_pods.has_mounted, scheduled_pods(view, namespace, claim)):
        node = view.get("nodes", "", pod.spec.nodeName)
        is_node_down = node is None or not readiness.node_ready(node.message)
        containers = (*pod.spec.containers, *pod.spec.initContainers)
        for volume in filter(claims.is_claim, pod.spec.volumes):
            uses = [use for c in containers for use in c.volumeMounts if use.name == volume.name]
            if uses and claims.name_of(pod, volume) == claim:
                drawbacks = (
                    is_node_down,
                    pod.metadata.HasField("deletionTimestamp"),
                    volume.volumeSource.persistentVolumeClaim.readOnly,
                    all(use.readOnly for use in uses),
                )
                mounts[drawbacks, pod.metadata.name] = pod, volume.name
    return mounts[min(mounts)] if mounts else None


def build_reader(
    view: ClusterView, resource: str, owner: ApiObject, claim: core.PersistentVolumeClaim, node: str
) -> core.Pod:
    """Return a reader that meets the restricted Pod Security Standard. `node` may be ""."""
    namespace, name = claim.metadata.namespace, claim.metadata.name
    metadata = ObjectMeta(namespace=namespace, name=name_for(owner, name))
    metadata.ownerReferences.append(owners.controller_reference(kinds.by_resource(resource), owner))
    pod = helper_pods.build_idle_pod(metadata, name, node)
    pod.spec.volumes[0].volumeSource.persistentVolumeClaim.readOnly = True
    security, resources = pod.spec.containers[0].securityContext, pod.spec.containers[0].resources
    security.runAsNonRoot, security.runAsUser = True, _NOBODY
    security.allowPrivilegeEscalation = False
    security.capabilities.drop.append("ALL")
    security.seccompProfile.type = "RuntimeDefault"
    if view.list("resourcequotas", namespace):
        ranges = view.list("limitranges", namespace)
        minimums = [item.min for entry in ranges for item in entry.message.spec.limits]
        for kind, wanted in _RESOURCES.items():
            required = (amount.string for item in minimums if (amount := item.get(kind)))
            text = max((wanted, *required), key=quantity.parse)
            resources.requests.get_or_create(kind).string = text
            resources.limits.get_or_create(kind).string = text
    return pod


def creation(
    view: ClusterView,
    resource: str,
    owner: ApiObject,
    claim: core.PersistentVolumeClaim,
    node: str = "",
) -> Intent | None:
    """Return the creation of a reader, or None if it exists or would be in a pod's way.

    It runs beside the claim's pods, or else on `node`, or else where the scheduler puts it.
    """
    namespace = claim.metadata.namespace
    pods = scheduled_pods(view, namespace, claim.metadata.name)
    reader = build_reader(view, resource, owner, claim, pods[0].spec.nodeName if pods else node)
    if view.get("pods", namespace, reader.metadata.name) or _is_in_the_way(view, reader, claim):
        return None
    return Intent(IntentVerb.CREATE, "pods", namespace, "", reader)


def _is_in_the_way(view: ClusterView, reader: core.Pod, claim: core.PersistentVolumeClaim) -> bool:
    """Return whether the reader would keep the claim from being used or deleted."""
    meta = claim.metadata
    if meta.HasField("deletionTimestamp") or helper_pods.is_stranded(view, reader):
        return True
    volume = view.get(claims.VOLUMES, "", claim.spec.volumeName)
    if volume is not None and (move := claims.holding_move(volume.message)):
        return all(
            (o.kind, o.name) != ("VolumeMove", move) for o in reader.metadata.ownerReferences
        )
    pods = (item.message for item in view.by_index("pods", CLAIM, f"{meta.namespace}/{meta.name}"))
    users = [pod for pod in pods if readiness.pod_active(pod) and not is_reader(pod)]
    if "ReadWriteOncePod" in claim.spec.accessModes:
        return bool(users)
    if colocation.peers(meta.annotations) and any(_may_wait_for(reader, pod) for pod in users):
        return True
    nodes = {pod.spec.nodeName for pod in users} - {"", reader.spec.nodeName}
    return bool(nodes) and not helper_pods.is_shared(claim)


def _may_wait_for(reader: core.Pod, pod: core.Pod) -> bool:
    """Return whether a pod may be unschedulable only because it must join the reader's node."""
    scheduled = conditions.condition(pod.status.conditions, "PodScheduled")
    since = reader.metadata.creationTimestamp.seconds
    is_newer = 0 < since <= pod.metadata.creationTimestamp.seconds
    return is_newer and scheduled is not None and scheduled.status == "False"


class ReaderPodController:
    """Deletes the readers of one resource's objects once they are unneeded or in the way.

    `is_needed` takes the owner, and the claim's namespace and name. A key names a reader.
    """

    name = "volume-reader"
    interval_s = 0.0

    def __init__(self, resource: str, is_needed: Callable[[Any, str, str], bool]) -> None:
        self._kind = kinds.by_resource(resource)
        self._is_needed = is_needed
        self._readers: dict[ReconcileKey, None] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            "pods": self._pod_changed,
            **dict.fromkeys((resource, claims.CLAIMS, claims.VOLUMES, "nodes"), self._all_readers),
        }

    def _all_readers(self, _view: ClusterView, _update: CacheUpdate) -> Iterable[ReconcileKey]:
        return list(self._readers)

    def _pod_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        if not entry.listed[CLAIMS_AT]:
            return ()
        if update.new is None:
            self._readers.pop(updates.key_of(entry), None)
        elif entry.key.name.startswith(PREFIX) and is_reader(entry.message):
            self._readers[updates.key_of(entry)] = None
        return [key for key in self._readers if key.namespace == entry.key.namespace]

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Delete the reader unless it may stay."""
        entry, kind = view.get("pods", key.namespace, key.name), self._kind
        reference = owners.controller_of(entry.message.metadata) if entry else None
        if entry is None or not reference or reference.kind != kind.kind:
            return NOTHING
        if helper_pods.is_stranded(view, entry.message):
            return helper_pods.forced_deletion(entry)
        owner = view.get(kind.resource, key.namespace if kind.namespaced else "", reference.name)
        claim = view.get(claims.CLAIMS, key.namespace, next(claims.used_by(entry.message), ""))
        if entry.is_deleting or (
            owner is not None
            and claim is not None
            and self._is_needed(owner.message, key.namespace, claim.key.name)
            and not _is_in_the_way(view, entry.message, claim.message)
        ):
            return NOTHING
        return Decision([WriteAction(Intent.deletion_of(entry))])
