"""Serves NetworkPolicy to the nodes: the proxies' streams, and the checks of starting pods.

`run` lasts for one leader term. The gRPC service passes each Policies.Enforce call to `serve`, and
node sessions pass each PolicyCheck to `check`. Agents repeat a check until it passes, so nothing
has to survive a leader change.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity, for_controller
from holdfast.api.rpc.v1 import policies_pb2 as wire
from holdfast.control.features.networkpolicy import denials, readiness
from holdfast.control.features.networkpolicy.proxies import ProxyStream
from holdfast.control.features.networkpolicy.sync import PolicySync
from holdfast.control.registry.intents import Intent
from holdfast.control.sessions.node_writer import WRITE_NODES_MAX
from holdfast.control.sessions.session import HELLO_TIMEOUT_S, read_first
from holdfast.control.sessions.sessions import BEGIN_S
from holdfast.control.sessions.versions import require_supported_node
from holdfast.control.store.engine import StoreError
from holdfast.control.taskgroup import run_together
from holdfast.control.timeslice import Slices, collect
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.api.objects.event_correlator import RecordedEvent
    from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.registry import Registry
    from holdfast.control.sessions.session import DuplexStream
    from holdfast.control.sessions.sessions import NodeSessions

ADDRESS_S = 2.0
"""How long one check waits for the agent's status update with the pod's address."""
CHECK_S = 3.0
"""How long one check waits for the proxies before it reports why the pod cannot start yet."""
CONNECT_S = 20.0
"""How long a running proxy has to open its stream before it counts as unable to enforce policy."""
CONDITIONS_EVERY_S = 2.0
"""The interval between evaluations of the nodes' Ready conditions while policies exist."""

_log = structlog.get_logger()
_WRITER = for_controller("network-policy")


class _Term(NamedTuple):
    """The state of one leader term."""

    number: int
    sync: PolicySync
    record: Callable[[RecordedEvent], None]


