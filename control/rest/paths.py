"""Parse the URL paths of the Kubernetes API.

    /api/v1[/namespaces/NS]/PLURAL[/NAME[/SUBRESOURCE]]        the core group
    /apis/GROUP/VERSION[/namespaces/NS]/PLURAL[/NAME[/SUB]]    other groups
    …/NAME/proxy/PATH                                          proxied to a pod

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from functools import cache, lru_cache
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import kinds
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import SUBRESOURCES, Kind
from holdfast.control.access.attributes import AccessAttributes

if TYPE_CHECKING:
    from holdfast.control.rest.messages import RestRequest

VERBS = {
    "DELETE": "delete", "GET": "get", "HEAD": "get", "OPTIONS": "get", "PATCH": "patch",
    "POST": "create", "PUT": "update",
}  # fmt: skip
"""The RBAC verb for each HTTP method."""
_COLLECTION_VERBS = {"get": "list", "delete": "deletecollection"}
"""The verbs that replace get and delete when the path names a collection."""
_NAMESPACE_SUBRESOURCES = ("status", "finalize")
"""The subresources of a Namespace, which must not be mistaken for resources inside it."""


METRICS_KINDS = tuple(
    Kind(
        "metrics.k8s.io", "v1beta1", kind, plural, "", namespaced=namespaced, verbs=("get", "list")
    )
    for kind, plural, namespaced in (("NodeMetrics", "nodes", False), ("PodMetrics", "pods", True))
)
"""The kinds of the metrics API. They are never stored, but built from node agents' reports."""
COMPONENT_STATUS = kinds.by_resource("componentstatuses")
"""A kind that only the REST API serves. Its objects are computed for each request."""
PROXY, WATCH = "proxy", "watch"
_PROXIED = ("pods", "services")
"""The namespaced resources that have a proxy subresource."""
PARSED_MAX = 512
PARSED_CHARACTERS_MAX = 512
"""How many parsed paths are cached, and the length of the longest one."""


class ResourceTarget(NamedTuple):
    """The objects that a path refers to."""

    kind: Kind
    namespace: str = ""
    """Empty for all namespaces, or for a cluster-scoped kind."""
    name: str = ""
    """Empty for a collection."""
    subresource: str = ""


class ParsedPath(NamedTuple):
    """What a path means in any cluster. Requests share it, so do not modify it."""

    api_path: tuple[str, str, list[str]] | None
    """The result of `split_group_version`."""
    target: ResourceTarget | None
    """Set if the path refers to a supported built-in kind in its stored version."""


def parse_path(path: str) -> ParsedPath:
    """Parse a path, or return the cached result."""
    return _parse_cached(path) if len(path) <= PARSED_CHARACTERS_MAX else _parse(path)


def _parse(path: str) -> ParsedPath:
    api_path = split_group_version(path)
    try:
        return ParsedPath(api_path, resolve_target(*api_path) if api_path and api_path[2] else None)
    except ApiError:
        return ParsedPath(api_path, None)


_parse_cached = lru_cache(maxsize=PARSED_MAX)(_parse)


def split_group_version(path: str) -> tuple[str, str, list[str]] | None:
    """Split a path into group, version and remaining segments. Returns None without a version."""
    parts = path.strip("/").split("/")
    if parts[0] == "api" and len(parts) > 1:
        return "", parts[1], parts[2:]
    if parts[0] == "apis" and len(parts) > 2:
        return parts[1], parts[2], parts[3:]
    return None


def parse_collection(path: str) -> tuple[str, str] | None:
    """Return the resource and namespace of a collection path, or None for any other path."""
    api_path, target = parse_path(path)
    if api_path is None or (target is not None and target.name):
        return None
    (group, _, parts), namespace = api_path, ""
    if len(parts) == 3 and parts[0] == "namespaces":
        namespace, parts = parts[1], parts[2:]
    if len(parts) != 1:
        return None
    return f"{parts[0]}.{group}" if group else parts[0], namespace


