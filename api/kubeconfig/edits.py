"""The kubeconfig edits behind `holdfast config`. Each leaves the rest of a file unchanged.

`entry_of` checks that an entry exists. Its last argument starts the error message, as in `there is
no context "x" in FILE`.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.kubeconfig.files import SECTIONS, Config, entry_of, parse, read, save

if TYPE_CHECKING:
    from holdfast.api.client.endpoint import Endpoint

_REDACTIONS = {
    "certificate-authority-data": "DATA+OMITTED",
    "client-certificate-data": "DATA+OMITTED",
    "client-key-data": "DATA+OMITTED",
    "token": "REDACTED",
    "password": "REDACTED",
}


def use_context(config: Config, name: str) -> Path:
    """Select the current context, and return the file that was changed.

    Like kubectl, this writes to the first file that sets a current context, or else to the first
    file. Raises ApiError (NotFound) if the context does not exist.
    """
    entry_of(config, "contexts", name, "there is no")
    trees = [(path, parse(path)) for path in config.paths]
    path, tree = next((pair for pair in trees if pair[1].get("current-context")), trees[0])
    save(path, {**tree, "current-context": name})
    return path


def set_context(config: Config, name: str, fields: Mapping[str, str]) -> bool:
    """Set a context's cluster, user or namespace, and return whether the context already existed.

    An existing context is updated in its own file. A new one is added to the first file.
    """
    set_fields(config.paths, "contexts", name, fields)
    return name in config.contexts


def set_fields(files: Sequence[Path], section: str, name: str, fields: Mapping[str, Any]) -> None:
    """Create or change an entry, and remove its fields whose value is None. Raises ApiError.

    A new entry goes into the first file that exists, or else into the last.
    """
    existing = tuple(path for path in files if path.exists())
    path = read(existing).sources.get((section, name), existing[0]) if existing else files[-1]
    tree: dict[str, Any] = parse(path) if existing else {"apiVersion": "v1", "kind": "Config"}
    items = [dict(item) for item in tree.get(section) or []]
    entry = next((item for item in items if item["name"] == name), None)
    if entry is None:
        items.append(entry := {"name": name})
    merged = {**(entry.get(SECTIONS[section]) or {}), **fields}
    entry[SECTIONS[section]] = {key: value for key, value in merged.items() if value is not None}
    save(path, {**tree, section: items})


def set_credentials(config: Config, context: str, endpoint: Endpoint) -> list[Path]:
    """Embed the endpoint's CAs and any certificate in a context's entries, and return their files.

    Files to which the entries referred instead are left unchanged. Raises ApiError or OSError.
    """
    names = entry_of(config, "contexts", context, "there is no")
    trees: dict[Path, dict[str, Any]] = {}
    for section, field, pem in (
        ("clusters", "certificate-authority", endpoint.ca_pem),
        ("users", "client-certificate", endpoint.certificate_pem),
        ("users", "client-key", endpoint.key_pem),
    ):
        if pem:
            name = str(names.get(SECTIONS[section]))
            path = config.sources[section, name]
            items = trees.setdefault(path, parse(path))[section]
            entry = next(item for item in items if item["name"] == name)[SECTIONS[section]]
            entry.pop(field, None)
            entry[f"{field}-data"] = base64.b64encode(pem).decode()
    for path, tree in trees.items():
        save(path, tree)
    return list(trees)


def rename_context(config: Config, old: str, new: str) -> None:
    """Rename a context. If it is the current context, it stays current.

    Raises ApiError if `old` does not exist or `new` does.
    """
    entry_of(config, "contexts", old, "there is no")
    if new in config.contexts:
        raise ApiError(Reason.CONFLICT, f'context "{new}" already exists')
    for path in config.paths:
        tree = parse(path)
        if config.sources["contexts", old] == path:
            items = tree["contexts"]
            tree["contexts"] = [{**i, "name": new} if i["name"] == old else i for i in items]
        elif tree.get("current-context") != old:
            continue
        if tree.get("current-context") == old:
            tree["current-context"] = new
        save(path, tree)


def delete_entry(config: Config, section: str, name: str) -> Path:
    """Delete an entry, and return the file that contained it.

    `section` is "clusters", "users" or "contexts". Raises ApiError (NotFound).
    """
    entry_of(config, section, name, "there is no")
    path = config.sources[section, name]
    tree = parse(path)
    save(path, {**tree, section: [item for item in tree[section] if item["name"] != name]})
    return path


def as_tree(config: Config, *, context: str | None = None, secrets: bool = False) -> dict[str, Any]:
    """Return the merged files as one kubeconfig tree.

    With `context`, only that context and its cluster and user are included. Credentials are
    redacted unless `secrets` is true.
    """
    context_entry = config.contexts.get(context or "", {})
    selected = {
        "clusters": str(context_entry.get("cluster")),
        "contexts": context,
        "users": str(context_entry.get("user")),
    }
    sections = {
        section: [
            {"name": name, SECTIONS[section]: dict(entry) if secrets else _redact(entry)}
            for name, entry in sorted(getattr(config, section).items())
            if context is None or name == selected[section]
        ]
        for section in selected
    }
    current = config.current if context is None else context
    return {"apiVersion": "v1", "kind": "Config", **sections, "current-context": current}


def _redact(entry: Mapping[str, Any]) -> dict[str, Any]:
    return {key: _REDACTIONS.get(key, value) for key, value in entry.items()}
