"""Admits StoredImages, and the annotations of a Namespace that limit them.

Anyone who may push can also write the object directly, as a restore does. It can list any digest,
but gets only the blobs of its own namespace, or of the backups that its writer may read (I15).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason, invalid
from holdfast.api.features.images import images
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.values import names
from holdfast.control.access.authorization import decide
from holdfast.control.features.images import policy
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionPlugin, AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Namespace
    from holdfast.api.images.v1.images_pb2 import StoredImage


class StoredImageStrategy(Strategy):
    """Checks the number of a namespace's images, and what reaches beyond that namespace."""

    checks_permissions = True

    def admit(self, new: StoredImage, old: StoredImage | None, context: RequestContext) -> None:
        view, caller, meta = context.view, context.caller, new.metadata
        if old is None and len(view.list(images.RESOURCE, meta.namespace)) >= images.IMAGES_MAX:
            message = f"a namespace can have {images.IMAGES_MAX} StoredImages: delete some"
            raise ApiError(Reason.FORBIDDEN, message)
        is_import = not new.spec.image.startswith(names.STORED_IMAGES)
        if is_import and not decide(caller, "*", "*.*", view=view).allowed:
            message = (
                "every namespace can run an imported image, so only an administrator may write it"
            )
            raise ApiError(Reason.FORBIDDEN, message)
        source = meta.annotations.get(images.SOURCE_NAMESPACE)
        before = old.metadata.annotations.get(images.SOURCE_NAMESPACE) if old else None
        if source and (old is None or source != before or new.spec != old.spec):
            policy.require(view, caller, "get", source)

    def check_delete(self, old: StoredImage, context: RequestContext) -> None:
        """Keep an image that an object names, unless it is lost or the user has confirmed."""
        meta, is_lost = old.metadata, old.status.message and not old.status.copies
        is_confirmed = meta.annotations.get(images.DELETE_IN_USE) == "true"
        if is_lost or is_confirmed or context.caller.is_controller:
            return
        if user := policy.find_user(context.view, old):
            is_own = user.namespace == meta.namespace
            subject = f"{user.resource}/{user.name}" if is_own else "another namespace"
            command = f"holdfast annotate storedimage {meta.name} -n {meta.namespace}"
            message = (
                f"{old.spec.image} is used by {subject}: to delete it anyway, first run"
                f" `{command} {images.DELETE_IN_USE}=true`"
            )
            raise ApiError(Reason.FORBIDDEN, message, images.RESOURCE, meta.name)


def _validate_namespace(new: Namespace, _old: Namespace | None, _context: RequestContext) -> None:
    errors = FieldErrors()
    for key, read, rule in (
        (images.QUOTA, policy.quota_bytes, "must be a size, such as 50Gi"),
        (images.RETENTION, policy.retention_s, "must be a duration, such as 72h"),
    ):
        try:
            is_valid = read(new) >= 0
        except ValueError:
            is_valid = False
        if not is_valid:
            errors.invalid(f"metadata.annotations[{key}]", new.metadata.annotations.get(key), rule)
    if errors:
        raise invalid("Namespace", new.metadata.name, errors)


def register(admission: AdmissionRegistry) -> None:
    """Add the strategy and the check of Namespaces."""
    admission.add_strategies({images.RESOURCE: StoredImageStrategy()})
    admission.add_plugin(["namespaces"], AdmissionPlugin(validate=_validate_namespace))
