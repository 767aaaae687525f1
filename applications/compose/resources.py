"""Describe what a service gets from its node's kernel: limits, sysctls, devices and GPUs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath

from holdfast.api.objects.pods import runtime_options, sysctls
from holdfast.api.objects.pods.runtime_options import Ulimit
from holdfast.api.objects.pods.sysctls import SysctlNamespace
from holdfast.api.values import names
from holdfast.applications.compose.reading import ServiceReading, Tree
from holdfast.applications.model import descriptions

_GPU_RESOURCES = {"": "nvidia.com/gpu", "nvidia": "nvidia.com/gpu", "amd": "amd.com/gpu"}
"""The resource that a device plugin offers, by Docker's driver."""
_GPUS_MAX = 1024
_BY_COUNT = "a device plugin chooses the GPUs, so give only their number, such as count: 1"


def describe(service: ServiceReading) -> None:
    """Fill in the keys of this module."""
    model, spec = service.model, service.spec
    declared = model.get("deploy", {}).get("resources", {})
    _describe_ulimits(service)
    _describe_sysctls(service)
    _describe_devices(service)
    pids_limit = max(0, declared.get("limits", {}).get("pids", 0)) or model.get("pids_limit", 0)
    if pids_limit > 0:
        spec.pidsLimit = min(pids_limit, runtime_options.PIDS_MAX)
    for request in model.get("gpus", ()):
        _describe_gpus(service, "gpus", request)
    key = "deploy.resources.reservations.devices"
    for request in declared.get("reservations", {}).get("devices", ()):
        if "gpu" in request.get("capabilities", ()):
            _describe_gpus(service, key, request)
        else:
            service.refuse(key, "only the capability gpu can be reserved; list others in devices")


def _describe_ulimits(service: ServiceReading) -> None:
    for name, given in sorted(service.model.get("ulimits", {}).items()):
        both = given if isinstance(given, dict) else {"soft": given, "hard": given}
        limit = Ulimit(name, both.get("soft", 0), both.get("hard", 0))
        if reason := runtime_options.ulimit_error(limit):
            service.refuse(f"ulimits.{name}", reason)
        else:
            service.spec.ulimits.add(name=name, soft=limit.soft, hard=limit.hard)


def _describe_sysctls(service: ServiceReading) -> None:
    model = service.model
    settings: dict[str, str] = dict(model.get("sysctls", {}))
    domain = model.get("domainname", "")
    if domain and model.get("network_mode") == "host":
        service.warn("domainname", "ignored, because the service uses the host's network")
    elif reason := domain and names.subdomain(domain.lower()):
        service.refuse("domainname", reason)
    elif domain:
        settings[runtime_options.DOMAIN_NAME] = domain
    for name, value in sorted(settings.items()):
        shared = "ipc" if sysctls.namespace_of(name) is SysctlNamespace.IPC else "network_mode"
        reason = "" if name in sysctls.SAFE else runtime_options.sysctl_error(name, value)
        if not reason and model.get(shared) == "host":
            reason = f"it would change the node, because {shared} is host; set it there instead"
        if reason:
            service.refuse(f"sysctls.{name}", reason)
        else:
            service.spec.pod.securityContext.sysctls.add(name=name, value=value)


def _describe_devices(service: ServiceReading) -> None:
    devices = {
        each.get("target") or each["source"]: each for each in service.model.get("devices", ())
    }
    for target, device in devices.items():
        source, permissions = device["source"], device.get("permissions") or "rwm"
        if not (source.startswith("/") and target.startswith("/")):
            reason = "give absolute paths, or use gpus for a GPU that has a CDI name"
        else:
            reason = runtime_options.permissions_error(permissions)
        if reason:
            service.refuse("devices", f"{source}: {reason}")
            continue
        source, target = posixpath.normpath(source), posixpath.normpath(target)
        service.spec.devices.add(source=source, target=target, permissions=permissions)
        _stop_first(service)


def _describe_gpus(service: ServiceReading, key: str, request: Tree) -> None:
    resource, count = _GPU_RESOURCES.get(request.get("driver", "")), request.get("count", 0)
    if resource is None:
        service.refuse(key, "the driver must be nvidia or amd; list other hardware in devices")
    elif request.get("device_ids") or request.get("options") or not 0 < count <= _GPUS_MAX:
        service.refuse(key, _BY_COUNT)
    else:
        limit = service.spec.resources.limits.get_or_create(resource)
        limit.string = str(int(limit.string or 0) + count)
        _stop_first(service)


def _stop_first(service: ServiceReading) -> None:
    """Make a service stop its old pod first.

    A new pod could not get a device that the old one holds. `update_config` overrides this.
    """
    service.spec.update.order = descriptions.STOP_FIRST
