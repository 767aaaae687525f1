"""Watches as clients of Kubernetes read them: a JSON text a line, `{"type": …, "object": …}`.

The hub's batches come as bytes that are made once for all watchers, and so are the lines of those
who want the objects as they are; other forms are written for each watcher.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import lru_cache
from typing import Any

import orjson

from holdfast.api import codec
from holdfast.api.customs.kind import CustomKind
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.kinds import Kind, is_custom
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.aside import LARGE_BYTES
from holdfast.control.rest import documents, media, options, statuses, tables
from holdfast.control.rest.answers import PARTIAL, Answers, texts
from holdfast.control.rest.media import Encoding, Form
from holdfast.control.rest.messages import JSON, Request, Response
from holdfast.control.rest.objects import Asked
from holdfast.control.rest.paths import Target
from holdfast.control.verbs.refusals import refusal
from holdfast.control.verbs.verbs import Verbs

WATCH_S_MAX = 3600
"""A watch ends after this time at the latest; clients begin the next where it ended."""
INITIAL_END = "k8s.io/initial-events-end"
"""The annotation of the bookmark behind the objects that were there."""
_BOOKMARK = wire.EventType.BOOKMARK
SHARED = 64
"""Batches whose lines are kept for the next watcher."""
SHARED_BYTES_MAX = 16 << 10
"""Larger ones are first lists, or what one watcher has missed: few ask for the same."""


class Watching:
    """Begins watches."""

    def __init__(
        self, verbs: Verbs, answers: Answers,
        authenticate: Callable[[Any], Awaitable[Identity]],
    ) -> None:  # fmt: skip
        self._verbs = verbs
        self._answers = answers
        self._authenticate = authenticate

    async def watch(self, asked: Asked) -> Response:
        """The answer, which goes on for as long as both sides like. Raises ApiError for what can
        be refused at once."""
        request, target = asked.request, asked.target
        initial = _initial(request)
        revision = request.number("resourceVersion") or 0
        if (initial or not revision) and request.one("resourceVersion") != "0":
            await self._verbs.level()
        form = media.wanted(request.headers.get("Accept", ""), ("", "Table", PARTIAL))
        batches = self._verbs.watch(
            wire.WatchRequest(
                resource=target.kind.resource,
                namespace=target.namespace,
                label_selector=request.one("labelSelector"),
                field_selector=request.one("fieldSelector"),
                version=target.kind.version,
                after_revision=0 if initial else revision,
            ),
            asked.identity,
            lambda: self._authenticate(request.proof),
        )
        lasts_s = min(request.number("timeoutSeconds") or WATCH_S_MAX, WATCH_S_MAX)
        written = _Written(self._answers, request, target, form)
        written.marks_end = initial and request.flag("allowWatchBookmarks")
        return Response(_lines(batches, written, self._verbs), JSON, lasts_s=lasts_s)


class _Written:
    """Events of one watch to lines."""

    def __init__(self, answers: Answers, request: Request, target: Target, form: Form) -> None:
        self._answers = answers
        self._request = request
        self._target = target
        self._form = form if form.encoding is Encoding.JSON else Form()
        self._bookmarks = request.flag("allowWatchBookmarks")
        self._headed = False
        self.whole = not self._form.as_  # whether the objects are sent as they are
        self.marks_end = False  # whether the next bookmark ends the initial objects

    @property
    def kind(self) -> Kind:
        """That of the objects, in the version that is watched."""
        return self._target.kind

    def lines(self, batch: bytes) -> bytes:
        """The events of a batch, without bookmarks that the client does not want."""
        kind = self._target.kind
        if self.whole and not self.marks_end and len(batch) <= SHARED_BYTES_MAX:
            return _shared_lines(kind, batch, self._bookmarks)
        return b"".join(map(self._line, wire.WatchReply.FromString(batch).events))

    def error(self, error: ApiError) -> bytes:
        """The last event of a watch that cannot go on."""
        return _line("ERROR", orjson.dumps(statuses.failure(error)))

    def _line(self, event: wire.WatchEvent) -> bytes:
        if event.type != _BOOKMARK:
            return _line(wire.EventType.Name(event.type), self._object(event.object))
        if not self._bookmarks:
            return b""
        ends, self.marks_end = self.marks_end, False
        return _line("BOOKMARK", _bookmark(self._target.kind, event.revision, ends=ends))

    def _object(self, data: bytes) -> bytes:
        kind, form = self._target.kind, self._form
        if not form.as_:
            return documents.text(kind, data)
        if form.as_ == "Table":
            return self._table(data)
        return documents.metadata_text(kind, form.version, data)

    def _table(self, data: bytes) -> bytes:
        """A Table of one row; only the first tells the columns."""
        kind = self._target.kind
        message: Any = kind.message.FromString(data)
        revision = int(message.metadata.resourceVersion or 0)
        head = documents.list_head(f"meta.k8s.io/{self._form.version}", "Table", revision)
        head["columnDefinitions"] = [] if self._headed else tables.columns(kind)
        self._headed = True
        return documents.with_items(
            head, [self._answers.row(self._request, self._target, data)], "rows"
        )


def _line(type_: str, data: bytes) -> bytes:
    return b'{"type":"%s","object":%s}\n' % (type_.encode(), data)


def _bookmark(kind: Kind, revision: int, *, ends: bool = False) -> bytes:
    """An object of the kind that has a revision and nothing else. ends: the initial objects."""
    message: Any = kind.message()
    message.metadata.resourceVersion = str(revision)
    if ends:
        message.metadata.annotations[INITIAL_END] = "true"
    return codec.to_json_bytes(message, kind)


@lru_cache(maxsize=SHARED)
def _shared_lines(kind: Kind, batch: bytes, bookmarks: bool) -> bytes:
    """Events with their objects as they are."""
    found = []
    for event in wire.WatchReply.FromString(batch).events:
        if event.type != _BOOKMARK:
            text = documents.text(kind, event.object)
            found.append(_line(wire.EventType.Name(event.type), text))
        elif bookmarks:
            found.append(_line("BOOKMARK", _bookmark(kind, event.revision)))
    return b"".join(found)


async def _lines(
    batches: AsyncGenerator[bytes, None], written: _Written, verbs: Verbs
) -> AsyncGenerator[bytes, None]:
    kind = written.kind
    converted = isinstance(kind, CustomKind) and kind.webhook
    async with contextlib.aclosing(batches):
        try:
            async for stored in batches:
                batch = await _in_version(stored, kind, verbs) if converted else stored
                if len(batch) > LARGE_BYTES and written.whole:
                    events = wire.WatchReply.FromString(batch).events
                    await texts(kind, (event.object for event in events if event.type != _BOOKMARK))
                if lines := written.lines(batch):
                    yield lines
        except Exception as error:
            refused = refusal("watch", error)
            # One whose definition changed is just over, as at Kubernetes: the next one tells.
            if refused.reason is not Reason.UNAVAILABLE or not is_custom(kind.resource):
                yield written.error(refused)


async def _in_version(batch: bytes, kind: Kind, verbs: Verbs) -> bytes:
    """The events of a batch with their objects in the version that is watched."""
    reply = wire.WatchReply.FromString(batch)
    events = [event for event in reply.events if event.object]
    found = await verbs.in_version(kind, [event.object for event in events])
    for event, data in zip(events, found, strict=True):
        event.object = data
    return reply.SerializeToString()


def _initial(request: Request) -> bool:
    """Whether the objects that are there come first, and a bookmark behind them. Raises ApiError
    Invalid for parameters that do not go with it, as Kubernetes does."""
    match = request.one("resourceVersionMatch")
    if "sendInitialEvents" not in request.query:
        if match:
            why = "is for watches with sendInitialEvents only"
            raise options.forbidden("resourceVersionMatch", why)
        return False
    if match != "NotOlderThan":
        why = "must be NotOlderThan with sendInitialEvents"
        raise options.forbidden("resourceVersionMatch", why)
    return request.flag("sendInitialEvents")
