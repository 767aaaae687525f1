"""Compile the settings that a pod's spec has no fields for into its `runtime_options`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.messages import remove_where
from holdfast.api.objects.pods import runtime_options, sysctls, volume_fills
from holdfast.api.objects.pods.runtime_options import Ulimit
from holdfast.applications.compiler.volumes import options_of
from holdfast.applications.model import names

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ServiceDevice
    from holdfast.applications.compiler.context import PodDraft


def compile_options(pod: PodDraft) -> None:
    """Mount a service's devices, and take the sysctls that Kubernetes rejects out of its spec."""
    for device in pod.service.devices:
        name = _volume_name(device)
        pod.spec.volumes.add(name=name).volumeSource.hostPath.path = device.source
        pod.container.volumeMounts.add(name=name, mountPath=device.target)
    if _unsafe_sysctls(pod):
        remove_where(pod.spec.securityContext.sysctls, lambda each: each.name not in sysctls.SAFE)
    if pod.compilation.facts.is_portable:
        _warn_about_kubernetes(pod)


def annotations_of(members: Sequence[PodDraft]) -> dict[str, str]:
    """Return the annotations of the pod that some services share."""
    annotations, settings = {}, dict[str, str]()
    groups = [{*pod.service.pod.securityContext.supplementalGroups} for pod in members]
    for pod, own in zip(members, groups, strict=True):
        service, name = pod.service, pod.container.name
        others = sorted(set[int]().union(*groups) - own)
        annotations[runtime_options.WITHOUT_GROUPS + name] = ",".join(map(str, others))
        limits = (Ulimit(each.name, each.soft, each.hard) for each in service.ulimits)
        annotations[runtime_options.ULIMITS + name] = ",".join(map(str, limits))
        annotations[runtime_options.PIDS_LIMIT + name] = str(service.pidsLimit or "")
        if service.resolvedImage.onlyGroup:
            annotations[runtime_options.STRICT_GROUPS + name] = "true"
        annotations[runtime_options.DEVICES + name] = runtime_options.format_pairs(
            (_volume_name(device), device.permissions) for device in service.devices
        )
        annotations[runtime_options.FILL_VOLUMES + name] = volume_fills.format_all(pod.fills)
        volumes = {mount.mountPath: mount.name for mount in pod.container.volumeMounts}
        for mount in service.mounts:
            if options := options_of(pod, mount):
                annotations[runtime_options.VOLUME_OPTIONS + volumes[mount.path]] = options
        for key, value in _unsafe_sysctls(pod).items():
            if settings.setdefault(key, value) != value:
                pod.refuse(
                    "sysctls", f"the services share a pod, but need different values of {key}"
                )
    annotations[runtime_options.SYSCTLS] = runtime_options.format_pairs(sorted(settings.items()))
    hosts = {host for pod in members for host in pod.service.pod.nodeAliases}
    annotations[runtime_options.HOST_GATEWAY] = ",".join(sorted(hosts))
    return {key: value for key, value in annotations.items() if value}


def _volume_name(device: ServiceDevice) -> str:
    return f"device-{names.digest(f'{device.source}:{device.target}')}"


def _unsafe_sysctls(pod: PodDraft) -> dict[str, str]:
    settings = pod.service.pod.securityContext.sysctls
    return {each.name: each.value for each in settings if each.name not in sysctls.SAFE}


def _warn_about_kubernetes(pod: PodDraft) -> None:
    service = pod.service
    for key, is_used in (("ulimits", service.ulimits), ("pids_limit", service.pidsLimit)):
        if is_used:
            pod.warn(key, "only Holdfast applies this; on Kubernetes, the node's limits hold")
    for mount in (each for each in service.mounts if "=" in each.options):
        pod.warn("volumes", f"only Holdfast gives {mount.path} the owner or mode that it names")
    if service.devices:
        pod.warn("devices", "on Kubernetes, only a privileged container can open them")
    if unsafe := _unsafe_sysctls(pod):
        pod.warn("sysctls", f"only Holdfast sets {', '.join(unsafe)}")
    if hosts := service.pod.nodeAliases:
        pod.warn("extra_hosts", f"only Holdfast leads {', '.join(hosts)} to the node")
