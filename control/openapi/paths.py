"""The OpenAPI paths and operations of a kind.

Operation IDs match Kubernetes', because generated clients derive method names from them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from importlib import import_module
from typing import Any, NamedTuple

from google.protobuf.descriptor import Descriptor

from holdfast.api import kinds
from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import SUBRESOURCES, Kind, Subresource
from holdfast.api.meta.v1 import meta_pb2
from holdfast.api.schemas.builtin import REFERENCE, Schema, reference
from holdfast.api.schemas.custom_resources import definition_name
from holdfast.control.openapi import parameters

Path = dict[str, Any]

PATCHES = (
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
)
_STATUS: Descriptor = meta_pb2.Status.DESCRIPTOR
_DELETE_OPTIONS: Descriptor = meta_pb2.DeleteOptions.DESCRIPTOR
_PATCH: Descriptor = meta_pb2.Patch.DESCRIPTOR
COMMON = (_STATUS, _DELETE_OPTIONS, _PATCH)
"""The types that the operations of every kind refer to."""


class OpenApiVerb(NamedTuple):
    """How an API verb appears in OpenAPI."""

    method: str
    """The HTTP method."""
    action: str
    """The value of x-kubernetes-action."""
    prefix: str
    """The start of the operation ID."""


_VERBS = {
    "create": OpenApiVerb("post", "post", "create"),
    "delete": OpenApiVerb("delete", "delete", "delete"),
    "deletecollection": OpenApiVerb("delete", "deletecollection", "delete"),
    "get": OpenApiVerb("get", "get", "read"),
    "list": OpenApiVerb("get", "list", "list"),
    "patch": OpenApiVerb("patch", "patch", "patch"),
    "update": OpenApiVerb("put", "put", "replace"),
}
_OF_COLLECTION = ("create", "deletecollection", "list")


class _PathContext(NamedTuple):
    """What all operations on one path share."""

    kind: Kind
    scope: str
    """The text before the kind in operation IDs, such as "Namespaced"."""
    suffix: str
    """The text after the kind in operation IDs, such as "Status"."""
    gvk: tuple[str, str, str]
    """The value of x-kubernetes-group-version-kind."""
    request_schema: Schema
    """The schema of the request body."""
    response_schema: Schema | None
    """The schema of the response, or None for plain text."""


def root_of(group: str, version: str) -> str:
    """Return the URL prefix of a group version, such as "api/v1" or "apis/apps/v1"."""
    return f"apis/{group}/{version}" if group else f"api/{version}"


def paths_of(kind: Kind) -> dict[str, Path]:
    """Return all path items of a kind, by URL."""
    root = f"/{root_of(kind.group, kind.version)}"
    scoped = f"{root}/namespaces/{{namespace}}" if kind.namespaced else root
    collection = f"{scoped}/{kind.plural}"
    schema, gvk = _object_schema_ref(kind), (kind.group, kind.version, kind.kind)
    context = _PathContext(kind, "Namespaced" * kind.namespaced, "", gvk, schema, schema)
    scope_params = [parameters.NAMESPACE] * kind.namespaced
    collection_params = [*scope_params, parameters.PRETTY]
    object_path, object_params = f"{collection}/{{name}}", [parameters.NAME, *collection_params]
    paths = {
        collection: _path(context, _verbs(kind, collection=True), collection_params),
        object_path: _path(context, _verbs(kind, collection=False), object_params),
    }
    if kind.namespaced and "list" in kind.verbs:
        everywhere = context._replace(scope="", suffix="ForAllNamespaces")
        paths[f"{root}/{kind.plural}"] = _path(everywhere, ("list",), [parameters.PRETTY])
    for name in kind.subresources:
        paths[f"{object_path}/{name}"] = _subresource(context, name, [*object_params])
    return {address: path for address, path in paths.items() if path}


def types_of(kind: Kind) -> list[Descriptor]:
    """Return the message types that a kind's operations accept and return."""
    subresources = (name for name in kind.subresources if SUBRESOURCES[name].kind)
    messages: Any = [kinds.subresource_message(kind, name).DESCRIPTOR for name in subresources]
    if isinstance(kind, CustomKind):  # its own types come from the CRD
        return [*messages, *COMMON]
    descriptor: Any = kind.message.DESCRIPTOR
    lists = [descriptor.file.message_types_by_name[kind.list_kind]] if "list" in kind.verbs else []
    return [descriptor, *lists, *messages, *COMMON]


def _verbs(kind: Kind, *, collection: bool) -> tuple[str, ...]:
    return tuple(
        verb for verb in kind.verbs if verb in _VERBS and (verb in _OF_COLLECTION) is collection
    )


