"""Build the API discovery documents from the supported built-in kinds and the CRDs.

There are two forms: aggregated discovery, a single document that kubectl and client-go use, and the
older documents for each group version, which other clients read.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any

from holdfast.api import kinds
from holdfast.api.crd.definitions import version_priority
from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import SUBRESOURCES, Kind
from holdfast.control.openapi.paths import root_of
from holdfast.control.rest.paths import COMPONENT_STATUS, METRICS_KINDS

CustomKinds = tuple[CustomKind, ...]
"""The custom resource kinds, in all served versions."""
Apis = Mapping[tuple[str, str], Sequence[dict[str, Any]] | None]
"""The resources of each (group, version) in aggregated discovery form, in order of preference.

The value is None if an aggregated API server has not reported its resources.
"""
_AGGREGATED = "apidiscovery.k8s.io"


def document_paths(apis: Apis) -> set[str]:
    """Return the paths of all discovery documents."""
    paths = {f"/{root_of(*api)}" for api in apis}
    return {"/apis", *paths, *(path.rpartition("/")[0] for path in paths)}


def versions() -> dict[str, Any]:
    """Return the document at /api, which lists the versions of the core group."""
    return {"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": []}


def api_group_list(apis: Apis) -> dict[str, Any]:
    """Return the document at /apis, which lists all other groups."""
    names = dict.fromkeys(name for name, _ in apis if name)
    api_groups = [group(name, apis) for name in names]
    return {"kind": "APIGroupList", "apiVersion": "v1", "groups": api_groups}


def group(name: str, apis: Apis) -> dict[str, Any] | None:
    """Return the document at /apis/GROUP, or None if there is no such group."""
    group_versions = [version for api_group, version in apis if api_group == name]
    if not name or not group_versions:
        return None
    versions = [
        {"groupVersion": f"{name}/{version}", "version": version} for version in group_versions
    ]
    return {"name": name, "versions": versions, "preferredVersion": versions[0]}


def api_resource_list(
    group: str, version: str, custom_kinds: CustomKinds = ()
) -> dict[str, Any] | None:
    """Return the document at /api/v1 or /apis/GROUP/VERSION, or None for an unknown version."""
    api_kinds = served_kinds(custom_kinds).get((group, version))
    if api_kinds is None:
        return None
    rows = [row for kind in api_kinds for row in _rows(kind)]
    return {
        "kind": "APIResourceList",
        "apiVersion": "v1",
        "groupVersion": api_kinds[0].api_version,
        "resources": rows,
    }


def aggregated_document(core: bool, version: str, apis: Apis) -> dict[str, Any]:
    """Return the aggregated discovery document for /api if `core` is true, or else for /apis.

    `version` is the version of the discovery format, such as "v2".
    """
    items: dict[str, Any] = {}
    for (name, api_version), api_resources in apis.items():
        if (not name) is not core:
            continue
        item = items.setdefault(name, {"metadata": {"name": name} if name else {}, "versions": []})
        version_entry = {
            "version": api_version,
            "resources": api_resources or (),
            "freshness": "Stale" if api_resources is None else "Current",
        }
        item["versions"].append(version_entry)
    head = {"kind": "APIGroupDiscoveryList", "apiVersion": f"{_AGGREGATED}/{version}"}
    return {**head, "metadata": {}, "items": list(items.values())}


@lru_cache(maxsize=2)
def local_apis(custom_kinds: CustomKinds = ()) -> Apis:
    """Return the APIs that the control nodes serve themselves."""
    return {
        key: list(map(_resource, api_kinds))
        for key, api_kinds in served_kinds(custom_kinds).items()
    }


@lru_cache(maxsize=2)
def served_kinds(custom_kinds: CustomKinds) -> dict[tuple[str, str], list[Kind]]:
    """Return the served kinds by group and version.

    Built-in kinds keep the order of their table. The preferred versions of custom resources come
    first.
    """
    by_version: dict[tuple[str, str], list[Kind]] = {}
    for kind in (*kinds.served(), COMPONENT_STATUS, *METRICS_KINDS):
        by_version.setdefault((kind.group, kind.version), []).append(kind)
    for custom_kind in sorted(
        custom_kinds, key=lambda kind: version_priority(kind.version), reverse=True
    ):
        by_version.setdefault((custom_kind.group, custom_kind.version), []).append(custom_kind)
    return by_version


def _rows(kind: Kind) -> list[dict[str, Any]]:
    """Return the APIResourceList entries of a kind and of its subresources."""
    main_row: dict[str, Any] = {
        "name": kind.plural,
        "singularName": kind.singular,
        "namespaced": kind.namespaced,
        "kind": kind.kind,
        "verbs": list(kind.verbs),
    }
    if kind.short_names:
        main_row["shortNames"] = list(kind.short_names)
    if kind.categories:
        main_row["categories"] = list(kind.categories)
    if isinstance(kind, CustomKind):
        main_row["storageVersionHash"] = _storage_version_hash(kind)
    rows = [main_row]
    for name in kind.subresources:
        subresource = SUBRESOURCES[name]
        row = {
            "name": f"{kind.plural}/{name}",
            "singularName": "",
            "namespaced": kind.namespaced,
            "kind": subresource.kind or kind.kind,
            "verbs": list(subresource.verbs),
        }
        if subresource.group:
            row |= {"group": subresource.group, "version": subresource.version}
        rows.append(row)
    return rows


def _storage_version_hash(kind: CustomKind) -> str:
    """Return a value that changes with the storage version, which storage migrators watch."""
    digest = hashlib.sha256(f"{kind.group}/{kind.storage_version}/{kind.kind}".encode()).digest()
    return base64.b64encode(digest[:8]).decode()


def _resource(kind: Kind) -> dict[str, Any]:
    """Return a kind's entry in aggregated discovery."""
    entry: dict[str, Any] = {
        "resource": kind.plural,
        "responseKind": {"group": kind.group, "version": kind.version, "kind": kind.kind},
        "scope": "Namespaced" if kind.namespaced else "Cluster",
        "singularResource": kind.singular,
        "verbs": list(kind.verbs),
    }
    if kind.short_names:
        entry["shortNames"] = list(kind.short_names)
    if kind.categories:
        entry["categories"] = list(kind.categories)
    if subresources := [_subresource(kind, name) for name in kind.subresources]:
        entry["subresources"] = subresources
    return entry


def _subresource(kind: Kind, name: str) -> dict[str, Any]:
    subresource = SUBRESOURCES[name]
    gvk = (subresource.group, subresource.version, subresource.kind) if subresource.version else ()
    group, version, kind_name = gvk or (kind.group, kind.version, subresource.kind or kind.kind)
    return {
        "subresource": name,
        "responseKind": {"group": group, "version": version, "kind": kind_name},
        "verbs": list(subresource.verbs),
    }
