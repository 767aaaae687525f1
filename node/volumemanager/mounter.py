"""Set up and refresh the volumes of pods. `mountpoints.unmount_and_remove` tears them down.

Secrets and memory-backed emptyDirs are on tmpfs, which is kept out of swap from Linux 6.4 on. A
pod's volumes are below its own directory, except for hostPath volumes. The agent never follows
symlinks in anything that a pod can write to.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import stat
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects import application_helpers
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.objects.node_files import wanted_in
from holdfast.api.objects.pods.volume_options import VolumeOptions
from holdfast.api.objects.storage import claims, directories, inline_volumes, tokens
from holdfast.api.values import quantity
from holdfast.node.csi import layout
from holdfast.node.csi.publisher import CsiPublisher
from holdfast.node.object_cache import UNREACHABLE_REASONS, NodeObjectCache
from holdfast.node.specs import logpaths, mounts, options
from holdfast.node.specs.environment import ContainerConfigError
from holdfast.node.volumemanager import deletion_records, pvc
from holdfast.node.volumes import (
    atomic_writer,
    files,
    hugepages,
    local_devices,
    mountpoints,
    nfs,
    node_files,
    ownership,
    roots,
    service_accounts,
)
from holdfast.node.volumes.files import VolumeError, VolumeFile

_SECRET_BYTES_MAX = 64 << 20
"""Room for two versions of a Secret at once, with each key in its own pages."""
_FILES_TMPFS = VolumeOptions(mode=0o755)

_HOST_PATH_CHECKS: dict[str, tuple[Callable[[int], bool], str]] = {
    "Directory": (stat.S_ISDIR, "a directory"),
    "File": (stat.S_ISREG, "a file"),
    "Socket": (stat.S_ISSOCK, "a socket"),
    "CharDevice": (stat.S_ISCHR, "a character device"),
    "BlockDevice": (stat.S_ISBLK, "a block device"),
}


def paths(pod: core.Pod, directory: Path) -> dict[str, Path]:
    """Return the host path of each volume by name. `directory` is the pod's directory."""
    by_name = {}
    for volume in pod.spec.volumes:
        source = volume.volumeSource
        if source.HasField("hostPath"):
            data_dir, path = directory.parents[1], source.hostPath.path
            by_name[volume.name] = logpaths.on_host(path, data_dir) or layout.host_path(
                path, data_dir
            )
        elif _is_service_account_volume(pod, volume):
            by_name[volume.name] = service_accounts.directory(directory)
        elif claims.is_claim(volume) or inline_volumes.is_inline(volume):
            by_name[volume.name] = pvc.target(_link(directory, volume.name))
        else:
            kind = next((field.name for field, _ in source.ListFields()), "emptyDir")
            by_name[volume.name] = directory / "volumes" / kind / volume.name
    return by_name


def _is_service_account_volume(pod: core.Pod, volume: core.Volume) -> bool:
    """Return whether the volume is the standard projected volume of service account files."""
    return tokens.is_standard(volume) and mounts.has_account_files(pod)


class VolumeSources(NamedTuple):
    """The sources from which volumes are filled."""

    objects: NodeObjectCache
    allocatable: Mapping[str, str]
    """The node's allocatable resources as quantity strings."""
    drivers: CsiPublisher | None = None
    """Mounts CSI volumes."""
    image: Callable[[core.Pod, core.Volume, Path], Awaitable[None]] | None = None
    """Mounts an image volume. It raises VolumeError or OSError."""


async def mount(pod: core.Pod, directory: Path, volume_sources: VolumeSources) -> None:
    """Set up all of a pod's volumes. Raises VolumeError that names the volume."""
    volume_paths = paths(pod, directory)
    await asyncio.to_thread(directory.mkdir, mode=0o700, parents=True, exist_ok=True)
    for volume in pod.spec.volumes:
        try:
            if claims.is_claim(volume):
                await _mount_claim(pod, volume, directory, volume_sources)
            elif inline_volumes.is_inline(volume):
                await _mount_inline(pod, volume, directory, volume_sources)
            elif not _is_service_account_volume(pod, volume):
                await _mount_one(pod, volume, volume_paths[volume.name], volume_sources)
        except (VolumeError, ContainerConfigError, OSError, ApiError) as error:
            raise _failure(volume, error) from None
    try:
        await _mount_account(pod, directory, volume_sources)
    except (VolumeError, OSError, ApiError) as error:
        message = f"MountVolume.SetUp failed for the service account's token : {error}"
        raise VolumeError(message) from None


