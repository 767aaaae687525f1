"""Discovery: which groups, versions and resources there are, from the table of kinds and from what
people defined.

Two forms: one document with everything (aggregated), which kubectl and client-go ask for, and the
older lists, one for each group's version, which other clients read. Only what is built is listed.
Pure module.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any

from holdfast.api import kinds
from holdfast.api.customs.definitions import rank
from holdfast.api.customs.kind import CustomKind
from holdfast.api.kinds import SUBRESOURCES, Kind
from holdfast.api.openapi.paths import root_of
from holdfast.control.rest.paths import MEASURED

Customs = tuple[CustomKind, ...]
"""Kinds that people defined, in all versions that are served."""
Apis = Mapping[tuple[str, str], Sequence[dict[str, Any]] | None]
"""By group and version, what clients should prefer first: the resources as the one document has
them, None = their server does not say."""
_AGGREGATED = "apidiscovery.k8s.io"


def roots(apis: Apis) -> set[str]:
    """The paths of all documents of discovery."""
    found = {f"/{root_of(*each)}" for each in apis}
    return {"/apis", *found, *(path.rpartition("/")[0] for path in found)}


def versions() -> dict[str, Any]:
    """/api: the versions of the core group."""
    return {"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": []}


def groups(apis: Apis) -> dict[str, Any]:
    """/apis: every other group."""
    names = dict.fromkeys(name for name, _ in apis if name)
    found = [group(name, apis) for name in names]
    return {"kind": "APIGroupList", "apiVersion": "v1", "groups": found}


def group(name: str, apis: Apis) -> dict[str, Any] | None:
    """/apis/GROUP, None = there is no such group."""
    found = [version for one, version in apis if one == name]
    if not name or not found:
        return None
    versions = [{"groupVersion": f"{name}/{version}", "version": version} for version in found]
    return {"name": name, "versions": versions, "preferredVersion": versions[0]}


def resources(group: str, version: str, customs: Customs = ()) -> dict[str, Any] | None:
    """/api/v1 or /apis/GROUP/VERSION, None = there is no such version."""
    found = offered(customs).get((group, version))
    if found is None:
        return None
    rows = [row for kind in found for row in _rows(kind)]
    return {
        "kind": "APIResourceList",
        "apiVersion": "v1",
        "groupVersion": found[0].api_version,
        "resources": rows,
    }


def aggregated(core: bool, version: str, apis: Apis) -> dict[str, Any]:
    """/api (core) or /apis as one document. version: of its form, "v2"."""
    items: dict[str, Any] = {}
    for (name, served), found in apis.items():
        if (not name) is not core:
            continue
        item = items.setdefault(name, {"metadata": {"name": name} if name else {}, "versions": []})
        whole = {
            "version": served,
            "resources": found or (),
            "freshness": "Stale" if found is None else "Current",
        }
        item["versions"].append(whole)
    head = {"kind": "APIGroupDiscoveryList", "apiVersion": f"{_AGGREGATED}/{version}"}
    return {**head, "metadata": {}, "items": list(items.values())}


@lru_cache(maxsize=2)
def own(customs: Customs = ()) -> Apis:
    """Those that the control nodes serve."""
    return {key: list(map(_resource, found)) for key, found in offered(customs).items()}


@lru_cache(maxsize=2)
def offered(customs: Customs) -> dict[tuple[str, str], list[Kind]]:
    """What there is, by group and version, in the order of the table; of what people defined the
    version that clients should prefer comes first."""
    found: dict[tuple[str, str], list[Kind]] = {}
    for kind in (*kinds.served(), *MEASURED):
        found.setdefault((kind.group, kind.version), []).append(kind)
    for custom in sorted(customs, key=lambda kind: rank(kind.version), reverse=True):
        found.setdefault((custom.group, custom.version), []).append(custom)
    return found


def _rows(kind: Kind) -> list[dict[str, Any]]:
    whole: dict[str, Any] = {
        "name": kind.plural,
        "singularName": kind.singular,
        "namespaced": kind.namespaced,
        "kind": kind.kind,
        "verbs": list(kind.verbs),
    }
    if kind.short_names:
        whole["shortNames"] = list(kind.short_names)
    if kind.categories:
        whole["categories"] = list(kind.categories)
    rows = [whole]
    for name in kind.subresources:
        part = SUBRESOURCES[name]
        row = {
            "name": f"{kind.plural}/{name}",
            "singularName": "",
            "namespaced": kind.namespaced,
            "kind": part.kind or kind.kind,
            "verbs": list(part.verbs),
        }
        if part.group:
            row |= {"group": part.group, "version": part.version}
        rows.append(row)
    return rows


def _resource(kind: Kind) -> dict[str, Any]:
    found: dict[str, Any] = {
        "resource": kind.plural,
        "responseKind": {"group": kind.group, "version": kind.version, "kind": kind.kind},
        "scope": "Namespaced" if kind.namespaced else "Cluster",
        "singularResource": kind.singular,
        "verbs": list(kind.verbs),
    }
    if kind.short_names:
        found["shortNames"] = list(kind.short_names)
    if kind.categories:
        found["categories"] = list(kind.categories)
    if below := [_subresource(kind, name) for name in kind.subresources]:
        found["subresources"] = below
    return found


def _subresource(kind: Kind, name: str) -> dict[str, Any]:
    part = SUBRESOURCES[name]
    named = (part.group, part.version, part.kind) if part.version else ()
    group, version, word = named or (kind.group, kind.version, part.kind or kind.kind)
    return {
        "subresource": name,
        "responseKind": {"group": group, "version": version, "kind": word},
        "verbs": list(part.verbs),
    }
