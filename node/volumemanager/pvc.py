"""Resolve a pod's PersistentVolumeClaims to data on this node, and manage built-in local volumes.

The pod's directory holds a symlink to the data. Containers can thus restart while the control plane
is unreachable, and removing the pod's directory never touches the data.

Built-in volumes are those that Holdfast provisions itself, as directories below the agent's data
directory (`data`). Their contents are removed only when the PersistentVolume is deleted, never
because they look orphaned. A lost directory is not recreated unless the claim's owner accepts the
loss with an annotation.
"""

from __future__ import annotations

import asyncio
import errno
import shutil
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.storage import claims, csi_migration, directories, matching, size_limits
from holdfast.api.objects.storage.directories import DirectoryState
from holdfast.node.csi import layout, records
from holdfast.node.volumes import mountpoints, project_quotas, roots
from holdfast.node.volumes.files import VolumeError
from holdfast.system.files import atomic_files

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.storage.size_limits import SizeLimitState
    from holdfast.node.object_cache import NodeObjectCache

LINKS = "persistentVolumeClaim"
"""The subdirectory of a pod's volumes directory that holds the symlinks to its claims' data."""


def volumes_dir(data: Path) -> Path:
    """Return the directory of built-in volumes, given the agent's directory."""
    return data / "volumes"


def target(link: Path) -> Path:
    """Return the target of a pod's symlink, or the path itself if it is not a symlink."""
    return link.readlink() if link.is_symlink() else link


async def find_bound_volume(
    pod: core.Pod, volume: core.Volume, objects: NodeObjectCache
) -> core.PersistentVolume:
    """Return the PersistentVolume that a pod's claim is bound to.

    Raises VolumeError or ApiError.
    """
    name, is_ephemeral = claims.name_of(pod, volume), volume.volumeSource.HasField("ephemeral")
    claim = await objects.claim(pod.metadata.namespace, name)
    if claim is None:
        raise VolumeError(f'persistentvolumeclaim "{name}" not found')
    owners = [owner.uid for owner in claim.metadata.ownerReferences]
    if is_ephemeral and pod.metadata.uid not in owners:
        raise VolumeError(f'persistentvolumeclaim "{name}" was not created for this pod')
    if not claims.is_bound(claim):
        raise VolumeError(f'persistentvolumeclaim "{name}" is not bound to a volume yet')
    pv = await objects.volume(claim.spec.volumeName)
    if pv is None or pv.spec.claimRef.uid != claim.metadata.uid:
        raise VolumeError(f'the volume "{claim.spec.volumeName}" of the claim "{name}" is gone')
    pv = csi_migration.volume(pv)
    node = await objects.node(pod.spec.nodeName)
    if not matching.matches_node_affinity(pv, dict(node.metadata.labels), pod.spec.nodeName):
        description = f'the volume "{pv.metadata.name}" of the claim "{name}"'
        raise VolumeError(f"{description} cannot be reached from the node {pod.spec.nodeName}")
    return pv


def is_device(volume: core.PersistentVolume) -> bool:
    """Return whether this is a raw block volume."""
    return volume.spec.volumeMode == "Block"


def needs_device_mount(volume: core.PersistentVolume, link: Path) -> bool:
    """Return whether this is a `local` file system volume whose path is a block device.

    A pod that already has a symlink at `link` keeps it. Blocks, and raises OSError.
    """
    path = Path(volume.spec.persistentVolumeSource.local.path)
    is_file_system = path.is_absolute() and not is_device(volume)
    return is_file_system and path.is_block_device() and not link.is_symlink()


def check_use(pod: core.Pod, name: str, volume: core.PersistentVolume) -> None:
    """Raise VolumeError if a container uses the pod's volume `name` in the wrong way.

    A block volume belongs in `volumeDevices`, and a file system volume in `volumeMounts`.
    """
    ephemerals = (entry.ephemeralContainerCommon for entry in pod.spec.ephemeralContainers)
    forbidden_field = "volumeMounts" if is_device(volume) else "volumeDevices"
    for container in (*pod.spec.initContainers, *pod.spec.containers, *ephemerals):
        if any(entry.name == name for entry in getattr(container, forbidden_field)):
            mode = volume.spec.volumeMode or "Filesystem"
            raise VolumeError(f"it has volumeMode {mode}, but is specified in {forbidden_field}")


