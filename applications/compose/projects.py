"""A Compose project: its defaults, its consistency rules, and the selection of its services.

The model is a tree in the form that `docker compose config --format json` prints.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
import graphlib
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from holdfast.applications.compose.errors import invalid
from holdfast.applications.compose.remarks import LoadRemarks
from holdfast.applications.compose.sections import DEFAULT_CONTEXT, RESOURCE_SECTIONS

OWNER = "owning service"
"""The key under which an inherited mount names the service that declares it."""

_TEXT_MAPS = {
    "additional_contexts",
    "annotations",
    "args",
    "driver_opts",
    "environment",
    "labels",
    "options",
    "storage_opt",
    "sysctls",
}
_KEPT_IF_ZERO = {
    "attach",
    "command",
    "create_host_path",
    "enable_ipv4",
    "enable_ipv6",
    "entrypoint",
    "init",
    "max_attempts",
    "parallelism",
    "replicas",
    "required",
    "retries",
    "scale",
    "use_service_name_alias",
}
_NAMED = ("depends_on", "networks", "ulimits")
_RESTART = re.compile(r"no|always|unless-stopped|on-failure(:[0-9]{1,9})?")


@dataclass(frozen=True)
class ComposeProject:
    """A project as it was read. Its model never changes, so what follows from it is cached."""

    name: str
    directory: str
    source: str
    """The Compose files, for error messages."""
    model: dict[str, Any]
    """All services and resources, including those of inactive profiles."""
    environment: Mapping[str, str]
    """The variables of the shell and of `.env`."""
    profiles: frozenset[str]
    """The active profiles."""
    remarks: LoadRemarks = field(default_factory=LoadRemarks)

    @property
    def services(self) -> dict[str, Any]:
        """Return all services by name."""
        services: dict[str, Any] = self.model["services"]
        return services

    def replicas(self, name: str) -> int:
        """Return the number of containers of a service."""
        service = self.services[name]
        return int(service.get("scale", service.get("deploy", {}).get("replicas", 1)))

    def is_set(self, variable: str) -> bool:
        """Return whether a variable such as COMPOSE_REMOVE_ORPHANS says yes."""
        return self.environment.get(variable, "").strip().lower() in ("1", "t", "true", "y")

    def scaled(self, counts: Mapping[str, int]) -> ComposeProject:
        """Return the project with other numbers of containers. Raises ApiError."""
        self.select([*counts], with_dependencies=False)
        changed = {name: self.services[name] | {"scale": count} for name, count in counts.items()}
        return replace(self, model=self.model | {"services": self.services | changed})

    def check_container_names(self, selected: Sequence[str]) -> None:
        """Raise ApiError if two containers of some services would have the same name."""
        owners: dict[str, str] = {}
        for name in selected:
            if not (given := self.services[name].get("container_name")):
                continue
            if (other := owners.setdefault(given, name)) != name:
                reason = f'container name "{given}" is already in use by the service {other}'
                raise invalid(f"{self.source}: services.{name}", reason)

    def pod_of(self, name: str) -> str:
        """Return the service whose pod runs this one: itself, unless it uses another's network."""
        mode: str = self.services[name].get("network_mode", "")
        return mode.removeprefix("service:") if mode.startswith("service:") else name

    @cached_property
    def guests(self) -> Mapping[str, Sequence[str]]:
        """The services that run in the pod of another, by that one's name."""
        found: dict[str, list[str]] = {}
        for name in self.services:
            if (owner := self.pod_of(name)) != name:
                found.setdefault(owner, []).append(name)
        return found

    @cached_property
    def awaited_to_complete(self) -> frozenset[str]:
        """The services whose successful end another one waits for."""
        return frozenset(
            name
            for service in self.services.values()
            for name, dependency in service.get("depends_on", {}).items()
            if dependency.get("condition") == "service_completed_successfully"
        )

    @cached_property
    def link_aliases(self) -> Mapping[str, Sequence[str]]:
        """The names that `links` give to each service. A link without one gives ""."""
        found: dict[str, list[str]] = {}
        for service in self.services.values():
            for name, _, alias in (link.partition(":") for link in service.get("links", ())):
                found.setdefault(name, []).append(alias)
        return found

    def mounts_of(self, name: str) -> list[dict[str, Any]]:
        """Return a service's `volumes`, after those that `volumes_from` adds at other targets.

        Each of those has the service that declares it under the key `OWNER`.
        """
        return self._mounts_of(name, {})

    def _mounts_of(self, name: str, known: dict[str, list[dict[str, Any]]]) -> list[dict[str, Any]]:
        if name not in known:
            own, inherited = self.services[name].get("volumes", []), {}
            for source, is_read_only in self.volume_sources(name):
                for mount in (m for m in self._mounts_of(source, known) if m["type"] != "tmpfs"):
                    mode = {"read_only": True} if is_read_only else {}
                    inherited[mount["target"]] = {OWNER: source} | mount | mode
            for mount in own:
                inherited.pop(mount["target"], None)
            known[name] = [*inherited.values(), *own]
        return known[name]

    def volume_sources(self, name: str) -> list[tuple[str, bool]]:
        """Return the services in a service's `volumes_from`, and whether each has `ro`."""
        entries = (each.partition(":") for each in self.services[name].get("volumes_from", ()))
        return [(other, mode == "ro") for other, _, mode in entries if other in self.services]

    def select(self, names: Sequence[str] = (), *, with_dependencies: bool = True) -> list[str]:
        """Return the named services and their dependencies, or all those of the active profiles.

        Raises ApiError for an unknown name, or for a required dependency that is inactive.
        """
        profiles = set(self.profiles)
        for name in names:
            if name not in self.services:
                known = ", ".join(sorted(self.services))
                raise invalid(self.source, f"no such service: {name}; there are {known}")
            profiles.update(self.services[name].get("profiles", ()))
        active = {
            name
            for name, service in self.services.items()
            if "*" in profiles
            or profiles & set(service.get("profiles", ()))
            or "profiles" not in service
        }
        selected, pending = set(), list(names or active)
        while pending:
            name = pending.pop()
            if name in selected:
                continue
            selected.add(name)
            dependencies = self.services[name].get("depends_on", {}) if with_dependencies else {}
            for other, dependency in dependencies.items():
                if other in active:
                    pending.append(other)
                elif dependency["required"]:
                    key = f"{self.source}: services.{name}.depends_on"
                    raise invalid(key, f'no profile of "{other}" is active; add --profile')
        return sorted(selected)

    def subset(self, names: Sequence[str]) -> dict[str, Any]:
        """Return the model with only these services, and only the resources that they use."""
        model = {key: value for key, value in self.model.items() if key not in RESOURCE_SECTIONS}
        model["services"] = {name: self.services[name] for name in names}
        for service in model["services"].values():
            for section, name in _references(service):
                model.setdefault(section, {})[name] = self.model[section][name]
        return model