async def remount_missing(pod: core.Pod, directory: Path, volume_sources: VolumeSources) -> None:
    """Remount the claims whose data has disappeared since `mount`.

    Call this before a container starts, because the runtime creates an empty directory for a
    missing path. Raises VolumeError that names the volume.
    """
    for volume in filter(claims.is_claim, pod.spec.volumes):
        link = _link(directory, volume.name)
        try:
            if not await asyncio.to_thread(pvc.is_present, link, directory.parents[1]):
                await _mount_claim(pod, volume, directory, volume_sources)
        except (VolumeError, OSError, ApiError) as error:
            raise _failure(volume, error) from None


def renew_tmpfs(pod: core.Pod, container: core.Container, directory: Path) -> None:
    """Give a Compose service that restarts empty tmpfs mounts, as Docker does. Raises OSError.

    Their files count against its memory limit, so it might otherwise never start again. A volume
    that another container mounts stays as it is, unless that is a hook. This blocks.
    """
    if COMPOSE_PROJECT not in pod.metadata.labels:
        return
    own = {mount.name for mount in container.volumeMounts}
    for other in (*pod.spec.initContainers, *pod.spec.containers):
        if other.name != container.name and not application_helpers.is_hook(other.name):
            own -= {mount.name for mount in other.volumeMounts}
    for volume in pod.spec.volumes:
        if volume.name in own and volume.volumeSource.emptyDir.medium == "Memory":
            path = paths(pod, directory)[volume.name]
            mountpoints.unmount_and_remove(path)
            _empty_dir(path, volume, pod)


def _failure(volume: core.Volume, error: Exception) -> VolumeError:
    reason = error.strerror if isinstance(error, OSError) else str(error)
    return VolumeError(f'MountVolume.SetUp failed for volume "{volume.name}" : {reason or error}')


async def _mount_account(pod: core.Pod, directory: Path, volume_sources: VolumeSources) -> None:
    """Write the service account files, unless the pod opts out.

    While the control plane is unreachable, the existing files are used even if the token has
    expired; `refresh` replaces it later. Raises VolumeError, ApiError or OSError.
    """
    if not mounts.has_account_files(pod):
        return
    path = service_accounts.directory(directory)
    try:
        wanted = await service_accounts.standard_files(pod, path, volume_sources.objects)
    except ApiError as error:
        existing_token = await asyncio.to_thread(atomic_writer.read, path, service_accounts.TOKEN)
        if existing_token and error.reason in UNREACHABLE_REASONS:
            return
        raise
    await asyncio.to_thread(_tmpfs, path, _SECRET_BYTES_MAX)
    await asyncio.to_thread(_project, path, wanted, ownership.fs_group(pod))


async def refresh(pod: core.Pod, directory: Path, volume_sources: VolumeSources) -> list[str]:
    """Update volumes whose source objects changed or whose tokens are due, and return their names.

    A volume that cannot be updated stays as it is. The first VolumeError, ApiError or OSError is
    raised after all volumes have been tried.
    """
    changed = []
    failures: list[VolumeError | ApiError | OSError] = []
    volume_paths = paths(pod, directory)
    for volume in pod.spec.volumes:
        if _is_service_account_volume(pod, volume):
            continue
        path = volume_paths[volume.name]
        try:
            wanted = await _projected_files(pod, volume, path, volume_sources)
            if wanted is None:
                continue
            if await asyncio.to_thread(_project, path, wanted, ownership.fs_group(pod)):
                changed.append(volume.name)
        except (VolumeError, ApiError, OSError) as error:
            failures.append(error)
    account_dir = service_accounts.directory(directory)
    try:
        if await asyncio.to_thread(account_dir.exists):
            wanted = await service_accounts.standard_files(pod, account_dir, volume_sources.objects)
            await asyncio.to_thread(_project, account_dir, wanted, ownership.fs_group(pod))
    except (VolumeError, ApiError, OSError) as error:
        failures.append(error)
    if failures:
        raise failures[0]
    return changed


async def _mount_one(
    pod: core.Pod, volume: core.Volume, path: Path, volume_sources: VolumeSources
) -> None:
    source = volume.volumeSource
    if source.HasField("hostPath"):
        await asyncio.to_thread(_check_host_path, path, source.hostPath.type)
        # For /var/log, create pods/ and containers/ on the host. This node's log directories are
        # mounted over them, and the runtime cannot create mount points inside a read-only mount.
        if path == logpaths.VAR_LOG:
            for name in logpaths.DIRECTORIES:
                await asyncio.to_thread(_make_host_directory, path / name)
        return
    if source.HasField("emptyDir"):
        if copied := wanted_in(pod, volume):
            await asyncio.to_thread(node_files.fill, path, copied)
        await asyncio.to_thread(_empty_dir, path, volume, pod)
        return
    if source.HasField("nfs"):
        await nfs.mount(source.nfs, path)
        return
    if source.HasField("image") and volume_sources.image is not None:
        await volume_sources.image(pod, volume, path)
        return
    wanted = await _projected_files(pod, volume, path, volume_sources)
    if wanted is None:
        raise VolumeError("this type of volume is not supported")
    if source.HasField("secret") or source.HasField("projected"):
        await asyncio.to_thread(_tmpfs, path, _SECRET_BYTES_MAX)
    await asyncio.to_thread(_project, path, wanted, ownership.fs_group(pod))


