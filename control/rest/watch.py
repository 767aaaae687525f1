"""Serve watches in Kubernetes' format: one JSON event per line, `{"type": …, "object": …}`.

Events arrive in batches (serialized `WatchReply` messages) that the cache has encoded once for all
watchers. The JSON lines of whole objects are shared in the same way. Tables and metadata-only
events are encoded for each watcher, and so are the length-prefixed protobuf frames of a client that
does not accept JSON.

When many watchers wait for the same lines, the cache has them written to each connection without
waking the connection's task.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import lru_cache
from typing import Any

import orjson

from holdfast.api import codec
from holdfast.api.crd.kind import CustomKind
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.kinds import Kind, is_custom
from holdfast.api.meta.v1 import meta_pb2
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.access.long_running import revocation_as_error
from holdfast.control.cache.events import EventBatch
from holdfast.control.cache.watcher import DirectOutput, EncodeBatch
from holdfast.control.offload import LARGE_BYTES, run_offloaded
from holdfast.control.rest import bodies, documents, negotiation, options, statuses, tables
from holdfast.control.rest.messages import JSON, RestRequest, RestResponse
from holdfast.control.rest.negotiation import MediaEncoding, ResponseFormat
from holdfast.control.rest.objects import ResourceRequest
from holdfast.control.rest.paths import ResourceTarget
from holdfast.control.rest.responses import PARTIAL, ResponseEncoder, encode_json, encode_protobuf
from holdfast.control.timeslice import SERVING_SLICE_S, Slices
from holdfast.control.verbs.errors import to_api_error
from holdfast.control.verbs.verbs import ApiVerbs

WATCH_S_MAX = 3600
"""The longest duration of a watch. Clients resume from the last revision that they saw."""
INITIAL_END = "k8s.io/initial-events-end"
"""The annotation of the bookmark that follows the initial objects."""
_BOOKMARK = wire.EventType.BOOKMARK
_TYPE_NAMES = {number: name for name, number in wire.EventType.items()}
SHARED = 64
"""How many recent batches have their encoded lines cached for other watchers."""
SHARED_BYTES_MAX = 16 << 10
"""The largest batch whose encoded lines are cached.