async def ensure_directory(
    pod: core.Pod, volume: core.PersistentVolume, objects: NodeObjectCache, data: Path
) -> None:
    """Create a new built-in volume's directory, and record that in the API before the pod starts.

    Raises VolumeError if the directory is lost. It can also raise ApiError or OSError.
    """
    name = volume.metadata.name
    path = volumes_dir(data) / volume.spec.persistentVolumeSource.local.path
    state = directories.state(volume, [pod])
    if state is DirectoryState.POPULATING:
        raise VolumeError(f'the data of claim "{volume.spec.claimRef.name}" is not complete yet')
    if state is DirectoryState.PENDING:
        if directories.ANNOTATION in volume.metadata.annotations:
            await _create_and_record(objects.require_client(), name, path)
        else:  # Control nodes of an earlier Holdfast release do not track the directory's state.
            await asyncio.to_thread(_create, path)
    if not await asyncio.to_thread(path.is_dir):
        claim = volume.spec.claimRef
        raise VolumeError(
            f"{directories.missing_text(name)}: node {pod.spec.nodeName} has no directory {path}."
            " Restore that directory or a backup, or else start with an empty one: holdfast"
            f" annotate pvc {claim.name} -n {claim.namespace} {directories.ACCEPT_LOSS}=true"
        )


def check_not_held(volume: core.PersistentVolume, link: Path) -> None:
    """Raise VolumeError if a move holds the volume, unless the pod already has its `link`."""
    if claims.holding_move(volume) and not link.is_symlink():
        raise VolumeError(f'claim "{volume.spec.claimRef.name}" is being moved')


def limit_size(volume: core.PersistentVolume, data: Path) -> SizeLimitState | None:
    """Apply a built-in volume's size, or return None if it has no directory. Raises OSError."""
    path = volumes_dir(data) / volume.spec.persistentVolumeSource.local.path
    if not path.is_dir():
        return None
    size_bytes = None if size_limits.is_nominal(volume) else int(matching.capacity_bytes(volume))
    return project_quotas.enforce(path, size_bytes)


async def _create_and_record(client: Client, name: str, path: Path) -> None:
    # Bypass the cache, which may still show Pending for a directory that was created and then lost.
    current = await client.get(claims.VOLUMES, name)
    if directories.state(current, []) is DirectoryState.PENDING:
        await asyncio.to_thread(_create, path)
        current.metadata.annotations[directories.ANNOTATION] = DirectoryState.CREATED
        await client.update(claims.VOLUMES, current)


def _create(path: Path) -> None:
    """Create a directory durably, so that a power cut does not look like a loss."""
    roots.create(path)
    project_quotas.assign(path)
    atomic_files.sync(*path.parents[:2])


def is_present(link: Path, data: Path) -> bool:
    """Return whether the data behind a pod's link is still there. Raises OSError."""
    if not link.is_symlink():  # An NFS export or a local device is mounted in place of the link.
        return bool(mountpoints.list_under(link))
    path = target(link)
    if path.is_relative_to(layout.kubelet_dir(data) / "pods"):
        return records.is_published(path.parent, records.read(path.parent))
    return path.exists()


def link_volume(volume: core.PersistentVolume, link: Path, data: Path) -> None:
    """Point the pod's symlink at a hostPath or local volume's data. Raises VolumeError or OSError.

    This is not a CSI attach.
    """
    source = volume.spec.persistentVolumeSource
    # Built-in volumes have a relative path. For an absolute one, pathlib discards `root(data)`.
    path = volumes_dir(data) / (source.hostPath.path or source.local.path)
    subject = f'the path "{path}" of the volume "{volume.metadata.name}"'
    if source.HasField("local") and not path.exists():
        raise VolumeError(f"{subject} does not exist")
    if is_device(volume) and not path.is_block_device():
        raise VolumeError(f"{subject} is not a block device")
    link_to(link, path)


def link_to(link: Path, path: Path) -> None:
    """Point the pod's symlink at the data. Raises OSError."""
    link.parent.mkdir(parents=True, exist_ok=True)
    if link.is_symlink() and target(link) == path:
        return
    link.unlink(missing_ok=True)
    link.symlink_to(path)


def is_used(volume: core.PersistentVolume, data: Path) -> bool:
    """Return whether a pod directory on this node still links to the volume."""
    path = volumes_dir(data) / volume.spec.persistentVolumeSource.local.path
    return bool(linking_pods(path, data))


def linking_pods(path: Path, data: Path) -> list[str]:
    """Return the UIDs of the pods whose directories link to the data at `path`."""
    links = (data / "pods").glob(f"*/volumes/{LINKS}/*")
    return [link.parents[2].name for link in links if target(link) == path]


def remove_volume_data(volume: core.PersistentVolume, data: Path) -> None:
    """Remove the data of a deleted volume, if it still exists.

    Raises OSError. That includes the case that something is mounted inside the volume, because the
    mounted files do not belong to it.
    """
    path = volumes_dir(data) / volume.spec.persistentVolumeSource.local.path
    if path.parent == volumes_dir(data) and path.is_dir():
        if mounts := [mount for mount in mountpoints.list_under(path) if mount != path.resolve()]:
            raise OSError(errno.EBUSY, "something is still mounted there", str(mounts[0]))
        shutil.rmtree(path)
