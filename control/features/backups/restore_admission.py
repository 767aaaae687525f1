"""Admits a claim that is filled from a backup only if its creator may read the source.

The built-in controllers create claims from templates that anyone in a namespace can write, so their
claims can only come from that same namespace.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api import names
from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim
from holdfast.api.errors import ApiError, Cause, Reason, invalid
from holdfast.api.features.backups import restores
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.storage import claims
from holdfast.control.access.authorization import decide
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.store import formats

_PATH = f"metadata.annotations[{restores.SOURCE_CLAIM}]"


def admit(
    new: PersistentVolumeClaim, old: PersistentVolumeClaim | None, context: RequestContext
) -> None:
    """Raise ApiError unless the caller may write this claim's source."""
    if not claims.backup_of(new):
        return
    namespace, name = restores.source_claim(new)
    errors = FieldErrors()
    if old is not None:
        errors += source_changes(new, old)
    elif names.label(namespace) or names.subdomain(name):
        text = new.metadata.annotations.get(restores.SOURCE_CLAIM, "")
        errors.invalid(_PATH, text, "must be NAMESPACE/NAME of a claim in the backup")
    elif new.spec.volumeMode == "Block":
        errors.forbidden("spec.volumeMode", "a backup holds files, and cannot fill a block device")
    elif claims.BIND_COMPLETED in new.metadata.annotations:
        path = f"metadata.annotations[{claims.BIND_COMPLETED}]"
        errors.forbidden(path, "a new claim from a backup is bound only when it has its data")
    if errors:
        raise invalid("PersistentVolumeClaim", new.metadata.name, errors)
    if old is None and (denial := _denial(new, namespace, name, context)):
        raise ApiError(Reason.FORBIDDEN, denial, claims.CLAIMS, new.metadata.name)


def source_changes(new: PersistentVolumeClaim, old: PersistentVolumeClaim) -> list[Cause]:
    """Return the error for a changed source. A status update can change annotations too."""
    errors = FieldErrors()
    if claims.backup_of(old) and restores.source_claim(old) != restores.source_claim(new):
        errors.forbidden(_PATH, "the source of a claim is immutable")
    return errors


def _denial(
    claim: PersistentVolumeClaim, namespace: str, name: str, context: RequestContext
) -> str:
    """Return why the caller may not restore the claim `name` of `namespace`, or ""."""
    if formats.in_view(context.view) < formats.DATA_PROTECTION:
        return f"claims from backups are unavailable {formats.until(formats.DATA_PROTECTION)}"
    if context.caller.is_controller:
        if namespace == claim.metadata.namespace:
            return ""
        return (
            "a claim from a template can only be restored from its own namespace: create the claim"
            " yourself"
        )
    # The role `view` may read claims, but not what is in them.
    for resource, object_name in ((claims.CLAIMS, name), ("secrets", "")):
        decision = decide(
            context.caller,
            "get",
            resource,
            namespace=namespace,
            name=object_name,
            view=context.view,
        )
        if not decision.allowed:
            return (
                f'restoring data of the namespace "{namespace}" needs the permission to read its'
                f" claims and Secrets: {decision.reason}"
            )
    return ""
