"""All node sessions of the leader, and the loop that monitors the nodes' liveness.

A session is the two-way gRPC stream that a node's agent (its kubelet) keeps open to the leading
control node. It opens with a Hello message, and then carries the node's heartbeats (`wire.Beat`)
and writes. A term is the period for which one control node leads, numbered as in Raft.

The gRPC service passes every session stream to `serve`. `run` drives the failure detector in
`liveness` with two tasks: one evaluates liveness at each deadline, and the other (`node_writer`)
updates the Node objects. They are separate so that a slow disk cannot delay failure detection.

Only the leader holds sessions. `run` lasts for one term, and no session starts before it or
outlives it. A new leader has no heartbeats yet, so every node gets a grace period to find it,
during which its Node is left unchanged. When the term ends, the sessions are closed so that the
nodes look for the next leader.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

import structlog

from holdfast.api.errors import ApiError, Reason, not_leader
from holdfast.api.identity import NODE_PREFIX, Identity
from holdfast.api.objects import network_policy, readiness
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1.usage_pb2 import Followed
from holdfast.control.cache.entries import CacheEventType, CacheUpdate
from holdfast.control.sessions import clones, liveness, versions
from holdfast.control.sessions.endpoint_draining import EndpointDrainTracker
from holdfast.control.sessions.leases import FencingLeases
from holdfast.control.sessions.metric_subscriptions import MetricSubscription, MetricSubscriptions
from holdfast.control.sessions.node_writer import NodeStateWriter
from holdfast.control.sessions.pod_metrics import (
    PodMetricsObserver,
    PodMetricsSample,
    ignore_report,
)
from holdfast.control.sessions.reachability import PeerReachability
from holdfast.control.sessions.session import (
    DuplexStream,
    NodeSession,
    PolicyChecker,
    ProgressObserver,
    WriteCommitter,
    never_wait,
    read_hello,
)
from holdfast.control.sessions.write_gate import NodeWriteGate
from holdfast.control.taskgroup import run_together
from holdfast.system.network import ip_families
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.control.cache import Cache
    from holdfast.control.registry.registry import Registry

SLICES = "endpointslices.discovery.k8s.io"
CHECK_S_MAX = 0.5
"""The longest time between evaluations. It must be below `liveness.STALL_S`."""
CHECK_S_MIN = 0.1
"""The shortest time between evaluations. With a thousand nodes, some deadline is always near."""
BEGIN_S = 1.0
"""How long a connecting node waits for `run`, which starts after the new leader's first writes."""
STATUSES_PER_S = 250
"""How fast the Ready nodes repeat their statuses to a new leader."""
FIRST_NODES = 200
FIRST_NODES_S = 10.0
"""A large cluster's new leader schedules once FIRST_NODES have sessions, or after this long."""

SessionObserver = Callable[[str, bool], None]
"""Takes a node's name and whether it has a session."""

_log = structlog.get_logger()


def _reconnect_error() -> ApiError:
    """Return the default error for a node that must reconnect to another control node."""
    return not_leader("another control node leads now")


async def _assume_leader(_term: int) -> bool:
    """Confirm leadership without asking other control nodes. This is the default for `leads`."""
    return True


class _PendingAck(NamedTuple):
    """A heartbeat that is acknowledged only once the terminating pod that it names is drained.

    A pod is drained when no node's Service proxy sends it new connections any more.
    """

    session: NodeSession
    sequence: int
    """The heartbeat's sequence number, which the ack repeats."""


def _send_acks(waiters: Iterable[_PendingAck]) -> None:
    """Send the delayed acks. `served=True` reports that the pod had been receiving traffic."""
    for session, sequence in waiters:
        session.ack(sequence, served=True)


