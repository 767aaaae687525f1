"""What a request to an aggregated API is about, read from its path alone, as its server will.

Source: RequestInfo of apiserver's pkg/endpoints/request. Pure module.
"""

from __future__ import annotations

from holdfast.api.errors import ApiError, Reason
from holdfast.control.audit.policy import Asked
from holdfast.control.rest.messages import Request

_OF_ALL = {"get": "list", "delete": "deletecollection"}


def about(request: Request, verb: str, group: str, parts: list[str]) -> Asked:
    """verb: of its method. parts: of its path after the version, at least one. Raises ApiError
    BadRequest for a path that a server might take for another one."""
    if not {"", ".", ".."}.isdisjoint(parts):
        raise ApiError(Reason.BAD_REQUEST, 'no part of the path may be empty, "." or ".."')
    if parts[0] == "watch" and len(parts) > 1 and verb == "get":
        verb, parts = "watch", parts[1:]
    namespace = ""
    if parts[0] == "namespaces" and len(parts) > 1:
        namespace = parts[1]
        if len(parts) > 2 and parts[2] not in ("status", "finalize"):
            parts = parts[2:]
    resource, name, subresource = (*parts, "", "")[:3]
    if not name:
        verb = _OF_ALL.get(verb, verb)
    if verb == "list":
        name = _selected(request.one("fieldSelector"))
        if request.one("watch", "0").lower() not in ("0", "false"):
            verb = "watch"
    return Asked(verb, "", group, resource, namespace, name, subresource)


def _selected(fields: str) -> str:
    """The one name that a field selector lets through, "" = any, or it is not plain to see."""
    for term in () if "\\" in fields else fields.split(","):
        label, _, value = term.partition("=")
        if label == "metadata.name":
            return value.removeprefix("=")
    return ""
