"""Says whether deleting an object would destroy data, which no undo, prune or cleanup may do (I14).

A kind declares this in `Kind.held_data`, and a CRD with the annotation `HOLDS_DATA`. Code that
deletes users' objects on their behalf asks `reason`, and keeps no list of kinds of its own.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from holdfast.api.apiextensions.v1.apiextensions_pb2 import CustomResourceDefinition
    from holdfast.api.kinds.kind import Kind

HOLDS_DATA = "holdfast.dev/holds-data"
"""With the value "true" on a CRD, declares that its objects hold data."""
_STANDARD_CRDS = (
    "volumesnapshots.snapshot.storage.k8s.io",
    "volumesnapshotcontents.snapshot.storage.k8s.io",
    "volumegroupsnapshots.groupsnapshot.storage.k8s.io",
    "volumegroupsnapshotcontents.groupsnapshot.storage.k8s.io",
)
"""Kubernetes publishes these definitions and add-ons replace them, so they have no annotation."""


def reason(kind: Kind | None, message: Any) -> str:
    """Return why an object must be kept for its data, or "" if it holds none."""
    return kind.held_data(message) if kind and kind.held_data else ""


def always(_message: object) -> str:
    """Declare that every object of a kind holds data."""
    return "it holds data"


def declared_by(definition: CustomResourceDefinition) -> Callable[[Any], str] | None:
    """Return `Kind.held_data` for the kinds of a CRD. Only the value "false" declares nothing."""
    metadata = definition.metadata
    is_declared = metadata.annotations.get(HOLDS_DATA, "false") != "false"
    return always if is_declared or metadata.name in _STANDARD_CRDS else None
