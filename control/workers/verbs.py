"""The verbs, registry, flow control and audit backend of an API worker.

Each is the ordinary one, except where it needs state that exists only in the control process.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from functools import partial
from typing import Any

from google.protobuf.message import Message

from holdfast.api.errors import ApiError, Reason, not_leader
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.audit import recording
from holdfast.control.audit.log_backend import BYTES_WAITING_MAX
from holdfast.control.cache.hub import WatchHub
from holdfast.control.event_budget import EventBudget
from holdfast.control.registry import Intent, IntentVerb, Registry, WriteResult
from holdfast.control.trace_context import caller_trace
from holdfast.control.verbs.flowcontrol.controller import (
    AttributesFunction,
    FlowController,
    SeatReservation,
    is_exempt,
    no_resource,
)
from holdfast.control.verbs.verbs import ApiVerbs, TokenIssuers
from holdfast.control.workers import routing
from holdfast.control.workers.link import WorkerLink, unpack_error
from holdfast.control.workers.messages import WRITE_MESSAGES
from holdfast.control.workers.replica import WRITE_ORIGIN, ReplicaEngine, WriteOrigin
from holdfast.system.process.side_work import log_failure


class WorkerAuditBackend:
    """Sends a worker's audit events to the control process, which writes the log."""

    def __init__(self, link: WorkerLink) -> None:
        self._link = link
        self._dropped = 0  # since the latest event that was sent

    def put(self, line: Callable[[], bytes], _size: int) -> None:
        """Send an event at once, so that it outlives the worker if the response does.

        The event is dropped if the control process is too far behind. The next one reports that.
        """
        if self._link.backlog_bytes > BYTES_WAITING_MAX:
            self._dropped += 1
            return
        with log_failure("audit event not written"):
            self._link.notify("audit", line(), self._dropped)
            self._dropped = 0
            self._link.flush()


class WorkerFlowController(FlowController):
    """Gets seats from the control process, so that the limits hold for the whole control node."""

    def __init__(self, link: WorkerLink) -> None:
        super().__init__()
        self._link = link
        self._tickets = itertools.count()

    async def acquire(
        self,
        identity: Identity,
        seats: int = 1,
        attributes: AttributesFunction = no_resource,
        request: Any = None,
    ) -> SeatReservation:
        """See FlowController.acquire."""
        if is_exempt(identity):
            return SeatReservation()
        asked = attributes(request)
        matched = (asked.verb, asked.resource, asked.namespace, asked.subresource, asked.path)
        return await self._reserve("acquire", identity, seats, matched)

    async def acquire_watch(self, identity: Identity) -> SeatReservation:
        """Reserve one of the control node's slots for watches. Raises ApiError TooManyRequests."""
        return await self._reserve("acquire_watch", identity)

    async def _reserve(self, name: str, identity: Identity, *details: Any) -> SeatReservation:
        ticket = next(self._tickets)
        reservation = SeatReservation(partial(self._link.notify, "release", ticket))
        try:
            await self._link.call(name, ticket, identity.name, identity.groups, *details)
        except asyncio.CancelledError:
            reservation.release()  # the reply may be on its way
            raise
        return reservation


class WorkerRegistry(Registry):
    """A registry that lets its engine know on whose behalf it commits."""

    prefers_large_commits = True  # each commit takes time from the control process

    async def commit(
        self, intents: Sequence[Intent], identity: Identity, **options: Any
    ) -> list[WriteResult | ApiError]:
        """See Registry.commit. The intents must be independent of each other."""
        subresources = {intent.subresource for intent in intents}
        if len(subresources) > 1:  # a commit has one origin
            parts = [
                [intent for intent in intents if intent.subresource == name]
                for name in subresources
            ]
            replies = await asyncio.gather(
                *(self.commit(part, identity, **options) for part in parts)
            )
            results = dict(zip(subresources, map(iter, replies), strict=True))
            return [next(results[intent.subresource]) for intent in intents]
        origin = WriteOrigin(identity, subresources.pop(), self._cache.revision)
        token = WRITE_ORIGIN.set(origin)
        try:
            return await super().commit(intents, identity, **options)
        finally:
            WRITE_ORIGIN.reset(token)