class NodeSessions:
    """The open sessions by node name. Liveness is monitored only while `run` is running."""

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        clock: Callable[[], float],
        not_leader_error: Callable[[], ApiError] = _reconnect_error,
        confirm_leadership: Callable[[int], Awaitable[bool]] = _assume_leader,
        silent_s: float = liveness.SILENT_S,
    ) -> None:
        """Set up the sessions without accepting any yet.

        - `registry` validates and commits the updates of Node objects.
        - `clock` returns Unix seconds for timestamps in objects. Liveness uses the event loop's
          clock.
        - `not_leader_error` returns the NotLeader error that redirects a node to the current
        leader. - `leads(term)` checks with a quorum, and returns whether this control node is still
        the leader in that term. The check must begin after the call, so a cached result is not
        enough. - `silent_s` is how long a node may send no heartbeat before it is NotReady.
        """
        self._silent_s = silent_s
        self._leads = confirm_leadership
        self._endpoints: tuple[str, ...] = ()
        self._redirect_error = not_leader_error
        self._begun = asyncio.Event()  # set while `run` is running; `serve` waits for it
        self._has_first_nodes = asyncio.Event()
        self._cache = cache
        self._registry = registry
        self._clock = clock
        self._open: dict[str, NodeSession] = {}
        self._probing: dict[str, NodeSession] = {}  # open sessions whose agents can probe peers
        self.write_gate = NodeWriteGate()
        self._interval_s = liveness.interval_s(0)
        self._suspended = False
        self._pod_metrics_observer: PodMetricsObserver = ignore_report
        self._session_observer: SessionObserver = lambda _node, _is_open: None
        self.progress: ProgressObserver | None = None
        """Set it before the first session opens."""
        self.observe_seen_revision: Callable[[str, int], None] = lambda _node, _revision: None
        """Gets each connecting node's name, and the latest revision that it has heard of."""
        self.holds_stateful_pods: Callable[[], bool] = lambda: False
        """Call `announce_policy_status` when its result changes."""
        self._reset(0, 0.0)

    def get(self, node: str) -> NodeSession | None:
        """Return the node's open session, or None."""
        return self._open.get(node)

    def pod_metrics(self, node: str, uid: str, now: float) -> PodMetricsSample | None:
        """Return a pod's latest metrics, or None if none were reported.

        `now` is in Unix seconds.
        """
        session = self._open.get(node)
        return None if session is None else session.metrics.of(uid, now)

    def subscribe_metrics(self, key: object, subscription: MetricSubscription) -> None:
        """Have agents report some pods' metrics frequently, replacing the key's subscription."""
        self._subscriptions.subscribe(key, subscription)

    def observe_pod_metrics(self, observer: PodMetricsObserver) -> None:
        """Pass the agents' reports on subscribed pods to an observer, replacing any other."""
        self._pod_metrics_observer = observer

    def _on_pod_metrics(self, node: str, report: Followed) -> None:
        self._pod_metrics_observer(node, report)

    def observe_sessions(self, observer: SessionObserver) -> None:
        """Report the open sessions and each later change to an observer, replacing any other."""
        self._session_observer = observer
        for node in self._open:
            observer(node, True)

    async def wait_for_first_nodes(self) -> None:
        """Wait until the scheduler has enough nodes with a session to choose from.

        This returns at once in a small cluster, all of whose nodes reconnect without delay.
        """
        if liveness.interval_s(self._cache.count("nodes")) > liveness.INTERVAL_S_MIN:
            await wait_for_event(self._has_first_nodes, FIRST_NODES_S)

    def connected(self) -> int:
        """Return the number of open sessions."""
        return len(self._open)

    async def serve(
        self,
        identity: Identity,
        stream: DuplexStream,
        commit: WriteCommitter,
        check_policies: PolicyChecker = never_wait,
        source_address: str = "",
    ) -> None:
        """Serve one session until it ends.

        `commit` commits the node's batches of writes. `check_policies` handles the node's requests
        to wait until the NetworkPolicy rules for a new pod are in force. `source_address` is the IP
        address that the connection comes from.

        Raises ApiError:

        - Forbidden if the caller is not the node that it claims to be.
        - BadRequest or Timeout if there is no Hello.
        - Conflict if another session of the node takes over or already has, or if it is too old.
        - AlreadyExists if the node is alive on another machine.
        - Unavailable if that may be so, the node was declared lost, or did not report its status.
        - NotLeader if another control node leads.
        """
        hello_message = await read_hello(stream)
        node = hello_message.node_name
        if not node or identity.node != node:
            raise ApiError(
                Reason.FORBIDDEN, f'"{identity.name}" cannot open the session of node "{node}"'
            )
        versions.require_supported(node, hello_message.agent_version)
        await self._wait_for_term()
        await self._exclude_clone(hello_message, source_address)
        self.observe_seen_revision(node, hello_message.seen_revision)
        session = self._begin(hello_message, stream)
        # A connection through WireGuard comes from a pod range, and says nothing about NAT.
        is_tunnelled = self._registry.ranges.block_of(source_address)
        if (
            hello_message.local_address
            and ip_families.is_routable(source_address)
            and not is_tunnelled
        ):
            is_translated = source_address != hello_message.local_address
            self._node_writer.set_nat_address(node, source_address if is_translated else "")
        try:
            await session.read_loop(
                lambda heartbeat: self._on_heartbeat(session, heartbeat), commit, check_policies
            )
        finally:
            self._finish(session)

    def report_clone(self, node: str, own_address: str, source_address: str) -> None:
        """List a machine that has a copy of a node's credentials, by the address that it names."""
        address = own_address if ip_families.is_routable(own_address) else source_address
        self._node_writer.clones.record(node, address, asyncio.get_running_loop().time())

    async def _exclude_clone(self, hello: wire.Hello, source_address: str) -> None:
        """Raise ApiError if the node is, or may be, alive on another machine than the caller's."""
        node = hello.node_name
        holder = self._open.get(node)
        if holder is not None and clones.is_from_elsewhere(hello, holder.greeting):
            if await clones.answers(holder):
                self.report_clone(node, hello.local_address, source_address)
                message = f'node "{node}" is running on another machine, of which this is a clone'
                raise ApiError(Reason.ALREADY_EXISTS, message)
            await self._wait_for_term()
        entry, state = self._cache.get("nodes", "", node), self._liveness.state_of(node)
        has_reconnected = self._open.get(node) not in (None, holder)
        if has_reconnected or (entry and clones.must_wait(hello, entry.message, state)):
            raise ApiError(Reason.UNAVAILABLE, f'node "{node}" may still run on another machine')

    def gateway_applied(self, node: str, revision: int) -> None:
        """Record the EndpointSlice revision that a node's gateway serves, or 0 if it has left.

        Endpoint draining waits for a gateway as it does for a node's proxies.
        """
        self._proxy_applied(f"gateway/{node}", revision)

    def _proxy_applied(self, proxy: str, revision: int, ago_us: int = 0) -> None:
        _send_acks(self._draining.applied(proxy, revision))
        if self.progress is not None:
            self.progress.proxy_applied(proxy, revision, max(ago_us, 0) / 1e6)

    def proxies_revision(self) -> float:
        """Return the EndpointSlice revision that all proxies have applied, or 0 if unknown."""
        return self._draining.lowest_reported() if self._begun.is_set() else 0

    def revoked(self, name: str) -> None:
        """End the session of an identity whose certificates were revoked."""
        session = self._open.get(name.removeprefix(NODE_PREFIX))
        if session is not None and name.startswith(NODE_PREFIX):
            message = f'the certificate of "{name}" was revoked: join again'
            session.end(ApiError(Reason.UNAUTHORIZED, message))

    async def run(self, term: int = 0) -> None:
        """Monitor nodes until cancelled, and then end all sessions. Commits carry `term`."""
        now = asyncio.get_running_loop().time()
        self._reset(term, now)
        nodes = self._cache.list("nodes")
        for entry in nodes:
            self._liveness.expect(entry.key.name, now, len(nodes))
            self._node_writer.resume(entry.message, now)
        self._slices_changed(
            [
                CacheUpdate(CacheEventType.ADDED, None, slice_entry, slice_entry.revision)
                for slice_entry in self._cache.list(SLICES)
            ]
        )
        unsubscribers = (
            self._cache.subscribe("nodes", self._nodes_changed),
            self._cache.subscribe(SLICES, self._slices_changed),
            self._cache.subscribe(network_policy.RESOURCE, self._policies_changed),
        )
        self._begun.set()
        try:
            await run_together(self._monitor(), self._node_writer.run(), self._send_policy_status())
        finally:
            for unsubscribe in unsubscribers:
                unsubscribe()
            self._begun.clear()
            self._has_first_nodes.clear()
            self._leases.stop()
            self._reachability.stop()
            for session in list(self._open.values()):
                session.end(self._redirect_error())

    def _reset(self, term: int, now: float) -> None:
        """Discard all state about nodes, for a new term."""
        self._liveness = liveness.LivenessMonitor(self._silent_s)
        self._draining = EndpointDrainTracker[_PendingAck](now)
        self._subscriptions = MetricSubscriptions()
        self._policies_exist = self._cache.count(network_policy.RESOURCE) > 0
        self._policy_status_changed = asyncio.Event()
        self._leases = FencingLeases(self._cache, lambda: self._leads(term))
        self._reachability = PeerReachability(
            self._cache, self._draining.slices_of, self._probers, self._on_probe_result
        )
        reached = self._reachability.is_reached
        self._node_writer = NodeStateWriter(
            self._cache, self._registry, self._clock, self._state_of, term, reached
        )

    def _state_of(self, node: str) -> liveness.NodeLiveness:
        """Return the liveness to write to a Node.

        A lost node is left as it is until its peers have answered, so that its pods do not lose
        their traffic in between.
        """
        state = self._liveness.state_of(node)
        if state is liveness.NodeLiveness.LOST and self._reachability.is_pending(node):
            return liveness.NodeLiveness.EXPECTED
        return state

    def _probers(self) -> Iterator[NodeSession]:
        """Yield the sessions of the responsive nodes that can probe other nodes."""
        for session in self._probing.values():
            if self._liveness.is_responsive(session.node, asyncio.get_running_loop().time()):
                yield session

    def _on_probe_result(self, node: str, reached: bool | None) -> None:
        """Handle a peer probe's result. `reached` is None if the probe was inconclusive.

        If other nodes cannot reach the silent node's pods either, that confirms the node's failure.
        """
        if reached is False:
            self._liveness.confirm(node)
        self._node_writer.enqueue(node)

    async def _wait_for_term(self) -> None:
        """Wait for `run` to start. Raises ApiError (NotLeader) if it does not, or has ended."""
        await wait_for_event(self._begun, BEGIN_S)
        if not self._begun.is_set():
            raise self._redirect_error()

    def set_endpoints(self, endpoints: tuple[str, ...]) -> None:
        """Set the control nodes' mutual-TLS addresses. Each node gets them with its next reply."""
        self._endpoints = endpoints
        for session in self._open.values():
            session.endpoints = endpoints

    def _begin(self, hello_message: wire.Hello, stream: DuplexStream) -> NodeSession:
        """Register a new session, and end the node's previous one.

        Raises ApiError (Conflict) if the session that is already open is the newer of the two.
        """
        node = hello_message.node_name
        previous_session = self._open.get(node)
        if previous_session is not None:
            if previous_session.is_later_than(hello_message):
                raise ApiError(Reason.CONFLICT, f'node "{node}" has opened a later session')
            same_boot = previous_session.greeting.boot_id == hello_message.boot_id
            _log.warning("session_replaced", node=node, same_boot=same_boot)
            previous_session.end(
                ApiError(Reason.CONFLICT, f'another session of node "{node}" took over')
            )
        session = self._open[node] = NodeSession(
            hello_message, stream, self.write_gate.admit, self._policy_status, self._on_pod_metrics
        )
        self._session_observer(node, True)
        if len(self._open) >= FIRST_NODES:
            self._has_first_nodes.set()
        self._probing.pop(node, None)
        if hello_message.probes_peers:
            self._probing[node] = session
        self._interval_s = liveness.interval_s(len(self._open))
        session.progress = self.progress
        session.interval_s = self._interval_s
        session.endpoints = self._endpoints
        session.status_delay_s = self._status_delay_s(node)
        self._on_heartbeat(session, wire.Beat())
        return session

    def _status_delay_s(self, node: str) -> float:
        """Return how long a connecting node may put off its status. Call this before its heartbeat.

        A Ready node that this leader has not assessed yet has nothing to correct. It waits for a
        time that lets the other nodes connect, and then for the nodes that connected before it.
        """
        entry = self._cache.get("nodes", "", node)
        is_expected = self._liveness.state_of(node) is liveness.NodeLiveness.EXPECTED
        if entry is None or not is_expected or not readiness.node_ready(entry.message):
            return 0.0
        return (self._cache.count("nodes") / 2 + len(self._open)) / STATUSES_PER_S

    def _finish(self, session: NodeSession) -> None:
        """Unregister an ended session, and report to the failure detector how it ended.

        The detector's `left` means that the machine is shutting down, and its `closed` that only
        the agent went away. Neither applies if the leader itself ended the session (`ended_here`)
        of a machine that is not shutting down.
        """
        if self._open.get(session.node) is session:
            del self._open[session.node]
            self._session_observer(session.node, False)
            self._probing.pop(session.node, None)
            if session.shutting_down:
                self._liveness.left(session.node, asyncio.get_running_loop().time())
            elif not session.ended_here:
                self._liveness.closed(session.node)
            self._interval_s = liveness.interval_s(len(self._open))
            self._proxy_applied(session.node, 0)

    def _on_heartbeat(self, session: NodeSession, heartbeat: wire.Beat) -> float:
        """Handle a heartbeat, and return the interval in seconds at which the node must send them.

        Besides showing that the node is alive, a heartbeat can carry these fields:

        - `applied` is the EndpointSlice revision that the node's Service proxies have applied.
        - `leaving` is the uid of a terminating pod. The ack waits until that pod is drained.
        - `lease` asks to renew the fencing lease, without which the node stops its self-fencing
          pods (those that must never run on two nodes at once).
        """
        now = asyncio.get_running_loop().time()
        if heartbeat.sequence:
            self._proxy_applied(session.node, heartbeat.applied, heartbeat.applied_ago_us)
        if heartbeat.leaving and not self._draining.serves(heartbeat.leaving):
            session.ack(heartbeat.sequence, served=False)
        elif heartbeat.leaving:
            ack = _PendingAck(session, heartbeat.sequence)
            _send_acks(self._draining.wait_for(heartbeat.leaving, ack, now))
        if heartbeat.lease:
            self._leases.ask(session, heartbeat.sequence)
        session.subscription = self._subscriptions.message_for(session.node)
        # The reply to this message may assign another interval, so allow for the longer one.
        interval_s = max(session.interval_s, self._interval_s)
        previous_state = self._liveness.state_of(session.node)
        if self._liveness.record_heartbeat(session.node, interval_s, now):
            _log.info("node_back", node=session.node)
        self._reachability.forget(session.node)
        self._node_writer.record_heartbeat(session.node)
        if previous_state is not liveness.NodeLiveness.PRESENT:
            self._node_writer.enqueue(session.node)
        return self._interval_s

    def _nodes_changed(self, updates: Sequence[CacheUpdate]) -> None:
        now = asyncio.get_running_loop().time()
        for update in updates:
            if update.new is None:
                assert update.old is not None, "a deletion must have an old object"
                self._liveness.forget(update.old.key.name)
                self._reachability.forget(update.old.key.name)
            elif update.old is None:
                self._liveness.expect(update.new.key.name, now)
        self._node_writer.nodes_changed(updates)

    def _slices_changed(self, updates: Sequence[CacheUpdate]) -> None:
        _send_acks(self._draining.slices_changed(updates))

    def _policies_changed(self, _updates: Sequence[CacheUpdate]) -> None:
        policies_exist = self._cache.count(network_policy.RESOURCE) > 0
        if policies_exist != self._policies_exist:
            self._policies_exist = policies_exist
            self._policy_status_changed.set()

    def announce_policy_status(self) -> None:
        """Send all agents the present PolicyStatus."""
        self._policy_status_changed.set()

    async def _send_policy_status(self) -> None:
        """Notify the agents whenever the first NetworkPolicy is created or the last is deleted."""
        while True:
            await self._policy_status_changed.wait()
            self._policy_status_changed.clear()
            for session in list(self._open.values()):
                session.send_policy_status()
                await asyncio.sleep(0)  # Let this message be sent before the next one is queued.

    def _policy_status(self) -> wire.PolicyStatus:
        holds = self.holds_stateful_pods()
        return wire.PolicyStatus(
            revision=self._cache.revision,
            policies_exist=self._policies_exist or holds,
            holds_stateful_pods=holds,
        )

    async def _monitor(self) -> None:
        """Evaluate liveness at each deadline, and time out drains and overdue status reports."""
        loop = asyncio.get_running_loop()
        while True:
            _send_acks(self._draining.overdue(loop.time()))
            changes = self._liveness.evaluate(loop.time())
            if changes.suspended != self._suspended:
                self._suspended = changes.suspended
                _log.warning(
                    "failure_detection_suspended"
                    if self._suspended
                    else "failure_detection_resumed"
                )
            self._apply_changes(changes)
            self._node_writer.clones.expire(loop.time())
            for node in self._node_writer.overdue_reports():
                self._restart_session(node, "did not report its status")
            deadline = self._liveness.deadline()
            wait_s = CHECK_S_MAX if deadline is None else deadline - loop.time()
            await asyncio.sleep(min(CHECK_S_MAX, max(CHECK_S_MIN, wait_s)))

    def _apply_changes(self, changes: liveness.LivenessChanges) -> None:
        """Act on liveness changes: start peer probes, end stale sessions and queue Node updates.

        `changes.held` are the silent nodes that are not declared lost yet, because so many nodes
        are silent that the leader's own network link is in doubt.
        """
        for node in (*changes.held, *changes.lost):
            self._reachability.start(node)
        for node in (*changes.suspected, *changes.lost):
            self._restart_session(node, "did not report in time")
        for event, nodes in (
            ("agent_gone", changes.absent),
            ("node_suspected", changes.suspected),
            ("node_lost", changes.lost),
            ("lease_over", changes.expired),
        ):
            for node in nodes:
                _log.warning(event, node=node)
                self._node_writer.enqueue(node)

    def _restart_session(self, node: str, reason: str) -> None:
        """End a node's session, so that it reconnects when it can and reports its full state."""
        session = self._open.get(node)
        if session is not None:
            session.end(ApiError(Reason.UNAVAILABLE, f'node "{node}" {reason}'))
