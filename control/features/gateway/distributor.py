"""Serves the routing table to the gateways, and acts on their reports.

`lead` lasts for one leader term, and each term builds its table anew. Gateways keep serving their
previous table until the controllers have called `mark_synced`, because a complete update before
that would remove routes that still exist.
"""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.routing.keys import SETTINGS_KEY, STANDBY_KEY
from holdfast.api.features.network import cluster_network
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.rpc.v1.gateways_pb2 import GatewayReport, RoutingItem
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.features.gateway import backends
from holdfast.control.features.gateway.controllers.endpoints import (
    GatewayConnections,
    GatewayEndpointsController,
    GatewayState,
)
from holdfast.control.features.gateway.controllers.inventory import has_returned, is_gateway_node
from holdfast.control.features.gateway.feed import (
    RoutingFeed,
    TablePosition,
    add_bridge_addresses,
)
from holdfast.control.features.gateway.settings import settings_items
from holdfast.control.features.gateway.table import RoutingTable
from holdfast.control.sessions.session import HELLO_TIMEOUT_S, read_first
from holdfast.control.sessions.sessions import BEGIN_S, SLICES
from holdfast.control.sessions.versions import require_supported, require_supported_node
from holdfast.control.taskgroup import run_together
from holdfast.control.timeslice import Slices
from holdfast.system.network.ip_families import parse_address
from holdfast.system.process.concurrency import cancel_and_wait, wait_for_event

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Coroutine, Hashable, Mapping, Sequence

    from holdfast.api.identity import Identity
    from holdfast.control.cache import Cache, CacheEntry, CacheUpdate
    from holdfast.control.recorder import EventRecorder
    from holdfast.control.registry import Registry
    from holdfast.control.sessions.session import DuplexStream
    from holdfast.control.store.commands import Key

PROBLEM_CHARACTERS_MAX = 500
LOOPS_MAX = 32


class _GatewayStream:
    """One Gateways.Serve call."""

    def __init__(self, feed: RoutingFeed) -> None:
        self.feed = feed
        self.version_min = 0
        """The table's version when the node last returned. A stream can outlast a partition."""
        self.may_send = asyncio.Event()
        self.ended: asyncio.Future[BaseException | None] = (
            asyncio.get_running_loop().create_future()
        )

    def has_applied(self, version: int) -> bool:
        """Return whether the gateway serves this version of the table, or a later one."""
        return self.feed.applied is not None and self.feed.applied.version >= version

    def end(self, error: BaseException | None) -> None:
        """End the call, with the error if there is one."""
        if not self.ended.done():
            self.ended.set_result(error)


