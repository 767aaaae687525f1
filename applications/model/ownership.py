"""Decide which live objects belong to an application.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import ownership_labels
from holdfast.api.objects.application_labels import application_in
from holdfast.applications.model import layouts, names

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.api.messages import ApiObject
    from holdfast.applications.model.names import ObjectName


def owner_of(spec: ApplicationSpec) -> tuple[str, str]:
    """Return what `application_in` says about the labels of an application's objects."""
    return layouts.of(spec).owner


def is_own(spec: ApplicationSpec, key: ObjectName, message: ApiObject) -> bool:
    """Return whether an object is an application's, and has not only inherited its labels.

    Variables that all services share may be in a Secret that was made by hand.
    """
    metadata = message.metadata
    if metadata.ownerReferences or ownership_labels.are_copied(names.RESOURCES[key[0]], metadata):
        return False
    if (owner := application_in(metadata.labels)) is None:
        holder = layouts.of(spec).variables_holder
        return bool(holder) and key == variables_key(spec, holder)
    return owner == owner_of(spec)


def variables_key(spec: ApplicationSpec, service: str) -> ObjectName:
    """Return the Secret with a service's variables, which others may share."""
    return "Secret", layouts.of(spec).variables_secret(service)
