"""The annotations for the options of Docker that a pod's spec has no fields for.

The API server validates them, Pod Security limits them, and the node applies them. They cannot
change after a pod is created. An agent that lacks `volume_fills.FEATURE` would ignore
`FILL_VOLUMES`, so it gets no pod that has it.

A device is a hostPath volume that an annotation marks. No annotation can therefore give a pod
access to a node that its spec does not show.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects.pods import sysctls, volume_fills, volume_options
from holdfast.api.objects.pods.sysctls import SysctlNamespace
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

ULIMITS = "ulimits.holdfast.dev/"
"""Followed by a container's name. The value is a list such as "nofile=1024:4096,memlock=-1"."""
PIDS_LIMIT = "pids-limit.holdfast.dev/"
"""Followed by a container's name. The value is the most processes and threads that it may have."""
DEVICES = "devices.holdfast.dev/"
"""Followed by a container's name. The value lists hostPath volumes that it mounts: "tty=rw"."""
STRICT_GROUPS = "strict-groups.holdfast.dev/"
"""Followed by a container's name. With "true", its user gets no groups from the image."""
WITHOUT_GROUPS = "without-groups.holdfast.dev/"
"""Followed by a container's name. It lacks these of the pod's `supplementalGroups`: "29,44"."""
FILL_VOLUMES = "fill-volumes.holdfast.dev/"
"""Followed by a container's name. The value lists its `volume_fills`: "/data=image"."""
VOLUME_OPTIONS = "volume-options.holdfast.dev/"
"""Followed by the name of an emptyDir in memory, a Secret or a ConfigMap: "uid=1000,noexec"."""
SYSCTLS = "holdfast.dev/sysctls"
"""The sysctls of the pod's own namespaces that Kubernetes calls unsafe, as "NAME=VALUE,..."."""
HOST_GATEWAY = "holdfast.dev/host-gateway"
"""The names that lead to the pod's node in its /etc/hosts, separated by commas."""
_CONTAINER_PREFIXES = (ULIMITS, PIDS_LIMIT, DEVICES, STRICT_GROUPS, WITHOUT_GROUPS, FILL_VOLUMES)

ULIMIT_NAMES = (
    "cpu",
    "fsize",
    "data",
    "stack",
    "core",
    "rss",
    "nproc",
    "nofile",
    "memlock",
    "as",
    "locks",
    "sigpending",
    "msgqueue",
    "nice",
    "rtprio",
    "rttime",
)
"""The resources of setrlimit(2), in the order of their numbers."""
UNLIMITED = -1
PIDS_MAX = 1 << 22
"""The highest limit that the kernel takes."""
DOMAIN_NAME = "kernel.domainname"
BASELINE_ULIMITS_MAX = {"msgqueue": 819_200, "nice": 20, "rtprio": 0, "sigpending": 65_536}
"""What the Pod Security level baseline allows of the limits that can hurt other pods.

A priority takes the CPU from them. Queues and signals are counted for each user ID, which they
share. The others guard only what the pod's cgroup limits anyway: locked pages and open files count
as its memory, and processes have a limit of their own.
"""
_BASELINE_SYSCTLS = re.compile(
    r"kernel\.domainname|net\.(core\.somaxconn|unix\.max_dgram_qlen"
    r"|ipv4\.(ip_forward|tcp_max_syn_backlog|tcp_tw_reuse|conf\.[^.]+\.src_valid_mark)"
    r"|ipv6\.conf\.[^.]+\.(disable_ipv6|forwarding))"
)
_ULIMIT = re.compile(r"(-1|[0-9]{1,19})(?::(-1|[0-9]{1,19}))?")
_SYSCTL_VALUE = re.compile(r"[\w.:\t -]{1,64}", re.ASCII)


class Ulimit(NamedTuple):
    """A resource limit of a container's processes. Either number may be `UNLIMITED`."""

    name: str
    soft: int
    hard: int

    def __str__(self) -> str:
        return f"{self.name}={self.soft}" + (f":{self.hard}" if self.hard != self.soft else "")


def is_option(key: str) -> bool:
    """Return whether an annotation is one of these."""
    return key.startswith((*_CONTAINER_PREFIXES, VOLUME_OPTIONS)) or key in (SYSCTLS, HOST_GATEWAY)


def are_used(pod: core.Pod | core.PodTemplateSpec) -> bool:
    """Return whether a pod has one of these annotations."""
    return any(map(is_option, pod.metadata.annotations))


def is_fill(key: str) -> bool:
    """Return whether an annotation is `FILL_VOLUMES`."""
    return key.startswith(FILL_VOLUMES)


