"""The proxy's informer, which watches the resources of `watched_resources` as the node.

The node agent on this host writes and renews the credentials, and the informer reconnects when they
change. Without credentials or a control plane, the last known state stays in use.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Coroutine, Mapping
from pathlib import Path
from typing import NamedTuple

from holdfast.api.client import Client, Event, EventType, Reflector, watch_audit
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.objects.network_access import NETWORKS
from holdfast.api.tls.connection import keep_connected
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, ProxyState, watched_resources
from holdfast.netproxy.extensions import proxy_hooks
from holdfast.netproxy.reconnection import ReconnectionDelay
from holdfast.system.process.concurrency import wait_for_event

CREDENTIALS_WAIT_S = 0.25
"""The polling interval for credentials before the node has joined."""

CREDENTIALS_CHECK_S = 10.0
"""The interval between checks for renewed credentials."""

NETWORK_WAIT_S = 1.0
"""How long the first sync waits for the ClusterNetwork, without which the rules are open."""

AUDITED_PER_S = 2000
"""How many objects a second the audits of all proxies together may list."""


class _ObjectIdentity(NamedTuple):
    """The metadata that a reflector needs."""

    namespace: str
    name: str
    uid: str
    resourceVersion: str  # noqa: N815


class _EncodedObject(NamedTuple):
    """An object in its wire format, which takes far less memory than the parsed message."""

    metadata: _ObjectIdentity
    data: bytes


class _EncodingReflector(Reflector):
    """A reflector that keeps and reports each object as an `_EncodedObject`."""

    def _transform(self, event: Event) -> Event:
        if event.type is EventType.BOOKMARK:
            return event
        meta = event.object.metadata
        identity = _ObjectIdentity(
            sys.intern(meta.namespace), meta.name, meta.uid, meta.resourceVersion
        )
        return event._replace(object=_EncodedObject(identity, event.object.SerializeToString()))


class ProxyInformer:
    """Keeps a `ProxyState` up to date, and calls `changed` when a sync is needed.

    `directory` holds the node's credentials. `synced` is set once every resource has been listed,
    except for peers and the ClusterNetwork, without which the proxy can already serve.
    `writer` then runs with the same client.

    `drain_revision` is the latest store revision (resourceVersion) at which the EndpointSlices were
    listed, or one was deleted or written with a terminating endpoint. The proxy reports it once its
    rules are applied, so that a pod is stopped only after it gets no more new connections. It is 0
    while the state comes only from the snapshot on disk. `slices_revision` also counts all other
    changes of EndpointSlices, for callers that wait until a Service is reachable.
    """

    def __init__(
        self,
        state: ProxyState,
        directory: Path,
        changed: Callable[[], None],
        writer: Callable[[Client], Coroutine[None, None, None]] | None = None,
    ) -> None:
        self.synced = asyncio.Event()
        self.drain_revision = self.slices_revision = 0
        self.reconnection = ReconnectionDelay(lambda: len(state.nodes))
        self.auditor = watch_audit.WatchAuditor()
        self._state = state
        self._directory = directory
        self._changed = changed
        self._writer = writer

    async def run(self) -> None:
        """Watch forever."""
        await keep_connected(self._directory, self._watch, CREDENTIALS_WAIT_S, CREDENTIALS_CHECK_S)

    async def _watch(self, client: Client) -> None:
        client.before_resuming = lambda: self.reconnection.wait(client)
        while True:
            try:
                await self._watch_until_stale(client)
            except* watch_audit.StaleWatchError:
                pass  # New watches replace the whole state.

    async def _watch_until_stale(self, client: Client) -> None:
        async with asyncio.TaskGroup() as group:
            sync_tasks = []
            reflectors = {}
            for resource in watched_resources():
                reflector = _EncodingReflector(
                    client, resource, on_batch=self._event_handler(resource), latest_only=True
                )
                reflectors[resource] = reflector
                group.create_task(reflector.run())
                pruning = group.create_task(self._prune_after_sync(resource, reflector))
                if _is_required(resource):
                    sync_tasks.append(pruning)
            group.create_task(self._audit(client, reflectors))
            for task in sync_tasks:
                await task
            await wait_for_event(reflectors[NETWORKS].synced, NETWORK_WAIT_S)
            self.drain_revision = max(self.drain_revision, reflectors[ENDPOINT_SLICES].revision)
            self.slices_revision = max(self.slices_revision, self.drain_revision)
            self.synced.set()
            self._changed()
            if self._writer:
                group.create_task(self._writer(client))

    async def _audit(self, client: Client, reflectors: Mapping[str, Reflector]) -> None:
        watches = [
            watch_audit.AuditedWatch(reflector, resource)
            for resource, reflector in reflectors.items()
            if _is_required(resource)
        ]

        def interval_s() -> float:
            count = sum(len(watch.reflector.objects) for watch in watches)
            return max(watch_audit.INTERVAL_S, count * len(self._state.nodes) / AUDITED_PER_S)

        await self.auditor.run(client, watches, interval_s)

    def _event_handler(self, resource: str) -> Callable[[list[Event]], None]:
        def apply_events(events: list[Event]) -> None:
            """Apply a batch of watch events to the state, and request a sync if one is needed."""
            changes = [
                self._state.drop(resource, event.object)
                if event.type is EventType.DELETED
                else self._state.put_encoded(resource, event.object.data)
                for event in events
            ]
            if resource == ENDPOINT_SLICES and self.drain_revision:
                # The differences that a new list reveals are not ordered by revision.
                newest = max(event.revision for event in events)
                self.slices_revision = max(self.slices_revision, newest)
                if any(map(_removes_endpoint, events)):
                    self.drain_revision = self.slices_revision
                changes.append(True)
            if any(changes):
                self._changed()

        return apply_events

    async def _prune_after_sync(self, resource: str, reflector: Reflector) -> None:
        """After the first list, drop objects left over from the snapshot or an old connection."""
        await reflector.synced.wait()
        if self._state.retain(resource, reflector.objects.keys()):
            self._changed()


def _is_required(resource: str) -> bool:
    return resource != NETWORKS and resource not in proxy_hooks().peer_sources


def _removes_endpoint(event: Event) -> bool:
    """Return whether an EndpointSlice was deleted or has a terminating endpoint."""
    if event.type is EventType.DELETED:
        return True
    endpoints = discovery.EndpointSlice.FromString(event.object.data).endpoints
    return any(endpoint.conditions.terminating for endpoint in endpoints)
