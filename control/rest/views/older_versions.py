"""Serve built-in kinds in API versions other than the stored one, including events.k8s.io Events.

A request is converted to the stored version and handled as JSON, and its response is converted
back.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import AsyncGenerator, Callable, Mapping
from functools import cache, partial
from typing import Any

import orjson
from multidict import CIMultiDict

from holdfast.api import codec, kinds
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.api.kinds.table import conversion
from holdfast.control.rest import bodies
from holdfast.control.rest.bodies import FieldValidation
from holdfast.control.rest.messages import JSON, RestRequest, RestResponse, UpgradeResponse

_TABLE = f"{JSON};as=Table;v=v1;g=meta.k8s.io"
_WHOLE_OBJECT_METHODS = ("POST", "PUT")
GroupVersion = tuple[str, str]
"""The group and version that a client asked for. Parameters of this type are named `older`."""


def stored_kind(group: str, version: str, parts: list[str]) -> Kind | None:
    """Return the stored kind if a path asks for it in another version, and otherwise None."""
    plural = parts[2] if parts[0] == "namespaces" and len(parts) > 2 else parts[0]
    return _older_kinds().get((group, version, plural))


@cache
def _older_kinds() -> dict[tuple[str, str, str], Kind]:
    supported = (kind for kind in kinds.all_kinds() if kind.built)
    return {(*older, kind.plural): kind for kind in supported for older in kind.older_versions}


def convert_request(
    request: RestRequest, kind: Kind, older: GroupVersion, field_validation: FieldValidation
) -> RestRequest:
    """Convert a request to the stored version. Raises ApiError if its body is invalid.

    `field_validation` says how unknown fields are handled.
    """
    headers = CIMultiDict(request.headers)
    table = "as=Table" in headers.get("Accept", "")
    headers["Accept"] = f"{_TABLE},{JSON}" if table else JSON
    root = f"/apis/{kind.api_version}" if kind.group else f"/api/{kind.version}"
    path = request.path.replace(f"/apis/{'/'.join(older)}", root, 1)
    body, query = request.body, dict(request.query)
    renamed = conversion(kind, *older).renamed_fields
    if "fieldSelector" in query:
        query["fieldSelector"] = [
            _convert_selector(text, renamed) for text in query["fieldSelector"]
        ]
    if request.method in _WHOLE_OBJECT_METHODS:
        body = _to_stored_version(request, kind, older, field_validation)
        headers["Content-Type"] = JSON
    elif request.method == "PATCH":  # reject fields that only the older version has
        if "apply" in headers.get("Content-Type", ""):
            message = f"apply {kind.kind} as {kind.api_version}"
            raise ApiError(Reason.BAD_REQUEST, message, kind.kind)
        query["fieldValidation"] = ["Strict"]
        body = _convert_patch(body, renamed)
    convert = partial(_to_older_version, kind, older, conversion(kind, *older).from_stored)
    return dataclasses.replace(
        request, path=path, headers=headers, body=body, query=query, convert=convert
    )


def _convert_selector(text: str, renamed: Mapping[str, str]) -> str:
    """Rename the fields in a field selector to those of the stored version."""
    terms = []
    for term in text.split(","):
        name, *rest = re.split(r"(?=[.=!])", term, maxsplit=1)
        terms.append("".join((renamed.get(name, name), *rest)))
    return ",".join(terms)


def _convert_patch(body: bytes, renamed: Mapping[str, str]) -> bytes:
    """Rename the fields in a patch to those of the stored version.

    Invalid JSON is returned unchanged, and the patch handler then rejects it.
    """
    try:
        tree = orjson.loads(body) if renamed else None
    except orjson.JSONDecodeError:
        return body
    if isinstance(tree, dict):
        return orjson.dumps({renamed.get(name, name): value for name, value in tree.items()})
    if isinstance(tree, list):
        for step in filter(lambda step: isinstance(step, dict), tree):
            for field in ("path", "from"):
                if isinstance(step.get(field), str):
                    top, slash, rest = step[field][1:].partition("/")
                    step[field] = f"/{renamed.get(top, top)}{slash}{rest}"
        return orjson.dumps(tree)
    return body


def convert_response(
    response: RestResponse | UpgradeResponse, kind: Kind, older: GroupVersion
) -> RestResponse | UpgradeResponse:
    """Convert the response to the version that the client asked for."""
    if isinstance(response, UpgradeResponse) or not response.content_type.startswith(JSON):
        return response
    if response.is_list:  # It has used `RestRequest.convert`.
        return response
    convert = partial(_to_older_version, kind, older, conversion(kind, *older).from_stored)
    if isinstance(response.body, bytes | list):
        content = response.body if isinstance(response.body, bytes) else b"".join(response.body)
        body = orjson.dumps(convert(orjson.loads(content)))
        return dataclasses.replace(response, body=body)
    return dataclasses.replace(response, body=_events(response.body, convert), attach=None)


async def _events(
    lines: AsyncGenerator[bytes, None], convert: Callable[[Any], Any]
) -> AsyncGenerator[bytes, None]:
    """Convert the objects in a watch stream to the version that the client asked for."""
    async for part in lines:
        for line in part.splitlines():
            event = orjson.loads(line)
            event["object"] = convert(event["object"])
            yield orjson.dumps(event) + b"\n"


def _to_older_version(
    kind: Kind, older: GroupVersion, convert: Callable[[Any], Any], tree: dict[str, Any]
) -> Any:
    """Convert an object or a list. Other kinds, such as Status, are unchanged."""
    if tree.get("kind") == kind.kind:
        return convert(tree)
    if tree.get("kind") == kind.list_kind:
        items = [convert(item) for item in tree["items"]]
        return tree | {"apiVersion": "/".join(older), "items": items}
    return tree


def _to_stored_version(
    request: RestRequest, kind: Kind, older: GroupVersion, validation: FieldValidation
) -> bytes:
    """Return a request's body in the stored version, as JSON."""
    (served,) = (
        candidate
        for candidate in kinds.served()
        if (candidate.group, candidate.version, candidate.plural) == (*older, kind.plural)
    )
    sent = bodies.decode_body(
        request.body,
        request.headers.get("Content-Type", ""),
        served.message,
        (served.api_version, served.kind),
        validation,
    )
    tree = codec.to_json(served.message.FromString(sent.data), served)
    message, _ = conversion(kind, *older).to_stored(tree)
    return codec.to_json_bytes(message, kind)