def fills_volumes(pod: core.Pod | core.PodTemplateSpec) -> bool:
    """Return whether a pod needs a node with `volume_fills.FEATURE`."""
    return any(map(is_fill, pod.metadata.annotations))


def remove_unused(pod: core.Pod | core.PodTemplateSpec) -> None:
    """Remove the annotations of the containers that a copy of a pod has left out."""
    present = {each.name for each in (*pod.spec.containers, *pod.spec.initContainers)}
    for key in _options(pod):
        if key.startswith(_CONTAINER_PREFIXES) and key.partition("/")[2] not in present:
            del pod.metadata.annotations[key]


def ulimit_error(limit: Ulimit) -> str:
    """Return why a limit is invalid, or ""."""
    if limit.name not in ULIMIT_NAMES:
        return f"the name must be one of {', '.join(sorted(ULIMIT_NAMES))}"
    if not all(UNLIMITED <= number < 2**63 for number in (limit.soft, limit.hard)):
        return "a limit must be a number from 0, or -1 for none"
    if _exceeds(limit.soft, limit.hard):
        return "the soft limit must not be above the hard limit"
    return ""


def permissions_error(permissions: str) -> str:
    """Return why the permissions of a device are invalid, or ""."""
    is_valid = permissions and len(permissions) == len(set(permissions) & set("rwm"))
    return "" if is_valid else "the permissions must consist of r, w and m"


def sysctl_error(name: str, value: str) -> str:
    """Return why `SYSCTLS` cannot have a sysctl, or ""."""
    if reason := sysctls.name_error(name):
        return f"the name {reason}"
    if name != DOMAIN_NAME and sysctls.namespace_of(name) is SysctlNamespace.MACHINE:
        return "it would change the whole node, so set it in the node's sysctl.conf"
    if not _SYSCTL_VALUE.fullmatch(value):
        return "the value must have 1 to 64 letters, digits, spaces and ._:-"
    return ""


def is_privileged_ulimit(limit: Ulimit) -> bool:
    """Return whether the Pod Security level baseline forbids a limit."""
    return _exceeds(limit.hard, BASELINE_ULIMITS_MAX.get(limit.name, UNLIMITED))


def is_privileged_sysctl(name: str) -> bool:
    """Return whether the level baseline forbids a sysctl in `SYSCTLS`."""
    name = sysctls.normalize_name(name)
    return name not in sysctls.SAFE and not _BASELINE_SYSCTLS.fullmatch(name)


def format_pairs(pairs: Iterable[tuple[str, str]]) -> str:
    """Return the value of `DEVICES` or `SYSCTLS`."""
    return ",".join(f"{name}={value}" for name, value in pairs)


def parse_ulimits(text: str) -> list[Ulimit]:
    """Parse the value of `ULIMITS`. Raises ValueError."""
    limits = []
    for name, value in _parse_pairs(text).items():
        if not (match := _ULIMIT.fullmatch(value)):
            raise ValueError(f"{name}: must be LIMIT or SOFT:HARD, with -1 for no limit")
        limits.append(Ulimit(name, int(match[1]), int(match[2] or match[1])))
        _check(name, ulimit_error(limits[-1]))
    return limits


def parse_pids_limit(text: str) -> int:
    """Parse the value of `PIDS_LIMIT`, or return 0 for none. Raises ValueError."""
    if text and not (re.fullmatch("[1-9][0-9]{0,6}", text) and int(text) <= PIDS_MAX):
        raise ValueError(f"must be a number from 1 to {PIDS_MAX}")
    return int(text or 0)


def parse_strict_groups(text: str) -> bool:
    """Parse the value of `STRICT_GROUPS`. Raises ValueError."""
    if text not in ("", "true"):
        raise ValueError('must be "true"')
    return bool(text)


def parse_groups(text: str) -> set[int]:
    """Parse the value of `WITHOUT_GROUPS`. Raises ValueError."""
    if not all(re.fullmatch("[0-9]{1,10}", entry) for entry in _split(text)):
        raise ValueError("must be a list of group IDs with commas")
    return set(map(int, _split(text)))


def parse_devices(spec: core.PodSpec, container: core.Container, text: str) -> dict[str, str]:
    """Parse the value of `DEVICES` into the permissions of each volume. Raises ValueError."""
    devices = _parse_pairs(text)
    host_paths = {each.name for each in spec.volumes if each.volumeSource.HasField("hostPath")}
    for volume, permissions in devices.items():
        _check(volume, permissions_error(permissions))
        mounts = [mount for mount in container.volumeMounts if mount.name == volume]
        if volume not in host_paths or not mounts:
            raise ValueError(f"{volume}: must be a hostPath volume that the container mounts")
        if any(mount.subPath or mount.subPathExpr for mount in mounts):
            raise ValueError(f"{volume}: its mount must not have a subPath")
        if "w" in permissions and any(mount.readOnly for mount in mounts):
            raise ValueError(f"{volume}: its mount is read-only, so it must not have w")
    return devices


