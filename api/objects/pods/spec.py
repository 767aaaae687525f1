"""Validation of a PodSpec, in a pod or in a template.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` and `errors.name` report that result as a field error; `errors.name` also requires the
value to be set.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects.pods import (
    containers,
    ephemeral,
    placement,
    probes,
    resize,
    resources,
    security,
    volumes,
)
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

RESTART_POLICIES = ("Always", "OnFailure", "Never")
DNS_POLICIES = ("ClusterFirstWithHostNet", "ClusterFirst", "Default", "None")
SYSTEMS = ("linux", "windows")
"""The values of `spec.os.name`."""
HOSTNAME_BYTES_MAX = 64
DEADLINE_MAX_S = 2**31 - 1
NAMESERVERS_MAX = 3
SEARCHES_MAX = 32
SEARCHES_BYTES_MAX = 2048


def validate(spec: core.PodSpec, path: str, errors: FieldErrors) -> None:
    """Validate a defaulted pod spec."""
    mountable = volumes.validate(spec.volumes, f"{path}.volumes", errors)
    if not spec.containers:
        errors.required(f"{path}.containers")
    _containers(spec, path, mountable, errors)
    if spec.ephemeralContainers:
        ephemeral.validate(spec, path, mountable, errors)
    errors.one_of(f"{path}.restartPolicy", spec.restartPolicy, RESTART_POLICIES)
    deadline_s = spec.activeDeadlineSeconds
    if spec.HasField("activeDeadlineSeconds") and not 1 <= deadline_s <= DEADLINE_MAX_S:
        detail = f"must be between 1 and {DEADLINE_MAX_S}, inclusive"
        errors.invalid(f"{path}.activeDeadlineSeconds", deadline_s, detail)
    placement.validate(spec, path, errors)
    _names(spec, path, errors)
    errors.one_of(f"{path}.dnsPolicy", spec.dnsPolicy, DNS_POLICIES)
    _dns(spec, path, errors)
    security.validate_pod(spec, path, errors)
    if spec.overhead:
        resources.validate_overhead(spec.overhead, f"{path}.overhead", errors)
    if spec.HasField("resources"):
        resources.validate_pod_level(spec, f"{path}.resources", errors)
    for index, gate in enumerate(spec.readinessGates):
        gate_path = f"{path}.readinessGates[{index}].conditionType"
        errors.name(gate_path, gate.conditionType, names.qualified(gate.conditionType))
    if spec.HasField("os"):
        _validate_os(spec, path, errors)


def _containers(
    spec: core.PodSpec, path: str, mountable: Mapping[str, bool], errors: FieldErrors
) -> None:
    """Validate all containers and init containers.

    Names must be unique across both lists. Host ports must be unique among the regular containers.
    `mountable` maps the name of each valid volume to whether a claim backs it.
    """
    seen: set[str] = set()
    used_ports: set[tuple[int, str, str]] = set()
    host_users = spec.hostUsers or not spec.HasField("hostUsers")
    for field, init in (("containers", False), ("initContainers", True)):
        for index, container in enumerate(getattr(spec, field)):
            item_path = f"{path}.{field}[{index}]"
            containers.validate_container(container, item_path, mountable, errors)
            probes.validate_probes(
                container, item_path, spec.terminationGracePeriodSeconds, errors, init=init
            )
            if container.resizePolicy:
                resize.validate_policies(
                    container, item_path, spec.restartPolicy, errors, init=init
                )
            if container.lifecycle.HasField("stopSignal"):
                probes.stop_signal(container, item_path, spec.os.name, errors)
            if container.HasField("securityContext"):
                context = container.securityContext
                security.validate_container(
                    context, host_users, f"{item_path}.securityContext", errors
                )
            if container.name in seen:
                errors.duplicate(f"{item_path}.name", container.name)
            seen.add(container.name)
            for number, port in enumerate(container.ports):
                if port.hostPort and not init:
                    _host_port(spec, port, f"{item_path}.ports[{number}]", used_ports, errors)


def _validate_os(spec: core.PodSpec, path: str, errors: FieldErrors) -> None:
    """Validate `spec.os`. A Linux pod may not have Windows options."""
    if not spec.os.name:
        errors.required(f"{path}.os.name")
    elif spec.os.name not in SYSTEMS:
        errors.unsupported(f"{path}.os", spec.os.name, SYSTEMS)
    if spec.os.name != "linux":
        return
    contexts = {path: spec.securityContext}
    for field in ("initContainers", "containers"):
        for index, container in enumerate(getattr(spec, field)):
            contexts[f"{path}.{field}[{index}]"] = container.securityContext
    for context_path, context in contexts.items():
        if context.HasField("windowsOptions"):
            detail = "windows options cannot be set for a linux pod"
            errors.forbidden(f"{context_path}.securityContext.windowsOptions", detail)


def _host_port(
    spec: core.PodSpec,
    port: core.ContainerPort,
    path: str,
    used_ports: set[tuple[int, str, str]],
    errors: FieldErrors,
) -> None:
    if spec.hostNetwork and port.hostPort != port.containerPort:
        detail = "must match `containerPort` when `hostNetwork` is true"
        errors.invalid(f"{path}.hostPort", port.hostPort, detail)
    port_key = (port.hostPort, port.protocol, port.hostIP)
    if port_key in used_ports:
        errors.duplicate(f"{path}.hostPort", port.hostPort)
    used_ports.add(port_key)


def _names(spec: core.PodSpec, path: str, errors: FieldErrors) -> None:
    """Validate the pod's host names and aliases, and the names of objects that it refers to."""
    if spec.hostname:
        errors.rule(f"{path}.hostname", spec.hostname, names.label(spec.hostname))
    if spec.subdomain:
        errors.rule(f"{path}.subdomain", spec.subdomain, names.label(spec.subdomain))
    if spec.nodeName:
        errors.rule(f"{path}.nodeName", spec.nodeName, names.subdomain(spec.nodeName))
    for field in ("priorityClassName", "runtimeClassName"):
        if spec.HasField(field):
            errors.rule(
                f"{path}.{field}", getattr(spec, field), names.subdomain(getattr(spec, field))
            )
    if spec.HasField("hostnameOverride"):
        _hostname_override(spec, f"{path}.hostnameOverride", errors)
    for index, alias in enumerate(spec.hostAliases):
        alias_path = f"{path}.hostAliases[{index}]"
        errors.rule(f"{alias_path}.ip", alias.ip, names.ip(alias.ip))
        for number, name in enumerate(alias.hostnames):
            errors.rule(f"{alias_path}.hostnames[{number}]", name, names.subdomain(name))
    account = spec.serviceAccountName
    if account:
        errors.rule(f"{path}.serviceAccountName", account, names.subdomain(account))


