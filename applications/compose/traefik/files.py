"""Read Traefik's configuration files, through the mounts of its service.

Every function raises ValueError if a file may exist but cannot be read on this machine. No message
quotes a file, which may contain passwords.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Iterator
from pathlib import PurePosixPath

from holdfast.api.errors import ApiError
from holdfast.applications.compose import documents, mounts
from holdfast.applications.compose.reading import ProjectReading, Tree

_SUFFIXES = (".toml", ".yaml", ".yml")


def static_settings(reading: ProjectReading, service: Tree, named: str) -> dict[str, str]:
    """Return the options in the file `named`, or else in the first one that Traefik finds."""
    if named:
        return settings_at(reading, service, named)
    variables = service.get("environment", {})
    home = posixpath.join(variables.get("HOME") or "/root", ".config")
    for directory in filter(None, ("/etc/traefik", variables.get("XDG_CONFIG_HOME"), home, ".")):
        for suffix in _SUFFIXES:
            if found := _mounted(reading, service, f"{directory}/traefik{suffix}"):
                return _parse(found)
    return {}


def settings_at(reading: ProjectReading, service: Tree, path: str) -> dict[str, str]:
    """Return the options in a file, or in those of a directory, by their names in lower case."""
    if not (found := _mounted(reading, service, path)):
        raise ValueError(f"Traefik's {path} is not mounted from the project")
    return _parse({name: data for name, data in found.items() if name.endswith(_SUFFIXES)})


def _mounted(reading: ProjectReading, service: Tree, path: str) -> dict[str, bytes]:
    """Return the files at or below a path of the container."""
    wanted = PurePosixPath(
        posixpath.normpath(posixpath.join(service.get("working_dir", "/"), path))
    )
    found: dict[str, bytes] = {}
    for mount in sorted(service.get("volumes", ()), key=lambda each: each["target"]):
        target = PurePosixPath(mount["target"])
        if wanted.is_relative_to(target) or target.is_relative_to(wanted):
            found |= _bound(reading, mount, max(wanted, target))
    for section, base in (("configs", "/"), ("secrets", "/run/secrets")):
        for mount in service.get(section, ()):
            target = PurePosixPath(base, mount.get("target", mount["source"]))
            if target.is_relative_to(wanted):
                declared = reading.project.model[section][mount["source"]]
                if declared.get("external"):
                    raise ValueError(f"Traefik's {target} cannot be read here")
                found[str(target)] = mounts.content_of(reading, declared)
    return found


def _bound(reading: ProjectReading, mount: Tree, path: PurePosixPath) -> dict[str, bytes]:
    """Return the files that a mount puts at or below a path."""
    # A source that is missing here may well exist on the server.
    if mount["type"] == "bind" and reading.files.snapshot(mount["source"]) != {}:
        source = PurePosixPath(mount["source"], path.relative_to(mount["target"]))
        if (files := reading.files.snapshot(str(source))) is not None:
            return {str(path / name): file.data for name, file in files.items()}
    raise ValueError(f"Traefik's {mount['target']} cannot be read here")


def _parse(files: dict[str, bytes]) -> dict[str, str]:
    settings: dict[str, str] = {}
    import tomllib

    for path, data in sorted(files.items()):
        try:
            if path.endswith(".toml"):
                settings |= _flatten(tomllib.loads(data.decode()), "")
            elif re.sub(rb"#.*|---", b"", data).strip():
                settings |= _flatten(documents.parse(data)[0].tree, "")
        except (ApiError, ValueError, RecursionError):
            raise ValueError(f"Traefik's {path} is not plain YAML or TOML") from None
    return settings


def _flatten(value: object, name: str) -> Iterator[tuple[str, str]]:
    """Yield options as flags spell them. An empty section turns its feature on."""
    if isinstance(value, list) and any(isinstance(item, dict) for item in value):
        value = dict(enumerate(value))
    if isinstance(value, dict):
        if name and not value:
            yield name, "true"
        for key, item in value.items():
            yield from _flatten(item, f"{name}.{key}".lower().removeprefix("."))
    elif isinstance(value, list):
        yield name, ",".join(map(str, value))
    elif value is not None:
        yield name, json.dumps(value) if isinstance(value, bool) else str(value)
