"""The annotations, finalizers and predicates of PersistentVolumeClaims and PersistentVolumes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.kinds.columns.storage import LEGACY_CLASS_ANNOTATION, is_default

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

CLAIMS = "persistentvolumeclaims"
VOLUMES = "persistentvolumes"
CLASSES = "storageclasses.storage.k8s.io"

LOCAL = "holdfast.dev/local"
"""The built-in provisioner, which creates a directory on the node of the claim's first pod."""
NO_PROVISIONER = "kubernetes.io/no-provisioner"
WAIT = "WaitForFirstConsumer"
"""The `volumeBindingMode` that delays binding until a pod uses the claim."""

CLAIMS_FEATURE = "PersistentVolumeClaims"
"""The `status.declaredFeatures` entry of nodes that can mount claims."""

CLAIM_PROTECTION = "kubernetes.io/pvc-protection"
VOLUME_PROTECTION = "kubernetes.io/pv-protection"
PROVISIONING = "holdfast.dev/volume-being-made"
"""The finalizer of a claim for which a driver may have created a volume that has no
PersistentVolume yet.
"""
PROVISIONER_FINALIZER = "external-provisioner.volume.kubernetes.io/finalizer"
"""The finalizer that keeps a volume until its driver has deleted the data."""
NODE_DATA_FINALIZER = "holdfast.dev/data-on-node"
"""The finalizer that keeps a volume until its node has erased the data or marked it deleted."""
BEING_COPIED = "holdfast.dev/being-copied"
"""The finalizer that keeps a built-in volume while its node may have an unfinished copy for it."""
CLONE_SOURCE = "holdfast.dev/clone-source"
"""The finalizer that keeps a claim while built-in volumes are being filled from it."""

BIND_COMPLETED = "pv.kubernetes.io/bind-completed"
BOUND_BY_CONTROLLER = "pv.kubernetes.io/bound-by-controller"
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
NODE_EXPANSION_PENDING = "holdfast.dev/grows-on-node"
"""The annotation of a volume that its driver has expanded, but its node has not yet."""
PROVISIONER = "volume.kubernetes.io/storage-provisioner"
"""The claim annotation that names the driver that should provision its volume."""
BETA_PROVISIONER = "volume.beta.kubernetes.io/storage-provisioner"
"""The former name of that annotation, which is the only one that older provisioners read."""
SELECTED_NODE = "volume.kubernetes.io/selected-node"
FILE_SYSTEM_PENDING = "FileSystemResizePending"
"""The claim condition for a volume that has been expanded while its file system has not."""
HELD_BY_MOVE = "holdfast.dev/held-by-move"
"""The PersistentVolume annotation that names a VolumeMove in the namespace of the volume's claim.

While it is set, no further pod is scheduled with the volume or mounts it, and the volume's node
affinity may change.
"""
MOVE_HELPER_PREFIX = "holdfast-move-"
"""The name prefix of the claims and pods in kube-system through which a move fills volumes."""
RESTORE_HELPER_PREFIX = "holdfast-restore-"
"""The name prefix of those through which a restore or a standby does."""
DEFAULT_CLASS = "standard"
"""The name of the built-in StorageClass and VolumeSnapshotClass."""
FORMER_CLASSES = "holdfast.dev/former-storage-classes"
"""A claim annotation: the comma-separated classes from which it was moved."""
REBOUND_TO = "holdfast.dev/rebound-to"
"""The claim annotation that names the volume by which a move or a standby has replaced its own.

The write that changes it may change the claim's volume, class and access modes. Admission ignores
users' changes.
"""
RESTORED_FOR = "holdfast.dev/restored-for"
"""The annotation of a completely filled PersistentVolume: the UID of the claim that it is for."""


class DataSourceKind(NamedTuple):
    """The API group and kind of an object from which a new volume gets its data."""

    group: str
    kind: str


FROM_CLAIM = DataSourceKind("", "PersistentVolumeClaim")
FROM_SNAPSHOT = DataSourceKind("snapshot.storage.k8s.io", "VolumeSnapshot")
FROM_BACKUP = DataSourceKind("holdfast.dev", "Backup")


def specifies_class(claim: core.PersistentVolumeClaim) -> bool:
    """Return whether the claim specifies a class. An empty name counts, and means no class."""
    return LEGACY_CLASS_ANNOTATION in claim.metadata.annotations or claim.spec.HasField(
        "storageClassName"
    )


def default_class(entries: Iterable[Any]) -> str:
    """Return the name of the newest default StorageClass, or "" if there is none.

    `entries` are the cache entries of StorageClasses. Ties are broken by name.
    """
    defaults = [entry.message for entry in entries if is_default(entry.message)]
    defaults.sort(
        key=lambda candidate: (
            -candidate.metadata.creationTimestamp.seconds,
            candidate.metadata.name,
        )
    )
    return defaults[0].metadata.name if defaults else ""


def is_bound(claim: core.PersistentVolumeClaim) -> bool:
    """Return whether the claim's binding to a volume is complete."""
    return bool(claim.spec.volumeName) and BIND_COMPLETED in claim.metadata.annotations


def is_builtin(volume: core.PersistentVolume) -> bool:
    """Return whether the built-in provisioner created the volume."""
    return volume.metadata.annotations.get(PROVISIONED_BY) == LOCAL


def is_deletable(volume: core.PersistentVolume) -> bool:
    """Return whether the volume's data can be deleted along with the volume.

    That requires that the built-in provisioner or the volume's own CSI driver created it.
    """
    driver = volume.spec.persistentVolumeSource.csi.driver
    return is_builtin(volume) or (
        bool(driver) and volume.metadata.annotations.get(PROVISIONED_BY) == driver
    )