async def _mount_claim(
    pod: core.Pod, volume: core.Volume, directory: Path, volume_sources: VolumeSources
) -> None:
    pv = await pvc.find_bound_volume(pod, volume, volume_sources.objects)
    pvc.check_use(pod, volume.name, pv)
    source = pv.spec.persistentVolumeSource
    if source.HasField("hostPath"):
        path = Path(source.hostPath.path)
        await asyncio.to_thread(_check_host_path, path, source.hostPath.type)
    data_dir = directory.parents[1]  # The agent's directory, two levels above the pod's.
    link = _link(directory, volume.name)
    readonly = volume.volumeSource.persistentVolumeClaim.readOnly
    if source.HasField("csi"):
        if not readonly:  # The move itself reads the volume through a pod.
            await asyncio.to_thread(pvc.check_not_held, pv, link)
        await _publish(pod, pv, link, volume_sources, readonly=readonly)
        return
    if source.HasField("nfs"):
        await nfs.mount(source.nfs, link, pv.spec.mountOptions)
        return
    # A restarted agent sets up the volumes of running pods again. fsGroup applies only once.
    is_in_use = directories.has_started(pod) and await asyncio.to_thread(
        pvc.is_present, link, data_dir
    )
    if claims.is_builtin(pv):
        await asyncio.to_thread(pvc.check_not_held, pv, link)
        await asyncio.to_thread(deletion_records.take_back, data_dir, source.local.path)
        await pvc.ensure_directory(pod, pv, volume_sources.objects, data_dir)
        with contextlib.suppress(OSError):  # `VolumeSizeReporter` retries it, and logs the error.
            await asyncio.to_thread(pvc.limit_size, pv, data_dir)
    if await asyncio.to_thread(pvc.needs_device_mount, pv, link):
        device, fs_type = Path(source.local.path), source.local.fsType
        await local_devices.mount(device, fs_type, link, readonly=readonly)
    else:
        await asyncio.to_thread(pvc.link_volume, pv, link, data_dir)
    if source.HasField("local") and not (readonly or is_in_use or pvc.is_device(pv)):
        await asyncio.to_thread(
            ownership.apply_fs_group, pvc.target(link), pod.spec.securityContext
        )


async def _mount_inline(
    pod: core.Pod, volume: core.Volume, directory: Path, volume_sources: VolumeSources
) -> None:
    """Mount a volume of a CSI driver that is declared inline in the pod."""
    link, pv = _link(directory, volume.name), inline_volumes.as_persistent_volume(pod, volume)
    readonly = mounts.is_readonly(volume.volumeSource)
    is_ephemeral = volume.volumeSource.HasField("csi")
    await _publish(pod, pv, link, volume_sources, readonly=readonly, ephemeral=is_ephemeral)


async def _publish(
    pod: core.Pod,
    volume: core.PersistentVolume,
    link: Path,
    volume_sources: VolumeSources,
    *,
    readonly: bool,
    ephemeral: bool = False,
) -> None:
    """Have the CSI driver publish a volume for the pod, and point the symlink `link` at it."""
    assert volume_sources.drivers is not None
    path = await volume_sources.drivers.publish(pod, volume, readonly=readonly, ephemeral=ephemeral)
    await asyncio.to_thread(pvc.link_to, link, path)


def _link(directory: Path, name: str) -> Path:
    """Return the path of the symlink in a pod's directory that points to a claim's data."""
    return directory / "volumes" / pvc.LINKS / name


