"""The defaults and the validation of Application and ApplicationRelease.

A valid spec never makes the compiler raise. What depends on values or on the cluster, and clashes
between the names of derived objects, are among the errors that the compiler returns.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import graphlib
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TypeVar

from holdfast.api.applications.v1 import applications_pb2 as api
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.gateway import exposure, rules
from holdfast.api.messages import set_defaults
from holdfast.api.networking.v1.networking_pb2 import HTTPIngressPath
from holdfast.api.objects.field_errors import IMMUTABLE, FieldErrors
from holdfast.api.objects.pods import defaults, runtime_options, sysctls, volume_options, volumes
from holdfast.api.values import names as name_rules
from holdfast.api.values import quantity
from holdfast.applications.model import (
    descriptions,
    layouts,
    published_ports,
    stack_validation,
    templates,
)
from holdfast.applications.model.descriptions import DependencyCondition, ServiceMode, VolumeOrigin
from holdfast.applications.model.layouts import PROJECT, SITE
from holdfast.applications.model.roles import ServiceRole, VolumeUse
from holdfast.system.structures.sized_caches import sized_cache

SERVICES_MAX = 500
HOSTS_MAX = 100
"""The most hosts, and the most redirects, of a service. It is the limit of one certificate."""
HOOKS_MAX = 32
ITEMS_MAX = 4096
"""The limit on any other list."""
SPEC_BYTES_MAX = 512 << 10
"""A release has its spec twice, and must fit into one object."""
VALUE_SECRETS_MAX = 16
STORED_MAX = 16384
"""The limit on the variables that one deploy stores or removes."""
TEXT_BYTES_MAX = 1024
"""The limit on a release's summary, commit and message."""

_APPLICATION_NAME = re.compile(r"[a-z0-9][a-z0-9._-]{0,252}")
_COMPOSE_NAME = re.compile(r"[a-zA-Z0-9._-]{1,253}")
_DIGEST = re.compile(r"[a-z0-9]+:[0-9a-f]{1,128}")
_USER = re.compile(r"[0-9]{1,10}:[0-9]{1,10}")
_POD_FIELDS = {
    "containers[0].readinessProbe": "healthCheck",
    "containers[0].": "",
    "hostnameOverride": "pod.hostname",
    "shareProcessNamespace": "pod.init",
    "": "pod.",
}
"""What each start of a path in a PodSpec is called in a service."""
_Item = TypeVar("_Item")


def default_application(application: api.Application) -> None:
    """Fill in the omitted fields of an Application."""
    default_spec(application.spec, application.metadata.name)


def default_release(release: api.ApplicationRelease) -> None:
    """Fill in the omitted fields of a release's description."""
    if release.spec.HasField("description"):
        default_spec(release.spec.description, release.spec.application)


def default_spec(spec: api.ApplicationSpec, name: str = "") -> None:
    """Fill in the omitted fields. `replicas` stays unset, which leaves the number to edits."""
    spec.layout = spec.layout or PROJECT
    if name and not spec.name:
        spec.name = name
    for service in spec.services:
        _default_service(spec, service)
    default = descriptions.DEFAULT_NETWORK
    is_joined = any(default in service.networks for service in spec.services)
    if is_joined and all(network.name != default for network in spec.networks):
        spec.networks.add(name=default)
    for network in spec.networks:
        if spec.name:
            set_defaults(network, sharedName=f"{spec.name}_{network.name}")
    for volume in spec.volumes:
        set_defaults(volume, origin=VolumeOrigin.NAMED)


def _default_service(spec: api.ApplicationSpec, service: api.ApplicationService) -> None:
    set_defaults(service, imagePullPolicy="IfNotPresent", mode=ServiceMode.SERVER)
    if layouts.of(spec).has_processes:
        is_main = service.name == spec.name
        process = descriptions.WEB if is_main else service.name.removeprefix(f"{spec.name}-")
        set_defaults(service, process=process)
    elif not service.networks and not service.networkMode:
        service.networks.append(descriptions.DEFAULT_NETWORK)
    if service.HasField("http"):
        set_defaults(service.http, issuer=descriptions.ISSUER)
    for dependency in service.dependsOn:
        set_defaults(dependency, condition=DependencyCondition.STARTED)
    for device in service.devices:
        set_defaults(device, permissions="rwm")
    for port in service.ports:
        set_defaults(port, protocol="TCP")
    for route in service.routes:
        set_defaults(route, path="/", pathType="Prefix")


