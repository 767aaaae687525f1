"""Build a container's mounts (volumes, subPaths, hosts file, termination log) and block devices.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.storage import tokens
from holdfast.api.values import names
from holdfast.api.values.names import image_on_node
from holdfast.node.specs import logpaths
from holdfast.node.specs.environment import ContainerConfigError, expand
from holdfast.runtime.interface import ContainerDevice, ContainerMount, MountPropagation
from holdfast.runtime.specs import ContainerSpec, ImageVolumeMount

_PROPAGATIONS = {
    "": MountPropagation.PRIVATE,
    "None": MountPropagation.PRIVATE,
    "HostToContainer": MountPropagation.HOST_TO_CONTAINER,
    "Bidirectional": MountPropagation.BIDIRECTIONAL,
}
ACCOUNT_FILES = "service account"
"""The pseudo volume name for the service account files, which are mounted at tokens.PATH unless a
container mounts something else there. It is not a valid name for a user's volume.
"""

_READ_ONLY_TYPES = ("configMap", "secret", "downwardAPI", "projected", "image")
"""The volume types that are always mounted read-only."""


class SubPath(NamedTuple):
    """A subPath that must be bind-mounted before the container is created."""

    mount: str
    """The volume's name."""
    volume: Path
    """The volume's path on the host."""
    path: str
    """The subPath, relative to the volume."""
    target: Path
    """Where to bind it."""


def has_account_files(pod: core.Pod) -> bool:
    """Return whether the pod's containers get the service account files.

    The service account's automount setting was copied into the pod at creation. Static pods get
    none, because they must run without a control plane.
    """
    return tokens.are_wanted(pod.spec) and not mirrors.is_static(pod)


def container_mounts(
    pod: core.Pod,
    container: core.Container,
    volumes: Mapping[str, Path],
    directory: Path,
    *,
    data_dir: Path,
    recursive: bool,
) -> tuple[ContainerMount, ...]:
    """Return the mounts of the container. A subPath is mounted from its bind target.

    `volumes` maps volume names to host paths, `directory` is the pod's directory, and `data_dir` is
    the agent's. `recursive` says whether the runtime supports recursive read-only mounts. Raises
    ContainerConfigError.
    """
    mounts = []
    sources = {volume.name: volume.volumeSource for volume in pod.spec.volumes}
    for index, mount in enumerate(container.volumeMounts):
        path = volumes.get(mount.name)
        if path is None:
            raise ContainerConfigError(
                f'volume "{mount.name}" of volumeMounts does not exist in the pod'
            )
        source = sources.get(mount.name)
        relabel = source is None or _is_agent_owned(source, path, data_dir)
        if mount.subPath or mount.subPathExpr:
            path = _target(directory, container, index)
        mounts.append(
            ContainerMount(
                # A relative path begins at the container's root.
                str(PurePosixPath("/", mount.mountPath)),
                str(path),
                readonly=mount.readOnly or is_readonly(source),
                relabel=relabel,
                propagation=_PROPAGATIONS[mount.mountPropagation],
                recursive_readonly=_is_recursive(mount, recursive),
            )
        )
    used_paths = {mount.container_path.rstrip("/") for mount in mounts}
    mounts += [
        log_mount
        for log_mount in logpaths.nested_log_mounts(mounts, data_dir)
        if log_mount.container_path not in used_paths
    ]
    if "/etc/hosts" not in used_paths:
        mounts.append(ContainerMount("/etc/hosts", str(directory / "etc-hosts"), relabel=True))
    account = volumes.get(ACCOUNT_FILES)
    if account is not None and tokens.PATH not in used_paths:
        mounts.append(ContainerMount(tokens.PATH, str(account), readonly=True, relabel=True))
    return tuple(mounts)


def delegate_images(
    pod: core.Pod, spec: ContainerSpec, binds: tuple[SubPath, ...], volumes: Mapping[str, Path]
) -> tuple[ContainerSpec, tuple[SubPath, ...]]:
    """Leave a container's image volumes to the runtime. Return its spec and remaining subPaths."""
    images = {
        volume.name: image_on_node(pod.metadata.namespace, volume.volumeSource.image.reference)
        for volume in pod.spec.volumes
        if volume.volumeSource.HasField("image")
    }
    sources = {str(volumes[name]): (images[name], "") for name in images if name in volumes}
    sources |= {
        str(bind.target): (images[bind.mount], bind.path) for bind in binds if bind.mount in images
    }
    mounts = tuple(
        ImageVolumeMount(mount.container_path, *sources[mount.host_path])
        if isinstance(mount, ContainerMount) and mount.host_path in sources
        else mount
        for mount in spec.mounts
    )
    return spec._replace(mounts=mounts), tuple(bind for bind in binds if bind.mount not in images)


