"""Validation of ObjectMeta: names, labels, owner references, finalizers and immutable fields.

It runs for every kind, before the kind's own validation.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.objects import labels
from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.objects.storage import fencing
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind
    from holdfast.api.meta.v1 import meta_pb2 as meta
    from holdfast.api.objects.field_errors import FieldErrors

STANDARD_FINALIZERS = ("kubernetes", "orphan", "foregroundDeletion")
_GROUPS_WITH_ANY_FINALIZER = (
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "apiregistration.k8s.io",
    "coordination.k8s.io",
    "node.k8s.io",
    "policy",
)
"""API groups whose objects, like custom resources, may have finalizers without a "/"."""

NameRule = Callable[[str], str]
"""A syntax check for names. It returns the violated rule, or "" for a valid name."""


def validate(item: meta.ObjectMeta, kind: Kind, rule: NameRule, errors: FieldErrors) -> None:
    """Validate `item`, an object's metadata. `rule` is the kind's validator for names."""
    _validate_names(item, rule, errors)
    if not kind.namespaced:
        if item.namespace:
            errors.forbidden("metadata.namespace", "not allowed on this type")
    elif not item.namespace:
        errors.required("metadata.namespace")
    elif violation := names.label(item.namespace):
        errors.invalid("metadata.namespace", item.namespace, violation)
    if item.labels:
        labels.validate(item.labels, "metadata.labels", errors)
    if item.annotations:
        labels.validate_annotations(item.annotations, "metadata.annotations", errors)
    if item.ownerReferences:
        _validate_owners(item, errors)
    if item.finalizers:
        _validate_finalizers(item, kind, errors)


def validate_template(item: meta.ObjectMeta, path: str, errors: FieldErrors) -> None:
    """Validate a template's metadata, of which only labels and annotations are used.

    This includes Holdfast's self-fencing annotation (see `storage.fencing`).
    """
    labels.validate(item.labels, f"{path}.labels", errors)
    labels.validate_annotations(item.annotations, f"{path}.annotations", errors)
    fencing.validate(item.annotations, path, errors)


def validate_update(old: meta.ObjectMeta, new: meta.ObjectMeta, errors: FieldErrors) -> None:
    """Reject changes to immutable metadata, and new finalizers on an object being deleted.

    An immutable field that is empty in `new` counts as unchanged.
    """
    for field in ("name", "namespace", "uid"):
        before, after = getattr(old, field), getattr(new, field)
        if after and before != after:
            errors.invalid(f"metadata.{field}", after, IMMUTABLE)
    for field in ("creationTimestamp", "deletionTimestamp"):
        previous, updated = getattr(old, field).seconds, getattr(new, field).seconds
        if previous and updated and previous != updated:
            errors.invalid(f"metadata.{field}", f"{updated} s", IMMUTABLE)
    if old.HasField("deletionTimestamp"):
        added = [name for name in new.finalizers if name not in old.finalizers]
        if added:
            detail = "no new finalizers can be added if the object is being deleted, found new "
            errors.forbidden("metadata.finalizers", detail + f"finalizers {', '.join(added)}")


def _validate_names(item: meta.ObjectMeta, rule: NameRule, errors: FieldErrors) -> None:
    if item.generateName:
        # The generated suffix ends in a letter or digit, so a trailing '-' or '.' is valid here.
        prefix = item.generateName
        violation = rule(prefix[:-1] + "x" if prefix[-1] in "-." else prefix)
        if violation:
            errors.invalid("metadata.generateName", item.generateName, violation)
    if not item.name:
        errors.required("metadata.name", "name or generateName is required")
    elif violation := rule(item.name):
        errors.invalid("metadata.name", item.name, violation)


def _validate_owners(item: meta.ObjectMeta, errors: FieldErrors) -> None:
    controller = ""
    for index, owner in enumerate(item.ownerReferences):
        path = f"metadata.ownerReferences[{index}]"
        for field in ("apiVersion", "kind", "name", "uid"):
            if not getattr(owner, field):
                errors.required(f"{path}.{field}")
        if owner.kind == "Event" and owner.apiVersion == "v1":
            errors.invalid(path, "v1, Kind=Event", "is disallowed from being an owner")
        if owner.controller and controller:
            detail = "only one reference can have controller set to true, found it in "
            errors.invalid(
                "metadata.ownerReferences", owner.name, f"{detail}{controller} and {owner.name}"
            )
        elif owner.controller:
            controller = owner.name


def _validate_finalizers(item: meta.ObjectMeta, kind: Kind, errors: FieldErrors) -> None:
    takes_any = kind.group in _GROUPS_WITH_ANY_FINALIZER or kinds.is_custom(kind.resource)
    for index, name in enumerate(item.finalizers):
        path = f"metadata.finalizers[{index}]"
        if violation := names.qualified(name):
            errors.invalid(path, name, violation)
        elif not (takes_any or "/" in name or name in STANDARD_FINALIZERS):
            detail = "name is neither a standard finalizer name nor is it fully qualified"
            errors.invalid(path, name, detail)
    if "orphan" in item.finalizers and "foregroundDeletion" in item.finalizers:
        detail = 'finalizer "orphan" and "foregroundDeletion" cannot be both set'
        errors.invalid("metadata.finalizers", "orphan", detail)
