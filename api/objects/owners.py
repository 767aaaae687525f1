"""Finding and creating the controller reference among an object's owners.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.meta.v1 import meta_pb2
from holdfast.api.objects.templates import HASH_LABEL

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind


def controller_of(item: meta_pb2.ObjectMeta) -> meta_pb2.OwnerReference | None:
    """Return the owner reference in the metadata `item` that has `controller: true`, or None."""
    for owner in item.ownerReferences:
        if owner.controller:
            return owner
    return None


def workload_of(controller: str, pod_labels: Mapping[str, str]) -> str:
    """Return the Deployment or CronJob behind a pod's controller, or else the controller.

    Both have the form KIND/NAME. Only the name is used, because the controller may be gone.
    """
    kind, _, name = controller.partition("/")
    parent, _, suffix = name.rpartition("-")
    if kind == "ReplicaSet" and suffix == pod_labels.get(HASH_LABEL):
        return f"Deployment/{parent}"
    if kind == "Job" and suffix.isdigit() and len(suffix) == 8:  # minutes since 1970
        return f"CronJob/{parent}"
    return controller


def is_controlled_by(item: meta_pb2.ObjectMeta, uid: str) -> bool:
    """Return whether the controller of the object with the metadata `item` has this UID."""
    owner = controller_of(item)
    return owner is not None and owner.uid == uid


def is_stateful(item: meta_pb2.ObjectMeta) -> bool:
    """Return whether a pod belongs to a StatefulSet, and so must never run twice (I5)."""
    owner = controller_of(item)
    return owner is not None and owner.kind == "StatefulSet"


def controller_reference(kind: Kind, owner: Any) -> meta_pb2.OwnerReference:
    """Return a controller reference to `owner`, which also blocks its foreground deletion."""
    return meta_pb2.OwnerReference(
        apiVersion=kind.api_version,
        kind=kind.kind,
        name=owner.metadata.name,
        uid=owner.metadata.uid,
        controller=True,
        blockOwnerDeletion=True,
    )