def parse_volume_options(volume: core.Volume, text: str) -> volume_options.VolumeOptions:
    """Parse the value of `VOLUME_OPTIONS`. Raises ValueError."""
    source = volume.volumeSource
    is_tmpfs = source.emptyDir.medium == "Memory"
    if text and not (is_tmpfs or source.HasField("secret") or source.HasField("configMap")):
        raise ValueError("the volume must be an emptyDir in memory, a Secret or a ConfigMap")
    return volume_options.parse(text, is_tmpfs=is_tmpfs)


def parse_sysctls(spec: core.PodSpec, text: str) -> dict[str, str]:
    """Parse the value of `SYSCTLS`, with dots between the parts of names. Raises ValueError."""
    settings = {sysctls.normalize_name(name): value for name, value in _parse_pairs(text).items()}
    for name, value in settings.items():
        _check(name, sysctl_error(name, value))
        is_ipc = sysctls.namespace_of(name) is SysctlNamespace.IPC
        if spec.hostIPC if is_ipc else spec.hostNetwork:
            raise ValueError(f"{name}: it would change the node, whose namespace the pod shares")
    return settings


def parse_host_names(text: str) -> list[str]:
    """Parse the value of `HOST_GATEWAY`. Raises ValueError."""
    hosts = _split(text)
    for host in hosts:
        _check(host, names.subdomain(host))
    return hosts


def validate(pod: core.Pod | core.PodTemplateSpec, path: str, errors: FieldErrors) -> None:
    """Validate the annotations of a pod or pod template. `path` is that of its metadata."""
    for key, text in sorted(_options(pod).items()):
        try:
            _parser_of(pod.spec, key)(text)
        except ValueError as error:
            errors.invalid(f"{path}.annotations[{key}]", text, str(error))


def validate_update(old: core.Pod, new: core.Pod, errors: FieldErrors) -> None:
    """Reject any change, which would bypass Pod Security and the choice of the node."""
    for key in sorted({key for key, _ in _options(old).items() ^ _options(new).items()}):
        errors.forbidden(f"metadata.annotations[{key}]", "may not be added, removed or updated")


def _options(pod: core.Pod | core.PodTemplateSpec) -> Mapping[str, str]:
    annotations = pod.metadata.annotations
    return {key: annotations.get(key, "") for key in annotations if is_option(key)}


def _parser_of(spec: core.PodSpec, key: str) -> Callable[[str], object]:
    """Raises ValueError if the key names no container or volume."""
    if key == SYSCTLS:
        return partial(parse_sysctls, spec)
    if key == HOST_GATEWAY:
        return parse_host_names
    name = key.partition("/")[2]
    if key.startswith(VOLUME_OPTIONS):
        if (volume := next((each for each in spec.volumes if each.name == name), None)) is None:
            raise ValueError(f'the pod has no volume "{name}"')
        return partial(parse_volume_options, volume)
    container = next((c for c in (*spec.containers, *spec.initContainers) if c.name == name), None)
    if container is None:
        raise ValueError(f'the pod has no container "{name}"')
    if key.startswith(DEVICES):
        return partial(parse_devices, spec, container)
    if is_fill(key):
        return partial(volume_fills.parse, spec, container)
    if key.startswith(STRICT_GROUPS):
        return parse_strict_groups
    if key.startswith(WITHOUT_GROUPS):
        return parse_groups
    return parse_ulimits if key.startswith(ULIMITS) else parse_pids_limit


def _split(text: str) -> list[str]:
    return [entry.strip() for entry in text.split(",")] if text else []


def _parse_pairs(text: str) -> dict[str, str]:
    pairs: dict[str, str] = {}
    for entry in _split(text):
        name, has_value, value = entry.partition("=")
        if not has_value or name in pairs:
            raise ValueError("must be a list of NAME=VALUE with commas, in which no name repeats")
        pairs[name] = value
    return pairs


def _check(subject: str, reason: str) -> None:
    if reason:
        raise ValueError(f"{subject}: {reason}")


def _exceeds(number: int, bound: int) -> bool:
    return bound != UNLIMITED and (number == UNLIMITED or number > bound)
