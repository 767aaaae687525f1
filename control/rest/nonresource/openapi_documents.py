"""Serve /openapi, from which `kubectl apply`, `create -f` and `explain` learn the schemas of kinds.

The documents are built in a thread, because the first build takes a second of CPU.
"""

from __future__ import annotations

import asyncio

from holdfast.api.crd.kind import CustomKind
from holdfast.control import openapi
from holdfast.control.rest import negotiation
from holdfast.control.rest.aggregated.api_list import ApiList
from holdfast.control.rest.messages import RestRequest, RestResponse
from holdfast.control.rest.nonresource.etags import cacheable_response, page_not_found

PROTOBUF_MEDIA_TYPE = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
"""The media type of OpenAPI v2 as protobuf.

Clients request it with "@" before "v1.0", but cannot parse that spelling in a response.
"""


async def handle(
    request: RestRequest, custom_kinds: tuple[CustomKind, ...], listing: ApiList
) -> RestResponse:
    """Return an OpenAPI document or the v3 index.

    All are available as JSON, and v2 also as protobuf. `listing` provides the aggregated APIs for
    the v3 index. Raises ApiError NotAcceptable.
    """
    path = request.path.removeprefix("/openapi/").rstrip("/")
    accepted = request.headers.get("Accept", "")
    if path == "v2" and PROTOBUF_MEDIA_TYPE in accepted.replace("@", "."):
        openapi_doc = await asyncio.to_thread(openapi.version_2_packed, custom_kinds)
        return cacheable_response(request, openapi_doc.data, openapi_doc.hash, PROTOBUF_MEDIA_TYPE)
    negotiation.negotiate(accepted)
    documents = await asyncio.to_thread(openapi.documents, custom_kinds)
    if path == "v2":
        openapi_doc = await asyncio.to_thread(openapi.version_2, custom_kinds)
    elif path == "v3":
        openapi_doc = openapi.index(custom_kinds, listing.schemas())
    elif path.startswith("v3/") and path.removeprefix("v3/") in documents:
        openapi_doc = documents[path.removeprefix("v3/")]
    else:
        return page_not_found()
    response = cacheable_response(request, openapi_doc.data, openapi_doc.hash)
    if "hash" in request.query:  # the URL changes whenever the document does
        assert isinstance(response.headers, dict)
        response.headers["Cache-Control"] = "public, immutable"
    return response