def validate_application(application: api.Application, errors: FieldErrors) -> None:
    """Report the field errors of a defaulted Application."""
    validate_spec(application.spec, "spec", errors)


def revalidate_application(old: api.Application, new: api.Application, errors: FieldErrors) -> None:
    """Validate an update, which costs nothing if it keeps the spec."""
    if old.spec != new.spec:
        validate_application(new, errors)


def validate_application_update(
    old: api.Application, new: api.Application, errors: FieldErrors
) -> None:
    """Report a change of what identifies an application."""
    if new.spec.name != old.spec.name:
        errors.invalid("spec.name", new.spec.name, IMMUTABLE)
    if new.spec.layout != old.spec.layout:
        errors.invalid("spec.layout", new.spec.layout, IMMUTABLE)


def validate_release(release: api.ApplicationRelease, errors: FieldErrors) -> None:
    """Report the field errors of a defaulted ApplicationRelease."""
    spec = release.spec
    errors.name("spec.application", spec.application, name_rules.subdomain(spec.application))
    for field in ("summary", "commit", "message"):
        if len(getattr(spec, field).encode()) > TEXT_BYTES_MAX:
            errors.too_long(f"spec.{field}", TEXT_BYTES_MAX)
    has_overrides = spec.HasField("overrides") and not spec.options.adopts
    if spec.HasField("description") + has_overrides + spec.HasField("undo") != 1:
        errors.invalid_unquoted("spec", "must have exactly one of description, overrides and undo")
    if spec.HasField("description"):
        validate_spec(spec.description, "spec.description", errors)
    _overrides(spec.overrides, "spec.overrides", errors)
    if spec.HasField("undo"):
        errors.between("spec.undo.target", spec.undo.target, 1, 2**31 - 1)
        errors.not_negative("spec.undo.current", spec.undo.current)
        _optional("spec.undo.variables", spec.undo.variables, ("Keep", "Restore"), errors)
    for path, name in _items("spec.storedVariables", spec.storedVariables, errors, STORED_MAX):
        errors.name(path, name, name_rules.config_key(name))
    if spec.storedVariables and not spec.HasField("description"):
        errors.forbidden("spec.storedVariables", "it needs a description")
    for path, name in _items("spec.valueSecrets", spec.valueSecrets, errors, VALUE_SECRETS_MAX):
        errors.name(path, name, name_rules.subdomain(name))
    errors.not_negative("spec.options.startSeconds", spec.options.startSeconds)
    kinds = "inactive", "created", "dormant", "recreated", "scaled"
    for field in ("services", *(f"{kind}Services" for kind in kinds)):
        listed = getattr(spec.options, field)
        for path, name in _items(f"spec.options.{field}", listed, errors, SERVICES_MAX):
            errors.name(path, name, _compose_name(name))


def revalidate_release(
    old: api.ApplicationRelease, new: api.ApplicationRelease, errors: FieldErrors
) -> None:
    """Report any change of a release's request."""
    if old.spec != new.spec:
        errors.forbidden("spec", "a release cannot be changed; create another one")


