"""Apply a pod's `runtime_options` to the specs of its sandbox, containers and volumes.

Each function raises ContainerConfigError for an invalid annotation, which an API server of an
earlier release may have accepted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from pathlib import PurePosixPath
from typing import TypeVar

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.pods import runtime_options, volume_fills
from holdfast.api.objects.pods.volume_options import VolumeOptions
from holdfast.node.specs.environment import ContainerConfigError
from holdfast.runtime.specs import ContainerDevice, ContainerMount, ContainerSpec

_Value = TypeVar("_Value")


def sysctls(pod: core.Pod) -> dict[str, str]:
    """Return the sysctls that the pod has besides those of its security context."""
    return _read(pod, runtime_options.SYSCTLS, partial(runtime_options.parse_sysctls, pod.spec))


def node_names(pod: core.Pod) -> list[str]:
    """Return the host names that lead to the pod's node."""
    return _read(pod, runtime_options.HOST_GATEWAY, runtime_options.parse_host_names)


def of_volume(pod: core.Pod, volume: core.Volume) -> VolumeOptions:
    """Return the owner, mode and flags that a volume is to have."""
    parse = partial(runtime_options.parse_volume_options, volume)
    return _read(pod, runtime_options.VOLUME_OPTIONS + volume.name, parse)


def fills(pod: core.Pod, container: core.Container) -> list[volume_fills.VolumeFill]:
    """Return what a container's new volumes are to be filled with."""
    parse = partial(volume_fills.parse, pod.spec, container)
    return _read(pod, runtime_options.FILL_VOLUMES + container.name, parse)


def own_groups(pod: core.Pod, container: core.Container, shared: Iterable[int]) -> tuple[int, ...]:
    """Return those of the pod's supplementary groups that a container has."""
    key = runtime_options.WITHOUT_GROUPS + container.name
    others = _read(pod, key, runtime_options.parse_groups)
    return tuple(group for group in shared if group not in others)


def apply(pod: core.Pod, wanted: core.Container, spec: ContainerSpec) -> ContainerSpec:
    """Return a container's spec with its limits, and with its devices in place of their mounts."""
    name, parse_devices = wanted.name, partial(runtime_options.parse_devices, pod.spec, wanted)
    by_volume = _read(pod, runtime_options.DEVICES + name, parse_devices)
    by_path = {
        str(PurePosixPath("/", mount.mountPath)): by_volume[mount.name]
        for mount in wanted.volumeMounts
        if mount.name in by_volume
    }
    devices = (
        ContainerDevice(mount.container_path, mount.host_path, by_path[mount.container_path])
        for mount in spec.mounts
        if isinstance(mount, ContainerMount) and mount.container_path in by_path
    )
    if _read(pod, runtime_options.STRICT_GROUPS + name, runtime_options.parse_strict_groups):
        spec = spec._replace(security=spec.security._replace(strict_groups=True))
    groups = own_groups(pod, wanted, spec.security.supplemental_groups)
    return spec._replace(
        security=spec.security._replace(supplemental_groups=groups),
        mounts=tuple(mount for mount in spec.mounts if mount.container_path not in by_path),
        devices=(*spec.devices, *devices),
        ulimits=tuple(_read(pod, runtime_options.ULIMITS + name, runtime_options.parse_ulimits)),
        pids_limit=_read(pod, runtime_options.PIDS_LIMIT + name, runtime_options.parse_pids_limit),
    )


def _read(pod: core.Pod, key: str, parse: Callable[[str], _Value]) -> _Value:
    try:
        return parse(pod.metadata.annotations.get(key, ""))
    except ValueError as error:
        raise ContainerConfigError(f"the annotation {key} is invalid: {error}") from None
