"""The watch verb, which streams batches of already encoded events from the watch hub.

The hub (`WatchHub`) fans the cache's changes out to all watchers. Seats are the units of
concurrency of API Priority and Fairness.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import partial

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.cache.hub import WatchHub
from holdfast.control.cache.indexes import NODE, ON_NODES
from holdfast.control.cache.watcher import DirectOutput
from holdfast.control.store import epochs
from holdfast.control.verbs.flowcontrol.controller import FlowController, SeatReservation
from holdfast.control.verbs.read import ReadHandler
from holdfast.control.verbs.selection import RequestSelection

REPLAYED_MIN = 128
"""A watch with `may_relist` always resumes if it must read at most this many stored changes."""
REAUTHENTICATE_S = 30.0
"""How often a watch that is sending events checks that its credentials have not expired."""
INITIAL_SEATS_S = 10.0
"""How long a watch may hold its seats while it sends the initial objects.

After that the seats are released, but a slow client can continue to read.
"""


class WatchHandler:
    """Handles Watch requests."""

    def __init__(
        self,
        hub: WatchHub,
        reader: ReadHandler,
        flow_control: FlowController,
        seats: Callable[[str, str, str], int],
    ) -> None:
        """`seats(resource, namespace, field selector)` returns the cost of the equivalent list."""
        self._flow_control = flow_control
        self._list_seats = seats
        self._hub = hub
        self._reader = reader

    def watch(
        self,
        request: resources_pb2.WatchRequest,
        identity: Identity,
        reauthenticate: Callable[[], Awaitable[Identity]],
        direct: DirectOutput | None = None,
    ) -> AsyncGenerator[bytes, None]:
        """Return a stream of serialized WatchReply messages.

        It ends when the client leaves, loses access, or falls behind the retained history (ApiError
        Expired). Invalid or forbidden requests raise here, before the stream starts.

        While the caller waits for the next reply, that may be offered to `direct` first. If it is
        sent there, the stream omits it.
        """
        selection = RequestSelection(request, self._hub.cache, request.version)
        self._reader.allow(identity, "watch", selection)
        if request.may_relist and _is_listing_cheaper(self._hub, selection, request.after_revision):
            message = f"too old: revision {request.after_revision} is far behind; list again"
            raise ApiError(Reason.EXPIRED, message)
        if request.after_revision < 0:
            message = f"after_revision must not be negative, not {request.after_revision}"
            raise ApiError(Reason.BAD_REQUEST, message)
        return self._replies(identity, request, selection, reauthenticate, direct)

    async def _replies(
        self,
        identity: Identity,
        request: resources_pb2.WatchRequest,
        selection: RequestSelection,
        reauthenticate: Callable[[], Awaitable[Identity]],
        direct: DirectOutput | None,
    ) -> AsyncGenerator[bytes, None]:
        loop = asyncio.get_running_loop()
        reauthenticate_at = loop.time() + REAUTHENTICATE_S
        with (
            self._flow_control.acquire_long_running(identity),
            await self._acquire_initial_seats(identity, request, selection) as reservation,
        ):
            watcher = self._hub.watch(
                selection.kind.resource,
                namespace=selection.namespace,
                labels=selection.labels,
                fields=selection.fields,
                after=request.after_revision,
                latest_only=request.latest_only,
                async_filter=partial(self._reader.filter_converted, selection)
                if selection.converted
                else None,
            )
            try:
                while True:
                    if direct is not None:
                        watcher.deliver_to(direct, until=reauthenticate_at)
                    batch = await watcher.next()
                    if loop.time() >= reauthenticate_at:
                        await reauthenticate()
                        reauthenticate_at = loop.time() + REAUTHENTICATE_S
                    yield batch.serialize()
                    if batch.revision:  # the initial objects have all been sent
                        reservation.release()
                    del batch  # An idle watch would keep it.
            except ApiError as error:
                if error.is_history_lost and identity.node:  # A user could make up a revision.
                    for listener in self._hub.cache.lost_listeners:
                        listener(identity.node, request.after_revision)
                raise
            finally:
                watcher.close()

    async def _acquire_initial_seats(
        self, identity: Identity, request: resources_pb2.WatchRequest, selection: RequestSelection
    ) -> SeatReservation:
        """Reserve as many seats as a list takes, if the watch starts with the existing objects."""
        if request.after_revision:
            return SeatReservation()
        resource, fields = selection.kind.resource, request.field_selector
        seats = self._list_seats(resource, selection.namespace, fields)
        reservation = await self._flow_control.acquire(identity, seats, _attributes, selection)
        asyncio.get_running_loop().call_later(INITIAL_SEATS_S, reservation.release)
        return reservation


def _attributes(selection: RequestSelection) -> AccessAttributes:
    return AccessAttributes("watch", selection.kind.resource, selection.namespace)


def _is_listing_cheaper(hub: WatchHub, selection: RequestSelection, after: int) -> bool:
    """Return whether a watch that resumes would read more stored changes than it selects objects.

    The store's history has no index by resource or node. After a restart, every node's watch would
    therefore read all recent changes of the whole cluster.
    """
    if not 0 < after < hub.ring.base:
        return False
    gaps = epochs.gaps(hub.cache.engine.row)
    excess = epochs.changes_between(gaps, after, hub.ring.base) - REPLAYED_MIN
    if excess <= 0 or epochs.gap_with(gaps, after):  # The watch itself reports a lost revision.
        return False
    resource = selection.kind.resource
    node = selection.required.get(NODE) if resource in ON_NODES else None
    if node and hub.ring.covers((resource, NODE, node), after):
        return False
    return excess > len(hub.cache.candidates(resource, selection.namespace, selection.required))