def validate_spec(spec: api.ApplicationSpec, path: str, errors: FieldErrors) -> None:
    """Report the field errors of a defaulted spec."""
    if spec.ByteSize() > SPEC_BYTES_MAX:
        errors.too_long(path, SPEC_BYTES_MAX)
        return
    errors.one_of(f"{path}.layout", spec.layout, (PROJECT, SITE))
    is_named = _APPLICATION_NAME.fullmatch(spec.name)
    broken = "" if is_named else "must start with a-z or 0-9, and have only those and ._-"
    broken = name_rules.label(spec.name) if spec.layout == SITE else broken
    errors.name(f"{path}.name", spec.name, broken)
    if spec.valuesFrom:
        errors.rule(f"{path}.valuesFrom", spec.valuesFrom, name_rules.subdomain(spec.valuesFrom))
    volume_names: set[str] = set()
    for item_path, volume in _items(f"{path}.volumes", spec.volumes, errors):
        errors.unique(f"{item_path}.name", volume.name, volume_names)
        _volume(volume, item_path, errors)
    network_names: set[str] = set()
    for item_path, network in _items(f"{path}.networks", spec.networks, errors):
        errors.unique(f"{item_path}.name", network.name, network_names)
        errors.name(f"{item_path}.name", network.name, _compose_name(network.name))
    by_name = {service.name: service for service in spec.services}
    containers: set[str] = set()
    hosts: set[str] = set()
    for item_path, service in _items(f"{path}.services", spec.services, errors, SERVICES_MAX):
        name = descriptions.container_name(spec, service.name)
        errors.unique(f"{item_path}.name", name, containers)
        _layout(spec, service, item_path, errors)
        if not _has_valid_settings(service.SerializeToString(deterministic=True)):
            _settings(service, item_path, errors)
        _mounts(service, volume_names, item_path, errors)
        _networks(service, network_names, item_path, errors)
        _guest(service, by_name, item_path, errors)
        _gateway(service, hosts, item_path, errors)
    if spec.layout == SITE and spec.name not in by_name:
        errors.required(f"{path}.services", "a Site needs a service with its own name")
    _cycles(by_name, f"{path}.services", errors)
    stack_validation.validate_sharing(spec, path, errors)


@sized_cache(4 * SERVICES_MAX, 4 * SPEC_BYTES_MAX)
def _has_valid_settings(data: bytes) -> bool:
    """Return whether a serialized service passes `_settings`. Most of a release's are not new."""
    errors = FieldErrors()
    _settings(api.ApplicationService.FromString(data), "", errors)
    return not errors


def _settings(service: api.ApplicationService, path: str, errors: FieldErrors) -> None:
    """Report the errors that depend on nothing but the service itself."""
    _process(service, path, errors)
    _lifetime(service, path, errors)
    _preparation(service, path, errors)
    _pod(service, path, errors)
    _runtime_options(service, path, errors)
    stack_validation.validate_settings(service, path, errors)


def _items(
    path: str, items: Sequence[_Item], errors: FieldErrors, count_max: int = ITEMS_MAX
) -> Iterator[tuple[str, _Item]]:
    """Yield the items of a list with their paths, or report that it has too many."""
    if len(items) > count_max:
        errors.too_many(path, len(items), count_max)
        return
    for index, item in enumerate(items):
        yield f"{path}[{index}]", item


def _optional(path: str, value: str, supported: tuple[str, ...], errors: FieldErrors) -> None:
    if value:
        errors.one_of(path, value, supported)


def _parsed(path: str, value: str, parse: Callable[[str], object], errors: FieldErrors) -> None:
    try:
        parse(value)
    except ValueError as error:
        errors.invalid_unquoted(path, str(error))


def _compose_name(name: str) -> str:
    return "" if _COMPOSE_NAME.fullmatch(name) else "must be at most 253 letters, digits and ._-"


def _host(host: str) -> str:
    return "" if exposure.is_host(host) else "must be a lowercase DNS name"


def _annotations(path: str, annotations: Mapping[str, str], errors: FieldErrors) -> None:
    for key in annotations:
        errors.rule(path, key, name_rules.qualified(key))


def _overrides(overrides: api.ApplicationOverrides, path: str, errors: FieldErrors) -> None:
    for item_path, variable in _items(f"{path}.variables", overrides.variables, errors):
        errors.name(f"{item_path}.name", variable.name, name_rules.config_key(variable.name))
    for item_path, host in _items(f"{path}.hosts", overrides.hosts, errors):
        errors.name(f"{item_path}.host", host.host, _host(host.host))


