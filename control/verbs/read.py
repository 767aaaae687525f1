"""The get and list verbs.

Reads are served from the cache. Unless the caller accepts stale data, they first wait at a read
barrier, until this control node has applied every acknowledged write. Later pages of a list come
from the store's history, at the revision of the first page. A page ends at its limit or at
PAGE_BYTES. A list without a limit only refers to the cached objects, so that it can be streamed.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Any

from holdfast.api import codec, kinds
from holdfast.api.crd.kind import CustomKind
from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.identity import Identity
from holdfast.api.kinds import Kind
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.access import authorize
from holdfast.control.access.long_running import authorize_continuously
from holdfast.control.access.rbac_cache import CachingAuthorizer
from holdfast.control.cache import Cache, CacheEntry
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.registry.admission.conversion import WebhookConverter
from holdfast.control.registry.subresources import scale_of
from holdfast.control.sequences import LazySequence, sized_chunks
from holdfast.control.store.commands import Key
from holdfast.control.store.engine import Engine, ExpiredError, rows_per_read
from holdfast.control.timeslice import SERVING_SLICE_S
from holdfast.control.verbs.pagination import ListPosition, decode_token, encode_token
from holdfast.control.verbs.selection import RequestSelection

PAGE_ROWS_MAX = 500
"""How many objects are read from the history, or sent to a conversion webhook, at a time."""
PAGE_BYTES = 4 << 20
"""A page ends with the object that makes it reach this size."""
UNPAGED_BYTES_MAX = 64 << 20
"""The size limit of a gRPC list without a limit, which has to fit into one message."""


@dataclass(slots=True)
class ObjectList:
    """The result of a list, with the fields of a ListReply."""

    revision: int
    objects: Sequence[bytes] = ()
    size_bytes: int = 0
    """The stored size of the objects."""
    continue_token: str = ""
    remaining: int = 0

    def reply(self) -> resources_pb2.ListReply:
        """Return a message with a copy of each object. Raises ApiError if they are too large."""
        if self.size_bytes > UNPAGED_BYTES_MAX:
            message = f"limit is required, because the list has {self.size_bytes >> 20} MiB"
            raise ApiError(Reason.BAD_REQUEST, message)
        return resources_pb2.ListReply(
            objects=iter(self.objects),
            revision=self.revision,
            continue_token=self.continue_token,
            remaining=self.remaining,
        )


class ReadHandler:
    """Handles Get and List requests."""

    def __init__(self, engine: Engine, cache: Cache, conversions: WebhookConverter) -> None:
        self._conversions = conversions
        self._engine = engine
        self._cache = cache
        self.authorizer = CachingAuthorizer(cache)

    async def get(
        self, request: resources_pb2.GetRequest, identity: Identity
    ) -> resources_pb2.ObjectReply:
        """Return one object, or its Scale."""
        resource, subresource = request.resource, request.subresource
        namespace, name = request.namespace, request.name
        kind = by_resource(self._cache, resource)
        if subresource:  # the result is unused: this rejects an unknown subresource
            kinds.subresource_message(kind, subresource)
        self.authorizer.authorize(identity, "get", resource, namespace, name, subresource)
        if not request.stale:
            await self._engine.barrier()
        entry = self._cache.get(resource, namespace, name)
        if entry is None:
            raise not_found(resource, name)
        return resources_pb2.ObjectReply(
            object=serialize_for_subresource(kind, entry, subresource), revision=entry.revision
        )

    async def listing(
        self, request: resources_pb2.ListRequest, identity: Identity
    ) -> resources_pb2.ListReply:
        """Handle a List request: return the selected objects at one revision, or a page of them."""
        return (await self.select(request, identity)).reply()

    async def select(self, request: resources_pb2.ListRequest, identity: Identity) -> ObjectList:
        """Like `listing`, without copying the objects."""
        selection = RequestSelection(request, self._cache, request.version)
        self.allow(identity, "list", selection)
        if request.limit < 0:
            raise ApiError(Reason.BAD_REQUEST, f"limit must not be negative, not {request.limit}")
        after: Key | None = None
        if request.continue_token:
            page = decode_token(request.continue_token, request.resource, selection.namespace)
            if page.revision:  # 0 in the token of an expired list, which continues from the cache
                return await self._next_page(request, selection, page)
            after = Key(request.resource, page.namespace, page.name)
        if not request.stale:
            await self._engine.barrier()
        return await self._first_page(request, selection, after)

    def allow(self, identity: Identity, verb: str, selection: RequestSelection) -> None:
        """Raise ApiError Forbidden unless the caller may use `verb` on the selection."""
        check = authorize_continuously if verb == "watch" else authorize
        check(
            identity,
            verb,
            selection.kind.resource,
            namespace=selection.namespace,
            fields_required=selection.required,
            labels_required=selection.labels_required,
            view=self._cache,
        )

    async def candidates(self, selection: RequestSelection) -> Sequence[CacheEntry]:
        """Return a superset of the selected entries, from the narrowest available index."""
        entries = self._cache.candidates(
            selection.kind.resource, selection.namespace, selection.required
        )
        if selection.converted is None:
            return entries
        matching = await self.filter_converted(selection, [entry.data for entry in entries])
        return [entry for entry in entries if entry.data in matching]

    async def filter_converted(
        self, selection: RequestSelection, stored: Sequence[bytes]
    ) -> set[bytes]:
        """Return the serialized objects in `stored` that match once converted. Raises ApiError.

        `selection.converted` holds the field selector terms that apply to the requested version of
        a custom resource, which only its conversion webhook can produce.
        """
        kind, fields = selection.kind, selection.converted
        assert isinstance(kind, CustomKind) and fields is not None, "a webhook converts them"
        matching: set[bytes] = set()
        for chunk in sized_chunks(stored, len, PAGE_BYTES, PAGE_ROWS_MAX):
            converted = await self._conversions.convert(
                kind, [kind.message.FromString(encoded) for encoded in chunk]
            )
            matching.update(
                encoded
                for encoded, message in zip(chunk, converted, strict=True)
                if fields.matches(message)
            )
            await asyncio.sleep(0)
        return matching

    async def _first_page(
        self, request: resources_pb2.ListRequest, selection: RequestSelection, after: Key | None
    ) -> ObjectList:
        """Return a page from the cache, at the current revision, starting after the key `after`."""
        revision = self._cache.revision
        entries = await self.candidates(selection)
        if after is not None:
            entries = entries[bisect_right(entries, after, key=lambda entry: entry.key) :]
        limit, selected = request.limit, list[CacheEntry]()
        reply = ObjectList(revision, LazySequence(selected, attrgetter("wire")))
        if selection.whole and not limit:
            selected += entries
            reply.size_bytes = sum(map(attrgetter("size"), entries))
            return reply
        async for entry in iterate_in_slices(entries):
            if not selection.selects(entry):
                continue
            if limit and (len(selected) == limit or reply.size_bytes >= PAGE_BYTES):
                remaining = len(entries) - len(selected) if selection.whole else -1
                _set_continue_token(reply, selection, selected[-1].key, remaining)
                break
            selected.append(entry)
            reply.size_bytes += entry.size
        return reply

    async def _next_page(
        self, request: resources_pb2.ListRequest, selection: RequestSelection, page: ListPosition
    ) -> ObjectList:
        """Return a later page from the store's history, at the revision of the continue token."""
        limit = request.limit or PAGE_ROWS_MAX
        objects: list[bytes] = []
        reply = ObjectList(page.revision, objects)
        after = Key(request.resource, page.namespace, page.name)
        largest_bytes = self._cache.largest_bytes(request.resource)
        rows_max = min(limit, PAGE_ROWS_MAX, rows_per_read(largest_bytes)) + 1
        last, decode = after, selection.kind.message.FromString
        while True:
            rows = await self._rows(selection, page, after, rows_max)
            matching = None
            if selection.converted is not None:
                matching = await self.filter_converted(selection, [row.value for row in rows])
            for row in rows:
                is_selected = selection.whole or selection.matches(decode(row.value))
                if is_selected and (matching is None or row.value in matching):
                    if len(objects) == limit or reply.size_bytes >= PAGE_BYTES:
                        remaining = page.remaining - len(objects) if page.remaining >= 0 else -1
                        _set_continue_token(reply, selection, last, remaining)
                        return reply
                    reply.size_bytes += len(row.value)
                    objects.append(codec.with_revision(row.value, row.revision))
                last = row.key
            if len(rows) < rows_max:
                return reply
            after = rows[-1].key

    async def _rows(
        self, selection: RequestSelection, page: ListPosition, after: Key, limit: int
    ) -> Any:
        """Read up to `limit` stored objects after a key, as of the revision of the list."""
        try:
            return await self._engine.page(
                selection.kind.resource, selection.namespace, page.revision, after, limit
            )
        except ExpiredError:
            message = f"revision {page.revision} is too old to continue the list: restart the list"
            fresh_token = encode_token(page._replace(revision=0))
            raise ApiError(Reason.EXPIRED, message, continue_token=fresh_token) from None


