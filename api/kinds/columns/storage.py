"""Printer columns of the storage kinds, including those of CSI, and accessors for their fields.

A column's getter receives the object and the current time, which explains the unused `_now`
parameters. The number in a `Column` is its priority: 1 shows it only with `-o wide`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from holdfast.api.kinds.kind import AGE, NAME, Column, field_column

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.storage.v1 import storage_pb2 as storage

ACCESS_MODES = {
    "ReadWriteOnce": "RWO",
    "ReadOnlyMany": "ROX",
    "ReadWriteMany": "RWX",
    "ReadWriteOncePod": "RWOP",
}
"""The access modes and their abbreviations, in display order."""
LEGACY_CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"
"""The legacy annotation for the storage class. It overrides the field, as in Kubernetes."""
DEFAULT_CLASS = "storageclass.kubernetes.io/is-default-class"
"""The annotation that marks a StorageClass as the default."""
_LEGACY_DEFAULT_CLASS = "storageclass.beta.kubernetes.io/is-default-class"
_UNSET = "<unset>"


def class_of(message: core.PersistentVolume | core.PersistentVolumeClaim) -> str:
    """Return the storage class of a claim or a volume, or "" if it has none."""
    return (
        message.metadata.annotations.get(LEGACY_CLASS_ANNOTATION) or message.spec.storageClassName
    )


def is_default(found: storage.StorageClass) -> bool:
    """Return whether the StorageClass `found` is the default for claims that name no class."""
    annotations = found.metadata.annotations
    return "true" in (annotations.get(DEFAULT_CLASS), annotations.get(_LEGACY_DEFAULT_CLASS))


def modes(found: Iterable[str]) -> str:
    """Format the access modes in `found` as abbreviations, such as "RWO,ROX"."""
    present = set(found)
    return ",".join(abbreviation for mode, abbreviation in ACCESS_MODES.items() if mode in present)


def phase(message: core.PersistentVolume | core.PersistentVolumeClaim, _now: float = 0.0) -> str:
    """Return the phase of a volume or a claim, or "Terminating" if it is being deleted."""
    return "Terminating" if message.metadata.HasField("deletionTimestamp") else message.status.phase


def claim_of(volume: core.PersistentVolume, _now: float = 0.0) -> str:
    """Return the namespace/name of the claim that a volume is reserved for, or ""."""
    claim = volume.spec.claimRef
    return f"{claim.namespace}/{claim.name}" if volume.spec.HasField("claimRef") else ""


def node_of(volume: core.PersistentVolume) -> str:
    """Return the node that a volume's node affinity names, or "" unless it names exactly one."""
    terms = volume.spec.nodeAffinity.required.nodeSelectorTerms
    node_requirements = [requirement for term in terms for requirement in term.matchFields]
    label_requirements = [requirement for term in terms for requirement in term.matchExpressions]
    node_requirements += [
        requirement
        for requirement in label_requirements
        if requirement.key == "kubernetes.io/hostname"
    ]
    names = [
        name
        for requirement in node_requirements
        if requirement.operator == "In"
        for name in requirement.values
    ]
    return names[0] if len(terms) == len(names) == 1 else ""


def size(volume: core.PersistentVolume, _now: float = 0.0) -> str:
    """Return the capacity of a volume."""
    capacity = volume.spec.capacity.get("storage")
    return capacity.string if capacity else "0"


def claim_capacity(claim: core.PersistentVolumeClaim, _now: float = 0.0) -> str:
    """Return the capacity of a claim's volume, or "" if the claim is not bound."""
    capacity = claim.status.capacity.get("storage")
    return (capacity.string if capacity else "0") if claim.spec.volumeName else ""


def _name(storage_class: storage.StorageClass, _now: float) -> str:
    return storage_class.metadata.name + (" (default)" if is_default(storage_class) else "")


def _claim_modes(claim: core.PersistentVolumeClaim, _now: float) -> str:
    return modes(claim.status.accessModes) if claim.spec.volumeName else ""