def _volume(volume: api.ApplicationVolume, path: str, errors: FieldErrors) -> None:
    errors.name(f"{path}.name", volume.name, name_rules.subdomain(volume.name))
    errors.one_of(f"{path}.origin", volume.origin, tuple(VolumeOrigin))
    _optional(f"{path}.use", volume.use, tuple(VolumeUse), errors)
    if volume.external + volume.HasField("hostPath") + volume.HasField("nfs") > 1:
        errors.forbidden(path, "may have only one of external, hostPath and nfs")
    for item_path, name in _items(f"{path}.colocateWith", volume.colocateWith, errors):
        errors.name(item_path, name, name_rules.subdomain(name))
    if volume.HasField("hostPath"):
        volumes.host_path(volume.hostPath, f"{path}.hostPath", errors)
    if volume.HasField("nfs"):
        volumes.validate_nfs(volume.nfs, f"{path}.nfs", errors)
    if volume.size:
        _parsed(f"{path}.size", volume.size, _check_size, errors)
    if (volume.size or volume.shared) and (volume.external or not descriptions.is_claim(volume)):
        errors.forbidden(path, "only a claim of the application can have size or shared")
    if volume.seed and (volume.external or not descriptions.is_claim(volume)):
        errors.forbidden(f"{path}.seed", "only a claim of the application can have one")
    errors.rule(f"{path}.folder", volume.folder, name_rules.relative_path(volume.folder))


def _check_size(text: str) -> None:
    if quantity.to_int(text) <= 0:
        raise ValueError("must be above zero")


def _layout(
    spec: api.ApplicationSpec, service: api.ApplicationService, path: str, errors: FieldErrors
) -> None:
    if spec.layout != SITE:
        errors.name(f"{path}.name", service.name, _compose_name(service.name))
        if service.process:
            errors.forbidden(f"{path}.process", "only a Site has process types")
        return
    errors.name(f"{path}.name", service.name, name_rules.label(service.name))
    for field in (
        "networks",
        "networkMode",
        "aliases",
        "containerName",
        "headless",
        "ports",
        "routes",
        "volumesFrom",
    ):
        if getattr(service, field):
            errors.forbidden(f"{path}.{field}", "only a service of a Project can have this")
    if service.variables and service.name != spec.name:
        errors.forbidden(f"{path}.variables", f"all services of a Site have those of {spec.name}")


def _process(service: api.ApplicationService, path: str, errors: FieldErrors) -> None:
    fields: tuple[str, ...] = ("entrypoint", "command", "healthCheck", "lifecycle", "lifecycle")
    fields += ("preStart", "checkCommand", "releaseCommand")
    for field, words in zip(fields, descriptions.command_templates(service), strict=True):
        for word_path, word in _items(f"{path}.{field}", words, errors):
            _parsed(word_path, word, templates.check, errors)
    seen: set[str] = set()
    for item_path, variable in _items(f"{path}.variables", service.variables, errors):
        errors.name(f"{item_path}.name", variable.name, name_rules.env(variable.name))
        errors.unique(f"{item_path}.name", variable.name, seen)
        _parsed(f"{item_path}.value", variable.value, templates.check, errors)
    resolved = service.resolvedImage
    if resolved.digest and not _DIGEST.fullmatch(resolved.digest):
        errors.invalid(f"{path}.resolvedImage.digest", resolved.digest, "must be sha256:HEX")
    if resolved.user and not _USER.fullmatch(resolved.user):
        errors.invalid(f"{path}.resolvedImage.user", resolved.user, "must be UID:GID")
    errors.between(f"{path}.resolvedImage.httpPort", resolved.httpPort, 0, 65535)
    architecture = service.build.architecture
    errors.rule(f"{path}.build.architecture", architecture, name_rules.label_value(architecture))


