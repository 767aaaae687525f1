"""Prepares updates of a CertificateSigningRequest's `approval` and `status` subresources.

`approval` approves or denies the request, and `status` holds the issued certificate. Each needs a
permission on the signer, in addition to the one on the object.

An intent is one requested write, and a draft is that write prepared for the store.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api import codec
from holdfast.api.errors import ApiError, Reason, invalid
from holdfast.api.kinds import Kind
from holdfast.api.objects import signers
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.rules import certificate_requests
from holdfast.control.access.authorization import decide
from holdfast.control.registry.drafts import Draft, RequestContext, unchanged
from holdfast.control.registry.intents import Intent
from holdfast.control.registry.ownership import managed_fields
from holdfast.control.registry.subresources import status_metadata
from holdfast.control.registry.updates import WriteTarget
from holdfast.control.validation import objects


def update_approval(intent: Intent, kind: Kind, context: RequestContext) -> Draft:
    """Return the draft that updates only the status conditions. Raises ApiError."""
    target = WriteTarget(intent, kind, context)
    new = target.copy()
    del new.status.conditions[:]
    new.status.conditions.extend(intent.message.status.conditions)
    return _prepare(target, new, intent, kind, context)


def update_status(intent: Intent, kind: Kind, context: RequestContext) -> Draft:
    """Return the draft that updates the status, except the approval conditions.

    Raises ApiError.
    """
    target = WriteTarget(intent, kind, context)
    new = target.copy()
    new.status.CopyFrom(intent.message.status)
    for condition_type in certificate_requests.DECISIONS:
        sent = [item for item in new.status.conditions if item.type == condition_type]
        stored = [item for item in target.old.status.conditions if item.type == condition_type]
        if len(sent) == len(stored):  # otherwise validation rejects the update
            for condition, before in zip(sent, stored, strict=True):
                condition.CopyFrom(before)
    return _prepare(target, new, intent, kind, context)


def _prepare(
    target: WriteTarget, new: Any, intent: Intent, kind: Kind, context: RequestContext
) -> Draft:
    old, is_approval = target.old, intent.subresource == "approval"
    if not intent.owns_message:
        codec.normalize(new.status)
    certificate_requests.complete_status(new, old, context.now)
    status_changed = new.status != old.status
    if status_changed or is_approval:
        errors = FieldErrors()
        certificate_requests.validate_status(new, old, errors, decides=is_approval)
        if errors:
            raise invalid(kind.kind, target.key.name, errors)
        _authorize_signer("approve" if is_approval else "sign", old, context)
    metadata_changed = not context.caller.is_system_component and status_metadata.copy_metadata(
        new, intent.message, kind
    )
    if metadata_changed and (causes := objects.validate_metadata(kind, old, new)):
        raise invalid(kind.kind, target.key.name, causes)
    if not (status_changed or metadata_changed or managed_fields.changes_owners(intent, old)):
        return unchanged(target.entry)
    managed_fields.update(new, old, intent, kind, context)
    return target.draft(new, kind, [])


def _authorize_signer(verb: str, old: Any, context: RequestContext) -> None:
    """Require the permission `verb` on the request's signer, or on all signers of its domain."""
    signer, name = old.spec.signerName, old.metadata.name
    for signer_pattern in (signer, f"{signer.partition('/')[0]}/*"):
        caller, view = context.caller, context.view
        if decide(caller, verb, signers.RESOURCE, name=signer_pattern, view=view).allowed:
            return
    detail = f'user not permitted to {verb} requests with signerName "{signer}"'
    message = f'{certificate_requests.RESOURCE} "{name}" is forbidden: {detail}'
    raise ApiError(Reason.FORBIDDEN, message, certificate_requests.RESOURCE, name)
