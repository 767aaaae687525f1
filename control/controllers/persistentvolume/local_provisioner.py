"""The built-in provisioner, whose volumes are directories on a single node.

The node agent creates the directory when a pod first needs it, and removes it when the volume is
deleted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.storage import claims, directories, matching, replicated, size_limits
from holdfast.api.objects.storage.directories import DirectoryState
from holdfast.api.values import quantity

if TYPE_CHECKING:
    from holdfast.api.storage.v1 import storage_pb2 as storage

NOT_HONORED = "holdfast.dev/RequestNotHonored"
"""The type of the claim condition which reports that the volume provides less than requested."""


def build_volume(
    claim: core.PersistentVolumeClaim, storage_class: storage.StorageClass, node: str
) -> core.PersistentVolume:
    """Return a new volume for a claim on a node. `storage_class` is the claim's StorageClass.

    The volume's name is derived from the claim, so a claim never gets two volumes. Its path is
    relative to the node's volume directory.
    """
    name = claims.volume_name_for(claim)
    volume = directories.build_volume(name, name, node)
    meta, spec = volume.metadata, volume.spec
    has_source = claims.source_kind(claim) is not None
    state = DirectoryState.POPULATING if has_source else DirectoryState.PENDING
    meta.annotations[directories.ANNOTATION] = state
    if nominal := claim.metadata.annotations.get(size_limits.NOMINAL_SIZE):
        meta.annotations[size_limits.NOMINAL_SIZE] = nominal
    size = claim.spec.resources.requests.get(matching.STORAGE)
    spec.capacity.get_or_create(matching.STORAGE).string = size.string if size else "0"
    spec.accessModes.extend(claim.spec.accessModes)
    spec.persistentVolumeReclaimPolicy = storage_class.reclaimPolicy
    spec.storageClassName = storage_class.metadata.name
    spec.claimRef.CopyFrom(claim_reference(claim))
    return volume


def claim_reference(claim: core.PersistentVolumeClaim) -> core.ObjectReference:
    """Return the `claimRef` for a volume of this claim."""
    meta = claim.metadata
    return core.ObjectReference(
        kind="PersistentVolumeClaim",
        apiVersion="v1",
        namespace=meta.namespace,
        name=meta.name,
        uid=meta.uid,
    )


def allows_node(storage_class: storage.StorageClass, labels: dict[str, str]) -> bool:
    """Return whether the StorageClass allows volumes on a node with these labels."""
    if not storage_class.allowedTopologies:
        return True
    return any(
        all(labels.get(wanted.key) in wanted.values for wanted in term.matchLabelExpressions)
        for term in storage_class.allowedTopologies
    )


def unmet_requests(claim: core.PersistentVolumeClaim, node: core.Node) -> dict[str, str]:
    """Return the claim's requests that a directory on this node cannot meet.

    The result maps the reason of a condition or Event to its message.
    """
    problems, name = {}, node.metadata.name
    disk = node.status.capacity.get("ephemeral-storage")
    size = claim.spec.resources.requests.get(matching.STORAGE)
    if disk and size and matching.requested_bytes(claim) > (total := quantity.parse(disk.string)):
        problems["DiskTooSmall"] = (
            f"the claim requests {size.string}, but its volume is a directory on node {name}, whose"
            f" whole disk holds {float(total) / (1 << 30):.1f}Gi"
        )
    if shared := [mode for mode in claim.spec.accessModes if mode.endswith("Many")]:
        problems["SingleNodeOnly"] = (
            f"the claim requests {' and '.join(shared)}, but its volume is a directory on node"
            f" {name}, so all pods that use it must run there; to share data between nodes, use the"
            f' storage class "{replicated.CLASS}", which `holdfast storage enable` creates:'
            f" holdfast volume move {claim.metadata.name} -n {claim.metadata.namespace}"
            f" --to-class {replicated.CLASS}"
        )
    return problems