def _lifetime(service: api.ApplicationService, path: str, errors: FieldErrors) -> None:
    from holdfast.api.values import cron

    errors.one_of(f"{path}.mode", service.mode, tuple(ServiceMode))
    errors.not_negative(f"{path}.replicas", service.replicas)
    errors.not_negative(f"{path}.retries", service.retries)
    if service.retries and descriptions.is_lasting(service):
        errors.forbidden(f"{path}.retries", "it needs the mode Job, or a schedule")
    errors.not_negative(f"{path}.maxRestarts", service.maxRestarts)
    if service.HasField("maxRestarts") and not descriptions.is_lasting(service):
        errors.forbidden(f"{path}.maxRestarts", "a Job and a scheduled task have retries instead")
    if service.schedule:
        _parsed(f"{path}.schedule", service.schedule, cron.parse, errors)
    if service.timeZone:
        _parsed(f"{path}.timeZone", service.timeZone, cron.zone, errors)
        if not service.schedule:
            errors.forbidden(f"{path}.timeZone", "it needs a schedule")
    if service.backup and not service.releaseCommand:
        errors.forbidden(f"{path}.backup", "it needs a release command")
    if service.mode == ServiceMode.JOB and (service.releaseCommand or service.schedule):
        errors.forbidden(f"{path}.mode", "a Job can have no release command and no schedule")
    if service.checkCommand and not descriptions.is_lasting(service):
        errors.forbidden(f"{path}.checkCommand", "a Job and a scheduled task can have none")
    _optional(f"{path}.role", service.role, tuple(ServiceRole), errors)
    update, orders = service.update, (descriptions.START_FIRST, descriptions.STOP_FIRST)
    _optional(f"{path}.update.order", update.order, orders, errors)
    errors.not_negative(f"{path}.update.monitorSeconds", update.monitorSeconds)
    errors.not_negative(f"{path}.update.startSeconds", update.startSeconds)
    _annotations(f"{path}.annotations", service.annotations, errors)
    seen: set[str] = set()
    for item_path, each in _items(f"{path}.dependsOn", service.dependsOn, errors, SERVICES_MAX):
        errors.name(f"{item_path}.name", each.name, _compose_name(each.name))
        errors.unique(f"{item_path}.name", each.name, seen)
        errors.one_of(f"{item_path}.condition", each.condition, tuple(DependencyCondition))


def _preparation(service: api.ApplicationService, path: str, errors: FieldErrors) -> None:
    """Validate what a service's start involves: its hooks, shared volumes and health check."""
    for item_path, hook in _items(f"{path}.preStart", service.preStart, errors, HOOKS_MAX):
        for name_path, variable in _items(f"{item_path}.variables", hook.variables, errors):
            errors.name(f"{name_path}.name", variable.name, name_rules.env(variable.name))
    awaited = {each.name for each in service.dependsOn}
    for item_path, source in _items(f"{path}.volumesFrom", service.volumesFrom, errors):
        if source.name not in awaited:
            errors.invalid(f"{item_path}.name", source.name, "must also be in dependsOn")
    for prefix, holder in ((path, service), (f"{path}.resolvedImage", service.resolvedImage)):
        for field, value in holder.healthSettings.ListFields():
            errors.not_negative(f"{prefix}.healthSettings.{field.name}", value)


