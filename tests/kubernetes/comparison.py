"""Compare Holdfast's result for a manifest with the recorded result of Kubernetes.

The comparison allows for these deliberate differences:

- Where Kubernetes' error names a map (metadata.labels), Holdfast's names the entry
  (metadata.labels[app]).
- Where Kubernetes' error names a list or an enclosing field (volumeMounts.subPath), Holdfast's
  names the item and the field (volumeMounts[0].subPath).
- Holdfast stores canonical quantities. Kubernetes keeps the spelling of some (5., +1).
- A negative grace period becomes 1 s in every template. Kubernetes keeps it in the templates of
  ReplicationControllers.
- A pod of another scheduler gets a condition that says it is waiting for that scheduler.
- Holdfast reports every value that cannot be decoded. Kubernetes reports only the first value of a
  wrong type, without list indexes, and names no field for an invalid quantity or base64 value.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any

from holdfast.api import codec, kinds
from holdfast.api.errors import ApiError, Cause
from holdfast.api.identity import Identity
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.values import quantity
from holdfast.control.registry import strategies
from holdfast.control.registry.addresses import families
from holdfast.control.validation import objects

Tree = dict[str, Any]

_ENTRY = re.compile(r"\[[^]]*[^]\d][^]]*\]")
"""Matches a map key in a field path, such as `[app]`, but not a list index."""
UID = "00000000-0000-4000-8000-000000000000"
"""The UID of every object in the recordings. Jobs copy it into the labels of their pods."""
_CONTEXT: Any = SimpleNamespace(caller=Identity(""))
"""The request context that strategies receive. The recordings have no caller."""
_QUANTITY_MAP_SUFFIXES = ("limits", "requests", "capacity", "overhead")
_QUANTITY_PATHS = (".capacity", ".maximumVolumeSize")
_INDEX = re.compile(r"\[\d+\]")
_SEGMENT = re.compile(r"\w+")


def message_of(tree: Tree) -> tuple[kinds.Kind, Any, list[Cause]]:
    """Return the kind, the object as a create would store it, and any decoding errors.

    No addresses are allocated.
    """
    kind = kinds.by_kind(tree["apiVersion"], tree["kind"])
    message, causes = codec.from_json(kind.message, tree)
    if not causes:
        _set_metadata(kind, message.metadata)
        message.metadata.uid = UID
        strategies.strategy_of(kind).before_create(message, _CONTEXT)
        objects.default(kind, message)
        if kind.resource == "services" and message.spec.type != "ExternalName":
            families.resolve(message.spec, None, ["IPv4"], FieldErrors())
    return kind, message, causes


def differences(tree: Tree, reference: Tree) -> list[str]:
    """Return the differences between Holdfast's result and Kubernetes' `reference`, or [] if none.

    Each difference is a line of text for people to read.
    """
    errors = reference.get("errors") or []
    try:
        kind, message, decode_errors = message_of(tree)
    except ApiError as error:
        return _error_differences(error.causes, errors)
    if decode_errors:
        return (
            []
            if _same_decode_errors(decode_errors, errors)
            else [f"decoding errors: {decode_errors}, Kubernetes: {errors}"]
        )
    causes = objects.validate(kind, message)
    if causes or errors:
        return _error_differences(causes, errors)
    stored = codec.to_json(message, kind)
    for field in ("creationTimestamp", "uid"):
        stored["metadata"].pop(field, None)
    _remove_waiting_condition(stored.get("status") or {})
    return list(_value_differences(stored, reference["stored"], ""))


def _remove_waiting_condition(status: Tree) -> None:
    """Remove the WaitingForScheduler condition, which only Holdfast sets."""
    conditions = status.get("conditions") or []
    status["conditions"] = [c for c in conditions if c.get("reason") != "WaitingForScheduler"]


def _error_differences(causes: Iterable[Cause], errors: list[list[str]]) -> list[str]:
    """Return the field errors that only one side reports."""
    our_errors = {(str(cause.reason), _ENTRY.sub("", cause.field)) for cause in causes}
    their_errors = {(reason, _ENTRY.sub("", field)) for reason, field in errors}
    matched = {
        (our_error, their_error)
        for our_error in our_errors - their_errors
        for their_error in their_errors - our_errors
        if our_error[0] == their_error[0] and _is_subpath(their_error[1], our_error[1])
    }
    unmatched = (our_errors ^ their_errors) - {error for pair in matched for error in pair}
    return [f"{field}: {reason}" for reason, field in sorted(unmatched)]


def _is_subpath(path: str, full_path: str) -> bool:
    """Return whether the segments of `path` all occur in `full_path`, in the same order."""
    segments = iter(_SEGMENT.findall(full_path))
    return all(step in segments for step in _SEGMENT.findall(path))


def _set_metadata(kind: kinds.Kind, metadata: Any) -> None:
    """Set the metadata of a new object as the CLI and the registry do."""
    if kind.namespaced:
        metadata.namespace = metadata.namespace or "default"
    else:
        metadata.ClearField("namespace")
    # "bcdfg" stands in for the random suffix of a generated name.
    metadata.name = metadata.name or (metadata.generateName and metadata.generateName + "bcdfg")
    if kind.kind == "LimitRange":
        metadata.name = metadata.name or UID
    for field in ("uid", "creationTimestamp", "generation", "resourceVersion", "selfLink"):
        metadata.ClearField(field)


def _same_decode_errors(causes: list[Cause], errors: list[list[str]]) -> bool:
    """Return whether Kubernetes also fails to decode the object, for the same reason.

    `errors` holds Kubernetes' [reason, field] pairs. The reason "Type" means a value of the wrong
    type, and "Decoding" a failure that names no field.
    """
    if not errors or errors[0][0] == "Decoding":
        return bool(errors)
    fields = {_ENTRY.sub("", _INDEX.sub("", cause.field)) for cause in causes}
    if errors[0][0] == "Type":
        return errors[0][1] in fields
    return {cause.field for cause in causes} == {field for _, field in errors}


def _value_differences(ours: Any, theirs: Any, path: str) -> list[str]:
    if isinstance(ours, dict) and isinstance(theirs, dict):
        keys = sorted({*ours, *theirs})
        return [
            line
            for k in keys
            for line in _value_differences(ours.get(k), theirs.get(k), f"{path}.{k}")
        ]
    if isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        pairs = enumerate(zip(ours, theirs, strict=True))
        return [line for i, (o, t) in pairs for line in _value_differences(o, t, f"{path}[{i}]")]
    return (
        [] if _is_same(ours, theirs, path) else [f"{path.lstrip('.')}: {ours!r}, k8s: {theirs!r}"]
    )


def _is_same(ours: Any, theirs: Any, path: str) -> bool:
    """Return whether two values are equivalent, even if they are spelled differently."""
    if ours in (None, []) and theirs in (None, []):
        return True  # protobuf does not distinguish them
    if theirs and (
        path in _QUANTITY_PATHS or path.rpartition(".")[0].endswith(_QUANTITY_MAP_SUFFIXES)
    ):
        theirs = quantity.canonical(theirs)
    if path.endswith(".terminationGracePeriodSeconds"):
        theirs = max(1, theirs) if ours else theirs
    return bool(ours == theirs)
