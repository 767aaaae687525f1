"""Traefik's labels, and the project's own Traefik service, which the gateway replaces.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from holdfast.api.features.compose import short_forms, volumes
from holdfast.api.features.compose.context import ComposeConversion, Tree
from holdfast.api.features.compose.errors import invalid
from holdfast.api.features.compose.projects import ComposeProject

Settings = Mapping[str, str]
"""Traefik's options by their dotted names, in lower case."""

_IMAGE = re.compile(r"(.*/)?traefik([:@][^/]*)?")
_PUBLIC_ENTRY_POINT = re.compile(r"https?|web([-_]?secured?)?")


class TraefikProxy(NamedTuple):
    """What the Compose files say about Traefik. Its configuration files are not read."""

    settings: Settings
    public_ports: frozenset[int] | None
    """The ports that other machines can reach, or None if that is all of them."""

    def is_public(self, entry_point: str) -> bool:
        """Return whether an entry point is open to everybody, as the gateway is."""
        address = self.settings.get(f"entrypoints.{entry_point}.address")
        if address is None:
            return bool(_PUBLIC_ENTRY_POINT.fullmatch(entry_point))
        match = re.fullmatch(r"(?:0\.0\.0\.0|\[::\])?:([0-9]{1,5})(?:/tcp)?", address)
        if match is None:
            return False
        port = int(match[1])
        is_web = port in (80, 443) or bool(_PUBLIC_ENTRY_POINT.fullmatch(entry_point))
        return is_web and (self.public_ports is None or port in self.public_ports)

    def exposes(self, labels: Settings) -> bool:
        """Return whether Traefik would read a service's labels."""
        providers = (f"providers.{name}.exposedbydefault" for name in ("docker", "swarm"))
        keys = (*providers, "docker.exposedbydefault")
        default = all(is_true(self.settings.get(key, "true")) for key in keys)
        return is_true(labels["enable"]) if "enable" in labels else default


def find(project: ComposeProject) -> TraefikProxy:
    """Return the flags, or else the variables, of the project's Traefik, if it has one."""
    service: Tree = next(filter(_is_traefik, project.services.values()), {})
    words, flags = [*(service.get("command") or ()), "--"], {}
    for word, following in itertools.pairwise(words):
        if word.startswith("--"):
            name, equals, value = word[2:].partition("=")
            implied = "true" if following.startswith("-") else following
            flags[name.lower()] = value if equals else implied
    variables = {
        name.lower().replace("_", "."): value or ""
        for name, value in service.get("environment", {}).items()
    }
    ports = frozenset(
        port["target"]
        for port in service.get("ports", ())
        if port.get("host_ip", "::") in ("::", short_forms.ALL_ADDRESSES)
    )
    is_open = service.get("network_mode") == "host"
    return TraefikProxy(flags or below(variables, "traefik"), None if is_open else ports)


def is_replaced(service: Tree) -> bool:
    """Return whether a service is a Traefik that reads its routes from Docker's socket."""
    sources = (mount.get("source", "") for mount in service.get("volumes", ()))
    return _is_traefik(service) and any(map(volumes.is_engine_socket, sources))


def leave_out(conversion: ComposeConversion, selected: Sequence[str]) -> list[str]:
    """Return the services that the gateway does not replace. Raises ApiError if it replaces all."""
    project = conversion.project
    kept = [name for name in selected if not is_replaced(project.services[name])]
    reason = (
        "not started, because Docker's socket cannot be mounted: the gateway serves the routes in"
        " Traefik's labels, but not those in its files"
    )
    for name in sorted(set(selected) - set(kept)):
        if not kept:
            raise invalid(f"{project.source}: services.{name}", reason)
        conversion.warn(f"services.{name}", reason)
    return kept


def labels_of(service: Tree) -> dict[str, str]:
    """Return the labels of a service that are meant for Traefik, without their prefix."""
    labels = service.get("deploy", {}).get("labels", {}) | service.get("labels", {})
    return below({name.lower(): value.strip() for name, value in labels.items()}, "traefik")


def below(settings: Settings, prefix: str) -> dict[str, str]:
    """Return the options below a dotted name, without that prefix."""
    start = f"{prefix}."
    return {key.removeprefix(start): settings[key] for key in settings if key.startswith(start)}


def sections(settings: Settings, prefix: str) -> dict[str, dict[str, str]]:
    """Return the options of each named thing below a prefix, such as "http.routers"."""
    found: dict[str, dict[str, str]] = {}
    for key, value in sorted(below(settings, prefix).items()):
        name, _, option = key.partition(".")
        found.setdefault(name, {})[option] = value
    return found


def items(text: str) -> list[str]:
    """Split a comma-separated value."""
    return [*filter(None, map(str.strip, text.split(",")))]


def local_name(reference: str) -> str:
    """Return the name of a service or middleware, without its provider if labels define it."""
    return re.sub(r"@(docker|swarm)$", "", reference.lower())


def is_true(text: str) -> bool:
    """Return whether Traefik reads a value as true."""
    return text.lower() in ("true", "t", "1")


def _is_traefik(service: Tree) -> bool:
    return bool(_IMAGE.fullmatch(service.get("image", "")))