class RoutingTerm:
    """The routing table and the gateways' streams during one leader term."""

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        clock: Callable[[], float],
        recorder: EventRecorder,
        on_applied: Callable[[str, int], None],
    ) -> None:
        """`on_applied` receives a node and the store revision that its gateway serves, or 0."""
        self._cache = cache
        self._on_applied = on_applied
        ranges = [*registry.ranges.pod_ranges, *registry.ranges.service_ranges]
        self._resolver = backends.BackendResolver(cache, ranges, recorder.record)
        self._pod_ranges = registry.ranges.pod_ranges
        self._has_stale_settings = False
        self._table = RoutingTable(self._resolver)
        self._position = TablePosition(0, cache.revision)
        self._streams: dict[str, _GatewayStream] = {}  # by node
        self._states: dict[str, GatewayState] = {}  # by node
        self._endpoints = GatewayEndpointsController(self._states)
        self._runner = ControllerRunner(cache, registry, [self._endpoints], clock, recorder)
        self._labelled_services: set[Key] = set()
        self.connections = GatewayConnections(clock(), self._streams, {}, self._labelled_services)
        self._clock = clock
        self._synced = asyncio.Event()
        self._needs_refresh = asyncio.Event()
        self._progressed = asyncio.Event()  # pulsed whenever `wait_applied` may be satisfied
        self._end_error: ApiError | None = None

    @property
    def items(self) -> Mapping[str, RoutingItem]:
        """The table's items by key. Never modify them. TLS hosts contain private keys."""
        return self._table.items

    @property
    def is_synced(self) -> bool:
        """Whether the table reflects all objects that existed when the term began."""
        return self._synced.is_set()

    @property
    def gateways(self) -> Mapping[str, GatewayState]:
        """The last report of each gateway that has connected in this term, by node."""
        return self._states

    def gateway_connections(self) -> dict[str, bool]:
        """See GatewayEndpointsController.connections."""
        return self._endpoints.connections()

    def routed_services(self, namespace: str) -> Collection[str]:
        """Return the names of a namespace's Services to which the table refers."""
        return self._resolver.services(namespace)

    def put(self, source: Hashable, items: Sequence[RoutingItem]) -> None:
        """Replace the items of a source, which is any value that no other caller uses."""
        self._publish(self._table.put(source, items))

    def mark_synced(self) -> None:
        """Allow the table to be sent."""
        self._synced.set()
        for node, stream in self._streams.items():
            self._track_lag(node, stream)
        self._notify_waiters()

    @property
    def is_listening(self) -> bool:
        """Whether any gateway accepts connections."""
        return any(state.listening_ports for state in self.gateways.values())

    async def wait_applied(self) -> None:
        """Return once all connected gateways serve the table as it is now, or a later one.

        A broken gateway may never do so, so set a timeout. Raises ApiError if the term ends.
        """
        version = self._position.version
        while self._end_error is None:
            if self.is_synced and all(item.has_applied(version) for item in self._streams.values()):
                return
            await self._progressed.wait()
        raise self._end_error

    async def run(self, number: int) -> None:
        """Keep the backends and the gateway Services' endpoints up to date until cancelled."""
        with contextlib.ExitStack() as subscriptions:
            for resource in backends.RESOURCES:
                callback = partial(self._on_updates, resource)
                subscriptions.callback(self._cache.subscribe(resource, callback))
            on_network = self._cache.subscribe(cluster_network.RESOURCE, self._on_network_updates)
            subscriptions.callback(on_network)
            for entry in self._cache.list("services"):
                self._track_service(entry.key, entry)
            self._refresh_settings()
            await run_together(self._refresh_backends(), self._runner.run(number))

    def end(self, error: ApiError) -> None:
        """Fail all streams and waiters with the error."""
        self._end_error = error
        for stream in self._streams.values():
            stream.end(error)
        self._notify_waiters()

    async def serve(self, node: str, call: DuplexStream, first_report: GatewayReport) -> None:
        """Serve a gateway until it ends its stream. Raises ApiError if the leader ends it."""
        if not is_gateway_node(self._cache.get("nodes", "", node)):
            raise _not_a_gateway_node(node)
        require_supported_node(self._cache, node)
        if previous := self._streams.get(node):
            previous.end(ApiError(Reason.CONFLICT, f'another gateway of node "{node}" took over'))
        stream = self._streams[node] = _GatewayStream(RoutingFeed(self._table.items))
        self._needs_refresh.set()
        self._on_report(node, stream, first_report)
        tasks = [
            asyncio.create_task(self._read_reports(node, stream, call)),
            asyncio.create_task(self._write_updates(node, stream, call)),
        ]
        for task in tasks:
            task.add_done_callback(
                lambda done: stream.end(None if done.cancelled() else done.exception())
            )
        try:
            error = await stream.ended
        finally:
            if self._streams.get(node) is stream:
                self._disconnect(node)
            await cancel_and_wait(*tasks)
        if error is not None:
            raise error

    async def _read_reports(self, node: str, stream: _GatewayStream, call: DuplexStream) -> None:
        while isinstance(report := await call.read(), GatewayReport):
            if not stream.ended.done():
                self._on_report(node, stream, report)

    async def _write_updates(self, node: str, stream: _GatewayStream, call: DuplexStream) -> None:
        await self._synced.wait()
        with contextlib.suppress(asyncio.InvalidStateError):  # raised once the call has ended
            while not stream.ended.done():
                if not stream.feed.has_update:
                    stream.may_send.clear()
                    await stream.may_send.wait()
                    continue
                for message in stream.feed.take_update(self._position):
                    entry = self._cache.get("nodes", "", node)
                    add_bridge_addresses(message, entry)
                    await call.write(message)
                    await asyncio.sleep(0)

    def _on_report(self, node: str, stream: _GatewayStream, report: GatewayReport) -> None:
        applied = stream.feed.applied
        stream.feed.acknowledge(report.applied_sequence)
        self._track_lag(node, stream, has_advanced=stream.feed.applied != applied)
        if stream.feed.applied is not None:
            self._runner.enqueue(self._endpoints, self._endpoints.caught_up(node))
        self._report_progress(node, stream)
        self._notify_waiters()
        # An agent that has just started says nothing about its HAProxy, which may still be running
        # or may have ended with a reboot. The node then neither joins nor leaves the slices.
        ports, problem = None, self._states.get(node, GatewayState()).problem
        if report.applied_sequence or report.listening_ports or report.problem:
            problem = " ".join(report.problem[:PROBLEM_CHARACTERS_MAX].split())
            ports = frozenset(report.listening_ports)
        loops = frozenset(
            (key, address)
            for key, address in islice(report.redirect_loops.items(), LOOPS_MAX)
            if key in self.items and "%" not in address and parse_address(address)
        )
        state = GatewayState(
            connected=True, listening_ports=ports, problem=problem, redirect_loops=loops
        )
        self._set_state(node, state)
        since, _ = self.connections.diverged.pop(node, (self._clock(), ""))
        if report.is_diverged:
            self.connections.diverged[node] = since, problem

    def _track_lag(self, node: str, stream: _GatewayStream, *, has_advanced: bool = False) -> None:
        if has_advanced or stream.has_applied(self._position.version):
            self.connections.behind_since.pop(node, None)
        if self.is_synced and not stream.has_applied(self._position.version):
            self.connections.behind_since.setdefault(node, self._clock())

    def _disconnect(self, node: str) -> None:
        stream = self._streams.pop(node)
        self.connections.behind_since.pop(node, None)
        self.connections.diverged.pop(node, None)
        self._on_applied(node, 0)
        self._notify_waiters()
        if node in self._states:
            self.connections.lost_at[node] = self._clock()
            self._set_state(node, replace(self._states[node], connected=False))
            if not stream.has_applied(self._position.version):
                self._record_missed_change(node)

    def _record_missed_change(self, node: str) -> None:
        if self.is_synced:  # Until then, changes only rebuild the previous leader's table.
            keys = self._endpoints.missed_change(node, self._clock())
            self._runner.enqueue(self._endpoints, keys)

    def _set_state(self, node: str, state: GatewayState) -> None:
        if stream := self._streams.get(node):
            state = replace(state, is_stale=not stream.has_applied(stream.version_min))
        old, self._states[node] = self._states.get(node, GatewayState()), state
        if state != old:
            keys = self._endpoints.state_changed(self._cache, node, old)
            self._runner.enqueue(self._endpoints, keys)

    def _on_updates(self, resource: str, updates: Sequence[CacheUpdate]) -> None:
        self._resolver.observe(resource, updates)
        # Endpoint draining needs a new revision even after a change that affects no backend.
        if self._resolver.has_stale or (resource == SLICES and self._streams):
            self._needs_refresh.set()
        if resource in ("nodes", "namespaces"):
            for update in updates:
                is_relevant = resource == "namespaces" or SETTINGS_KEY in self.items
                if is_relevant and backends.changes_addresses(update.entry, update):
                    self._has_stale_settings = True
                    self._needs_refresh.set()
        if resource == "services":
            for update in updates:
                self._track_service(update.entry.key, update.new)
        if resource == "nodes" and self._states:
            for update in updates:
                if update.old is not None:
                    self._on_node_changed(update.old, update.new)

    def _on_network_updates(self, _updates: Sequence[CacheUpdate]) -> None:
        self._has_stale_settings = True
        self._needs_refresh.set()

    def _on_node_changed(self, old: CacheEntry, new: CacheEntry | None) -> None:
        node, stream = old.key.name, self._streams.get(old.key.name)
        if new is None or not is_gateway_node(new):
            self._states.pop(node, None)
            self.connections.lost_at.pop(node, None)
            if stream:
                stream.end(_not_a_gateway_node(node))
        elif stream and has_returned(old.message, new.message):
            stream.version_min = self._position.version
            self._set_state(node, self._states.get(node, GatewayState()))

    def _track_service(self, key: Key, entry: CacheEntry | None) -> None:
        """Keep the item `STANDBY_KEY` in the table for as long as any Service has the label."""
        had_any = bool(self._labelled_services)
        if entry is not None and gateway.SERVICE_LABEL in entry.message.metadata.labels:
            self._labelled_services.add(key)
        else:
            self._labelled_services.discard(key)
        if had_any != bool(self._labelled_services):
            self.put(STANDBY_KEY, [] if had_any else [RoutingItem(key=STANDBY_KEY)])

    def _refresh_settings(self) -> None:
        self._has_stale_settings = False
        self.put(SETTINGS_KEY, settings_items(self._cache, self._pod_ranges))

    async def _refresh_backends(self) -> None:
        while True:
            await self._needs_refresh.wait()
            self._needs_refresh.clear()
            if self._has_stale_settings:
                self._refresh_settings()
            revision, slices = self._cache.revision, Slices()
            for key in self._resolver.take_stale():
                if key is not None:
                    self._publish(self._table.refresh(key))
                await slices.pause()
            self._position = self._position._replace(revision=revision)
            for node, stream in self._streams.items():
                stream.feed.advance(self._position, ())
                self._report_progress(node, stream)
            await asyncio.sleep(0)

    def _publish(self, changed: Sequence[str]) -> None:
        if changed:
            self._position = self._position._replace(version=self._position.version + 1)
            for node, stream in self._streams.items():
                stream.feed.advance(self._position, changed)
                self._track_lag(node, stream)
                stream.may_send.set()
            for node in self.gateway_connections().keys() - self._streams.keys():
                self._record_missed_change(node)

    def _report_progress(self, node: str, stream: _GatewayStream) -> None:
        if stream.feed.applied is not None:
            self._on_applied(node, stream.feed.applied.revision)

    def _notify_waiters(self) -> None:
        self._progressed.set()
        self._progressed.clear()


