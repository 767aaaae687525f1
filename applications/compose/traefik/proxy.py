"""Traefik's labels, and the project's own Traefik service, which the gateway replaces.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from holdfast.applications.compose import mounts
from holdfast.applications.compose.errors import invalid
from holdfast.applications.compose.reading import ProjectReading, Tree
from holdfast.applications.compose.traefik import files
from holdfast.system.network.ip_families import ALL_ADDRESSES

Settings = Mapping[str, str]
"""Traefik's options by their dotted names, in lower case."""

_IMAGE = re.compile(r"(.*/)?traefik([:@][^/]*)?")
_PUBLIC_ENTRY_POINT = re.compile(r"https?|web([-_]?secured?)?")
_OFFICIAL_IMAGE = re.compile(r"(docker\.io/|(.*/)?(library|traefik)/)?traefik([:@][^/]*)?")
# Traefik 1 has authentication in its entry points, and other providers have routers of their own.
_UNTRANSLATED = re.compile(
    r"entrypoints(\.[^.]+\.(auth|whitelist|tls\.clientca).*)?|file(\..*)?|(.*\.)?constraints"
    r"|providers\.(?!docker\b|swarm\b|file\b|providersthrottleduration).*"
)


class TraefikProxy(NamedTuple):
    """What the project says about its Traefik."""

    settings: Settings
    """The static configuration."""
    public_ports: frozenset[int] | None
    """The ports that other machines can reach, or None if that is all of them."""
    dynamic: Settings
    """The routers, middlewares and TLS options in its files."""
    doubt: str = ""
    """Why it is unknown how Traefik protects its routes, or ""."""

    def is_public(self, entry_point: str) -> bool:
        """Return whether an entry point is open to everybody, as the gateway is."""
        address = self.settings.get(f"entrypoints.{entry_point}.address")
        if address is None:
            is_published = self.public_ports is None or self.public_ports & {80, 443}
            return bool(is_published and _PUBLIC_ENTRY_POINT.fullmatch(entry_point))
        match = re.fullmatch(r"(?:0\.0\.0\.0|\[::\])?:([0-9]{1,5})(?:/tcp)?", address)
        if match is None:
            return False
        port = int(match[1])
        is_web = port in (80, 443) or bool(_PUBLIC_ENTRY_POINT.fullmatch(entry_point))
        return is_web and (self.public_ports is None or port in self.public_ports)

    def file_middlewares(self) -> dict[str, dict[str, str]]:
        """Return the middlewares of its files, by the names that labels use for them."""
        found = sections(self.dynamic, "http.middlewares")
        for options in found.values():
            if chained := options.get("chain.middlewares"):
                options["chain.middlewares"] = ",".join(in_file(chained))
        return {f"{name}@file": options for name, options in found.items()}

    def exposes(self, labels: Settings) -> bool:
        """Return whether Traefik would read a service's labels."""
        providers = (f"providers.{name}.exposedbydefault" for name in ("docker", "swarm"))
        keys = (*providers, "docker.exposedbydefault")
        default = all(is_true(self.settings.get(key, "true")) for key in keys)
        return is_true(labels["enable"]) if "enable" in labels else default


def find(reading: ProjectReading) -> TraefikProxy:
    """Return the configuration of the project's Traefik, or an empty one if it has none."""
    project = reading.project
    found = {name: each for name, each in project.services.items() if _is_traefik(each)}
    active = [found[name] for name in project.select(with_dependencies=False) if name in found]
    service, *others = active or [*found.values()] or [{}]
    try:
        if others:
            raise ValueError("the project has several Traefiks, which may protect it differently")
        return _read(reading, service)
    except ValueError as error:
        return TraefikProxy({}, None, {}, str(error))


def _read(reading: ProjectReading, service: Tree) -> TraefikProxy:
    """Raise ValueError if a part of the configuration is unknown, or cannot be translated."""
    flags = _flags(service)
    variables = {
        name.lower().replace("_", "."): value or ""
        for name, value in service.get("environment", {}).items()
    }
    # Traefik uses only the first of these sources that it has.
    settings = (
        files.static_settings(reading, service, flags.get("configfile") or flags.get("c", ""))
        or flags
        or below(variables, "traefik")
    )
    is_official = _OFFICIAL_IMAGE.fullmatch(service.get("image", "traefik"))
    if "build" in service or not (settings or is_official):
        raise ValueError("Traefik has its own image, which may contain its configuration")
    for key in filter(_UNTRANSLATED.fullmatch, settings):
        raise ValueError(f"Traefik's option {key} cannot be translated")
    path = settings.get("providers.file.directory") or settings.get("providers.file.filename")
    dynamic = files.settings_at(reading, service, path) if path else {}
    if below(dynamic, "tls.options.default.clientauth"):
        raise ValueError("Traefik's default TLS options ask for client certificates")
    ports = frozenset(
        port["target"]
        for port in service.get("ports", ())
        if port.get("host_ip", "::") in ("::", ALL_ADDRESSES)
    )
    is_open = service.get("network_mode") == "host" or not (settings or "ports" in service)
    return TraefikProxy(settings, None if is_open else ports, dynamic)


def _flags(service: Tree) -> dict[str, str]:
    words, flags = [*(service.get("entrypoint") or ()), *(service.get("command") or ()), "--"], {}
    for word, following in itertools.pairwise(words):
        if word.startswith("--") or (word == "-c" and following.endswith(".toml")):
            name, equals, value = word.lstrip("-").partition("=")
            implied = "true" if following.startswith("-") else following
            flags[name.lower()] = value if equals else implied
    return flags


def is_replaced(service: Tree) -> bool:
    """Return whether a service is a Traefik that reads its routes from Docker's socket."""
    sources = (mount.get("source", "") for mount in service.get("volumes", ()))
    return _is_traefik(service) and any(map(mounts.is_engine_socket, sources))


def leave_out(reading: ProjectReading, selected: Sequence[str]) -> list[str]:
    """Return the services that the gateway does not replace. Raises ApiError if it replaces all."""
    project = reading.project
    kept = [name for name in selected if not is_replaced(project.services[name])]
    reason = (
        "not started, because Docker's socket cannot be mounted: the gateway serves the routes in"
        " Traefik's labels, but not the routers in its files"
    )
    for name in sorted(set(selected) - set(kept)):
        if not kept:
            raise invalid(f"{project.source}: services.{name}", reason)
        reading.warn(f"services.{name}", reason)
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


def in_file(references: str) -> list[str]:
    """Return the names in a file's list of middlewares, each with its provider."""
    return [name if "@" in name else f"{name}@file" for name in items(references)]


def local_name(reference: str) -> str:
    """Return the name of a service or middleware, without its provider if labels define it."""
    return re.sub(r"@(docker|swarm)$", "", reference.lower())


def is_true(text: str) -> bool:
    """Return whether Traefik reads a value as true."""
    return text.lower() in ("true", "t", "1")


def _is_traefik(service: Tree) -> bool:
    return bool(_IMAGE.fullmatch(service.get("image", "")))