Larger batches are initial lists or one watcher's backlog, and are rarely shared.
"""
PORTION_BYTES = 64 << 10
"""The encoded events of a large batch are written whenever they have reached this size."""


class RestWatchHandler:
    """Handles watch requests."""

    def __init__(
        self,
        verbs: ApiVerbs,
        encoder: ResponseEncoder,
        authenticate: Callable[[Any], Awaitable[Identity]],
    ) -> None:
        self._verbs = verbs
        self._encoder = encoder
        self._authenticate = authenticate

    async def watch(self, asked: ResourceRequest) -> RestResponse:
        """Return the streaming response to the watch request `asked`.

        Raises ApiError for an invalid request.
        """
        request, target = asked.request, asked.target
        initial = _wants_initial_events(request)
        revision = request.number("resourceVersion") or 0
        if (initial or not revision) and request.parameter("resourceVersion") != "0":
            await self._verbs.barrier()
        if not revision and "sendInitialEvents" in request.query:
            revision = self._verbs.revision  # 0 would start with the existing objects
        form = _negotiate(request, target.kind)
        direct = None
        if form == ResponseFormat() and not _needs_conversion(target.kind):
            # An invalid flag is rejected below, after the request has been authorized.
            with contextlib.suppress(ApiError):
                bookmarks = request.flag("allowWatchBookmarks")
                direct = DirectOutput(_direct_encoder(target.kind, bookmarks))
        batches = self._verbs.watch(
            wire.WatchRequest(
                resource=target.kind.resource,
                namespace=target.namespace,
                label_selector=request.parameter("labelSelector"),
                field_selector=request.parameter("fieldSelector"),
                version=target.kind.version,
                after_revision=0 if initial else revision,
            ),
            asked.identity,
            lambda: self._authenticate(request.credentials),
            direct,
        )
        duration_s = min(request.number("timeoutSeconds") or WATCH_S_MAX, WATCH_S_MAX)
        encoder_type = _FrameEncoder if form.encoding is MediaEncoding.PROTOBUF else _EventEncoder
        events_encoder = encoder_type(self._encoder, request, target, form)
        events_encoder.marks_end = initial and request.flag("allowWatchBookmarks")
        body = _lines(batches, events_encoder, self._verbs)
        attach = None if direct is None else direct.attach
        return RestResponse(body, events_encoder.content_type, duration_s=duration_s, attach=attach)


class _EventEncoder:
    """Encodes the events of one watch as JSON lines."""

    content_type = JSON

    def __init__(
        self,
        encoder: ResponseEncoder,
        request: RestRequest,
        target: ResourceTarget,
        form: ResponseFormat,
    ) -> None:
        self._encoder = encoder
        self._request = request
        self._target = target
        self.kind = target.kind  # in the watched version
        self._form = form
        self._bookmarks = request.flag("allowWatchBookmarks")
        self._sent_columns = False
        self.whole = form == ResponseFormat()  # whether whole objects are sent as JSON
        self.marks_end = False  # whether the next bookmark ends the initial objects

    def lines(self, batch: bytes) -> bytes:
        """Encode a batch of events, omitting bookmarks unless the client asked for them."""
        if self.whole and not self.marks_end and len(batch) <= SHARED_BYTES_MAX:
            return _shared_lines(self._target.kind, batch, self._bookmarks)
        return b"".join(map(self._line, wire.WatchReply.FromString(batch).events))

    async def portions(self, batch: bytes) -> AsyncGenerator[bytes, None]:
        """Like `lines`, in portions that end between events. Other tasks run meanwhile.

        A batch's JSON can have megabytes, and every layer below would copy it and keep a buffer.
        """
        slices, lines, size = Slices(SERVING_SLICE_S), [], 0
        for event in wire.WatchReply.FromString(batch).events[:]:
            if len(data := event.object) <= LARGE_BYTES:
                line = self._line(event)
            elif self.whole:
                line = _line(
                    _TYPE_NAMES[event.type], *await encode_json(self.kind, (data,), is_change=True)
                )
            else:
                line = await run_offloaded(len(data), self._line, event)
            lines.append(line)
            size += len(line)
            if size >= PORTION_BYTES:
                yield b"".join(lines)
                lines, size = [], 0
                await slices.pause()
        yield b"".join(lines)

    def error(self, error: ApiError) -> bytes:
        """Encode the ERROR event that ends a watch."""
        return _line("ERROR", orjson.dumps(statuses.failure(error)))

    def _line(self, event: wire.WatchEvent) -> bytes:
        if event.type != _BOOKMARK:
            return self._event(_TYPE_NAMES[event.type], event.object)
        if not self._bookmarks:
            return b""
        ends_initial, self.marks_end = self.marks_end, False
        bookmark = _bookmark(self.kind, event.revision, initial_events_end=ends_initial)
        if self.whole:  # `_event` would cache it, and fill in a custom resource's defaults
            return _line("BOOKMARK", codec.to_json_bytes(bookmark, self.kind))
        return self._event("BOOKMARK", bookmark.SerializeToString())

    def _event(self, type_: str, data: bytes) -> bytes:
        """Encode an event in the negotiated form. `data` is its object's serialized message."""
        kind, form = self._target.kind, self._form
        if not form.as_:
            return _line(type_, documents.to_json(kind, data, is_change=True))
        if form.as_ == "Table":
            return _line(type_, self._table(data))
        return _line(type_, documents.metadata_text(kind, form.version, data))

    def _table(self, data: bytes) -> bytes:
        """Return a Table of one row. Only the first one has the column definitions."""
        kind = self._target.kind
        message: Any = kind.message.FromString(data)
        revision = int(message.metadata.resourceVersion or 0)
        head = documents.list_head(f"meta.k8s.io/{self._form.version}", "Table", revision)
        head["columnDefinitions"] = None if self._sent_columns else tables.column_definitions(kind)
        self._sent_columns = True
        return documents.with_items(
            head, [self._encoder.row(self._request, self._target, data)], "rows"
        )


class _FrameEncoder(_EventEncoder):
    """Encodes the events of one watch as protobuf frames."""

    content_type = f"{MediaEncoding.PROTOBUF};stream=watch"

    def error(self, error: ApiError) -> bytes:
        """Encode the ERROR event that ends a watch."""
        tree = statuses.failure(error)
        del tree["kind"], tree["apiVersion"]
        status, _ = codec.from_json(meta_pb2.Status, tree)
        return _frame("ERROR", bodies.wrap_protobuf(status.SerializeToString(), "v1", "Status"))

    def _event(self, type_: str, data: bytes) -> bytes:
        kind = self.kind
        data = encode_protobuf(kind, self._form, data, is_change=True)
        return _frame(type_, bodies.wrap_protobuf(data, kind.api_version, kind.kind))


def _negotiate(request: RestRequest, kind: Kind) -> ResponseFormat:
    """Return the format of a watch's events. Raises ApiError NotAcceptable.

    JSON is preferred whatever the client's order, because watchers share its encoded lines. It is
    also sent instead of YAML, and is the only encoding on a WebSocket.
    """
    accept = request.headers.get("Accept", "")
    try:
        form = negotiation.negotiate(accept, ("", "Table", PARTIAL))
    except ApiError:
        if isinstance(kind, CustomKind) or "Upgrade" in request.headers:
            raise
        return negotiation.negotiate(accept, protobuf=True)
    return form if form.encoding is MediaEncoding.JSON else ResponseFormat()


