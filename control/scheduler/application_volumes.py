"""Chooses the node on which an application's new local volumes should be: that of its others.

An application whose volumes are on two nodes needs both, so the second node would make it fail
more often. This is only a preference. It yields to everything that a pod requires, and to a pod's
own wishes about its place.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.kinds.columns.storage import class_of, node_of
from holdfast.api.objects import requests
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.storage import claims, matching

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.scheduler.shapes import ClaimKey, PodShape
    from holdfast.control.scheduler.table import PodKey
    from holdfast.control.scheduler.volumebinding import StorageView

_DISK = "ephemeral-storage"


def preferred_node(
    view: StorageView,
    shape: PodShape,
    unbound: Sequence[ClaimKey],
    claim_users: Mapping[ClaimKey, Mapping[PodKey, str]],
) -> str:
    """Return the node with most of the application's volumes that has room for these, or "".

    `claim_users` has the nodes of the pods that are already scheduled, whose claims follow them.
    """
    entries = (view.get(claims.CLAIMS, *key) for key in unbound)
    new = [entry for entry in entries if entry and _is_local(view, entry.message)]
    owners = {application_in(entry.labels) for entry in new} - {None}
    if not owners or _places_itself(shape.spec):
        return ""
    counts: Counter[str] = Counter()
    taken_bytes: Counter[str] = Counter()
    for entry in view.list(claims.CLAIMS, new[0].key.namespace):
        if application_in(entry.labels) in owners and (node := _node_of(view, entry, claim_users)):
            counts[node] += 1
            taken_bytes[node] += 0 if entry in new else _size_bytes(entry.message)
    needed_bytes = sum(_size_bytes(entry.message) for entry in new)
    fitting = (node for node in counts if _has_room(view, node, taken_bytes[node] + needed_bytes))
    return min(fitting, key=lambda node: (-counts[node], node), default="")


def _size_bytes(claim: core.PersistentVolumeClaim) -> int:
    return int(matching.requested_bytes(claim))


def _places_itself(spec: core.PodSpec) -> bool:
    preferred = spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution
    return bool(
        spec.topologySpreadConstraints or preferred or spec.affinity.HasField("podAntiAffinity")
    )


def _is_local(view: StorageView, claim: core.PersistentVolumeClaim) -> bool:
    storage_class = view.get(claims.CLASSES, "", class_of(claim))
    return storage_class is not None and storage_class.message.provisioner == claims.LOCAL


def _node_of(
    view: StorageView,
    entry: CacheEntry[core.PersistentVolumeClaim],
    claim_users: Mapping[ClaimKey, Mapping[PodKey, str]],
) -> str:
    """Return the node that has the data of a local claim, or is about to get it, or ""."""
    if volume := view.get(claims.VOLUMES, "", entry.message.spec.volumeName):
        return node_of(volume.message)
    users = claim_users.get((entry.key.namespace, entry.key.name), {})
    return min(users.values(), default="") if _is_local(view, entry.message) else ""


def _has_room(view: StorageView, name: str, size_bytes: int) -> bool:
    """A node that reports no disk has room."""
    node = view.get("nodes", "", name)
    capacity = requests.amounts(dict(node.message.status.capacity)) if node else {}
    return size_bytes <= capacity.get(_DISK, size_bytes)
