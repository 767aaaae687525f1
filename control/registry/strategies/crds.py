"""The strategies of APIServices, CustomResourceDefinitions and custom resources.

A finalizer keeps a deleted CRD until its objects are gone. While the CRD is terminating, no new
objects can be created (`admit`), and the CRD stays while a create is in flight (`check_removal`).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.codec.special_types import json_text
from holdfast.api.crd import definitions
from holdfast.api.crd.kind import CustomKind
from holdfast.api.crd.objects import content_of
from holdfast.api.errors import ApiError, Cause, Reason, conflict
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.rules.apiservices import validate_status
from holdfast.control.apiservice_status import mark_local
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.placeholders import (
    check_objects_fit,
    forget_stored_versions,
    is_placeholder,
)
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.validation.crd import crds


class APIServiceStrategy(Strategy):
    """Marks an APIService without a Service as available from the start."""

    def before_create(self, new: Any, context: RequestContext) -> None:
        super().before_create(new, context)
        if not new.spec.HasField("service"):
            mark_local(new, context.now)

    def validate_status(self, new: Any, _old: Any, _context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        validate_status(new, errors)
        return errors


class CrdStrategy(Strategy):
    """Maintains a CRD's stored versions and cleanup finalizer, as apiextensions-apiserver does."""

    def before_create(self, new: Any, context: RequestContext) -> None:
        super().before_create(new, context)
        _record_storage_version(new)

    def before_update(self, new: Any, old: Any) -> None:
        super().before_update(new, old)
        if is_placeholder(definitions.CRD_RESOURCE, old):
            forget_stored_versions(new)
        _record_storage_version(new)

    def admit(self, new: Any, old: Any, context: RequestContext) -> None:
        if old is not None and is_placeholder(definitions.CRD_RESOURCE, old):
            check_objects_fit(context.view, new)
        errors = FieldErrors()
        crds.validate_stored_versions(new, errors)
        if errors:
            message = ", ".join(map(str, errors))
            text = f'CustomResourceDefinition "{new.metadata.name}" is invalid: {message}'
            raise ApiError(
                Reason.INVALID, text, "CustomResourceDefinition", new.metadata.name, tuple(errors)
            )

    def validate_status(self, new: Any, _old: Any, _context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        crds.validate_stored_versions(new, errors)
        return errors

    def blocks_removal(self, new: Any) -> bool:
        """Also block the removal of a CRD that has no deletionTimestamp yet.

        The delete then adds the cleanup finalizer, so the CRD's objects are always cleaned up.
        """
        return super().blocks_removal(new) or not new.metadata.HasField("deletionTimestamp")

    def mark_deleted(self, new: Any) -> None:
        if definitions.CLEANUP_FINALIZER not in new.metadata.finalizers:
            new.metadata.finalizers.append(definitions.CLEANUP_FINALIZER)

    def check_removal(self, old: Any, context: RequestContext) -> None:
        name = old.metadata.name
        if context.creating(name) or context.view.count(name):
            raise conflict(definitions.CRD_RESOURCE, name, "its custom resources still exist")


def _record_storage_version(new: Any) -> None:
    """Add the storage version to `status.storedVersions`."""
    for version in new.spec.versions:
        if version.storage and version.name not in new.status.storedVersions:
            new.status.storedVersions.append(version.name)


class CustomResourceStrategy(Strategy):
    """The strategy of the objects of one CRD."""

    def __init__(self, kind: CustomKind) -> None:
        self._kind = kind
        self._has_status = "status" in kind.subresources

    def before_create(self, new: Any, _context: RequestContext) -> None:
        if self._has_status:
            put_status(new, None)

    def before_update(self, new: Any, old: Any) -> None:
        if self._has_status:
            put_status(new, content_of(old).get("status"))

    def spec_changed(self, new: Any, old: Any) -> bool:
        return bool(new.json != old.json)

    def admit(self, new: Any, old: Any, context: RequestContext) -> None:
        definition = context.view.get(definitions.CRD_RESOURCE, "", self._kind.resource)
        if old is None and (definition is None or definitions.read(definition.data).terminating):
            message = "create not allowed while custom resource definition is terminating"
            name = new.metadata.name
            raise ApiError(Reason.METHOD_NOT_ALLOWED, message, self._kind.resource, name)


def put_status(message: Any, status: Any) -> None:
    """Set the status of a custom object, or remove it if `status` is None."""
    content = content_of(message)
    content.pop("status", None)
    if status is not None:
        content["status"] = status
    message.json = json_text(content)


STRATEGIES = {
    "apiservices.apiregistration.k8s.io": APIServiceStrategy(),
    "customresourcedefinitions.apiextensions.k8s.io": CrdStrategy(),
}