_CLASS = Column("StorageClass", "string", 0, lambda found, _now: class_of(found))
_ATTRIBUTES_CLASS = Column(
    "VolumeAttributesClass",
    "string",
    0,
    lambda found, _now: found.spec.volumeAttributesClassName or _UNSET,
)
_MODE = Column("VolumeMode", "string", 1, lambda found, _now: found.spec.volumeMode or _UNSET)

VOLUMES = (
    NAME,
    Column("Capacity", "string", 0, size),
    Column("Access Modes", "string", 0, lambda volume, _now: modes(volume.spec.accessModes)),
    Column(
        "Reclaim Policy",
        "string",
        0,
        lambda volume, _now: volume.spec.persistentVolumeReclaimPolicy,
    ),
    Column("Status", "string", 0, phase),
    Column("Claim", "string", 0, claim_of),
    _CLASS,
    _ATTRIBUTES_CLASS,
    Column("Reason", "string", 0, lambda volume, _now: volume.status.reason),
    AGE,
    _MODE,
)

CLAIMS = (
    NAME,
    Column("Status", "string", 0, phase),
    Column("Volume", "string", 0, lambda claim, _now: claim.spec.volumeName),
    Column("Capacity", "string", 0, claim_capacity),
    Column("Access Modes", "string", 0, _claim_modes),
    _CLASS,
    _ATTRIBUTES_CLASS,
    AGE,
    _MODE,
)

CLASSES = (
    Column("Name", "string", 0, _name),
    Column("Provisioner", "string", 0, lambda found, _now: found.provisioner),
    Column("ReclaimPolicy", "string", 0, lambda found, _now: found.reclaimPolicy or "Delete"),
    Column(
        "VolumeBindingMode",
        "string",
        0,
        lambda found, _now: found.volumeBindingMode or "Immediate",
    ),
    Column(
        "AllowVolumeExpansion",
        "string",
        0,
        lambda found, _now: "true" if found.allowVolumeExpansion else "false",
    ),
    AGE,
)

ATTRIBUTES = (NAME, Column("DriverName", "string", 0, lambda found, _now: found.driverName), AGE)
"""The columns of VolumeAttributesClasses."""


def _bool_column(name: str, title: str, *, unset: bool = False) -> Column:
    """Return a column for the boolean spec field `name`. `unset` is the field's default."""

    def text(driver: Any, _now: float) -> str:
        return str(getattr(driver.spec, name) if driver.spec.HasField(name) else unset).lower()

    return Column(title, "boolean", 0, text)


def _audiences(driver: storage.CSIDriver, _now: float) -> str:
    return ",".join(request.audience for request in driver.spec.tokenRequests) or "<unset>"


def _lifecycle_modes(driver: storage.CSIDriver, _now: float) -> str:
    return ",".join(driver.spec.volumeLifecycleModes) or "<none>"


CSI_DRIVERS = (
    NAME,
    _bool_column("attachRequired", "AttachRequired", unset=True),
    _bool_column("podInfoOnMount", "PodInfoOnMount"),
    _bool_column("storageCapacity", "StorageCapacity"),
    Column("TokenRequests", "string", 0, _audiences),
    _bool_column("requiresRepublish", "RequiresRepublish"),
    Column("Modes", "string", 0, _lifecycle_modes),
    AGE,
)

CSI_NODES = (
    NAME,
    Column("Drivers", "integer", 0, lambda found, _now: str(len(found.spec.drivers))),
    AGE,
)

ATTACHMENTS = (
    NAME,
    Column("Attacher", "string", 0, lambda found, _now: found.spec.attacher),
    Column("PV", "string", 0, lambda found, _now: found.spec.source.persistentVolumeName),
    Column("Node", "string", 0, lambda found, _now: found.spec.nodeName),
    Column("Attached", "boolean", 0, lambda found, _now: str(found.status.attached).lower()),
    AGE,
)

CAPACITIES = (
    NAME,
    field_column("StorageClassName", "storageClassName"),
    field_column("Capacity", "capacity.string"),
)
