"""The get and list verbs.

Reads are served from the cache. Unless the caller accepts stale data, they first wait at a read
barrier, until this control node has applied every acknowledged write. Later pages of a list come
from the store's history, at the revision of the first page.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import AsyncIterator, Sequence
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
from holdfast.control.store.commands import Key
from holdfast.control.store.engine import Engine, ExpiredError
from holdfast.control.timeslice import SERVING_SLICE_S
from holdfast.control.verbs.pagination import ListPosition, decode_token, encode_token
from holdfast.control.verbs.selection import RequestSelection

PAGE_ROWS_MAX = 500
"""How many objects are read from the history, or sent to a conversion webhook, at a time."""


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
        for start in range(0, len(stored), PAGE_ROWS_MAX):
            chunk = stored[start : start + PAGE_ROWS_MAX]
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
    ) -> resources_pb2.ListReply:
        """Return a page from the cache, at the current revision, starting after the key `after`."""
        revision = self._cache.revision
        entries = await self.candidates(selection)
        if after is not None:
            entries = entries[bisect_right(entries, after, key=lambda entry: entry.key) :]
        limit = request.limit or len(entries)
        reply = resources_pb2.ListReply(revision=revision)
        last: Key | None = None
        async for entry in iterate_in_slices(entries):
            if not selection.selects(entry):
                continue
            if len(reply.objects) == limit:
                assert last is not None
                remaining = len(entries) - limit if selection.whole else -1
                _set_continue_token(reply, selection, last, remaining)
                break
            reply.objects.append(entry.wire)
            last = entry.key
        return reply

    async def _next_page(
        self, request: resources_pb2.ListRequest, selection: RequestSelection, page: ListPosition
    ) -> resources_pb2.ListReply:
        """Return a later page from the store's history, at the revision of the continue token."""
        limit = request.limit or PAGE_ROWS_MAX
        reply = resources_pb2.ListReply(revision=page.revision)
        after = Key(request.resource, page.namespace, page.name)
        rows_per_read = min(limit, PAGE_ROWS_MAX) + 1
        last, decode = after, selection.kind.message.FromString
        while True:
            rows = await self._rows(selection, page, after, rows_per_read)
            matching = None
            if selection.converted is not None:
                matching = await self.filter_converted(selection, [row.value for row in rows])
            for row in rows:
                is_selected = selection.whole or selection.matches(decode(row.value))
                if is_selected and (matching is None or row.value in matching):
                    if len(reply.objects) == limit:
                        remaining = page.remaining - limit if page.remaining >= 0 else -1
                        _set_continue_token(reply, selection, last, remaining)
                        return reply
                    reply.objects.append(codec.with_revision(row.value, row.revision))
                last = row.key
            if len(rows) < rows_per_read:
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
    reply: resources_pb2.ListReply, selection: RequestSelection, last: Key, remaining: int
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
    for start in range(0, len(entries), 64):
        for entry in entries[start : start + 64]:
            yield entry
        if loop.time() > slice_ends_at:
            await asyncio.sleep(0)
            slice_ends_at = loop.time() + SERVING_SLICE_S