def devices(
    pod: core.Pod, wanted: core.Container, volumes: Mapping[str, Path]
) -> tuple[ContainerDevice, ...]:
    """Return the block devices of the container `wanted`.

    `volumes` maps names to host paths. Raises ContainerConfigError.
    """
    block_devices = []
    sources = {volume.name: volume.volumeSource for volume in pod.spec.volumes}
    for device in wanted.volumeDevices:
        path = volumes.get(device.name)
        if path is None:
            raise ContainerConfigError(
                f'volume "{device.name}" of volumeDevices does not exist in the pod'
            )
        permissions = "r" if is_readonly(sources.get(device.name)) else "mrw"
        block_devices.append(
            ContainerDevice(str(PurePosixPath("/", device.devicePath)), str(path), permissions)
        )
    return tuple(block_devices)


def termination_log(
    wanted: core.Container, directory: Path, attempt: int
) -> tuple[ContainerMount, ...]:
    """Return the mount for the termination message file of one run of the container `wanted`.

    `directory` is the pod's directory.
    """
    if not wanted.terminationMessagePath:
        return ()
    file = termination_file(directory, wanted.name, attempt)
    return (
        ContainerMount(
            str(PurePosixPath("/", wanted.terminationMessagePath)), str(file), relabel=True
        ),
    )


def termination_file(directory: Path, container: str, attempt: int) -> Path:
    """Return the host path of one run's termination message file."""
    return directory / "termination" / container / str(attempt)


def sub_paths(
    container: core.Container,
    variables: Mapping[str, str],
    volumes: Mapping[str, Path],
    directory: Path,
) -> tuple[SubPath, ...]:
    """Return the subPaths of a container's mounts, expanded with its environment `variables`.

    The other arguments are those of `container_mounts`. Raises ContainerConfigError.
    """
    return tuple(
        SubPath(mount.name, volumes[mount.name], path, _target(directory, container, index))
        for index, mount in enumerate(container.volumeMounts)
        if (path := mount.subPath or _expand_sub_path(mount, variables))
    )


def _target(directory: Path, container: core.Container, index: int) -> Path:
    return directory / "subpaths" / container.name / str(index)


def _expand_sub_path(mount: core.VolumeMount, variables: Mapping[str, str]) -> str:
    missing = []

    def look_up(name: str) -> str:
        value = variables.get(name, "")
        if not value:
            missing.append(name)
        return value

    path = expand(mount.subPathExpr, look_up)
    failure = f"missing value for {', '.join(missing)}" if missing else names.relative_path(path)
    if failure:
        raise ContainerConfigError(
            f'subPathExpr "{mount.subPathExpr}" of volumeMount "{mount.name}": {failure}'
        )
    return path


def is_readonly(source: core.VolumeSource | None) -> bool:
    """Return whether a volume is always read-only.

    It is if its files come from API objects (configMap, secret, downwardAPI, projected) or from an
    image, or if its source sets readOnly.
    """
    return source is not None and any(
        field.name in _READ_ONLY_TYPES or getattr(value, "readOnly", False)
        for field, value in source.ListFields()
    )


def _is_agent_owned(source: core.VolumeSource, path: Path, data_dir: Path) -> bool:
    """Return whether the agent created the volume and may therefore relabel it for SELinux."""
    if source.HasField("persistentVolumeClaim"):
        return path.is_relative_to(data_dir)
    return not (source.HasField("hostPath") or source.HasField("nfs") or source.HasField("image"))


def _is_recursive(mount: core.VolumeMount, possible: bool) -> bool:
    """Return whether to mount recursively read-only. `possible` means the runtime supports it."""
    if mount.recursiveReadOnly == "Enabled" and not possible:
        raise ContainerConfigError(
            f'volumeMount "{mount.name}": recursiveReadOnly is not supported by the runtime of '
            "this node"
        )
    return possible and mount.recursiveReadOnly in ("Enabled", "IfPossible")