class PolicyDistributor:
    """The leader's NetworkPolicy service. It accepts calls only while `run` is running."""

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        sessions: NodeSessions,
        clock: Callable[[], float],
        not_leader_error: Callable[[], ApiError],
    ) -> None:
        """`clock` returns Unix seconds, and `not_leader_error` a redirect to the leader."""
        self._cache = cache
        self._registry = registry
        self._sessions = sessions
        self._clock = clock
        self._not_leader_error = not_leader_error
        self._term: _Term | None = None
        self._term_started = asyncio.Event()  # set while `_term` is not None

    async def run(self, number: int, record: Callable[[RecordedEvent], None]) -> None:
        """Serve the term with this number until cancelled. `record` receives the Events."""
        sync = PolicySync(self._cache, self._registry.ranges.pod_ranges)
        term = self._term = _Term(number, sync, record)
        self._term_started.set()
        try:
            await run_together(term.sync.run(), self._maintain_conditions(term))
        finally:
            self._term = None
            self._term_started.clear()
            for proxy in term.sync.proxies.values():
                if proxy.stream is not None:
                    proxy.stream.end(self._not_leader_error())

    async def serve(self, identity: Identity, call: DuplexStream) -> None:
        """Serve one proxy until it ends its stream.

        Raises ApiError: Forbidden unless the caller is a node, Timeout if it sends no first report,
        Conflict if the node is too old or opens another stream, and NotLeader.
        """
        node = identity.node
        if not node:
            message = f'"{identity.name}" cannot receive NetworkPolicy rules: only nodes can'
            raise ApiError(Reason.FORBIDDEN, message)
        require_supported_node(self._cache, node)
        report = await read_first(call, f"no report within {HELLO_TIMEOUT_S:g} s")
        if not isinstance(report, wire.PolicyReport):
            return
        term = await self._current_term()
        if term is None:
            raise self._not_leader_error()
        stream, proxy = ProxyStream(call), term.sync.proxy(node)
        if proxy.stream is not None:
            proxy.stream.end(ApiError(Reason.CONFLICT, f'another proxy of node "{node}" took over'))
        term.sync.set_stream(node, stream)
        self._on_report(term, node, report)
        try:
            await stream.run(
                partial(self._on_report, term, node), partial(term.sync.on_stream_idle, node)
            )
        finally:
            if proxy.stream is stream:
                term.sync.set_stream(node, None)

    async def check(self, node: str, check: PolicyCheck) -> str:
        """Wait a few seconds for a pod's rules to be in force. Return why they are not, or "".

        Other nodes are waited for only up to the limits in `proxies`. The pod's own proxy must
        acknowledge the rules. Until then it would deny the pod's address as unknown, or apply the
        rules of the previous pod with that address. It is not waited for if the node has no proxy,
        or if it cannot enforce policy and no policy selects the pod.
        """
        term = await self._current_term()
        if term is None:
            return "the leader is changing"
        try:
            async with concurrency.timeout(ADDRESS_S):
                lookup = await term.sync.wait_indexed(node, check)
        except TimeoutError:
            return "the control plane has not recorded the pod's address"
        if lookup is None:
            return ""
        indexed, wait = lookup
        proxy = term.sync.proxy(node)
        revision = min(wait.revision, proxy.required_revision)
        deadline = asyncio.get_running_loop().time() + CHECK_S
        peer = await term.sync.wait_for_peers(node, wait, deadline, self._is_alive)
        pending = f"the netproxy of node {peer} has not applied the pod's rules" if peer else ""
        if proxy.stream is None and not check.has_proxy:
            return pending
        if not self._problem(term, node) and await proxy.wait_applied(revision, deadline):
            return pending
        if problem := self._problem(term, node):
            return f"the node cannot enforce it: {problem}" if indexed.policies else pending
        if proxy.stream is None:
            return "the node's netproxy is not connected to the control plane"
        return "the node's netproxy has not applied the pod's rules"

    def _is_alive(self, node: str) -> bool:
        """Return whether the node's agent has a session, which ends when its heartbeats stop."""
        return self._sessions.get(node) is not None

    async def _current_term(self) -> _Term | None:
        """Return the term, waiting briefly for a new leader to begin it."""
        await wait_for_event(self._term_started, BEGIN_S)
        return self._term

    def _on_report(self, term: _Term, node: str, report: wire.PolicyReport) -> None:
        term.sync.record_report(node, report)
        index = term.sync.index
        if index is None or not report.denied:
            return
        now = asyncio.get_running_loop().time()
        accepted = term.sync.proxy(node).denials.take(len(report.denied), now)
        for denied in report.denied[:accepted]:
            if (event := denials.denial_event(index, node, denied)) is not None:
                term.record(event)

    def _problem(self, term: _Term, node: str) -> str | None:
        """Return why a node cannot enforce policy, "" if it can, or None if that is unknown.

        A proxy that is down keeps its rules and its last result. One that has run for `CONNECT_S`,
        but has not opened its stream since the agent connected, cannot enforce policy.
        """
        proxy, session = term.sync.proxy(node), self._sessions.get(node)
        if proxy.stream is not None or session is None or proxy.closed_at >= session.opened_at:
            return proxy.problem
        is_overdue = session.proxy_running_since + CONNECT_S <= asyncio.get_running_loop().time()
        return readiness.NO_STREAM if is_overdue else proxy.problem

    async def _maintain_conditions(self, term: _Term) -> None:
        """Update the Ready conditions periodically, and sleep while no policy exists."""
        await term.sync.started.wait()
        while True:
            was_active = term.sync.active.is_set()
            writes = (self._condition_write(term, entry) for entry in self._cache.list("nodes"))
            intents = await collect(writes, Slices())
            if intents:
                try:
                    await self._registry.commit(
                        intents[:WRITE_NODES_MAX], _WRITER, term=term.number
                    )
                except (ApiError, StoreError) as error:
                    _log.warning("nodes_not_written", nodes=len(intents), error=str(error))
            elif not was_active:
                await term.sync.active.wait()
            await asyncio.sleep(CONDITIONS_EVERY_S)

    def _condition_write(self, term: _Term, entry: CacheEntry) -> Intent | None:
        node = entry.key.name
        problem = self._problem(term, node)
        if problem != "" and not term.sync.isolates_pods_on(node):
            problem = ""
        desired = readiness.desired_status(entry.message, problem, self._clock())
        if desired is None:
            return None
        return Intent.update_of(entry, desired, "status")