def _pod(service: api.ApplicationService, path: str, errors: FieldErrors) -> None:
    """Validate the fields that go into a pod as they are, by the rules for pods."""
    from holdfast.api.objects.pods import spec as pod_spec

    settings = service.pod
    container = core.Container(
        name="service",
        image=service.image,
        imagePullPolicy=service.imagePullPolicy,
        resources=service.resources,
        readinessProbe=service.healthCheck if service.HasField("healthCheck") else None,
        lifecycle=service.lifecycle,
        securityContext=service.securityContext,
    )
    pod = core.PodSpec(
        containers=[container],
        os=core.PodOS(name="linux"),
        hostAliases=settings.hostAliases,
        dnsConfig=settings.dnsConfig,
        securityContext=settings.securityContext,
        hostNetwork=service.networkMode == "host",
        hostPID=settings.hostPID,
        hostIPC=settings.hostIPC,
        shareProcessNamespace=settings.init,
        nodeSelector=settings.nodeSelector,
    )
    if settings.hostname:
        setattr(pod, descriptions.hostname_field(settings.hostname), settings.hostname)
    if settings.HasField("terminationGracePeriodSeconds"):
        pod.terminationGracePeriodSeconds = grace_s = settings.terminationGracePeriodSeconds
        errors.not_negative(f"{path}.pod.terminationGracePeriodSeconds", grace_s)
    defaults.default_spec(pod)
    found = FieldErrors()
    pod_spec.validate(pod, "", found)
    for cause in found:
        field = cause.field.removeprefix(".")
        start = next(filter(field.startswith, _POD_FIELDS))
        errors.append(replace(cause, field=f"{path}.{_POD_FIELDS[start]}{field[len(start) :]}"))
    _annotations(f"{path}.pod.annotations", settings.annotations, errors)
    for item_path, node in _items(f"{path}.pod.nodes", settings.nodes, errors):
        errors.name(item_path, node, name_rules.subdomain(node))


def _runtime_options(service: api.ApplicationService, path: str, errors: FieldErrors) -> None:
    errors.between(f"{path}.pidsLimit", service.pidsLimit, 0, runtime_options.PIDS_MAX)
    seen: set[str] = set()
    for item_path, each in _items(f"{path}.ulimits", service.ulimits, errors):
        errors.unique(f"{item_path}.name", each.name, seen)
        limit = runtime_options.Ulimit(each.name, each.soft, each.hard)
        errors.rule(item_path, str(limit), runtime_options.ulimit_error(limit))
    seen = {mount.path for mount in service.mounts}
    for item_path, device in _items(f"{path}.devices", service.devices, errors):
        errors.unique(f"{item_path}.target", device.target, seen)
        for field, text in (("source", device.source), ("target", device.target)):
            reason = name_rules.no_upward(text) if text.startswith("/") else "must be absolute"
            errors.name(f"{item_path}.{field}", text, reason)
        reason = runtime_options.permissions_error(device.permissions)
        errors.rule(f"{item_path}.permissions", device.permissions, reason)
    settings = service.pod.securityContext.sysctls
    for item_path, sysctl in _items(f"{path}.pod.securityContext.sysctls", settings, errors):
        if sysctl.name not in sysctls.SAFE:
            reason = runtime_options.sysctl_error(sysctl.name, sysctl.value)
            errors.rule(item_path, sysctl.name, reason)
    for item_path, host in _items(f"{path}.pod.nodeAliases", service.pod.nodeAliases, errors):
        errors.name(item_path, host, name_rules.subdomain(host))


def _mounts(
    service: api.ApplicationService, volume_names: set[str], path: str, errors: FieldErrors
) -> None:
    seen: set[str] = set()
    for item_path, mount in _items(f"{path}.mounts", service.mounts, errors):
        is_absolute = mount.path.startswith("/")
        errors.name(f"{item_path}.path", mount.path, "" if is_absolute else "must be absolute")
        errors.unique(f"{item_path}.path", mount.path, seen)
        sources = mount.volume, mount.files, mount.HasField("scratch"), mount.HasField("source")
        if sum(map(bool, sources)) != 1:
            detail = "must have exactly one of volume, files, scratch and source"
            errors.invalid_unquoted(item_path, detail)
        if mount.volume and mount.volume not in volume_names:
            errors.not_found(f"{item_path}.volume", mount.volume)
        errors.rule(f"{item_path}.subPath", mount.subPath, name_rules.relative_path(mount.subPath))
        propagations = ("HostToContainer", "Bidirectional")
        _optional(f"{item_path}.propagation", mount.propagation, propagations, errors)
        if mount.propagation == "Bidirectional" and not service.securityContext.privileged:
            errors.forbidden(f"{item_path}.propagation", "it needs a privileged container")
        _files(mount, item_path, errors)
        errors.rule(f"{item_path}.options", mount.options, _options_error(mount))
        if mount.HasField("scratch"):
            _source(core.VolumeSource(emptyDir=mount.scratch), f"{item_path}.scratch", errors)
        if mount.HasField("source"):
            _source(mount.source, f"{item_path}.source", errors)
        for field in ("persistentVolumeClaim", "hostPath", "nfs"):
            if mount.source.HasField(field):  # A release must know all writers of lasting data.
                errors.forbidden(f"{item_path}.source.{field}", "declare it under volumes")