def is_provisioned(volume: core.PersistentVolume) -> bool:
    """Return whether any provisioner created the volume: built-in, CSI or external."""
    return bool(volume.metadata.annotations.get(PROVISIONED_BY))


def may_share_data(volume: core.PersistentVolume) -> bool:
    """Return whether the volume's handle has an unexpanded template such as "${pvc.metadata.name}".

    That happens if the driver was not given the claim's name. All such volumes of a class share one
    directory.
    """
    handle = volume.spec.persistentVolumeSource.csi.volumeHandle
    return "${pvc." in handle or "${pv." in handle


def is_expanding(claim: core.PersistentVolumeClaim) -> bool:
    """Return whether an expansion that a driver's external-resizer started is still unfinished."""
    return bool(claim.status.allocatedResourceStatuses) or any(
        condition.type in ("Resizing", FILE_SYSTEM_PENDING) for condition in claim.status.conditions
    )


def source_kind(claim: core.PersistentVolumeClaim) -> DataSourceKind | None:
    """Return the kind of the claim's data source, or None if its volume starts empty."""
    source = claim.spec.dataSource
    return DataSourceKind(source.apiGroup, source.kind) if source.kind else None


def source_name(claim: core.PersistentVolumeClaim, kind: DataSourceKind) -> str:
    """Return the name of the claim's data source if it is of this kind, or else ""."""
    return claim.spec.dataSource.name if source_kind(claim) == kind else ""


def source_key(kind: DataSourceKind, namespace: str, name: str) -> str:
    """Return the value under which the index `DATA_SOURCE` lists the claims with this source."""
    return f"{kind.group}/{kind.kind}/{namespace}/{name}"


def is_copy(claim: core.PersistentVolumeClaim) -> bool:
    """Return whether the claim's data source is another claim or a VolumeSnapshot."""
    return source_kind(claim) in (FROM_CLAIM, FROM_SNAPSHOT)


def needs_external_populator(claim: core.PersistentVolumeClaim) -> bool:
    """Return whether Holdfast does not know the kind of the claim's data source.

    Provisioners must leave such a claim to a volume populator, which brings a filled volume.
    """
    return source_kind(claim) not in (None, FROM_CLAIM, FROM_SNAPSHOT, FROM_BACKUP)


def clone_source(claim: core.PersistentVolumeClaim) -> str:
    """Return the name of the claim that this claim is cloned from, or ""."""
    return source_name(claim, FROM_CLAIM)


def needs_driver(claim: core.PersistentVolumeClaim) -> bool:
    """Return whether the claim asks for a block device or a VolumeAttributesClass.

    The built-in provisioner cannot serve such a claim, because it only creates directories.
    """
    spec = claim.spec
    return spec.volumeMode == "Block" or bool(spec.volumeAttributesClassName)


def is_driver(provisioner: str) -> bool:
    """Return whether a class's provisioner is a CSI driver or an external provisioner."""
    return provisioner not in (LOCAL, NO_PROVISIONER)


def refers_to(volume: core.PersistentVolume, claim: core.PersistentVolumeClaim) -> bool:
    """Return whether a volume is reserved for the claim.

    A claimRef without a UID matches by name.
    """
    reference, meta = volume.spec.claimRef, claim.metadata
    return (
        volume.spec.HasField("claimRef")
        and (reference.namespace, reference.name) == (meta.namespace, meta.name)
        and reference.uid in ("", meta.uid)
    )


def volume_name_for(claim: core.PersistentVolumeClaim) -> str:
    """Return the name of the volume that is provisioned for a claim."""
    return f"pvc-{claim.metadata.uid}"


def is_claim(volume: core.Volume) -> bool:
    """Return whether a claim backs a pod's volume. This includes generic ephemeral volumes."""
    source = volume.volumeSource
    return source.HasField("persistentVolumeClaim") or source.HasField("ephemeral")


def name_of(pod: core.Pod, volume: core.Volume) -> str:
    """Return the name of the claim behind a pod's volume."""
    if volume.volumeSource.HasField("ephemeral"):
        return f"{pod.metadata.name}-{volume.name}"
    return volume.volumeSource.persistentVolumeClaim.claimName


def used_by(pod: core.Pod) -> Iterator[str]:
    """Yield the names of the claims that a pod uses."""
    for volume in pod.spec.volumes[:]:
        if is_claim(volume):
            yield name_of(pod, volume)


def former_classes(claim: core.PersistentVolumeClaim) -> list[str]:
    """Return the classes from which a claim was moved."""
    return [*filter(None, claim.metadata.annotations.get(FORMER_CLASSES, "").split(","))]


def holding_move(volume: core.PersistentVolume) -> str:
    """Return the name of the VolumeMove that holds a volume, or ""."""
    return volume.metadata.annotations.get(HELD_BY_MOVE, "")


def is_move_helper(pod: core.Pod) -> bool:
    """Return whether a move needs this pod on its node, and creates it again if it is deleted."""
    meta = pod.metadata
    return meta.namespace == "kube-system" and meta.name.startswith(MOVE_HELPER_PREFIX)


def backup_of(claim: core.PersistentVolumeClaim) -> str:
    """Return the name of the Backup that is the claim's data source, or ""."""
    return source_name(claim, FROM_BACKUP)


def may_bind(claim: core.PersistentVolumeClaim, volume: core.PersistentVolume) -> bool:
    """Return whether binding the two is safe, because no pod could see incomplete data."""
    if not backup_of(claim) or is_filled(volume, claim):
        return True
    return is_builtin(volume) and volume.metadata.name == volume_name_for(claim)


def is_filled(volume: core.PersistentVolume, claim: core.PersistentVolumeClaim) -> bool:
    """Return whether the volume holds all the data that the claim asks for."""
    return volume.metadata.annotations.get(RESTORED_FOR) == claim.metadata.uid