class WorkerVerbs(ApiVerbs):
    """The verbs of a worker. Writes that it cannot prepare are run by the control process."""

    def __init__(
        self,
        link: WorkerLink,
        replica: ReplicaEngine,
        hub: WatchHub,
        registry: WorkerRegistry,
        event_budget: EventBudget,
        tokens: TokenIssuers,
    ) -> None:
        self._link = link
        self._replica = replica
        self._shared_flow_control = WorkerFlowController(link)
        super().__init__(replica, replica.cache, hub, registry, event_budget, tokens=tokens)

    def _new_flow_controller(self) -> FlowController:
        return self._shared_flow_control

    def watch(
        self, request: wire.WatchRequest, identity: Identity, *callbacks: Any, **options: Any
    ) -> AsyncGenerator[bytes, None]:
        """See ApiVerbs.watch."""
        replies = super().watch(request, identity, *callbacks, **options)
        return replies if is_exempt(identity) else self._counted(replies, identity)

    async def create(
        self, request: wire.CreateRequest, identity: Identity, decoded: Message | None = None
    ) -> wire.ObjectReply:
        """See ApiVerbs.create."""
        if self.reviews.handles(request):
            return await super().create(request, identity)
        create = partial(super().create, decoded=decoded)
        return await self._write("create", create, request, identity)

    async def update(self, request: wire.UpdateRequest, identity: Identity) -> wire.ObjectReply:
        """See ApiVerbs.update."""
        return await self._write("update", super().update, request, identity)

    async def patch(self, request: wire.PatchRequest, identity: Identity) -> wire.ObjectReply:
        """See ApiVerbs.patch."""
        return await self._write("patch", super().patch, request, identity)

    async def delete(self, request: wire.DeleteRequest, identity: Identity) -> wire.ObjectReply:
        """See ApiVerbs.delete."""
        verb, subresource = ("create", "eviction") if request.options.evict else ("delete", "")
        recording.record_request(verb, request, subresource)
        reply: wire.ObjectReply = await self._forward("delete", request, identity)
        return recording.record_response(reply)

    async def delete_collection(
        self, request: wire.DeleteCollectionRequest, identity: Identity
    ) -> wire.DeleteCollectionReply:
        """See ApiVerbs.delete_collection."""
        recording.record_request("deletecollection", request)
        reply: wire.DeleteCollectionReply = await self._forward(
            "delete_collection", request, identity
        )
        return reply

    async def _counted(
        self, replies: AsyncGenerator[bytes, None], identity: Identity
    ) -> AsyncGenerator[bytes, None]:
        async with contextlib.aclosing(replies):
            with await self._shared_flow_control.acquire_watch(identity):
                async for reply in replies:
                    yield reply

    async def _write(
        self,
        verb: str,
        prepare_here: Callable[[Any, Identity], Awaitable[wire.ObjectReply]],
        request: Any,
        identity: Identity,
    ) -> wire.ObjectReply:
        if self._may_prepare(request):
            try:
                return await prepare_here(request, identity)
            except ApiError as error:
                if error.reason is not Reason.NOT_LEADER:  # nothing was written
                    raise
        recording.record_request(verb, request)
        reply: wire.ObjectReply = await self._forward(verb, request, identity)
        return recording.record_response(reply)

    def _may_prepare(self, request: Any) -> bool:
        """Also leave webhooks and traces to the control process, which has their connections."""
        resource, subresource = request.resource, request.subresource
        if not self._replica.state.leads or caller_trace() is not None:
            return False
        if self._registry.has_webhooks:
            create_or_update = Intent(IntentVerb.APPLY, resource, "", "", subresource=subresource)
            if self._registry.needs_webhook(create_or_update):
                return False
        return routing.may_prepare(resource, subresource, request.namespace, self._cache)

    async def _forward(self, verb: str, request: Any, identity: Identity) -> Any:
        """Have the control process run a verb as the caller, and return its reply.

        On a follower this raises ApiError NotLeader, and the REST handler then calls the leader.
        """
        state, trace = self._replica.state, caller_trace()
        if state.leader not in (0, state.member):
            raise not_leader("another control node leads", ())
        reply, error, annotations = await self._link.call(
            "write",
            verb,
            request.SerializeToString(),
            identity,
            trace.header[1] if trace else "",
            recording.is_open(),
        )
        for key, value in annotations:
            recording.record_annotation(key, value)
        if error is not None:
            raise unpack_error(error)
        return WRITE_MESSAGES[verb][1].FromString(reply)
