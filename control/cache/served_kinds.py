"""Lookup of the kinds that this cluster serves: built-in kinds and those of established CRDs.

Results depend only on the cache's contents, so all control nodes agree, and so does the copy that
`holdfast plan` simulates on. A changed CRD yields new kind objects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache

from holdfast.api import kinds
from holdfast.api.crd import definitions
from holdfast.api.crd.definitions import CRD_RESOURCE, ParsedCrd
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.api.messages import ObjectView


def by_resource(view: ObjectView, resource: str, version: str = "") -> Kind:
    """Return the kind of a resource such as "pods" or "widgets.example.com".

    An empty `version` means the storage version. Raises ApiError: NotFound for an unknown resource,
    or NotImplemented for an unsupported one.
    """
    if (builtin := _stored_builtin_kinds().get(resource)) is not None:
        return builtin
    if not kinds.is_custom(resource):  # this raises the error that says why it is not stored
        return kinds.require_stored(kinds.by_resource(resource))
    entry = view.get(CRD_RESOURCE, "", resource)
    definition = None if entry is None else definitions.read(entry.data)
    if definition is not None and definition.established:
        kind = definition.kinds.get(version) if version else definition.storage
        if kind is not None:
            return kind
        resource += f" in version {version}"
    raise ApiError(Reason.NOT_FOUND, f'the server doesn\'t have a resource type "{resource}"')


@cache
def _stored_builtin_kinds() -> dict[str, Kind]:
    return {kind.resource: kind for kind in kinds.all_kinds() if kind.built and "get" in kind.verbs}


def by_kind(view: ObjectView, api_version: str, kind: str) -> Kind:
    """Return the kind for an apiVersion and kind. Raises ApiError (BadRequest) if there is none."""
    group, slash, version = api_version.partition("/")
    if slash and not kinds.knows(api_version, kind):
        for definition in crds_of_kind(view, kind):
            served_kind = definition.kinds.get(version)
            if served_kind is not None and served_kind.group == group:
                return served_kind
    return kinds.by_kind(api_version, kind)


def crds_of_kind(view: ObjectView, kind: str) -> Iterator[ParsedCrd]:
    """Yield the established CRDs of a kind such as "Widget", at most one per group."""
    for entry in view.by_index(CRD_RESOURCE, definitions.KIND_INDEX, kind):
        definition = definitions.read(entry.data)
        if definition.established:
            yield definition


def established_crds(view: ObjectView) -> Iterator[tuple[str, ParsedCrd]]:
    """Yield the resource name and the parsed definition of each established CRD."""
    for entry in view.list(CRD_RESOURCE):
        definition = definitions.read(entry.data)
        if definition.established:
            yield entry.key.name, definition


def resources(view: ObjectView, *, namespaced: bool = False) -> Iterator[str]:
    """Yield every resource that can have objects, or with `namespaced` only the namespaced ones.

    Built-in kinds that Holdfast knows but does not implement (`built` is false) are left out.
    """
    for kind in kinds.all_kinds():
        if kind.built and (kind.namespaced or not namespaced):
            yield kind.resource
    for resource, definition in established_crds(view):
        if definition.storage.namespaced or not namespaced:
            yield resource
