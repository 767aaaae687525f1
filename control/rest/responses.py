"""Encode objects and lists as REST responses, in the format that the client negotiated.

A response holds the objects themselves, a Table or only their metadata, as JSON, YAML or protobuf.
Long lists are encoded in time slices, so that other requests are served meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import lru_cache, partial
from typing import NamedTuple

import orjson

from holdfast.api import codec, kinds
from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import Kind
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.offload import LARGE_BYTES
from holdfast.control.rest import bodies, documents, negotiation, tables
from holdfast.control.rest.messages import RestRequest, RestResponse
from holdfast.control.rest.negotiation import MediaEncoding, ResponseFormat
from holdfast.control.rest.paths import ResourceTarget, kind_of
from holdfast.control.timeslice import SERVING_SLICE_S

PARTIAL = "PartialObjectMetadata"
_OBJECT_FORMS = ("", "Table", PARTIAL)
"""The kinds that a client may ask for with `as=` for one object. "" is the object itself."""
_LIST_FORMS = ("", "Table", f"{PARTIAL}List")
"""The kinds that a client may ask for with `as=` for a list."""
_META = "meta.k8s.io"
_PRETTY_AGENTS = ("curl/", "Wget/")
"""User agents that get indented output without asking, as they do from Kubernetes."""
_JSON, _PROTOBUF = MediaEncoding.JSON, MediaEncoding.PROTOBUF  # an enum's attributes are slow


class _ObjectFormat(NamedTuple):
    """How the response for one object is encoded."""

    form: ResponseFormat
    has_own_kind: bool
    """Whether it is a subresource with a kind of its own, such as a Scale."""
    warnings: tuple[str, ...]


class ResponseEncoder:
    """Builds responses. `clock` returns Unix seconds, for the ages in tables."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock

    def negotiate(self, request: RestRequest, target: ResourceTarget) -> ResponseFormat:
        """Negotiate the format of a single-object response. Raises ApiError NotAcceptable."""
        accept = request.headers.get("Accept", "")
        return _object_format(target.kind, target.subresource, accept).form

    def object_response(
        self,
        request: RestRequest,
        target: ResourceTarget,
        reply: wire.ObjectReply,
        status: int = 200,
        warnings: Sequence[str] = (),
    ) -> RestResponse:
        """Return the response for one object, or for the subresource that the target names."""
        kind, _, _, subresource = target
        accept = request.headers.get("Accept", "")
        form, has_own_kind, deprecation = _object_format(kind, subresource, accept)
        if has_own_kind:
            message = kinds.part_message(target.subresource).FromString(reply.object)
            api_version, name = kind_of(target)
            if form.encoding is _PROTOBUF:
                data = bodies.wrap_protobuf(message.SerializeToString(), api_version, name)
                return RestResponse(data, _PROTOBUF, status, warnings=warnings)
            tree = {"kind": name, "apiVersion": api_version, **codec.to_json(message)}
            return self._text_response(request, form, orjson.dumps(tree), status, warnings)
        warnings = (*warnings, *deprecation) if deprecation else warnings
        is_change = request.method != "GET"
        if form.encoding is _PROTOBUF:
            names = (
                (f"{_META}/{form.version}", PARTIAL) if form.as_ else (kind.api_version, kind.kind)
            )
            data = bodies.wrap_protobuf(_to_protobuf(kind, form, reply.object, is_change), *names)
            return RestResponse(data, MediaEncoding.PROTOBUF, status, warnings=warnings)
        if not form.as_:
            data = (documents.written_json if is_change else documents.to_json)(kind, reply.object)
        elif form.as_ == "Table":
            head = documents.list_head(f"{_META}/{form.version}", "Table", reply.revision)
            rows = [self.row(request, target, reply.object)]
            head["columnDefinitions"] = tables.column_definitions(kind)
            data = documents.with_items(head, rows, "rows")
        else:
            data = documents.metadata_text(kind, form.version, reply.object)
        return self._text_response(request, form, data, status, warnings)

    async def list_response(
        self, request: RestRequest, target: ResourceTarget, reply: wire.ListReply
    ) -> RestResponse:
        """Return the response for a list of objects."""
        kind, objects = target.kind, reply.objects
        has_protobuf, warnings = not isinstance(kind, CustomKind), _deprecation_warnings(kind)
        form = negotiation.negotiate(
            request.headers.get("Accept", ""), _LIST_FORMS, protobuf=has_protobuf
        )
        api_version, list_kind = kind.api_version, kind.list_kind
        if form.as_:
            api_version, list_kind = f"{_META}/{form.version}", form.as_
        head = documents.list_head(
            api_version, list_kind, reply.revision, reply.continue_token, reply.remaining
        )
        if form.encoding is MediaEncoding.PROTOBUF:
            items = await _encode_each(
                objects, lambda data: documents.protobuf_item(_to_protobuf(kind, form, data))
            )
            return RestResponse(documents.protobuf_list(kind, head, items), MediaEncoding.PROTOBUF)
        key, pretty = "items", _is_pretty(request)
        if form.as_ == "Table":
            key, head["columnDefinitions"] = "rows", tables.column_definitions(kind)
            items = await _encode_each(objects, partial(self.row, request, target))
        elif form.as_:
            items = await _encode_each(
                objects, partial(documents.metadata_text, kind, form.version)
            )
        else:
            items = await encode_json(kind, objects)
        if pretty or form.encoding is MediaEncoding.YAML:
            items = await _encode_each(items, partial(documents.indent_list_item, form.encoding))
        pieces = documents.list_chunks(head, key, items, form.encoding, pretty=pretty)
        return RestResponse(pieces, form.encoding, warnings=warnings)

    def row(self, request: RestRequest, target: ResourceTarget, data: bytes) -> bytes:
        """Return an object's Table row as JSON."""
        include = tables.checked_include(request.parameter("includeObject"))
        message = documents.to_message(target.kind, data)
        return orjson.dumps(tables.row(target.kind, message, include, self._clock()))

    def _text_response(
        self,
        request: RestRequest,
        form: ResponseFormat,
        data: bytes,
        status: int = 200,
        warnings: Sequence[str] = (),
    ) -> RestResponse:
        encoding, pretty = form.encoding, _is_pretty(request)
        if pretty or encoding is not _JSON:
            data = documents.reencode(data, encoding, pretty=pretty)
        return RestResponse(data, encoding, status, warnings=warnings)