class RoutingDistributor:
    """The leader's service for gateways. It outlives terms, and accepts calls only during one."""

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        clock: Callable[[], float],
        on_applied: Callable[[str, int], None],
        not_leader_error: Callable[[], ApiError],
    ) -> None:
        """`clock` returns Unix seconds. See `RoutingTerm` for `on_applied`."""
        self.term: RoutingTerm | None = None
        """The current term, or None while this control node does not lead."""
        self._new_term = partial(RoutingTerm, cache, registry, clock, on_applied=on_applied)
        self._not_leader_error = not_leader_error
        self._term_started = asyncio.Event()

    def lead(self, number: int, recorder: EventRecorder) -> Coroutine[Any, Any, None]:
        """Set `term` at once, and return the coroutine that serves it until it is cancelled.

        Start that coroutine before anything puts items, so that it misses no change of a backend.
        """
        self.term = self._new_term(recorder)
        return self._run(self.term, number)

    async def serve(self, identity: Identity, call: DuplexStream) -> None:
        """Serve one gateway until it ends its stream.

        Raises ApiError: Forbidden unless the caller is the gateway of a labelled node, Timeout if
        it sends no first report, Conflict if it is too old or opens another stream, and NotLeader.
        """
        if not identity.gateway:
            message = f'"{identity.name}" cannot receive the routing table: only gateways can'
            raise ApiError(Reason.FORBIDDEN, message)
        report = await read_first(call, f"no report within {HELLO_TIMEOUT_S:g} s")
        if not isinstance(report, GatewayReport):
            return
        if not report.serves_path_responses:  # It would serve the paths that a route denies.
            require_supported(identity.gateway, "0.3 or earlier")
        await wait_for_event(self._term_started, BEGIN_S)
        if self.term is None or not self._term_started.is_set():
            raise self._not_leader_error()
        await self.term.serve(identity.gateway, call, report)

    async def _run(self, term: RoutingTerm, number: int) -> None:
        self._term_started.set()
        try:
            await term.run(number)
        finally:
            self.term = None
            self._term_started.clear()
            term.end(self._not_leader_error())


def _not_a_gateway_node(node: str) -> ApiError:
    message = f'the node "{node}" does not exist or lacks the label {GATEWAY_NODE_LABEL}=true'
    return ApiError(Reason.FORBIDDEN, message)
