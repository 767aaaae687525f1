"""The OpenAPI documents as they are served: one for each version of each group, and their index.

Only kinds that are built are in them. They are made once a process, when the first is asked for:
250 ms of CPU for the 1.2 MB of v3 (120 kB as they are sent), 60 ms for v2, which a server spends in
a thread. Kinds that people defined are handed in; what has them is made again when they change.
Pure module.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from functools import cache, lru_cache
from types import MappingProxyType
from typing import Any, NamedTuple, TypeVar

import orjson

from holdfast.api import kinds
from holdfast.api.customs.kind import CustomKind
from holdfast.api.kinds import Kind
from holdfast.api.openapi.customs import types_of_custom
from holdfast.api.openapi.packed import packed
from holdfast.api.openapi.paths import paths_of, root_of, types_of
from holdfast.api.openapi.schemas import definitions
from holdfast.api.openapi.swagger import swagger

K = TypeVar("K", bound=Kind)


class Document(NamedTuple):
    """JSON as bytes, and a hash of it: the ETag, and the `hash` of its address in the index."""

    data: bytes
    hash: str


Customs = tuple[CustomKind, ...]
"""Kinds that people defined, in all versions that are served."""


@lru_cache(maxsize=2)
def documents(customs: Customs = ()) -> Mapping[str, Document]:
    """The OpenAPI v3 documents by their path below /openapi/v3/: "api/v1", "apis/apps/v1"."""
    found = dict(_built())
    for root, members in _by_root(customs).items():
        found[root] = _of_group(tuple(members))
    return MappingProxyType(dict(sorted(found.items())))


@lru_cache(maxsize=2)
def index(customs: Customs = (), others: tuple[tuple[str, str | None], ...] = ()) -> Document:
    """The answer of /openapi/v3: where each document is. The address changes when it does. others:
    path and hash of the documents that other servers have in place of ours, None = they have none.
    """
    own = {root: document.hash for root, document in documents(customs).items()}
    paths = {
        root: {"serverRelativeURL": f"/openapi/v3/{root}?hash={tag}"}
        for root, tag in (own | dict(others)).items()
        if tag is not None
    }
    return _document({"paths": paths})


@lru_cache(maxsize=2)
def version_2(customs: Customs = ()) -> Document:
    """The answer of /openapi/v2, as JSON: all of it in one document."""
    return _document(swagger(_all_trees(customs)))


@lru_cache(maxsize=2)
def version_2_packed(customs: Customs = ()) -> Document:
    """The same as protobuf."""
    data = packed(swagger(_all_trees(customs)))
    return Document(data, hashlib.sha256(data).hexdigest())


def _all_trees(customs: Customs) -> list[dict[str, Any]]:
    return [*_trees().values(), *map(_tree, _by_root(customs).values())]


@cache
def _built() -> Mapping[str, Document]:
    return {root: _document(tree) for root, tree in _trees().items()}


@lru_cache(maxsize=512)  # one that changes leaves the others as they are
def _of_group(members: Customs) -> Document:
    return _document(_tree(members))


def _trees() -> dict[str, Any]:
    found = _by_root(kinds.served())
    return {root: _tree(members) for root, members in sorted(found.items())}


def _by_root(members: Iterable[K]) -> dict[str, list[K]]:
    versions: dict[str, list[K]] = {}
    for kind in members:
        versions.setdefault(root_of(kind.group, kind.version), []).append(kind)
    return versions


def _tree(members: Sequence[Kind]) -> dict[str, Any]:
    paths = {address: path for kind in members for address, path in paths_of(kind).items()}
    types = [type_ for kind in members for type_ in types_of(kind)]
    schemas = definitions(types)
    for kind in members:
        if isinstance(kind, CustomKind):
            schemas |= types_of_custom(kind)
    return {
        "openapi": "3.0.0",
        "info": {"title": "Holdfast", "version": "unversioned"},
        "paths": dict(sorted(paths.items())),
        "components": {"schemas": schemas},
    }


def _document(tree: dict[str, Any]) -> Document:
    data = orjson.dumps(tree)
    return Document(data, hashlib.sha256(data).hexdigest())
