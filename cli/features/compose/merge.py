"""Merge documents in long form, for override files and `extends`.

Mappings are merged by key, and lists are appended to, except that an entry replaces an earlier one
with the same identity, such as a mount with the same target. Source: the package `override` of
compose-go.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Callable, Iterable
from typing import Any

from holdfast.cli.features.compose.documents import KeyPath
from holdfast.cli.features.compose.short_forms import ALL_ADDRESSES

_REPLACED = {("command",), ("entrypoint",), ("healthcheck", "test")}
_IDENTITIES: dict[KeyPath, Callable[[Any], Any]] = {
    ("volumes",): lambda mount: mount["target"],
    ("devices",): lambda device: device.get("target"),
    ("env_file",): lambda entry: entry["path"],
    ("secrets",): lambda mount: mount.get("target", f"/run/secrets/{mount['source']}"),
    ("configs",): lambda mount: mount.get("target", f"/{mount['source']}"),
    ("ports",): lambda port: (
        port.get("host_ip") or ALL_ADDRESSES,
        port.get("published", ""),
        port["target"],
        port["protocol"],
    ),
}


def merge(base: Any, override: Any, path: KeyPath = ()) -> Any:
    """Return `override` merged into `base`. `path` is where both are in their documents.

    Neither is changed, but the result shares values with `base`.
    """
    in_service = path[2:] if path[:1] == ("services",) else ()
    is_variable = path[-2:-1] in (("environment",), ("args",)) and len(in_service) > 1
    if in_service in _REPLACED or is_variable:
        return copy.deepcopy(override)
    if isinstance(override, dict):
        merged = dict(base) if isinstance(base, dict) else {}
        if in_service == ("logging",) and _changes_driver(merged, override):
            merged = {}
        for key, value in override.items():
            merged[key] = merge(merged.get(key), value, (*path, key))
        return merged
    if isinstance(override, list):
        identity = _IDENTITIES.get(in_service, _as_text)
        entries = [*base, *override] if isinstance(base, list) else override
        if in_service in (("post_start",), ("pre_stop",)):
            return copy.deepcopy(entries)
        return copy.deepcopy(list({identity(entry): entry for entry in entries}.values()))
    return base if override is None else override


def without(tree: dict[str, Any], paths: Iterable[KeyPath]) -> dict[str, Any]:
    """Return a copy of a tree without the values at `paths`."""
    tree = copy.deepcopy(tree)
    for path in paths:
        parent: Any = tree
        for key in path[:-1]:
            parent = parent.get(key) if isinstance(parent, dict) else None
        if isinstance(parent, dict) and path:
            parent.pop(path[-1], None)
    return tree


def _as_text(entry: Any) -> Any:
    return json.dumps(entry, sort_keys=True)


def _changes_driver(base: dict[str, Any], override: dict[str, Any]) -> bool:
    return "driver" in base and "driver" in override and base["driver"] != override["driver"]
