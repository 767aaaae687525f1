"""Parsing, merging and atomic writing of kubeconfig files."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from holdfast.api.errors import ApiError, Reason

FILE_BYTES_MAX = 1 << 20
"""The size limit of a kubeconfig file."""
PLAIN_MARKS_MAX = 300
"""`_check_limits` skips a file that has no aliases and fewer YAML structure characters than this.

Such a file has too few of them ("[", "{", ":" and so on) to nest too deeply.
"""
SECTIONS = {"clusters": "cluster", "users": "user", "contexts": "context"}
"""The lists in a kubeconfig, each with the key that holds an item's contents."""


@dataclass(frozen=True, slots=True)
class Config:
    """The merged contents of one or more kubeconfig files."""

    paths: tuple[Path, ...]
    """The files that existed, in order of precedence."""
    current: str
    """The name of the current context, or ""."""
    clusters: Mapping[str, Mapping[str, Any]]
    """The cluster entries by name. `users` and `contexts` have the same form."""
    users: Mapping[str, Mapping[str, Any]]
    contexts: Mapping[str, Mapping[str, Any]]
    sources: Mapping[tuple[str, str], Path]
    """Maps (section, name) to the file that defines the entry."""


def read(files: tuple[Path, ...]) -> Config:
    """Read and merge those of `files` that exist.

    Raises ApiError: NotFound if none exists, or BadRequest with the file and line if one is
    invalid.
    """
    sections: dict[str, dict[str, Mapping[str, Any]]] = {name: {} for name in SECTIONS}
    sources: dict[tuple[str, str], Path] = {}
    current = ""
    existing = [path for path in files if path.exists()]
    if not existing:
        file_list = ", ".join(map(str, files))
        raise ApiError(
            Reason.NOT_FOUND, f"there is no kubeconfig at {file_list}: {_MISSING_KUBECONFIG_HINT}"
        )
    for path in existing:
        tree = parse(path)
        current = current or _text(tree, "current-context", path)
        for section, entry_key in SECTIONS.items():
            for name, entry in entries(tree, section, entry_key, path):
                if name not in sections[section]:
                    sections[section][name] = entry
                    sources[section, name] = path
    return Config(tuple(existing), current, **sections, sources=sources)


_MISSING_KUBECONFIG_HINT = (
    "name your cluster's file with KUBECONFIG or --kubeconfig, or start one with `holdfast up`"
)
"""The advice in the error for a missing kubeconfig."""


def _check_limits(path: Path, data: bytes) -> None:
    """Reject a file whose aliases or nesting would exhaust the YAML loader.

    An ordinary kubeconfig has no aliases and little nesting. Such a file skips the check, so that
    most commands need not import PyYAML.
    """
    if (
        b"*" not in data
        and sum(map(data.count, (b"[", b"{", b"- ", b"? ", b":"))) < PLAIN_MARKS_MAX
    ):
        return
    from holdfast.api.values import yaml_limits

    try:
        yaml_limits.check_yaml_limits(data)
    except ApiError as error:
        raise ApiError(error.reason, f"{path}, {error.message}") from None


def parse(path: Path) -> dict[str, Any]:
    """Parse one file into a tree. Raises ApiError with the file and line if it is invalid."""
    try:
        data = path.read_bytes()
    except OSError as error:
        raise ApiError(Reason.BAD_REQUEST, f"cannot read {path}: {error.strerror}") from None
    if len(data) > FILE_BYTES_MAX:
        raise ApiError(Reason.TOO_LARGE, f"{path} is too large for a kubeconfig")
    tree = _load_yaml(path, data)
    if not isinstance(tree, dict) or tree.get("kind", "Config") != "Config":
        raise ApiError(Reason.BAD_REQUEST, f"{path} is not a kubeconfig")
    for section, entry_key in SECTIONS.items():
        entries(tree, section, entry_key, path)
    return tree


def _load_yaml(path: Path, data: bytes) -> Any:
    import yaml

    _check_limits(path, data)
    try:
        return yaml.load(data, Loader=yaml.CSafeLoader) or {}
    except (UnicodeDecodeError, yaml.reader.ReaderError):
        raise ApiError(Reason.BAD_REQUEST, f"{path} is not UTF-8 text; save it as UTF-8") from None
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 0
        message = f"{path}, line {line}: invalid YAML: {error.problem}"
        raise ApiError(Reason.BAD_REQUEST, message) from None


def entries(
    tree: Mapping[str, Any], section: str, inner: str, path: Path
) -> list[tuple[str, Mapping[str, Any]]]:
    """Return the (name, contents) pairs of a section. Raises ApiError.

    `inner` is the key that holds each item's contents, such as "cluster". `path` is the file that
    errors name.
    """
    named_entries: list[tuple[str, Mapping[str, Any]]] = []
    items = tree.get(section) or []
    for number, item in enumerate(items if isinstance(items, list) else [items]):
        name = item.get("name") if isinstance(item, dict) else None
        entry = (item.get(inner) or {}) if isinstance(item, dict) else None
        if not isinstance(name, str) or not isinstance(entry, dict):
            message = f"{path}: {section}[{number}] must have a name and a {inner}"
            raise ApiError(Reason.BAD_REQUEST, message)
        named_entries.append((name, entry))
    return named_entries


def entry_of(config: Config, section: str, name: str, problem: str) -> Mapping[str, Any]:
    """Return the entry `name` of a section.

    If there is none, raise ApiError (NotFound) with a message that starts with `problem`, such as
    "there is no", and continues with the entry's type and name.
    """
    entry: Mapping[str, Any] | None = getattr(config, section).get(name)
    if entry is None:
        word = SECTIONS[section]
        raise ApiError(Reason.NOT_FOUND, f'{problem} {word} "{name}" in {describe_paths(config)}')
    return entry


def _text(tree: Mapping[str, Any], key: str, path: Path) -> str:
    value = tree.get(key) or ""
    if not isinstance(value, str):
        raise ApiError(Reason.BAD_REQUEST, f"{path}: {key} must be a string")
    return value


def describe_paths(config: Config) -> str:
    """Return the file names, joined for use in a message."""
    return ", ".join(map(str, config.paths))


def save(path: Path, tree: Mapping[str, Any]) -> None:
    """Write a file atomically, readable only by its owner."""
    # Imported here so that commands that only read do not load these libraries.
    import yaml

    from holdfast.api.tls.credentials import write_private

    path = path.resolve()  # keep a symbolic link intact
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    before = path.stat() if path.exists() else None
    write_private(path, yaml.dump(dict(tree), Dumper=yaml.CSafeDumper, sort_keys=False).encode())
    if before and before.st_uid != os.geteuid():
        os.chown(path, before.st_uid, before.st_gid)  # keep its owner when root rewrites it