def program_of(container: Mapping[str, Any]) -> tuple[list[str], list[str]]:
    """Return what replaces the image's entry point and command. An empty entry point has none."""
    entrypoint, command = container.get("entrypoint"), container.get("command") or []
    return (command, []) if entrypoint in ([], [""]) else (entrypoint or [], command)


def escape_dollars(value: Any) -> Any:
    """Return a tree with each "$" doubled, so that reading it again gives the same values."""
    if isinstance(value, dict):
        return {key: escape_dollars(value[key]) for key in sorted(value)}
    if isinstance(value, list):
        return [escape_dollars(item) for item in value]
    return value.replace("$", "$$") if isinstance(value, str) else value


def normalize(merged: dict[str, Any], name: str) -> dict[str, Any]:
    """Return a merged model with defaults and without empty values. Raises ApiError."""
    model: dict[str, Any] = copy.deepcopy(merged) | {"name": name}
    model.pop("version", None)
    # Services that extend the same one share values with it, so each is copied on its own.
    services = {key: copy.deepcopy(service) for key, service in model["services"].items()}
    for key, service in services.items():
        _default_service(service)
        _default_deploy(service)
        _default_dependencies(service)
        services[key] = {"command": None, "entrypoint": None} | _without_zeros(service)
        if "default" in service.get("networks", ()):
            model.setdefault("networks", {}).setdefault("default", {})
    model["services"] = services
    for section in RESOURCE_SECTIONS:
        for key, resource in model.get(section, {}).items():
            default = key if resource.get("external") else f"{name}_{key}"
            resource["name"] = resource.get("name") or default
            if section == "networks":
                resource.setdefault("ipam", {})
            is_sourced = resource.keys() & {"file", "environment", "content", "external", "driver"}
            if section in ("secrets", "configs") and not is_sourced:
                raise invalid(f"{section}.{key}", "needs file, environment or external")
            model[section][key] = _without_zeros(resource)
    for key, service in services.items():
        _check_service(f"services.{key}", service, model)
    try:
        graph = {key: service.get("depends_on", ()) for key, service in services.items()}
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        cycle = error.args[1][::-1]
        reason = f"the services depend on each other: {' -> '.join(cycle)}"
        raise invalid(f"services.{cycle[0]}.depends_on", reason) from None
    return model