async def _projected_files(
    pod: core.Pod, volume: core.Volume, path: Path, volume_sources: VolumeSources
) -> dict[str, VolumeFile] | None:
    """Return the files of a ConfigMap, Secret, downward API or projected volume at `path`.

    Return None for any other type of volume.
    """
    source = volume.volumeSource
    if source.HasField("projected"):
        mode, contents = _mode(source.projected), {}
        for projected in source.projected.sources:
            if projected.HasField("serviceAccountToken"):
                projection = projected.serviceAccountToken
                token_key = (path, projection.path)
                text = await service_accounts.get_token(
                    pod,
                    projection.audience,
                    projection.expirationSeconds,
                    token_key,
                    volume_sources.objects,
                )
                contents[projection.path] = ownership.token_file(pod, text, mode)
            else:
                contents.update(await _source_files(pod, projected, mode, volume_sources))
        return contents
    for kind in ("configMap", "secret", "downwardAPI"):
        if source.HasField(kind):
            found = await _source_files(pod, source, _mode(getattr(source, kind)), volume_sources)
            return ownership.with_owner(found, options.of_volume(pod, volume))
    return None


def _mode(source: Any) -> int:
    return source.defaultMode if source.HasField("defaultMode") else files.DEFAULT_MODE


async def _source_files(
    pod: core.Pod,
    source: core.VolumeSource | core.VolumeProjection,
    mode: int,
    volume_sources: VolumeSources,
) -> dict[str, VolumeFile]:
    """Return the files of one source, which is a whole volume or part of a projected one."""
    namespace = pod.metadata.namespace
    if source.HasField("configMap"):
        name = source.configMap.localObjectReference.name
        config_maps_by_name = await volume_sources.objects.config_maps(namespace, [name])
        return files.config_map_files(source.configMap, config_maps_by_name[name], mode)
    if source.HasField("secret"):
        secret = source.secret
        if isinstance(secret, core.SecretVolumeSource):
            name = secret.secretName
        else:
            name = secret.localObjectReference.name
        secrets = await volume_sources.objects.secrets(namespace, [name])
        return files.secret_files(name, secret, secrets[name], mode)
    return files.downward_api_files(source.downwardAPI.items, pod, volume_sources.allocatable, mode)


def _project(path: Path, desired_files: Mapping[str, VolumeFile], group: int) -> bool:
    """Write a volume's files atomically, owned by `group`, and return whether they changed."""
    files = ownership.with_fs_group_access(desired_files, group)
    return atomic_writer.write(path, files, os.urandom(6).hex(), group)


def _empty_dir(path: Path, volume: core.Volume, pod: core.Pod) -> None:
    """Create an emptyDir. One that exists, as after a restart of the agent, stays as it is."""
    source = volume.volumeSource.emptyDir
    roots.create(path, ownership.fs_group(pod))
    if not source.medium or path.is_mount():
        return
    limit = quantity.to_int(source.sizeLimit.string) if source.HasField("sizeLimit") else 0
    if source.medium == "Memory":
        wanted = options.of_volume(pod, volume)
        if wanted.mode is None:  # The kubelet keeps the sticky bit of a new tmpfs.
            wanted = wanted._replace(mode=stat.S_ISVTX | roots.INITIAL_MODE)
        _tmpfs(path, limit, wanted)
    else:
        size = f",size={limit}" if limit else ""
        page = hugepages.page_bytes(pod, source.medium)
        mountpoints.huge_pages(path, f"pagesize={page}{size},mode={roots.INITIAL_MODE:04o}")
    ownership.grant_group_access(path, ownership.fs_group(pod))


def _tmpfs(path: Path, size_bytes: int, wanted: VolumeOptions = _FILES_TMPFS) -> None:
    path.mkdir(parents=True, exist_ok=True)
    if not path.is_mount():
        size = f"size={size_bytes}" if size_bytes else "size=50%"
        mountpoints.mount_tmpfs(path, f"{size},{wanted._replace(flags=frozenset())}", wanted.flags)


def _make_host_directory(path: Path) -> None:
    """Create what is missing of a path with mode 0755, whatever the agent's umask is."""
    for directory in (*reversed(path.parents), path):
        if not directory.exists():
            directory.mkdir(mode=0o755, exist_ok=True)
            # The set-group-ID bit may be inherited from the parent.
            directory.chmod(stat.S_IMODE(directory.stat().st_mode) | 0o755)


def _check_host_path(path: Path, kind: str) -> None:
    """Check a path against the hostPath type `kind`, creating it first for the OrCreate types."""
    if kind == "DirectoryOrCreate":
        _make_host_directory(path)
        kind = "Directory"
    elif kind == "FileOrCreate":
        with contextlib.suppress(FileExistsError):
            descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
            os.fchmod(descriptor, 0o644)
            os.close(descriptor)
        kind = "File"
    if not kind:
        return
    check, description = _HOST_PATH_CHECKS[kind]
    if not path.exists() or not check(path.stat().st_mode):
        raise VolumeError(f"hostPath type check failed: {path} is not {description}")
