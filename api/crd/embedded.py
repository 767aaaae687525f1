"""The apiVersion, kind and metadata of embedded resources (`x-kubernetes-embedded-resource`).

Their metadata is decoded like any object's: unknown fields are pruned, and invalid ones are errors.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api import codec
from holdfast.api.crd.schemas import StructuralSchema
from holdfast.api.errors import FIELD_ERRORS_MAX
from holdfast.api.meta.v1 import meta_pb2
from holdfast.api.objects import labels
from holdfast.api.objects.field_errors import FieldErrors, child_path
from holdfast.api.values import names


def normalize_metadata(
    value: Any, schema: StructuralSchema, path: str, errors: FieldErrors
) -> list[str]:
    """Normalize the metadata of embedded resources in place, and return the pruned paths.

    `value` is the JSON tree at the field path `path`. Invalid metadata is reported to `errors`.
    """
    pruned: list[str] = []
    if not schema.has_embedded:
        return pruned
    if isinstance(value, dict):
        if schema.embedded and "metadata" in value:
            pruned += _normalize_metadata(value, path, errors)
        for name, item in value.items():
            child_schema = schema.at(name)
            if child_schema is not None:
                pruned += normalize_metadata(item, child_schema, child_path(path, name), errors)
                del pruned[FIELD_ERRORS_MAX:]
    elif isinstance(value, list) and schema.items is not None:
        for index, item in enumerate(value):
            pruned += normalize_metadata(item, schema.items, f"{path}[{index}]", errors)
            del pruned[FIELD_ERRORS_MAX:]
    return pruned


def _normalize_metadata(value: dict[str, Any], path: str, errors: FieldErrors) -> list[str]:
    field_path = f"{path}.metadata"
    message, causes = codec.from_json(meta_pb2.ObjectMeta, value["metadata"], path=field_path)
    invalid = [cause for cause in causes if not codec.is_unknown(cause)]
    for cause in invalid:
        errors.invalid(field_path, value["metadata"], str(cause))
    if not invalid:
        value["metadata"] = codec.to_json(message)
    return [cause.field for cause in causes if codec.is_unknown(cause)]


def check(value: Any, schema: StructuralSchema, path: str, errors: FieldErrors) -> None:
    """Validate the type and metadata of every embedded resource in a value."""
    if not schema.has_embedded:
        return
    if isinstance(value, dict):
        if schema.embedded:
            _check_embedded_resource(value, path, errors)
        for name, item in value.items():
            child_schema = schema.at(name)
            if child_schema is not None:
                check(item, child_schema, child_path(path, name), errors)
    elif isinstance(value, list) and schema.items is not None:
        for index, item in enumerate(value):
            check(item, schema.items, f"{path}[{index}]", errors)


def _check_embedded_resource(value: dict[str, Any], path: str, errors: FieldErrors) -> None:
    for name in ("apiVersion", "kind"):
        field_path, text = f"{path}.{name}", value.get(name)
        if name not in value:
            errors.required(field_path)
        elif not isinstance(text, str):
            errors.invalid(field_path, text, "must be a string")
        elif not text:
            errors.invalid(field_path, text, "must not be empty")
        elif name == "apiVersion" and text.count("/") > 1:
            errors.invalid(field_path, text, f"unexpected GroupVersion string: {text}")
        elif name == "kind" and (problem := names.label_1035(text.lower())):
            errors.invalid(
                field_path, text, f"may have mixed case, but should otherwise match: {problem}"
            )
    metadata = value.get("metadata")
    if isinstance(metadata, dict):
        for name in ("name", "generateName"):
            if problem := names.path_segment(metadata.get(name) or ""):
                errors.invalid(f"{path}.metadata.{name}", metadata[name], problem)
        field_path = f"{path}.metadata"
        labels.validate(metadata.get("labels") or {}, f"{field_path}.labels", errors)
        labels.validate_annotations(
            metadata.get("annotations") or {}, f"{field_path}.annotations", errors
        )