def _hostname_override(spec: core.PodSpec, path: str, errors: FieldErrors) -> None:
    for field in ("setHostnameAsFQDN", "hostNetwork"):
        if getattr(spec, field):
            errors.forbidden(path, f"may not be specified when {field} is true")
    if len(spec.hostnameOverride) > HOSTNAME_BYTES_MAX:
        errors.too_long(path, HOSTNAME_BYTES_MAX)
    errors.rule(path, spec.hostnameOverride, names.subdomain(spec.hostnameOverride))


def _dns(spec: core.PodSpec, path: str, errors: FieldErrors) -> None:
    config, config_path = spec.dnsConfig, f"{path}.dnsConfig"
    if not spec.HasField("dnsConfig"):
        if spec.dnsPolicy == "None":
            errors.required(config_path, "must provide `dnsConfig` when `dnsPolicy` is None")
        return
    if spec.dnsPolicy == "None" and not config.nameservers:
        detail = "must provide at least one DNS nameserver when `dnsPolicy` is None"
        errors.required(f"{config_path}.nameservers", detail)
        return
    if len(config.nameservers) > NAMESERVERS_MAX:
        detail = f"must not have more than {NAMESERVERS_MAX} nameservers"
        errors.invalid(f"{config_path}.nameservers", len(config.nameservers), detail)
    for index, address in enumerate(config.nameservers):
        errors.rule(f"{config_path}.nameservers[{index}]", address, names.ip(address))
    if len(config.searches) > SEARCHES_MAX:
        detail = f"must not have more than {SEARCHES_MAX} search paths"
        errors.invalid(f"{config_path}.searches", len(config.searches), detail)
    if len(" ".join(config.searches)) > SEARCHES_BYTES_MAX:
        detail = f"must not have more than {SEARCHES_BYTES_MAX} characters in all"
        errors.invalid(f"{config_path}.searches", len(config.searches), detail)
    for index, domain in enumerate(config.searches):
        broken = names.search_domain(domain.removesuffix(".")) if domain != "." else ""
        errors.rule(f"{config_path}.searches[{index}]", domain, broken)
    for index, option in enumerate(config.options):
        if not option.name:
            errors.required(f"{config_path}.options[{index}]", "must not be empty")
