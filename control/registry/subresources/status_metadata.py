"""Applies the labels and annotations that are sent with a status update.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api import identity
from holdfast.api.kinds import Kind
from holdfast.api.kinds.table import declarations
from holdfast.api.objects import configuration, dependencies, last_good, stable_addresses
from holdfast.control.registry.drafts import RequestContext

_IGNORES_METADATA = frozenset(
    kind.resource for kind in declarations() if kind.status_ignores_metadata
)
_CONTROLLER_OWNED = (configuration.RECORD, last_good.RECORD, dependencies.STATUS)
"""The annotations that decide which Secrets a workload's pods read, and when they start."""
_ALLOCATING = (stable_addresses.ANNOTATION, stable_addresses.ALLOCATED_ANNOTATION)
"""The annotations that must agree with the allocations, which a status update does not write."""
_DEPENDENCY_CONTROLLER = identity.for_controller(dependencies.CONTROLLER).name


def copy_metadata(new: Any, status_update: Any, kind: Kind) -> bool:
    """Copy the labels and annotations of the status update to `new`.

    Returns whether they changed. Kubernetes also accepts them on a status update for most kinds. If
    `status_update` has no UID, it is taken to carry only the status, and its metadata is ignored. A
    Deployment's labels are never copied, and nor are the annotations that only a controller writes.
    """
    if not status_update.metadata.uid or kind.resource in _IGNORES_METADATA:
        return False
    changed = False
    for field in ("labels", "annotations"):
        new_values = getattr(new.metadata, field)
        sent_values = dict(getattr(status_update.metadata, field))
        if field == "annotations":
            for key in (*_CONTROLLER_OWNED, *_ALLOCATING):
                sent_values.pop(key, None)
                if key in new_values:
                    sent_values[key] = new_values[key]
        is_protected = field == "labels" and kind.resource == "deployments.apps"
        if not is_protected and dict(new_values) != sent_values:
            new.metadata.ClearField(field)
            getattr(new.metadata, field).update(sent_values)
            changed = True
    return changed


def copy_dependency_status(new: Any, status_update: Any, context: RequestContext) -> bool:
    """Take the dependency status from its controller's update, and return whether it changed."""
    if context.caller.name != _DEPENDENCY_CONTROLLER:
        return False
    text = status_update.metadata.annotations.get(dependencies.STATUS)
    if text is None or text == new.metadata.annotations.get(dependencies.STATUS):
        return False
    new.metadata.annotations[dependencies.STATUS] = text
    return True