async def encode_json(kind: Kind, objects: Iterable[bytes], is_change: bool = False) -> list[bytes]:
    """Return the objects as JSON and cache the results. Large objects are encoded in a thread.

    `is_change` is as in `EncodingCache.text`.
    """

    async def cache_in_thread(data: bytes) -> None:
        if not documents.is_cached(kind, data):
            text = await asyncio.to_thread(documents.encode_uncached, kind, data)
            if not documents.is_cached(kind, data):  # another request may have cached it meanwhile
                documents.add_to_cache(kind, data, text)

    return await _encode_each(
        objects, partial(documents.to_json, kind, is_change=is_change), cache_in_thread
    )


def _to_protobuf(kind: Kind, form: ResponseFormat, data: bytes, is_change: bool = False) -> bytes:
    """Return the serialized message of an object, or of its metadata if `form` asks for that."""
    if form.as_:
        return documents.metadata_protobuf(kind, data)
    return documents.to_protobuf(kind, data, is_change)


@lru_cache(maxsize=256)  # errors are not cached
def _object_format(kind: Kind, subresource: str, accept: str) -> _ObjectFormat:
    """Negotiate the format of a single-object response. Raises ApiError NotAcceptable."""
    if subresource and kinds.subresource_message(kind, subresource) is not kind.message:
        return _ObjectFormat(negotiation.negotiate(accept, protobuf=True), True, ())
    if "get" not in kind.verbs:  # a review, such as TokenReview, which has no metadata
        form = negotiation.negotiate(accept, protobuf=True)
    else:  # custom resources have no protobuf form
        has_protobuf = not isinstance(kind, CustomKind)
        form = negotiation.negotiate(accept, _OBJECT_FORMS, protobuf=has_protobuf)
    return _ObjectFormat(form, False, _deprecation_warnings(kind))


def _is_pretty(request: RestRequest) -> bool:
    if "pretty" in request.query:
        return request.flag("pretty")
    return request.headers.get("User-Agent", "").startswith(_PRETTY_AGENTS)


def _deprecation_warnings(kind: Kind) -> tuple[str, ...]:
    """Return the deprecation warning of a custom resource version, if it has one."""
    return (kind.warning,) if isinstance(kind, CustomKind) and kind.warning else ()


async def _encode_each(
    objects: Iterable[bytes],
    encode: Callable[[bytes], bytes],
    large: Callable[[bytes], Awaitable[None]] | None = None,
) -> list[bytes]:
    """Encode each object, letting other tasks run every few milliseconds.

    `large`, if given, is awaited with each object above LARGE_BYTES before that is encoded, so that
    it can do the work in a thread and cache the result.
    """
    loop = asyncio.get_running_loop()
    slice_ends_at = loop.time() + SERVING_SLICE_S
    encoded = []
    for data in objects:
        if large is not None and len(data) > LARGE_BYTES:
            await large(data)
        encoded.append(encode(data))
        if loop.time() > slice_ends_at:
            await asyncio.sleep(0)
            slice_ends_at = loop.time() + SERVING_SLICE_S
    return encoded
