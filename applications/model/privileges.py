"""Say which keys of a description need more than its namespace allows, and what to do about each.

Pod Security admission decides. It names the fields of one pod, so this module translates its
rejections into the words of a Compose file, for the leader and for a client that asks beforehand.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import node_files, port_grants
from holdfast.api.objects.pods import runtime_options
from holdfast.api.podsecurity import baseline
from holdfast.api.podsecurity.levels import BASELINE
from holdfast.applications.model import descriptions, layouts, published_ports
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationService,
        ApplicationSpec,
        ServicePort,
    )
    from holdfast.api.podsecurity.namespace_policy import NamespacePolicy

POD_SECURITY = "violates PodSecurity"
"""The words with which admission begins its reasons."""
_NAMED_MAX = 10
_ELSE = "or have an administrator deploy the project in a namespace without restrictions"
_REMOVE = f"Remove it if the program works without, {_ELSE}"
_RESTRICTED_KEYS = {
    "capabilities.drop": "cap_drop",
    "allowPrivilegeEscalation": "security_opt",
    "seccompProfile": "security_opt",
    "runAsNonRoot": "user",
    "runAsUser": "user",
    "volume fills": "volumes",
}
"""The key of a Compose service, by the words with which the level restricted complains about it."""


def explain(
    spec: ApplicationSpec, namespace: str, policy: NamespacePolicy, rejections: Mapping[str, str]
) -> list[str]:
    """Return one sentence for each key that must change.

    `rejections` has the message of admission for each service whose pod violates Pod Security.
    """
    has_file = layouts.of(spec).has_file
    services = [s for s in spec.services if has_file and descriptions.pod_of(s) in rejections]
    found = _problems(spec, services, namespace, policy)
    explained = {descriptions.pod_of(each) for each in services if found[each.name]}
    lines = [line for each in services for line in found[each.name]]
    for name, message in sorted(rejections.items()):
        if name in explained and policy.level.name == BASELINE:
            continue
        line = f"{name}: it {message[message.index(POD_SECURITY) :]}"
        keys = dict.fromkeys(key for words, key in _RESTRICTED_KEYS.items() if words in message)
        concern = f". This concerns its {', '.join(keys)}." if keys else ""
        lines.append(f"services.{line}{concern}" if has_file else line)
    return lines


def foreseen(
    spec: ApplicationSpec, namespace: str, policy: NamespacePolicy, *, has_hosts: bool
) -> list[str]:
    """Return what `explain` would say, for a description that is refused before it has pods.

    `has_hosts` says that the user has given hosts, which the spec may lack.
    """
    services = spec.services if policy.is_confined else ()
    found = _problems(spec, services, namespace, policy, has_hosts=has_hosts)
    return [line for lines in found.values() for line in lines]


def _problems(
    spec: ApplicationSpec,
    services: Sequence[ApplicationService],
    namespace: str,
    policy: NamespacePolicy,
    *,
    has_hosts: bool = False,
) -> dict[str, list[str]]:
    wanted = {published_ports.key_of(port) for s in services for port in _ungranted(s, policy)}
    grantable = [port for port in wanted if not port_grants.reserved_for(port)]
    command = port_grants.grant_command(grantable, namespace)
    any_port = port_grants.grant_command((), namespace)
    has_hosts |= any(each.HasField("http") or each.routes for each in spec.services)
    return {
        service.name: [
            f"services.{service.name}.{line}"
            for line in (
                *_ports(_ungranted(service, policy), command, any_port, has_hosts=has_hosts),
                *_paths(spec, service),
                *_settings(service),
                *_kernel_options(service),
            )
        ]
        for service in services
    }


def _ungranted(service: ApplicationService, policy: NamespacePolicy) -> list[ServicePort]:
    return [port for port in service.ports if published_ports.lacks_grant(port, policy)]


def _ports(
    ports: Iterable[ServicePort], command: str, any_port: str, *, has_hosts: bool
) -> Iterator[str]:
    by_user: dict[str, list[ServicePort]] = {}
    for port in ports:
        by_user.setdefault(port_grants.reserved_for(published_ports.key_of(port)), []).append(port)
    serve = "`holdfast deploy --host NAME`, or x-holdfast.hosts"
    for user, group in sorted(by_user.items()):
        listed = phrases.join_first([*map(published_ports.text_of, group)], _NAMED_MAX)
        if user == port_grants.GATEWAY:
            advice = f"To have it serve this service, use {serve}. Otherwise remove that from ports"
            yield f"ports: {listed} would take a port of {user}. {advice}"
        elif user:
            udp = ", and PORT/udp for UDP" if any(each.protocol == "UDP" for each in group) else ""
            advice = f"Publish it under another number with a grant (`{any_port}`{udp}), {_ELSE}"
            yield f"ports: {listed} would take a port of {user}. {advice}"
        else:
            ways = [f"An administrator can grant that: `{command}`"]
            if tcp := next((port for port in group if port.protocol == "TCP"), None):
                if not has_hosts:
                    ways.append(f"A web port needs only {serve}")
                local = f"127.0.0.1:{tcp.hostPort}:{tcp.port}"
                ways.append(f"If only you need a port, write it like {local}, and forward it")
            yield f"ports: {listed} would be open on the node. {'. '.join(ways)}"


def _paths(spec: ApplicationSpec, service: ApplicationService) -> Iterator[str]:
    volumes = {volume.name: volume for volume in spec.volumes}
    for mount in service.mounts:
        path = (volumes[mount.volume] if mount.volume else mount.source).hostPath.path
        if not path or (mount.volume and node_files.is_public(path)):
            continue
        advice = "Write a folder of the project, such as ./data, or a named volume in its place"
        if path.startswith(("/dev/", "/proc", "/run/", "/sys", "/var/run/", "/lib/modules")):
            advice = "Remove it if the program works without"
        yield f"volumes: {path}:{mount.path} is a path of the node. {advice}, {_ELSE}"


def _settings(service: ApplicationService) -> Iterator[str]:
    context, pod = service.securityContext, service.pod
    if service.networkMode == "host":
        advice = f"Replace it with the ports that the program needs, {_ELSE}"
        yield f"network_mode: host shares the node's network. {advice}"
    if context.privileged:
        yield f"privileged: true makes the program root on the node. {_REMOVE}"
    if pod.hostPID:
        yield f"pid: host shows the node's processes. {_REMOVE}"
    if pod.hostIPC:
        yield f"ipc: host shares the node's memory segments. {_REMOVE}"
    if added := sorted({*context.capabilities.add} - baseline.ALLOWED_CAPABILITIES):
        yield f"cap_add: {', '.join(added)} would add to a container's usual rights. {_REMOVE}"
    for name, profile in (
        ("seccomp", context.seccompProfile),
        ("apparmor", context.appArmorProfile),
    ):
        if profile.type == "Unconfined":
            yield f"security_opt: {name}:unconfined removes a protection of the node. {_REMOVE}"


def _kernel_options(service: ApplicationService) -> Iterator[str]:
    for device in service.devices:
        yield f"devices: {device.source} is a device of the node. {_REMOVE}"
    for each in service.ulimits:
        limit = runtime_options.Ulimit(each.name, each.soft, each.hard)
        if runtime_options.is_privileged_ulimit(limit):
            advice = f"Lower it to {runtime_options.BASELINE_ULIMITS_MAX[limit.name]}, {_ELSE}"
            yield f"ulimits: {limit} could starve the node's other pods. {advice}"
    for sysctl in service.pod.securityContext.sysctls:
        if runtime_options.is_privileged_sysctl(sysctl.name):
            yield f"sysctls: {sysctl.name} can affect the node's other pods. {_REMOVE}"