def _subresource(parent: _PathContext, name: str, path_params: list[parameters.Parameter]) -> Path:
    """Return the path item of a subresource."""
    subresource = SUBRESOURCES[name]
    context = parent._replace(suffix=name.capitalize())
    if subresource.options:
        options = getattr(import_module("holdfast.api.core.v1.core_pb2"), subresource.options)
        path_params = [*path_params, *parameters.of_options(options.DESCRIPTOR)]
        context = context._replace(response_schema=None)
    if subresource.kind:
        gvk = (subresource.group, subresource.version, subresource.kind)
        context = context._replace(gvk=gvk)
    if subresource.connects:
        path_params = [parameter for parameter in path_params if parameter is not parameters.PRETTY]
        return _connections(context, subresource, path_params)
    if subresource.kind:
        message: Any = kinds.subresource_message(parent.kind, name).DESCRIPTOR
        context = context._replace(
            request_schema=reference(message), response_schema=reference(message)
        )
    return _path(context, subresource.verbs, path_params)


def _connections(
    context: _PathContext, subresource: Subresource, path_params: list[parameters.Parameter]
) -> Path:
    """Return the path item of a subresource that connects to a pod, such as exec."""
    path = {}
    for verb in subresource.verbs:
        method = _VERBS[verb].method
        api_verb = OpenApiVerb(method, "connect", f"connect{method.capitalize()}")
        path[method] = _build_operation(context, api_verb, _responses(None, created=False))
    return {**path, "parameters": path_params}


def _path(
    context: _PathContext, verbs: tuple[str, ...], path_params: list[parameters.Parameter]
) -> Path:
    """Return the path item for some verbs, or {} if there are none."""
    path = {_VERBS[verb].method: _of_verb(context, verb) for verb in verbs}
    return {**path, "parameters": path_params} if path else {}


def _of_verb(context: _PathContext, verb: str) -> Schema:
    api_verb = _VERBS[verb]
    response_schema = context.response_schema
    if verb == "list":
        response_schema = _list_of(context.kind)
    elif api_verb.method == "delete":
        response_schema = reference(_STATUS)
    created = api_verb.method in ("patch", "post", "put")
    definition = _build_operation(context, api_verb, _responses(response_schema, created=created))
    action_params = parameters.OF_ACTION[api_verb.action]
    if action_params:
        definition["parameters"] = list(action_params)
    if api_verb.method == "delete":
        definition["requestBody"] = {"content": {"*/*": {"schema": reference(_DELETE_OPTIONS)}}}
    elif api_verb.method == "patch":
        accepted = PATCHES if not isinstance(context.kind, CustomKind) else PATCHES[:-1]
        types = {type_: {"schema": reference(_PATCH)} for type_ in accepted}
        definition["requestBody"] = {"content": types, "required": True}
    elif created:
        content = {"*/*": {"schema": context.request_schema}}
        definition["requestBody"] = {"content": content, "required": True}
    return definition


def _object_schema_ref(kind: Kind) -> Schema:
    """Return a reference to the schema of the kind's objects."""
    if isinstance(kind, CustomKind):
        return {"$ref": REFERENCE + definition_name(kind, kind.kind)}
    descriptor: Any = kind.message.DESCRIPTOR
    return reference(descriptor)


def _list_of(kind: Kind) -> Schema:
    if isinstance(kind, CustomKind):
        return {"$ref": REFERENCE + definition_name(kind, kind.list_kind)}
    descriptor: Any = kind.message.DESCRIPTOR
    return reference(descriptor.file.message_types_by_name[kind.list_kind])


def _build_operation(context: _PathContext, api_verb: OpenApiVerb, responses: Schema) -> Schema:
    """Return an operation with its ID, tags, responses and Kubernetes extensions."""
    kind, (group, version, kind_name) = context.kind, context.gvk
    family = "".join(map(str.capitalize, _family(kind.group)))
    collection = "Collection" * (api_verb.action == "deletecollection")
    subject = f"{context.scope}{kind.kind}{context.suffix}"
    return {
        "operationId": f"{_prefix(api_verb, family, kind)}{collection}{subject}",
        "tags": [f"{_tag(kind.group)}_{kind.version}"],
        "responses": responses,
        "x-kubernetes-action": api_verb.action,
        "x-kubernetes-group-version-kind": {"group": group, "kind": kind_name, "version": version},
    }


def _prefix(api_verb: OpenApiVerb, family: str, kind: Kind) -> str:
    version = kind.version.capitalize()
    if api_verb.action == "connect":  # connectCoreV1Get…
        return f"connect{family}{version}{api_verb.method.capitalize()}"
    return f"{api_verb.prefix}{family}{version}"


def _family(group: str) -> list[str]:
    """Split a group name into words: ["rbac", "authorization"] for "rbac.authorization.k8s.io"."""
    return (group.removesuffix(".k8s.io") or "core").split(".")


def _tag(group: str) -> str:
    first, *others = _family(group)
    return first + "".join(map(str.capitalize, others))


def _responses(response_schema: Schema | None, *, created: bool) -> Schema:
    schema = {"type": "string"} if response_schema is None else response_schema
    type_ = "text/plain" if response_schema is None else "application/json"
    content = {type_: {"schema": schema}}
    responses: Schema = {"200": {"description": "OK", "content": content}}
    if created:
        responses["201"] = {"description": "Created", "content": content}
    responses["401"] = {"description": "Unauthorized"}
    return responses
