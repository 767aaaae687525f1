"""Keep this cluster's PeerNodes in step with the Nodes of the other members.

A member's PeerNodes change only once its Nodes have been listed in this leader's term, so silence
removes no route. They are deleted when the member is removed, or this cluster leaves.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

import structlog

from holdfast.api import identity
from holdfast.api.client import Client, Event, EventType, Reflector
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation.peer_nodes import RESOURCE, PeerRouting
from holdfast.api.objects import events
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.peernodes.v1.peernodes_pb2 import PeerNode
from holdfast.control.cache import CacheUpdate
from holdfast.control.features.federation.members import FederationView
from holdfast.control.features.federation.peers import FederationContext, FederationFeature
from holdfast.control.features.federation.routes import desired
from holdfast.control.features.federation.routes.desired import RemoteNetwork, RemoteNode
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.timeslice import Slices

NAME = "federation-routes"
NODES_PER_MEMBER_MAX = 5000
WRITES_PER_COMMIT_MAX = 100
RETRY_S = 2.0

log = structlog.get_logger()
_Remote = tuple[RemoteNode, RemoteNetwork]


class _NodeIdentity(NamedTuple):
    """The metadata that a reflector needs."""

    namespace: str
    name: str
    uid: str
    resourceVersion: str  # noqa: N815


class _ReducedNode(NamedTuple):
    metadata: _NodeIdentity
    remote: _Remote


class _NodeReflector(Reflector):
    """A reflector that keeps only what routes depend on."""

    def _transform(self, event: Event) -> Event:
        if event.type is EventType.BOOKMARK:
            return event
        meta = event.object.metadata
        metadata = _NodeIdentity("", meta.name, meta.uid, meta.resourceVersion)
        remote = desired.remote_node(event.object), desired.remote_network(event.object)
        return event._replace(object=_ReducedNode(metadata, remote))


class PeerNodeMirror:
    """Writes the PeerNodes during one leader term."""

    def __init__(self, context: FederationContext) -> None:
        self._context = context
        self._routings = desired.member_routings(context.peers.view)
        # The nodes of each member whose list is complete, by the names of their PeerNodes.
        self._nodes: dict[str, dict[str, _Remote]] = {}
        self._dirty: set[str] = set()
        self._changed = asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled."""
        cache, peers = self._context.cache, self._context.peers
        subscriptions = cache.subscribe(RESOURCE, self._on_updates), peers.subscribe(self._on_view)
        self._mark_all()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(peers.for_each_peer(self._watch))
                group.create_task(self._write_forever())
        finally:
            for unsubscribe in subscriptions:
                unsubscribe()

    async def _watch(self, member: str, client: Client) -> None:
        nodes: dict[str, _Remote] = {}
        on_batch = partial(self._on_nodes, member, nodes)
        reflector = _NodeReflector(client, "nodes", on_batch=on_batch, latest_only=True)
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(reflector.run())
                await reflector.synced.wait()
                self._nodes[member] = nodes
                self._mark_all()
        finally:
            self._nodes.pop(member, None)

    def _on_nodes(self, member: str, nodes: dict[str, _Remote], batch: list[Event]) -> None:
        for event in batch:
            node, _ = remote = event.object.remote
            name = desired.object_name(member, node.name)
            if event.type is EventType.DELETED:
                nodes.pop(name, None)
            elif nodes.get(name) == remote:
                continue
            elif name in nodes or len(nodes) < NODES_PER_MEMBER_MAX:
                nodes[name] = remote
            else:
                log.warning("a member has too many nodes to route", member=member, node=node.name)
            self._mark(name)

    def _on_updates(self, updates: Sequence[CacheUpdate]) -> None:
        for update in updates:
            self._mark(update.entry.key.name)

    def _on_view(self, view: FederationView) -> None:
        if (routings := desired.member_routings(view)) != self._routings:
            self._routings = routings
            self._mark_all()

    def _mark(self, *names: str) -> None:
        self._dirty.update(names)
        self._changed.set()

    def _mark_all(self) -> None:
        self._mark(*(entry.key.name for entry in self._context.cache.list(RESOURCE)))
        for nodes in self._nodes.values():
            self._mark(*nodes)

    async def _write_forever(self) -> None:
        while True:
            await self._changed.wait()
            self._changed.clear()
            failed, slices = [], Slices()
            while self._dirty:
                intents: list[Intent] = []
                while self._dirty and len(intents) < WRITES_PER_COMMIT_MAX:
                    await slices.pause()
                    if intent := self._intent(self._dirty.pop()):
                        intents.append(intent)
                failed += await self._commit(intents) if intents else []
            if failed:
                await asyncio.sleep(RETRY_S)
                self._mark(*failed)

    def _intent(self, name: str) -> Intent | None:
        """Return the write that brings a PeerNode up to date, if it needs one."""
        member, entry = name.partition(".")[0], self._context.cache.get(RESOURCE, "", name)
        wanted = None
        if routing := self._routings.get(member):
            if member not in self._nodes:
                return None
            remote = self._nodes[member].get(name)
            wanted = desired.peer_node(routing, *remote) if remote else None
        if wanted is None:
            return Intent(IntentVerb.DELETE, RESOURCE, "", name) if entry else None
        if entry is None:
            return Intent(IntentVerb.CREATE, RESOURCE, "", name, wanted)
        if entry.message.spec == wanted.spec:
            return None
        wanted.metadata.CopyFrom(entry.message.metadata)
        return Intent.update_of(entry, wanted)

    async def _commit(self, intents: list[Intent]) -> list[str]:
        """Write the intents, and return the names of those that failed."""
        context, failed = self._context, []
        caller = identity.for_controller(NAME)
        results = await context.registry.commit(intents, caller, term=context.term)
        for intent, result in zip(intents, results, strict=True):
            if isinstance(result, ApiError):
                log.warning("PeerNode was not written", name=intent.name, error=result.message)
                failed.append(intent.name)
            elif intent.message and result.entry:
                self._report_unrouted(result.entry.message)
        return failed

    def _report_unrouted(self, node: PeerNode) -> None:
        if node.spec.routing != PeerRouting.NONE:
            return
        meta = node.metadata
        about = core.ObjectReference(
            apiVersion="holdfast.dev/v1", kind="PeerNode", name=meta.name, uid=meta.uid
        )
        message = f"The node's pods are not routed: {node.spec.message}"
        info = events.EventInfo(events.EventSeverity.WARNING, "NotRouted", message)
        self._context.recorder.record(RecordedEvent(about, info, events.EventSource(NAME)))


async def _delete_all(context: FederationContext) -> None:
    """Delete all PeerNodes. Raises ApiError."""
    entries = context.cache.list(RESOURCE)
    intents = [Intent(IntentVerb.DELETE, *entry.key) for entry in entries]
    caller = identity.for_controller(NAME)
    for result in await context.registry.commit(intents, caller, term=context.term):
        if isinstance(result, ApiError) and result.reason is not Reason.NOT_FOUND:
            raise result


FEATURE = FederationFeature(NAME, lambda context: PeerNodeMirror(context).run(), _delete_all)
