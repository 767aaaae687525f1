"""Validation of a custom resource against the schema of its CRD.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api import codec
from holdfast.api.crd import embedded
from holdfast.api.crd.kind import CustomKind
from holdfast.api.crd.objects import content_of, default_stored, value_at
from holdfast.api.messages import copy_of
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.validation.crd import lists, values
from holdfast.control.validation.crd.cel_rules import compiler, evaluation

REPLICAS_MAX = 2**31 - 1


def validate(kind: CustomKind, message: Any, errors: FieldErrors, old: Any = None) -> None:
    """Validate a custom resource against its schema and CEL rules.

    On an update, `old` is the stored object. Existing errors in unchanged values are tolerated
    (ratcheting).
    """
    tree, schema = _for_schema(kind, message), kind.schema
    before: Any = values.ABSENT if old is None else _for_schema(kind, old)
    values.check(tree, schema, "", errors, before)
    content = content_of(message)
    embedded.check(content, schema, "", errors)
    duplicates = FieldErrors()
    lists.check(content, schema, "", duplicates)
    if duplicates and old is not None:
        old_duplicates = FieldErrors()
        # Ratcheting: if the stored object has any duplicates, all duplicates are tolerated.
        lists.check(content_of(old), schema, "", old_duplicates)
        duplicates = FieldErrors() if old_duplicates else duplicates
    errors.extend(duplicates)
    evaluation.check(
        _for_cel(tree, message), schema, errors, old if old is None else _for_cel(before, old)
    )
    if kind.scale is not None:
        for steps in (kind.scale.spec_replicas, kind.scale.status_replicas):
            _check_replicas(content, steps, errors)


def validate_unchanged(kind: CustomKind, message: Any, errors: FieldErrors) -> None:
    """Validate an update that changed only the metadata, which a transition rule can reject.

    An object that is stored in another version is not checked, because the schema does not fit it.
    """
    rules = compiler.compile_schema(kind.schema)
    if rules is None or not rules.has_transitions or message.version != kind.version:
        return
    defaulted = copy_of(message)
    default_stored(kind, defaulted)
    tree = _for_cel(_for_schema(kind, defaulted), defaulted)
    evaluation.check(tree, kind.schema, errors, tree)


def _check_replicas(content: Any, steps: tuple[str, ...], errors: FieldErrors) -> None:
    """Validate the replica count at the field path `steps` in the object's `content`."""
    count, path = value_at(content, steps), "." + ".".join(steps)
    if count is None:
        return
    if not isinstance(count, int) or isinstance(count, bool):
        errors.invalid(path, count, "must be an integer")
    elif count < 0:
        errors.invalid(path, count, "should be a non-negative integer")
    elif count > REPLICAS_MAX:
        errors.invalid(path, count, f"should be less than or equal to {REPLICAS_MAX}")


def _for_cel(tree: dict[str, Any], message: Any) -> dict[str, Any]:
    """Return an object as CEL rules see it, with only name and generateName in its metadata."""
    meta = message.metadata
    names = {"name": meta.name, "generateName": meta.generateName}
    return {**tree, "metadata": {name: value for name, value in names.items() if value}}


def _for_schema(kind: CustomKind, message: Any) -> dict[str, Any]:
    """Return an object for schema validation, with metadata only if the schema restricts it.

    The general metadata rules are checked elsewhere, as for every kind.
    """
    metadata: dict[str, Any] = {}
    if "metadata" in kind.schema.properties:
        metadata = codec.to_json(message.metadata)
    head = {"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata}
    return {**head, **content_of(message)}