def request_attributes(request: RestRequest) -> AccessAttributes:
    """Return a request's attributes from its method and path, whether or not the resource exists.

    This follows RequestInfo in Kubernetes' apiserver, so an aggregated API server reads the request
    in the same way.
    """
    group, _, parts = split_group_version(request.path) or ("", "", [])
    if not parts:
        return AccessAttributes(request.method.lower(), "", path=request.path)
    verb = VERBS.get(request.method, "get")
    if parts[0] == WATCH and len(parts) > 1 and verb == "get":
        verb, parts = "watch", parts[1:]
    namespace = parts[1] if parts[0] == "namespaces" and len(parts) > 1 else ""
    if namespace and len(parts) > 2 and parts[2] not in _NAMESPACE_SUBRESOURCES:
        parts = parts[2:]
    plural, name, subresource = (*parts, "", "")[:3]
    if not name:
        verb = _COLLECTION_VERBS.get(verb, verb)
    if verb == "list":
        name = _selected_name(request.parameter("fieldSelector"))
        if request.parameter("watch", "0").lower() not in ("0", "false"):
            verb = "watch"
    resource = f"{plural}.{group}" if group else plural
    return AccessAttributes(verb, resource, namespace, name, subresource, group=group)


def _selected_name(fields: str) -> str:
    """Return the name that a field selector requires, or "" if there is none or it has escapes."""
    if "\\" in fields:
        return ""
    for term in fields.split(","):
        label, _, value = term.partition("=")
        if label == "metadata.name":
            return value.removeprefix("=")
    return ""


def as_watch(request: RestRequest, parts: list[str]) -> RestRequest | None:
    """Convert a deprecated …/watch/PLURAL[/NAME] request to ?watch=true, or return None.

    `parts` are the path segments after the version.
    """
    attributes = request_attributes(request)
    if attributes.verb != "watch" or attributes.subresource or parts[1:2] in ([], [WATCH]):
        return None
    root = request.path.strip("/").split("/")[: -len(parts)]
    query = {**request.query, "watch": ["true"]}
    if attributes.name:
        query["fieldSelector"] = [
            f"metadata.name={attributes.name},{request.parameter('fieldSelector')}"
        ]
    path = "/".join(("", *root, *(parts[1:-1] if attributes.name else parts[1:])))
    return dataclasses.replace(request, path=path, query=query)


FindCustomKind = Callable[[str, str, str], Kind | None]
"""Looks up a custom resource kind by group, version and plural."""


def resolve_target(
    group: str, version: str, parts: list[str], find: FindCustomKind = lambda *_: None
) -> ResourceTarget | None:
    """Resolve the segments after group and version, or return None if there is no such path.

    Raises ApiError NotFound for a Kubernetes kind that Holdfast does not support.
    """
    namespace = ""
    if parts[0] == "namespaces" and len(parts) > 4 and parts[2] in _PROXIED and parts[4] == PROXY:
        parts = parts[:5]
    if parts[0] == "nodes" and len(parts) > 2 and parts[2] == PROXY:
        parts = parts[:3]
    if "" in parts:
        return None
    if parts[0] == "namespaces" and len(parts) > 2 and parts[2] not in _NAMESPACE_SUBRESOURCES:
        namespace, parts = parts[1], parts[2:]
    kind = _builtin_kinds().get((group, version, parts[0])) or find(group, version, parts[0])
    if kind is None or len(parts) > 3 or (namespace and not kind.namespaced):
        return None
    if not kind.built and kind not in (COMPONENT_STATUS, *METRICS_KINDS):
        message = f"{kind.kind} ({kind.api_version}) is not supported yet"
        raise ApiError(Reason.NOT_FOUND, message, kind.resource)
    name, subresource = (*parts[1:], "", "")[:2]
    if name and kind.namespaced and not namespace:
        return None
    return ResourceTarget(kind, namespace, name, subresource)


def kind_of(target: ResourceTarget) -> tuple[str, str]:
    """Return the apiVersion and kind of a target's request and response bodies."""
    subresource = SUBRESOURCES.get(target.subresource)
    if subresource is None or not subresource.kind:
        return target.kind.api_version, target.kind.kind
    return f"{subresource.group}/{subresource.version}".lstrip("/"), subresource.kind


@cache
def _builtin_kinds() -> dict[tuple[str, str, str], Kind]:
    all_kinds = (*kinds.all_kinds(), *METRICS_KINDS)
    return {(kind.group, kind.version, kind.plural): kind for kind in all_kinds}