def _source(source: core.VolumeSource, path: str, errors: FieldErrors) -> None:
    pod, found = core.PodSpec(volumes=[core.Volume(name="v", volumeSource=source)]), FieldErrors()
    defaults.default_spec(pod)
    volumes.validate(pod.volumes, "", found)
    for cause in found:
        field = cause.field.removeprefix("[0]").removeprefix(".emptyDir")
        errors.append(replace(cause, field=path + field))


def _options_error(mount: api.ServiceMount) -> str:
    source, is_tmpfs = mount.source, mount.scratch.medium == "Memory"
    has_files = mount.files or source.HasField("secret") or source.HasField("configMap")
    if mount.options and not (is_tmpfs or has_files):
        return "only files and scratch storage in memory can have options"
    try:
        volume_options.parse(mount.options, is_tmpfs=is_tmpfs)
    except ValueError as error:
        return str(error)
    return ""


def _files(mount: api.ServiceMount, path: str, errors: FieldErrors) -> None:
    if mount.secretName:
        errors.rule(f"{path}.secretName", mount.secretName, name_rules.subdomain(mount.secretName))
    paths: set[str] = set()
    for item_path, file in _items(f"{path}.files", mount.files, errors):
        key = file.key.rpartition("/")[2]
        errors.name(f"{item_path}.key", key, name_rules.config_key(key))
        errors.unique(f"{item_path}.path", file.path, paths)
        errors.rule(f"{item_path}.path", file.path, name_rules.relative_path(file.path))
        if not file.path and len(mount.files) > 1:
            errors.required(f"{item_path}.path", "the mount has several files")
        errors.between(f"{item_path}.mode", file.mode, 0, 0o777)


def _networks(
    service: api.ApplicationService, network_names: set[str], path: str, errors: FieldErrors
) -> None:
    mode = service.networkMode
    if not mode.startswith(descriptions.GUEST_MODE) and mode not in ("", "host", "none", "bridge"):
        errors.unsupported(f"{path}.networkMode", mode, ("host", "none", "bridge", "service:NAME"))
    if mode and service.networks:
        errors.forbidden(f"{path}.networks", "it cannot be combined with networkMode")
    for item_path, name in _items(f"{path}.networks", service.networks, errors):
        if name not in network_names:
            errors.not_found(item_path, name)
    for item_path, alias in _items(f"{path}.aliases", service.aliases, errors):
        errors.name(item_path, alias, "")
    if given := service.containerName:
        errors.name(f"{path}.containerName", given, _compose_name(given))
    _ports(service, path, errors)


def _ports(service: api.ApplicationService, path: str, errors: FieldErrors) -> None:
    published: set[str] = set()
    for item_path, port in _items(f"{path}.ports", service.ports, errors):
        errors.rule(f"{item_path}.port", port.port, name_rules.port(port.port))
        errors.one_of(f"{item_path}.protocol", port.protocol, ("TCP", "UDP", "SCTP"))
        errors.between(f"{item_path}.hostPort", port.hostPort, 0, 65535)
        if port.hostPort:
            address = f"{port.hostIP}:{port.hostPort}/{port.protocol}"
            errors.unique(f"{item_path}.hostPort", address, published)
        if port.hostIP:
            broken = name_rules.ip(port.hostIP) if port.hostPort else "it needs a hostPort"
            errors.rule(f"{item_path}.hostIP", port.hostIP, broken)
        if port.mode:
            errors.one_of(f"{item_path}.mode", port.mode, tuple(published_ports.PortMode))
            if port.hostIP or not port.hostPort:
                errors.forbidden(f"{item_path}.mode", "it needs a hostPort without a hostIP")
        if port.hostPort and port.nodePort:
            errors.forbidden(item_path, "may have only one of hostPort and nodePort")
        if (port.hostPort or port.nodePort) and service.networkMode not in ("", "bridge", "none"):
            errors.forbidden(item_path, "only a service with its own network can publish ports")


