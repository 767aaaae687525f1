"""Encode objects and lists as REST responses, in the format that the client negotiated.

A response holds the objects themselves, a Table or only their metadata, as JSON, YAML or protobuf.
Long lists are streamed, so that they take little memory and other requests are served meanwhile.
Large objects are encoded in a thread, which must not change the caches of encodings.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache, partial
from typing import Any, NamedTuple

import orjson

from holdfast.api import codec, kinds
from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import Kind
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.offload import LARGE_BYTES, run_offloaded
from holdfast.control.rest import bodies, documents, negotiation, tables
from holdfast.control.rest.lists import ConvertObjects, ListEncoder
from holdfast.control.rest.messages import RestRequest, RestResponse
from holdfast.control.rest.negotiation import MediaEncoding, ResponseFormat
from holdfast.control.rest.paths import ResourceTarget, kind_of
from holdfast.control.timeslice import SERVING_SLICE_S, Slices
from holdfast.control.verbs.read import ObjectList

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
            data = bodies.wrap_protobuf(
                encode_protobuf(kind, form, reply.object, is_change), *names
            )
            return RestResponse(data, MediaEncoding.PROTOBUF, status, warnings=warnings)
        if not form.as_:
            data = (documents.written_json if is_change else _to_json)(kind, reply.object)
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
        encoder = self._list_encoder(request, target, reply)
        items = [item async for chunk in encoder.chunks(reply.objects) for item in chunk]
        return RestResponse(
            encoder.document(items), encoder.encoding, warnings=_deprecation_warnings(target.kind)
        )

    def streamed_list(
        self,
        request: RestRequest,
        target: ResourceTarget,
        selected: ObjectList,
        convert: ConvertObjects,
    ) -> RestResponse:
        """Like `list_response`, but the objects are converted and encoded as the client reads."""
        encoder = self._list_encoder(request, target, selected, request.convert)
        body, warnings = (
            encoder.stream(selected.objects, convert),
            _deprecation_warnings(target.kind),
        )
        return RestResponse(body, encoder.encoding, warnings=warnings, is_list=True)

    def _list_encoder(
        self,
        request: RestRequest,
        target: ResourceTarget,
        page: wire.ListReply | ObjectList,
        to_older: Callable[[Any], Any] | None = None,
    ) -> ListEncoder:
        kind, accept = target.kind, request.headers.get("Accept", "")
        form = negotiation.negotiate(accept, _LIST_FORMS, protobuf=not isinstance(kind, CustomKind))
        names = (
            (f"{_META}/{form.version}", form.as_)
            if form.as_
            else (kind.api_version, kind.list_kind)
        )
        head = documents.list_head(*names, page.revision, page.continue_token, page.remaining)
        key, encode = "items", partial(_to_json, kind)
        if form.encoding is _PROTOBUF:
            encode = partial(encode_protobuf, kind, form)
        elif form.as_ == "Table":
            tables.checked_include(request.parameter("includeObject"))
            key, head["columnDefinitions"] = "rows", tables.column_definitions(kind)
            encode = partial(self.row, request, target)
        elif form.as_:
            encode = partial(documents.metadata_text, kind, form.version)
        elif to_older:
            head["apiVersion"] = to_older(head | {"items": []})["apiVersion"]
            encode = partial(_to_older_json, kind, to_older)
        return ListEncoder(kind, head, key, encode, form.encoding, _is_pretty(request))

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
    texts, slices = [], Slices(SERVING_SLICE_S)
    for data in objects:
        if len(data) <= LARGE_BYTES or documents.is_cached(kind, data):
            texts.append(documents.to_json(kind, data, is_change))
        else:  # Another watcher may cache the object while this one waits for the thread.
            texts.append(await run_offloaded(len(data), documents.written_json, kind, data))
            if not documents.is_cached(kind, data):
                documents.add_to_cache(kind, data, documents.EncodedObject(texts[-1], ""))
        await slices.pause()
    return texts


def _to_json(kind: Kind, data: bytes) -> bytes:
    if len(data) > LARGE_BYTES:
        return documents.encode_uncached(kind, data).text
    return documents.to_json(kind, data)


def _to_older_json(kind: Kind, convert: Callable[[Any], Any], data: bytes) -> bytes:
    return orjson.dumps(convert(orjson.loads(_to_json(kind, data))))


def encode_protobuf(
    kind: Kind, form: ResponseFormat, data: bytes, is_change: bool = False
) -> bytes:
    """Return the serialized message of an object, or of its metadata if `form` asks for that."""
    if form.as_:
        return documents.metadata_protobuf(kind, data)
    if len(data) > LARGE_BYTES:
        return documents.protobuf_uncached(kind, data).text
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