def _set_continue_token(
    reply: ObjectList, selection: RequestSelection, last: Key, remaining: int
) -> None:
    """Set a reply's continue token, so that the next page starts after the key `last`.

    `remaining` is the number of objects left, or -1 if selectors make it unknown.
    """
    resource, within = selection.kind.resource, selection.namespace
    page = ListPosition(reply.revision, resource, within, last.namespace, last.name, remaining)
    reply.continue_token = encode_token(page)
    reply.remaining = max(0, remaining)


def serialize_for_subresource(kind: Kind, entry: CacheEntry, subresource: str) -> bytes:
    """Return the serialized object or, for the scale subresource, its Scale."""
    if subresource != "scale":
        return entry.wire
    scale = scale_of(kind, entry.message)
    scale.metadata.resourceVersion = str(entry.revision)
    return scale.SerializeToString()


async def iterate_in_slices(entries: Sequence[CacheEntry]) -> AsyncIterator[CacheEntry]:
    """Yield the entries, letting other tasks run every few milliseconds."""
    loop = asyncio.get_running_loop()
    slice_ends_at = loop.time() + SERVING_SLICE_S
    for chunk in sized_chunks(entries, attrgetter("size"), 256 << 10, 64):
        for entry in chunk:
            yield entry
        if loop.time() > slice_ends_at:
            await asyncio.sleep(0)
            slice_ends_at = loop.time() + SERVING_SLICE_S
