"""What a path of the Kubernetes API is about.

    /api/v1[/namespaces/NS]/PLURAL[/NAME[/SUBRESOURCE]]        the core group
    /apis/GROUP/VERSION[/namespaces/NS]/PLURAL[/NAME[/SUB]]    every other
    …/NAME/proxy/PATH                                          what an app in a pod answers

Pure module.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import kinds
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import SUBRESOURCES, Kind
from holdfast.control.access.request import Request as Access

if TYPE_CHECKING:
    from holdfast.control.rest.messages import Request

VERBS = {
    "DELETE": "delete", "GET": "get", "HEAD": "get", "OPTIONS": "get", "PATCH": "patch",
    "POST": "create", "PUT": "update",
}  # fmt: skip
"""The right that each method needs."""
_OF_MANY = {"get": "list", "delete": "deletecollection"}
_OF_NAMESPACES = ("status", "finalize")
"""What stands behind a namespace's name and is no resource in it."""


MEASURED = tuple(
    Kind(
        "metrics.k8s.io", "v1beta1", kind, plural, "", namespaced=namespaced, verbs=("get", "list")
    )
    for kind, plural, namespaced in (("NodeMetrics", "nodes", False), ("PodMetrics", "pods", True))
)
"""Kinds that are never stored, but made of what agents measure."""
PROXY, WATCH = "proxy", "watch"
_PROXIED = ("pods", "services")


class Target(NamedTuple):
    """name: "" = all of the kind. namespace: "" = of every one, or none."""

    kind: Kind
    namespace: str = ""
    name: str = ""
    subresource: str = ""


def group_of(path: str) -> tuple[str, str, list[str]] | None:
    """The group and version that a path begins with, and its parts after them; None when it names
    no version of a group."""
    parts = path.strip("/").split("/")
    if parts[0] == "api" and len(parts) > 1:
        return "", parts[1], parts[2:]
    if parts[0] == "apis" and len(parts) > 2:
        return parts[1], parts[2], parts[3:]
    return None


def collection(path: str) -> tuple[str, str] | None:
    """The resource and namespace of all the objects that a path is about, None = it is about one,
    or none."""
    found = group_of(path)
    if found is None:
        return None
    (group, _, parts), namespace = found, ""
    if len(parts) == 3 and parts[0] == "namespaces":
        namespace, parts = parts[1], parts[2:]
    if len(parts) != 1:
        return None
    return f"{parts[0]}.{group}" if group else parts[0], namespace


def about(request: Request) -> Access:
    """What a request asks for by its method and path, whether or not there is such a thing. The
    server of an aggregated API reads it alike. Source: RequestInfo of Kubernetes' apiserver."""
    group, _, parts = group_of(request.path) or ("", "", [])
    if not parts:
        return Access(request.method.lower(), "", path=request.path)
    verb = VERBS.get(request.method, "get")
    if parts[0] == WATCH and len(parts) > 1 and verb == "get":
        verb, parts = "watch", parts[1:]
    namespace = parts[1] if parts[0] == "namespaces" and len(parts) > 1 else ""
    if namespace and len(parts) > 2 and parts[2] not in _OF_NAMESPACES:
        parts = parts[2:]
    plural, name, subresource = (*parts, "", "")[:3]
    if not name:
        verb = _OF_MANY.get(verb, verb)
    if verb == "list":
        name = _selected(request.one("fieldSelector"))
        if request.one("watch", "0").lower() not in ("0", "false"):
            verb = "watch"
    resource = f"{plural}.{group}" if group else plural
    return Access(verb, resource, namespace, name, subresource, group=group)


def _selected(fields: str) -> str:
    """The one name that a field selector lets through, "" = any, or it is not plain to see."""
    for term in () if "\\" in fields else fields.split(","):
        label, _, value = term.partition("=")
        if label == "metadata.name":
            return value.removeprefix("=")
    return ""


def as_watch(request: Request, parts: list[str]) -> Request | None:
    """The watch that the older path …/watch/PLURAL[/NAME] means, None = it is none. parts: those
    after the version."""
    asked = about(request)
    if asked.verb != "watch" or asked.subresource or parts[1:2] in ([], [WATCH]):
        return None
    root = request.path.strip("/").split("/")[: -len(parts)]
    query = {**request.query, "watch": ["true"]}
    if asked.name:
        query["fieldSelector"] = [f"metadata.name={asked.name},{request.one('fieldSelector')}"]
    path = "/".join(("", *root, *(parts[1:-1] if asked.name else parts[1:])))
    return dataclasses.replace(request, path=path, query=query)


Find = Callable[[str, str, str], Kind | None]
"""The kind that people defined, by group, version and plural."""


def target(
    group: str, version: str, parts: list[str], find: Find = lambda *_: None
) -> Target | None:
    """What the parts after group and version mean, None when there is no such path.

    Raises ApiError NotFound for a kind that is known and not built.
    """
    namespace = ""
    if parts[0] == "namespaces" and len(parts) > 4 and parts[2] in _PROXIED and parts[4] == PROXY:
        parts = parts[:5]
    if parts[0] == "nodes" and len(parts) > 2 and parts[2] == PROXY:
        parts = parts[:3]
    if "" in parts:
        return None
    if parts[0] == "namespaces" and len(parts) > 2 and parts[2] not in _OF_NAMESPACES:
        namespace, parts = parts[1], parts[2:]
    kind = _served().get((group, version, parts[0])) or find(group, version, parts[0])
    if kind is None or len(parts) > 3 or (namespace and not kind.namespaced):
        return None
    if not kind.built and kind not in MEASURED:
        message = f"{kind.kind} ({kind.api_version}) is not supported yet"
        raise ApiError(Reason.NOT_FOUND, message, kind.resource)
    name, subresource = (*parts[1:], "", "")[:2]
    if name and kind.namespaced and not namespace:
        return None
    return Target(kind, namespace, name, subresource)


def kind_of(target: Target) -> tuple[str, str]:
    """The apiVersion and kind of what is sent to and answered from there."""
    part = SUBRESOURCES.get(target.subresource)
    if part is None or not part.kind:
        return target.kind.api_version, target.kind.kind
    return f"{part.group}/{part.version}".lstrip("/"), part.kind


@cache
def _served() -> dict[tuple[str, str, str], Kind]:
    found = (*kinds.all_kinds(), *MEASURED)
    return {(kind.group, kind.version, kind.plural): kind for kind in found}
