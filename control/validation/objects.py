"""Defaulting and validation of objects of any kind, as the registry applies them to a write.

Call `default` first, then `check`, and for an update also `validate_update`. Validators return
every error with its field path, and an empty list for a valid object.

The rules of a built-in kind come from its declaration in `holdfast.api.builtin`, or from
`cel_kinds` if the kind is validated with CEL. Importing this module loads all of them, so only the
server imports it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.crd import objects as crd_objects
from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import Kind, require_built
from holdfast.api.kinds.declaration import KindRules
from holdfast.api.kinds.table import declarations
from holdfast.api.objects import field_support, metadata
from holdfast.api.objects.field_errors import FieldErrors, combine
from holdfast.api.objects.pods import updates
from holdfast.control.validation import cel_kinds
from holdfast.control.validation.crd import custom_resources

if TYPE_CHECKING:
    from typing import Any

    from holdfast.api.errors import Cause


def _load() -> dict[str, KindRules]:
    rules = cel_kinds.RULES
    declared = {kind.resource for kind in declarations() if kind.validated_with_cel}
    mismatched = rules.keys() ^ declared
    assert not mismatched, f"need both `validated_with_cel` and rules in cel_kinds: {mismatched}"
    return rules | {kind.resource: kind.rules() for kind in declarations() if kind.rules}


RULES = _load()
"""The rules of every supported built-in kind that is stored, by resource."""


def rules_for(kind: Kind) -> KindRules:
    """Return the rules of a kind. Raises ApiError NotImplemented if the kind is not supported."""
    if isinstance(kind, CustomKind):
        return _custom_rules(kind)
    rules = RULES.get(kind.resource)
    if rules is None:
        require_built(kind)
        raise LookupError(f"{kind.resource} is marked as supported but declares no rules")
    return rules


def _custom_rules(kind: CustomKind) -> KindRules:
    """Return the rules of a custom resource's kind, which come from its CRD's schema."""

    def revalidate(old: Any, new: Any, errors: FieldErrors) -> None:
        custom_resources.validate(kind, new, errors, old)

    return KindRules(
        partial(crd_objects.default, kind),
        partial(custom_resources.validate, kind),
        revalidate=revalidate,
    )


def default(kind: Kind, message: Any) -> None:
    """Apply Kubernetes' defaults to an object in place. This is idempotent.

    Raises ApiError (NotImplemented) if the kind is unsupported.
    """
    rules_for(kind).default(message)


def check(kind: Kind, message: Any, old: Any = None) -> list[Cause]:
    """Return a defaulted object's validation errors and its unsupported fields.

    If a field's value is not one of those that Kubernetes defines for it, only that validation
    error is reported. The field is not also reported as unsupported by Holdfast.
    """
    return combine(validate(kind, message, old), unsupported_fields(kind, message))


def validate(kind: Kind, message: Any, old: Any = None) -> list[Cause]:
    """Return the validation errors of a defaulted object.

    Its namespace and name must be set; the registry generates the name first. `old` is the stored
    object, or None for a new one.
    """
    rules = rules_for(kind)
    errors = FieldErrors()
    metadata.validate(message.metadata, kind, rules.name_rule, errors)
    if old is None or rules.revalidate is None:
        rules.validate(message, errors)
    else:
        rules.revalidate(old, message, errors)
    return errors


def validate_update(kind: Kind, old: Any, new: Any) -> list[Cause]:
    """Return the errors for changes that an update may not make. Also call `validate` on `new`."""
    errors = FieldErrors()
    metadata.validate_update(old.metadata, new.metadata, errors)
    rules_for(kind).validate_update(old, new, errors)
    return errors


def validate_metadata(kind: Kind, old: Any, new: Any) -> list[Cause]:
    """Validate an update that changed only the metadata.

    For such an update, this replaces both `validate` and `validate_update`.
    """
    errors = FieldErrors()
    metadata.validate(new.metadata, kind, rules_for(kind).name_rule, errors)
    metadata.validate_update(old.metadata, new.metadata, errors)
    if kind.resource == "pods":
        updates.validate_annotations(old, new, errors)
    elif isinstance(kind, CustomKind):
        custom_resources.validate_unchanged(kind, new, errors)
    return errors


def unsupported_fields(kind: Kind, message: Any) -> list[Cause]:
    """Return an error for each field that is set but unsupported, and so would have no effect.

    The status is not checked. Raises ApiError (NotImplemented) if the kind is unsupported.
    """
    rules_for(kind)
    errors = FieldErrors()
    field_support.check(message, errors)
    return errors