def _default_service(service: dict[str, Any]) -> None:
    if not service.get("networks") and not service.keys() & {"network_mode", "provider"}:
        service["networks"] = {"default": None}
    if service.get("pull_policy") == "if_not_present":
        service["pull_policy"] = "missing"
    if build := service.get("build"):
        build.setdefault("context", build.pop(DEFAULT_CONTEXT))
        if "dockerfile_inline" not in build:
            build.setdefault("dockerfile", "Dockerfile")
    if "extra_hosts" in service:
        service["extra_hosts"].sort()
    for secret in service.get("secrets", ()):
        secret.setdefault("target", f"/run/secrets/{secret['source']}")
    for mount in service.get("volumes", ()):
        if mount.get("bind", {}).get("create_host_path"):
            del mount["bind"]["create_host_path"]


def _default_deploy(service: dict[str, Any]) -> None:
    if "deploy" in service:
        deploy = service["deploy"] = {"resources": {}, "placement": {}} | service["deploy"]
        if "scale" in service:
            deploy.setdefault("replicas", service["scale"])
        for request in deploy["resources"].get("reservations", {}).get("devices", ()):
            if "device_ids" not in request:
                request.setdefault("count", -1)


def _default_dependencies(service: dict[str, Any]) -> None:
    dependencies = service.setdefault("depends_on", {})
    shared = [service.get(key, "") for key in ("network_mode", "ipc", "pid", "uts", "cgroup")]
    restarting = [link.partition(":")[0] for link in service.get("links", ())]
    restarting += [mode.removeprefix("service:") for mode in shared if mode.startswith("service:")]
    for name in restarting:
        dependencies.setdefault(name, {"condition": "service_started", "restart": True})
    for source in service.get("volumes_from", ()):
        if not source.startswith("container:"):
            dependencies.setdefault(source.partition(":")[0], {"condition": "service_started"})
    for dependency in dependencies.values():
        dependency.setdefault("required", True)


def _without_zeros(value: Any) -> Any:
    """Return a tree without the values that Go's `omitempty` leaves out."""
    if isinstance(value, list):
        return [_without_zeros(item) for item in value]
    if not isinstance(value, dict):
        return value
    kept = {}
    for key, item in value.items():
        if key in _TEXT_MAPS or (key in _NAMED and isinstance(item, dict)):
            if item and key in _NAMED:
                kept[key] = {name: _without_zeros(entry) for name, entry in item.items()}
            elif item:
                kept[key] = item
        elif item or isinstance(item, dict) or key in _KEPT_IF_ZERO:
            kept[key] = _without_zeros(item)
    return kept


def _references(service: dict[str, Any]) -> list[tuple[str, str]]:
    """Return the section and name of each top-level resource that a service uses."""
    secrets = (*service.get("secrets", ()), *service.get("build", {}).get("secrets", ()))
    volumes = [mount for mount in service.get("volumes", ()) if mount["type"] == "volume"]
    return [
        *(("networks", name) for name in service.get("networks", ())),
        *(("volumes", mount["source"]) for mount in volumes if "source" in mount),
        *(("secrets", mount["source"]) for mount in secrets),
        *(("configs", mount["source"]) for mount in service.get("configs", ())),
    ]


def _check_service(key: str, service: dict[str, Any], model: dict[str, Any]) -> None:
    if not service.keys() & {"image", "build", "provider"}:
        raise invalid(key, "needs an image or a build")
    if {"network_mode", "networks"} <= service.keys():
        raise invalid(key, "cannot have both network_mode and networks")
    if {"dockerfile", "dockerfile_inline"} <= service.get("build", {}).keys():
        raise invalid(f"{key}.build", "cannot have both dockerfile and dockerfile_inline")
    if not _RESTART.fullmatch(service.get("restart", "no").replace("false", "no")):
        raise invalid(f"{key}.restart", "must be no, always, unless-stopped or on-failure[:COUNT]")
    replicas = service.get("deploy", {}).get("replicas")
    if replicas is not None and service.get("scale", replicas) != replicas:
        raise invalid(key, "scale and deploy.replicas differ")
    for section, name in _references(service):
        if name not in model.get(section, {}):
            raise invalid(
                f"{key}.{section}", f'"{name}" is not defined under the top-level {section}'
            )
    for name, dependency in service.get("depends_on", {}).items():
        if name not in model["services"] and dependency["required"]:
            raise invalid(f"{key}.depends_on", f'there is no service "{name}"')
    for mount in service.get("volumes", ()):
        if mount["type"] in ("bind", "image") and "source" not in mount:
            raise invalid(f"{key}.volumes", f"the mount at {mount['target']} needs a source")
