"""Responses for documents that rarely change, which clients cache and revalidate by ETag.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from typing import Any

import orjson

from holdfast.control.rest.messages import JSON, TEXT, RestRequest, RestResponse


def cacheable_json(
    request: RestRequest, tree: dict[str, Any], content_type: str = JSON
) -> RestResponse:
    """Return a JSON tree as a response whose ETag is the hash of its content."""
    data = orjson.dumps(tree)
    return cacheable_response(request, data, hashlib.sha256(data).hexdigest(), content_type)


def cacheable_response(
    request: RestRequest, data: bytes, tag: str, content_type: str = JSON
) -> RestResponse:
    """Return a document with `tag` as its ETag, or 304 Not Modified if the client has it.

    Raises ApiError MethodNotAllowed unless the method is GET or HEAD.
    """
    request.require_method("GET", "HEAD")
    headers = {"ETag": f'"{tag.upper()}"', "Vary": "Accept", "Cache-Control": "public"}
    if request.headers.get("If-None-Match") == headers["ETag"]:
        return RestResponse(b"", content_type, 304, headers)
    return RestResponse(data, content_type, headers=headers)


def page_not_found() -> RestResponse:
    """Return Kubernetes' plain-text response for an unknown path."""
    return RestResponse(b"404 page not found\n", TEXT, 404)
