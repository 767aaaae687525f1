"""The VolumeSnapshot API: its names, and the fields of its custom resources as plain data.

A VolumeSnapshot is to a VolumeSnapshotContent what a claim is to a PersistentVolume. Finalizers and
annotations are those of kubernetes-csi/external-snapshotter, so that its programs and Holdfast can
take over from each other.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, NamedTuple

import orjson

if TYPE_CHECKING:
    from holdfast.api.meta.v1.custom_pb2 import CustomObject
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta

GROUP = "snapshot.storage.k8s.io"
API_VERSION = f"{GROUP}/v1"
SNAPSHOTS = f"volumesnapshots.{GROUP}"
CONTENTS = f"volumesnapshotcontents.{GROUP}"
CLASSES = f"volumesnapshotclasses.{GROUP}"

_PREFIX = "snapshot.storage.kubernetes.io/"
CONTENT_FINALIZER = f"{_PREFIX}volumesnapshotcontent-bound-protection"
"""Keeps a content until its driver has deleted the data."""
BOUND_FINALIZER = f"{_PREFIX}volumesnapshot-bound-protection"
"""Keeps a snapshot until its content is gone."""
SOURCE_FINALIZER = f"{_PREFIX}volumesnapshot-as-source-protection"
"""Keeps a snapshot while claims wait for its data."""
CLAIM_FINALIZER = f"{_PREFIX}pvc-as-source-protection"
"""Keeps a claim while a snapshot of it is being taken."""
DEFAULT_CLASS = f"{_PREFIX}is-default-class"
BEING_CREATED = f"{_PREFIX}volumesnapshot-being-created"
"""Marks a content for which the driver may have a snapshot whose handle is not recorded yet."""
BEING_DELETED = f"{_PREFIX}volumesnapshot-being-deleted"
"""Marks a content whose VolumeSnapshot no longer needs the data."""
SECRET_NAMESPACE = f"{_PREFIX}deletion-secret-namespace"
SECRET_NAME = f"{_PREFIX}deletion-secret-name"
ALLOW_MODE_CHANGE = f"{_PREFIX}allow-volume-mode-change"

_LOCAL_HANDLE = re.compile(r"([a-z0-9.-]+)/(snapshot-[a-z0-9.-]{1,200})")


class VolumeSnapshotInfo(NamedTuple):
    """The fields of a VolumeSnapshot."""

    metadata: ObjectMeta
    claim: str
    """The name of the source claim, or "" if the snapshot adopts an existing content."""
    class_name: str
    content: str
    """The name that its content has or will have."""
    is_bound: bool
    is_ready: bool
    error: str


class SnapshotContentInfo(NamedTuple):
    """The fields of a VolumeSnapshotContent."""

    metadata: ObjectMeta
    driver: str
    class_name: str
    deletes_data: bool
    """Whether the deletion policy is Delete."""
    volume_handle: str
    """The volume to take a snapshot of, or "" if the content describes an existing snapshot."""
    volume_mode: str
    """The mode of that volume, or "" if it is unknown."""
    handle: str
    """The driver's ID of the snapshot, or "" if there is none yet."""
    snapshot_namespace: str
    snapshot_name: str
    snapshot_uid: str
    """"" while the content is only reserved for a VolumeSnapshot of that name."""
    is_ready: bool
    status: dict[str, Any]

    def is_bound_to(self, snapshot: ObjectMeta) -> bool:
        """Return whether the content belongs to this VolumeSnapshot."""
        return self.is_reserved_for(snapshot) and bool(self.snapshot_uid)

    def is_reserved_for(self, snapshot: ObjectMeta) -> bool:
        """Return whether the content belongs to this VolumeSnapshot, or may be bound to it."""
        names = (self.snapshot_namespace, self.snapshot_name)
        is_same = self.snapshot_uid in ("", snapshot.uid)
        return is_same and names == (snapshot.namespace, snapshot.name)


class LocalSnapshot(NamedTuple):
    """The place of a snapshot of a built-in volume: a directory beside the node's volumes."""

    node: str
    directory: str

    @property
    def handle(self) -> str:
        """Return the snapshot's ID in a content."""
        return f"{self.node}/{self.directory}"


def parse_local_handle(handle: str) -> LocalSnapshot | None:
    """Return the place of a built-in snapshot, or None if the handle cannot be that of one."""
    match = _LOCAL_HANDLE.fullmatch(handle)
    return LocalSnapshot(match[1], match[2]) if match else None


def read_snapshot(message: CustomObject) -> VolumeSnapshotInfo:
    """Return the fields of a VolumeSnapshot."""
    tree = orjson.loads(message.json or b"{}")
    spec, status = tree.get("spec") or {}, tree.get("status") or {}
    source = spec.get("source") or {}
    bound_content = status.get("boundVolumeSnapshotContentName")
    named_content = bound_content or source.get("volumeSnapshotContentName")
    return VolumeSnapshotInfo(
        metadata=message.metadata,
        claim=source.get("persistentVolumeClaimName", ""),
        class_name=spec.get("volumeSnapshotClassName", ""),
        content=named_content or f"snapcontent-{message.metadata.uid}",
        is_bound=bool(bound_content),
        is_ready=bool(status.get("readyToUse")),
        error=(status.get("error") or {}).get("message", ""),
    )


def read_content(message: CustomObject) -> SnapshotContentInfo:
    """Return the fields of a VolumeSnapshotContent."""
    tree = orjson.loads(message.json or b"{}")
    spec, status = tree.get("spec") or {}, tree.get("status") or {}
    source, reference = spec.get("source") or {}, spec.get("volumeSnapshotRef") or {}
    return SnapshotContentInfo(
        metadata=message.metadata,
        driver=spec.get("driver", ""),
        class_name=spec.get("volumeSnapshotClassName", ""),
        deletes_data=spec.get("deletionPolicy") == "Delete",
        volume_handle=source.get("volumeHandle", ""),
        volume_mode=spec.get("sourceVolumeMode", ""),
        handle=status.get("snapshotHandle") or source.get("snapshotHandle", ""),
        snapshot_namespace=reference.get("namespace", ""),
        snapshot_name=reference.get("name", ""),
        snapshot_uid=reference.get("uid", ""),
        is_ready=bool(status.get("readyToUse")),
        status=status,
    )
