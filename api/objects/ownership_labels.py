"""The labels with which a tool marks the objects that it may delete or overwrite (I14).

A command that derives one object from another must not pass them on. Because kubectl and
controllers do, a tool also checks that a label is not a copy before it deletes an object.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects import applysets
from holdfast.api.objects.labels import LAST_APPLIED

if TYPE_CHECKING:
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta

EXPOSE_MANAGER = "kubectl-expose"
_PLACED_REVISION = "holdfast.dev/placed-revision"
_KEYS = (
    applysets.PART_OF,
    "compose.holdfast.dev/project",
    "compose.holdfast.dev/service",
    "holdfast.dev/placed-from",
    _PLACED_REVISION,
)
_EXPOSING = ("services", "endpoints", "ingresses.networking.k8s.io")


def without_ownership(labels: Mapping[str, str]) -> dict[str, str]:
    """Return the labels that a derived object may have."""
    return {key: value for key, value in labels.items() if key not in _KEYS}


def are_copied(resource: str, metadata: ObjectMeta) -> bool:
    """Return whether an object got its ownership labels from another one, not from an apply."""
    if LAST_APPLIED in metadata.annotations:
        return False
    if _PLACED_REVISION in metadata.labels:  # A Placement copies the labels of its template.
        return True
    entries = metadata.managedFields
    if resource not in _EXPOSING or any(entry.operation == "Apply" for entry in entries):
        return False
    # The manager alone is not enough, because an object loses it when it is restored.
    return applysets.PART_OF in metadata.labels or any(
        entry.manager == EXPOSE_MANAGER for entry in entries
    )