def _frame(type_: str, document: bytes) -> bytes:
    """Return a WatchEvent, prefixed with its length. `document` is its object, in an envelope."""
    extension = meta_pb2.RawExtension(raw=document)
    event = meta_pb2.WatchEvent(type=type_, object=extension).SerializeToString()
    return len(event).to_bytes(4) + event


def _line(type_: str, data: bytes) -> bytes:
    return b'{"type":"%s","object":%s}\n' % (type_.encode(), data)


def _bookmark(kind: Kind, revision: int, *, initial_events_end: bool = False) -> Any:
    """Return a bookmark, an object with only a revision.

    `initial_events_end` marks the end of the initial objects.
    """
    message: Any = kind.message()
    message.metadata.resourceVersion = str(revision)
    if initial_events_end:
        message.metadata.annotations[INITIAL_END] = "true"
    return message


@lru_cache(maxsize=SHARED)
def _shared_lines(kind: Kind, batch: bytes, bookmarks: bool) -> bytes:
    """Encode a batch of events with whole objects."""
    lines = []
    for event in wire.WatchReply.FromString(batch).events:
        if event.type != _BOOKMARK:
            text = documents.to_json(kind, event.object, is_change=True)
            lines.append(_line(_TYPE_NAMES[event.type], text))
        elif bookmarks:
            text = codec.to_json_bytes(_bookmark(kind, event.revision), kind)
            lines.append(_line("BOOKMARK", text))
    return b"".join(lines)


@lru_cache(maxsize=SHARED)
def _direct_encoder(kind: Kind, bookmarks: bool) -> EncodeBatch:
    """Return the function that encodes small batches for all waiting watchers of whole objects.

    A watcher waits only after its initial objects, so no bookmark here has to mark their end.
    """

    def encode(batch: EventBatch) -> bytes | None:
        try:
            reply = batch.serialize()
            return _shared_lines(kind, reply, bookmarks) if len(reply) <= SHARED_BYTES_MAX else None
        except Exception:  # the task will fail in the same way, without stopping the fan-out
            return None

    return encode


async def _lines(
    batches: AsyncGenerator[bytes, None], events_encoder: _EventEncoder, verbs: ApiVerbs
) -> AsyncGenerator[bytes, None]:
    """Yield a watch's encoded events. A failure ends the stream with an ERROR event."""
    kind = events_encoder.kind
    needs_conversion = _needs_conversion(kind)
    async with contextlib.aclosing(batches):
        try:
            with revocation_as_error():
                async for stored in batches:
                    batch = await _in_version(stored, kind, verbs) if needs_conversion else stored
                    if len(batch) > LARGE_BYTES:
                        async with contextlib.aclosing(events_encoder.portions(batch)) as portions:
                            async for lines in portions:
                                if lines:
                                    yield lines
                    elif lines := events_encoder.lines(batch):
                        yield lines
        except Exception as error:
            api_error = to_api_error("watch", error)
            # As in Kubernetes, a watch whose CRD changed ends without an error event.
            if api_error.reason is not Reason.UNAVAILABLE or not is_custom(kind.resource):
                yield events_encoder.error(api_error)


def _needs_conversion(kind: Kind) -> bool:
    return isinstance(kind, CustomKind) and bool(kind.webhook)


async def _in_version(batch: bytes, kind: Kind, verbs: ApiVerbs) -> bytes:
    """Return a batch with its objects converted to the watched version."""
    reply = wire.WatchReply.FromString(batch)
    events = [event for event in reply.events if event.object]
    objects = await verbs.in_version(kind, [event.object for event in events])
    for event, data in zip(events, objects, strict=True):
        event.object = data
    return reply.SerializeToString()


def _wants_initial_events(request: RestRequest) -> bool:
    """Return whether the client asked for the initial objects followed by a bookmark.

    Raises ApiError Invalid for conflicting parameters, as Kubernetes does.
    """
    match = request.parameter("resourceVersionMatch")
    if "sendInitialEvents" not in request.query:
        if match:
            message = "is allowed in a watch only with sendInitialEvents"
            raise options.forbidden_option("resourceVersionMatch", message)
        return False
    if match != "NotOlderThan":
        message = "must be NotOlderThan with sendInitialEvents"
        raise options.forbidden_option("resourceVersionMatch", message)
    return request.flag("sendInitialEvents")
