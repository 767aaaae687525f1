"""Builds the objects through which the cluster takes over or erases an unknown volume or snapshot.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import orjson

from holdfast.api.core.v1.core_pb2 import PersistentVolume, PersistentVolumeClaim
from holdfast.api.features.volumes import snapshots
from holdfast.api.meta.v1.custom_pb2 import CustomObject
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.objects.storage import claims, matching, replicated

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import PoolUnknownVolume

_MIB = 1 << 20


def is_snapshot(handle: str) -> bool:
    """Return whether a handle is that of a snapshot."""
    return "@" in handle


def is_shared(handle: str) -> bool:
    """Return whether a handle is that of a shared volume or of its snapshot."""
    return handle.startswith(replicated.SHARED_PREFIX)


def object_name(handle: str) -> str:
    """Return the name under which a volume or snapshot was created, such as pvc-1234."""
    return handle.partition("@")[2] or handle.partition("-")[2].partition("_")[0]


def build_claim(item: PoolUnknownVolume, namespace: str, name: str) -> PersistentVolumeClaim:
    """Return a claim for the volume."""
    claim = PersistentVolumeClaim(metadata=ObjectMeta(namespace=namespace, name=name))
    spec = claim.spec
    spec.volumeName, spec.storageClassName = object_name(item.handle), replicated.CLASS
    spec.volumeMode = item.volumeMode or "Filesystem"
    spec.accessModes.append("ReadWriteMany" if is_shared(item.handle) else "ReadWriteOnce")
    spec.resources.requests.get_or_create(matching.STORAGE).string = _size(item)
    return claim


def build_volume(item: PoolUnknownVolume, claim: PersistentVolumeClaim) -> PersistentVolume:
    """Return the PersistentVolume for a claim with a UID. Its data is deleted with that claim."""
    volume = PersistentVolume()
    meta, spec, owner = volume.metadata, volume.spec, claim.metadata
    meta.name = object_name(item.handle)
    meta.annotations[claims.PROVISIONED_BY] = replicated.DRIVER
    meta.finalizers.append(claims.PROVISIONER_FINALIZER)
    spec.capacity.get_or_create(matching.STORAGE).string = _size(item)
    spec.accessModes.extend(claim.spec.accessModes)
    spec.storageClassName, spec.volumeMode = claim.spec.storageClassName, claim.spec.volumeMode
    spec.persistentVolumeReclaimPolicy = "Delete"
    reference, source = spec.claimRef, spec.persistentVolumeSource.csi
    reference.apiVersion, reference.kind = "v1", "PersistentVolumeClaim"
    reference.namespace, reference.name, reference.uid = owner.namespace, owner.name, owner.uid
    source.driver, source.volumeHandle = replicated.DRIVER, item.handle
    return volume


def build_content(item: PoolUnknownVolume, namespace: str, name: str) -> CustomObject:
    """Return a snapshot's VolumeSnapshotContent, reserved for the VolumeSnapshot with this name."""
    spec = {
        "driver": replicated.DRIVER,
        "deletionPolicy": "Delete",
        "source": {"snapshotHandle": item.handle},
        "volumeSnapshotRef": {"namespace": namespace, "name": name},
    }
    content = _custom(object_name(item.handle), spec)
    content.metadata.finalizers.append(snapshots.CONTENT_FINALIZER)
    return content


def build_snapshot(name: str, **source: str) -> CustomObject:
    """Return a VolumeSnapshot with these fields as its source."""
    return _custom(name, {"source": source})


def _custom(name: str, spec: dict[str, Any]) -> CustomObject:
    return CustomObject(
        metadata=ObjectMeta(name=name), version="v1", json=orjson.dumps({"spec": spec})
    )


def _size(item: PoolUnknownVolume) -> str:
    return f"{max(1, item.sizeBytes // _MIB)}Mi"
