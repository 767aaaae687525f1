"""The path and query parameters of each operation in the OpenAPI documents.

The names are Kubernetes', and the descriptions state what this server does.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from google.protobuf.descriptor import Descriptor

from holdfast.api.codec.fields import Cardinality, JsonForm, json_fields

Parameter = dict[str, Any]


def _query(name: str, type_: str, description: str) -> Parameter:
    return {
        "name": name,
        "in": "query",
        "description": description,
        "schema": {"type": type_, "uniqueItems": True},
    }


def _path(name: str, description: str) -> Parameter:
    return {
        "name": name,
        "in": "path",
        "description": description,
        "required": True,
        "schema": {"type": "string", "uniqueItems": True},
    }


NAME = _path("name", "The object's name.")
NAMESPACE = _path("namespace", "The object's namespace.")
PRETTY = _query("pretty", "string", "Whether the response is indented.")

_DRY_RUN = _query("dryRun", "string", '"All" validates the request without storing anything.')
_MANAGER = _query("fieldManager", "string", "The manager that owns the fields this write sets.")
_VALIDATION = _query(
    "fieldValidation",
    "string",
    'How to treat unknown and duplicate fields: "Strict", "Warn" or "Ignore".',
)
_FORCE = _query("force", "boolean", "For apply: take over fields that other managers own.")
_WRITE = (_DRY_RUN, _MANAGER, _VALIDATION)
_DELETE = (
    _DRY_RUN,
    _query("gracePeriodSeconds", "integer", "The time to terminate; 0 deletes immediately."),
    _query(
        "propagationPolicy",
        "string",
        'Delete dependents afterwards ("Background"), first ("Foreground") or never ("Orphan").',
    ),
)
_SELECTION = (
    _query("continue", "string", "The continue token from the previous page."),
    _query("fieldSelector", "string", "Selects objects by their fields."),
    _query("labelSelector", "string", "Selects objects by their labels."),
    _query("limit", "integer", "The maximum number of objects in a page."),
    _query("resourceVersion", "string", "The version to read; the default is the latest."),
    _query("resourceVersionMatch", "string", '"Exact" or "NotOlderThan" resourceVersion.'),
    _query("timeoutSeconds", "integer", "The time limit of a watch or list."),
)
_LIST = (
    *_SELECTION,
    _query("allowWatchBookmarks", "boolean", "Allow BOOKMARK events in a watch."),
    _query("sendInitialEvents", "boolean", "Start a watch with all existing objects."),
    _query("watch", "boolean", "Stream changes instead of returning a list."),
)

OF_ACTION: dict[str, tuple[Parameter, ...]] = {
    "list": _LIST,
    "get": (),
    "post": _WRITE,
    "put": _WRITE,
    "patch": (*_WRITE, _FORCE),
    "delete": _DELETE,
    "deletecollection": (*_DELETE, *_SELECTION),
    "connect": (),
}
"""The query parameters for each value of x-kubernetes-action."""


def of_options(descriptor: Descriptor) -> list[Parameter]:
    """Return a query parameter for each field of an options message, such as PodLogOptions."""
    parameters = []
    for name, field in json_fields(descriptor).items():
        is_typed = field.form in (JsonForm.BOOLEAN, JsonForm.INTEGER)
        type_ = str(field.form) if is_typed and field.many is Cardinality.ONE else "string"
        parameters.append(_query(name, type_, f"{name} of the request."))
    return parameters
