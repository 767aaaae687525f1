"""The secondary indexes of the watch cache: their names, and the indexes of each resource.

Every resource is indexed by owner. The other indexes come from the kind declarations in
`holdfast.api.builtin`, and their names are re-exported here. An object whose value is "" is left
out of an index.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from holdfast.api.kinds.indexes import (
    CLAIM,
    CSI_SIDECARS,
    FREE,
    INVOLVED,
    LEASE_NAME,
    NODE,
    SERVICE,
    SERVICE_LABEL,
)
from holdfast.api.kinds.table import declarations

__all__ = [
    "CLAIM",
    "CSI_SIDECARS",
    "FREE",
    "INVOLVED",
    "LEASE_NAME",
    "NODE",
    "SERVICE",
    "SERVICE_LABEL",
]

NAME = "metadata.name"
"""Not an index: a selector on the name is served by a direct lookup."""
OWNER = "owner"
"""Objects by the UID of their controlling owner."""

PODS = "pods"
VOLUMES = "persistentvolumes"
ATTACHMENTS = "volumeattachments.storage.k8s.io"

SingleIndex = Callable[[Any], str]
"""Returns an object's one value in an index."""
MultiIndex = Callable[[Any], Sequence[str]]
"""Returns all of an object's values in an index."""

OWNER_AT, NODE_AT = 0, 1
"""The positions of `OWNER` and, for resources in `ON_NODES`, of `NODE` in `CacheEntry.indexed`."""
CLAIMS_AT = 0
"""The position of `CLAIM` in a pod's `CacheEntry.listed`."""

_DECLARED = {kind.resource: kind.indexes() for kind in declarations()}

ON_NODES = frozenset(resource for resource, indexes in _DECLARED.items() if NODE in indexes.single)
"""The resources with a `NODE` index. A node agent watches only its own objects of these."""


def _owner(message: Any) -> str:
    """Return the UID of the object's controlling owner, or "" if it has none."""
    references = message.metadata.ownerReferences
    for reference in references[:]:  # iterating over the container itself ends in an exception
        if reference.controller:
            return str(reference.uid)
    return ""


def indexes_of(resource: str) -> tuple[tuple[str, SingleIndex], ...]:
    """Return the single-valued indexes of a resource, with their names. `OWNER` is the first."""
    declared = _DECLARED.get(resource)
    return ((OWNER, _owner), *(declared.single.items() if declared else ()))


def multi_indexes_of(resource: str) -> tuple[tuple[str, MultiIndex], ...]:
    """Return the indexes of a resource in which one object can have several values."""
    declared = _DECLARED.get(resource)
    return tuple(declared.multi.items()) if declared else ()