def _guest(
    service: api.ApplicationService,
    by_name: Mapping[str, api.ApplicationService],
    path: str,
    errors: FieldErrors,
) -> None:
    if not service.networkMode.startswith(descriptions.GUEST_MODE):
        return
    path, owner = f"{path}.networkMode", by_name.get(descriptions.pod_of(service))
    if owner is None:
        errors.not_found(path, service.networkMode)
    elif owner.networkMode == "host" or owner.networkMode.startswith(descriptions.GUEST_MODE):
        errors.invalid(path, service.networkMode, "that service has no network of its own")
    elif any(not descriptions.is_lasting(each) or each.releaseCommand for each in (service, owner)):
        errors.forbidden(path, "neither may be a Job, or have a schedule or a release command")
    elif service.checkCommand or owner.checkCommand:
        errors.forbidden(path, "neither may have a check")
    elif descriptions.replicas_of(service) not in (0, descriptions.replicas_of(owner)):
        errors.forbidden(path, "both services must have the same number of replicas")


def _gateway(
    service: api.ApplicationService, hosts: set[str], path: str, errors: FieldErrors
) -> None:
    seen: set[str] = set()
    for item_path, route in _items(f"{path}.routes", service.routes, errors):
        errors.name(f"{item_path}.name", route.name, name_rules.label(route.name))
        errors.unique(f"{item_path}.name", route.name, seen)
        errors.rule(f"{item_path}.host", route.host, route.host and _host(route.host))
        entry = HTTPIngressPath(path=route.path, pathType=route.pathType)
        entry.backend.service.name, entry.backend.service.port.number = "backend", 1
        rules.validate_path(entry, item_path, errors)
        errors.rule(f"{item_path}.port", route.port, name_rules.port(route.port))
        _annotations(f"{item_path}.annotations", route.annotations, errors)
    if not service.HasField("http"):
        return
    http, path = service.http, f"{path}.http"
    is_reachable = service.networkMode != "none" and descriptions.pod_of(service) == service.name
    if not (descriptions.is_lasting(service) and is_reachable):
        errors.forbidden(path, "it needs a service that keeps running, with a network of its own")
    if not http.hosts:
        errors.required(f"{path}.hosts")
    for field in ("hosts", "redirects"):
        for item_path, host in _items(f"{path}.{field}", getattr(http, field), errors, HOSTS_MAX):
            errors.name(item_path, host, _host(host))
            errors.unique(item_path, host, hosts)
    if http.redirects and "*" in "".join(http.hosts[:1]):
        errors.forbidden(f"{path}.redirects", "the first host is a wildcard")
    for field in ("port", "httpsPort", "challengePort"):
        errors.between(f"{path}.{field}", getattr(http, field), 0, 65535)
    errors.name(f"{path}.issuer", http.issuer, "")
    if http.healthPath and not http.healthPath.startswith("/"):
        errors.invalid(f"{path}.healthPath", http.healthPath, 'must start with "/"')
    if http.passthrough and (http.healthPath or not http.port or "*" in "".join(http.hosts)):
        errors.forbidden(f"{path}.passthrough", "it needs a port, exact hosts and no healthPath")


def _cycles(by_name: Mapping[str, api.ApplicationService], path: str, errors: FieldErrors) -> None:
    graph = {name: [each.name for each in by_name[name].dependsOn] for name in by_name}
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        cycle = error.args[1][::-1]
        detail = f"the services depend on each other: {' -> '.join(cycle)}"
        errors.invalid_unquoted(f"{path}[{[*by_name].index(cycle[0])}].dependsOn", detail)
