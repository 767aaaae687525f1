"""What the server of an aggregated API says it has, read from its own documents.

What is taken goes into the one discovery document that all clients read, where a value of the wrong
type would fail them all. So only known fields are taken, and each is checked. Pure module.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, TypeVar
from urllib.parse import parse_qs, urlsplit

import orjson

Resource = dict[str, Any]
"""An APIResourceDiscovery of apidiscovery.k8s.io/v2."""
Value = TypeVar("Value")
DOCUMENT_BYTES_MAX = 4 << 20


def resources(document: bytes, group: str, version: str) -> tuple[Resource, ...]:
    """Those of an APIResourceList. Raises ValueError."""
    if len(document) > DOCUMENT_BYTES_MAX:
        raise ValueError(f"its list of resources is longer than {DOCUMENT_BYTES_MAX >> 20} MiB")
    found: dict[str, Resource] = {}
    for row in field(tree_of(document), "resources", list):
        name, slash, part = field(row, "name", str).partition("/")
        kind = {
            "group": field(row, "group", str) or group,
            "version": field(row, "version", str) or version,
            "kind": field(row, "kind", str),
        }
        said = {"responseKind": kind, "verbs": _words(row, "verbs")}
        scope = "Namespaced" if field(row, "namespaced", bool) else "Cluster"
        # Custom metrics are subresources of nothing; clients skip a parent whose kind is empty.
        parent = {"resource": name, "responseKind": dict.fromkeys(kind, ""), "scope": scope}
        whole = found.setdefault(name, {**parent, "singularResource": "", "verbs": []})
        if slash:
            whole.setdefault("subresources", []).append({"subresource": part, **said})
            continue
        whole |= {**said, "scope": scope, "singularResource": field(row, "singularName", str)}
        whole |= {key: words for key in ("shortNames", "categories") if (words := _words(row, key))}
    return tuple(found.values())


def contents(offered: Iterable[Resource]) -> list[Resource]:
    """Those whose objects go with their namespace."""
    needed = {"list", "delete"}
    return [one for one in offered if one["scope"] == "Namespaced" and needed <= set(one["verbs"])]


def schema_hash(index: bytes, root: str) -> str | None:
    """The hash that an index of OpenAPI v3 gives the document of a path, None = it lists none.
    Raises ValueError."""
    entry = field(field(tree_of(index), "paths", dict), root.removeprefix("/"), dict)
    address = field(entry, "serverRelativeURL", str)
    return parse_qs(urlsplit(address).query).get("hash", [""])[0][:256] if address else None


def tree_of(document: bytes) -> Any:
    """Raises ValueError."""
    try:
        return orjson.loads(document)
    except ValueError:
        raise ValueError("its answer is not JSON") from None


def field(tree: Any, name: str, sort: type[Value]) -> Value:
    """A field of a JSON object; what is missing is empty. Raises ValueError for another type."""
    if not isinstance(tree, dict):
        raise ValueError(f'what should have the field "{name}" in its answer is no object')
    value = tree.get(name)
    if value is None:
        return sort()
    if not isinstance(value, sort):
        raise ValueError(f'the field "{name}" of its answer has the wrong type')
    return value


def _words(row: Any, name: str) -> list[str]:
    words = field(row, name, list)
    if not all(isinstance(word, str) for word in words):
        raise ValueError(f'the field "{name}" of its answer is no list of strings')
    return words
