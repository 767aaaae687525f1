"""A node's session: the gRPC stream to the control plane's leader.

It carries heartbeats (Beat), their acks (Echo), API writes, and tickets, which ask the node to open
a stream for logs, exec and the like. The node starts with a Hello, and the leader replies with a
Welcome.

A control node that is not the leader redirects the node, which reconnects at once. The leader acks
some of the heartbeats. If it stays silent for too long, the node tries another control node.

The leader sets the heartbeat interval in its Welcome. Any message counts as a heartbeat, so a
separate one is sent only after an idle interval. A broken stream is reopened, quickly at first,
because the node counts as silent until then. The outcome of an unanswered write is unknown.

When a leader dies, all nodes lose their sessions together. In a large cluster, a node with nothing
to send therefore waits a random time before it reconnects, and so do its watches. That leaves the
new leader time for the nodes that have work.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any

import structlog

from holdfast.api.client import Client, Outcome, Write
from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.client.decoding import outcomes
from holdfast.api.errors import ApiError, Reason
from holdfast.api.grpc_status import has_status, parse_status
from holdfast.api.rpc.v1 import sessions_pb2, sessions_pb2_grpc
from holdfast.api.rpc.v1.usage_pb2 import Follow
from holdfast.api.transport.status import EOF, RpcError
from holdfast.node.uplink._seen_revision import SeenRevision
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import TaskSet, wait_for_event

WELCOME_TIMEOUT_S = 10.0
WRITTEN_TIMEOUT_S = 30.0
"""How long to wait for the result of a batch of writes, which is a Written message."""
RETRY_FIRST_S = 0.1
RETRY_MAX_S = 3.0
FAREWELL_S = 2.0
"""The time allowed for sending the Farewell message, which announces a host shutdown."""
LEAVE_S = 2.5
"""The longest wait for the ack of a drain or lease request. Control nodes respond sooner."""
POLICY_CHECK_S = 15.0
"""The longest wait for the result of a PolicyCheck. Control nodes respond sooner."""
ACKED_EVERY = 4
"""Control nodes ack the heartbeats whose sequence number is a multiple of this."""
APPLIED_HEARTBEATS = 4
"""Limits the extra heartbeats that report a new applied revision to this many per interval.

The applied revision is the EndpointSlice revision that this host's proxies have applied.
"""
REDIRECTS_MAX = 4
"""How many redirects in a row are followed without a pause."""
SILENT_S_MIN = 5.0
INTERVALS_SILENT = 12
"""After this many heartbeat intervals without a message, the control node counts as lost.

The wait is never shorter than SILENT_S_MIN.
"""
PROBES_MAX = 256
"""The most probes of other nodes that run at once. Further requests are ignored."""
HEARTBEAT_SLACK_DIVISOR = 20
"""A heartbeat may be late by the interval divided by this number.

The slack lets the heartbeats of many nodes in one process be sent and received together.
"""
_SMALL_CLUSTER_INTERVAL_S = 0.5

log = structlog.get_logger()


def reconnect_within_s(interval_s: float) -> float:
    """Return how soon after its last message an idle node reconnects, given its heartbeat interval.

    That is 0 for the interval of up to 500 nodes. It leaves some time to spare, because the leader
    may well be alive, and then counts the node as lost after 2.5 intervals.
    """
    return 2 * interval_s - 1.0


class ClonedMachineError(Exception):
    """The leader has found this node alive on another machine."""


@dataclass(frozen=True, slots=True)
class SessionIdentity:
    """The identity that a node sends in its Hello."""

    node_name: str
    boot_id: str
    agent_version: str
    is_same_machine: bool = False


@dataclass(frozen=True, slots=True)
class SessionHooks:
    """Optional callbacks of a session. The defaults suit a node without a host or a network."""

    is_shutting_down: Callable[[], bool] = lambda: False
    """Called in a thread when the session is cancelled. If it reports that the host is shutting
    down, the control plane is notified and does not wait for this agent to return."""
    subscribe: Callable[[Follow], None] = lambda _follow: None
    """Called with the leader's metrics subscription, and with an empty one when a session ends."""
    probe: Callable[[sessions_pb2.PeerProbe], Awaitable[bool]] | None = None
    """Probes another node's pods. None on a simulated node, which has no network."""
    policies: Callable[[sessions_pb2.PolicyStatus], None] | None = None
    """Called when the leader reports whether NetworkPolicies exist. None on a simulated node."""
    searches_logs: bool = False
    """Whether the node serves log searches. Only a simulated node does not."""
    refresh: Callable[[sessions_pb2.RefreshCredentials], bool] | None = None
    """Starts to replace credentials during a rotation, and returns whether that is done."""
    stateful_pods: Callable[[], list[str] | None] = lambda: None
    """Returns the UIDs of the StatefulSets' pods that may run here, or None if that is unknown."""
    seen_revision: SeenRevision | None = None
    """Keeps the leader's revision for longer than this session does."""


class UplinkSession:
    """Keeps the session stream open. Start `run` as a task, and cancel it to end the session."""

    def __init__(
        self,
        client: Client,
        identity: SessionIdentity,
        opened: Callable[[], None],
        ticket: Callable[[sessions_pb2.Ticket], None],
        hooks: SessionHooks | None = None,
    ) -> None:
        """`opened` is called at each session's Welcome, and `ticket` with each ticket.

        Neither may block.
        """
        self.connected = False
        self.status_delay_s = 0.0
        """How long the latest Welcome lets the node wait before it repeats its status."""
        self._client = client
        self._identity = identity
        self._opened = opened
        self._ticket = ticket
        self._hooks = hooks or SessionHooks()
        self._stream: Any = None  # None while no stream is open.
        self._send_lock = asyncio.Lock()  # A stream accepts one write at a time.
        self._sent_at = 0.0
        self._received_at = 0.0
        self._reconnect_at: float | None = 0.0  # None until it is drawn after a session has ended.
        self._is_needed = asyncio.Event()  # Set when there is work for the next session.
        self._batch_number = 0  # The number of the last batch of writes.
        self._sequence = 0  # The sequence number of the last heartbeat.
        self._interval_s = 0.0
        self._applied_revision = 0
        self._applied_at = 0.0  # When the proxies reported it, on the monotonic clock.
        self._reported_revision = 0  # The applied revision in the last heartbeat.
        self._heartbeat_sent_at = 0.0
        self._applied_sent_at = 0.0
        # The task that reports the proxies' applied revision.
        self._applied_sender: asyncio.Task[None] | None = None
        # Keyed by the heartbeat's sequence number.
        self._pending_acks: dict[int, asyncio.Future[sessions_pb2.Echo]] = {}
        # The result of the batch in flight, for which `batch` waits. It is set when the Written
        # message arrives or the stream ends.
        self._written: asyncio.Future[sessions_pb2.Written] | None = None
        self._probes = TaskSet()
        self._seen_revision = self._hooks.seen_revision or SeenRevision()
        self._lists_stateful_pods = False
        self._check_number = 0
        self._pending_checks: dict[int, asyncio.Future[sessions_pb2.PolicyCheckResult | None]] = {}

    async def run(self) -> None:
        """Open the session, send heartbeats and reconnect, forever. Raises ClonedMachineError."""
        backoff = JitteredBackoff(RETRY_FIRST_S, RETRY_MAX_S)
        redirects = 0
        while True:
            address = self._client.address
            welcomed = False
            rejection: ApiError | None = None
            try:
                await self._client.reach()
                address = self._client.address
                welcomed = await self._run_stream()
            except ApiError as error:
                log.info("no control node is reachable", why=error.message)
            except RpcError as error:
                rejection = self._client.refusal(error, address)
                log.info("session ended", node=self._identity.node_name, why=rejection.message)
                if rejection.reason is Reason.ALREADY_EXISTS:
                    raise ClonedMachineError(rejection.message) from None
                if has_status(error) and rejection.reason is not Reason.NOT_LEADER:
                    self._is_needed.set()  # The leader is alive, and may count this node as lost.
            except TimeoutError:
                log.info(
                    "the control node did not answer the session in time",
                    node=self._identity.node_name,
                )
            welcomed |= self.connected
            self.connected = False
            self._resolve_batch(None)
            if welcomed:
                backoff.reset()
                redirects = 0
                await self.wait_to_reconnect()
            redirected = rejection is not None and rejection.reason is Reason.NOT_LEADER
            if redirected and self._client.address != address and redirects < REDIRECTS_MAX:
                redirects += 1
                continue
            redirects = 0
            await asyncio.sleep(backoff.next_s(random.random()))  # noqa: S311

    async def wait_to_reconnect(self) -> None:
        """Wait for this node's turn to reconnect. This returns at once while a session is open."""
        # A watch on the same connection can learn of its loss before `run` does.
        if self.connected and self._stream is not None and not self._stream.done():
            return
        now = asyncio.get_running_loop().time()
        if self._reconnect_at is None:
            latest = self._sent_at + reconnect_within_s(self._interval_s)
            self._reconnect_at = random.uniform(now, max(now, latest))  # noqa: S311
        if now < self._reconnect_at:
            await wait_for_event(self._is_needed, self._reconnect_at - now)

    @property
    def pace(self) -> float:
        """By how much periodic requests must be slowed down, which is 1 for up to 500 nodes."""
        return max(1.0, self._interval_s / _SMALL_CLUSTER_INTERVAL_S)

    def require(self) -> bool:
        """Return whether a session is open. If none is, reconnect without waiting for a turn."""
        if not self.connected:
            self._is_needed.set()
        return self.connected

    async def batch(self, writes: Sequence[Write]) -> list[Outcome]:
        """Send a batch of writes like Resources.Batch, over this stream. Only one may be in flight.

        Raises ApiError: Unavailable if there is no session or it ends first, Timeout, or the error
        with which the control node rejects the whole batch.
        """
        if not self.require():
            raise ApiError(Reason.UNAVAILABLE, "no session with a control node yet")
        assert self._written is None, "one batch at a time"
        self._batch_number += 1
        message = sessions_pb2.NodeMessage()
        message.writes.number = self._batch_number
        self._client.fill(message.writes.batch, writes)
        # A batch is never resent, so it needs no request ID. Without one, it can share a commit
        # with the batches of other nodes.
        message.writes.batch.options.ClearField("request_id")
        self._written = asyncio.get_running_loop().create_future()
        try:
            async with concurrency.timeout(WRITTEN_TIMEOUT_S):
                # `doubted` turns on fast detection of an unresponsive control node.
                with self._client.doubted():
                    await self._send(message)
                    written = await self._written
        except TimeoutError:
            raise ApiError(Reason.TIMEOUT, "the control node did not answer in time") from None
        finally:
            self._written = None
        if written.refusal:
            raise parse_status(written.refusal)
        return outcomes(written.reply)

    async def report(self, message: sessions_pb2.NodeMessage) -> None:
        """Send a message that needs no response. It is lost while there is no session."""
        if not self.connected:  # A new stream must carry nothing but its Hello until the Welcome.
            return
        with contextlib.suppress(ApiError):
            await self._send(message)

    async def wait_drained(self, uid: str) -> bool:
        """Wait until no proxy sends traffic to a terminating pod, for at most LEAVE_S.

        This returns at once without a session. Return whether the pod may have had traffic until
        now. If no ack arrives, return True.
        """
        if not self.require():
            return True
        reply = await self._request(leaving=uid)
        return reply.served or not reply.sequence

    async def lease(self) -> bool:
        """Request the fencing lease, and return whether it is renewed as of this call.

        The node needs that lease to run pods that opted in to self-fencing.
        """
        if not self.require():
            return False
        return (await self._request(lease=True)).leased

    async def check_policies(
        self, check: sessions_pb2.PolicyCheck
    ) -> sessions_pb2.PolicyCheckResult | None:
        """Ask the leader whether NetworkPolicy is in force. Return None if no result arrives."""
        if not self.require():
            return None
        message = sessions_pb2.NodeMessage(policy_check=check)
        number = message.policy_check.number = self._check_number = self._check_number + 1
        self._pending_checks[number] = asyncio.get_running_loop().create_future()
        try:
            async with concurrency.timeout(POLICY_CHECK_S):
                await self._send(message)
                return await self._pending_checks[number]
        except (TimeoutError, ApiError):
            return None
        finally:
            del self._pending_checks[number]

    def _refresh(self, request: sessions_pb2.RefreshCredentials) -> None:
        if self._hooks.refresh is not None and self._hooks.refresh(request):
            self._probes.spawn(self.report(sessions_pb2.NodeMessage(refreshed=request)))

    def _report_policies(self, status: sessions_pb2.PolicyStatus) -> None:
        self._lists_stateful_pods = status.holds_stateful_pods
        if self._hooks.policies is not None:
            self._hooks.policies(status)

    def _resolve_check(self, number: int, result: sessions_pb2.PolicyCheckResult | None) -> None:
        pending = self._pending_checks.get(number)
        if pending is not None and not pending.done():
            pending.set_result(result)

    async def _request(self, *, leaving: str = "", lease: bool = False) -> sessions_pb2.Echo:
        """Send a heartbeat with a request, and return its ack, or an empty one on timeout.

        `leaving` is the UID of a terminating pod to drain, and `lease` asks for the fencing lease.
        """
        # Skip ahead to the next sequence number that the control node acks.
        self._sequence += ACKED_EVERY - self._sequence % ACKED_EVERY
        sequence = self._sequence
        ack: asyncio.Future[sessions_pb2.Echo] = asyncio.get_running_loop().create_future()
        self._pending_acks[sequence] = ack
        try:
            async with concurrency.timeout(LEAVE_S):
                await self._send_heartbeat(sequence, leaving, lease=lease)
                return await ack
        except (TimeoutError, ApiError):
            return sessions_pb2.Echo()
        finally:
            del self._pending_acks[sequence]

    def applied(self, revision: int, *, is_urgent: bool = True) -> None:
        """Set the EndpointSlice revision that this host's proxies have applied.

        A revision of 0 means that the proxies do not report one. Every heartbeat carries the
        revision, and an urgent change triggers an extra heartbeat. Any other waits for at most one
        interval, so that it does not use up the extra heartbeats that endpoint draining needs.
        """
        if revision != self._applied_revision:
            self._applied_revision, self._applied_at = revision, time.monotonic()
        is_due = is_urgent and revision != self._reported_revision
        if is_due and self.connected and self._applied_sender is None:
            self._applied_sender = asyncio.create_task(self._send_applied())

    async def _send_applied(self) -> None:
        clock = asyncio.get_running_loop().time
        if not self._pending_acks:  # Otherwise a pod of this node may be waiting for the report.
            gap_s = self._interval_s / APPLIED_HEARTBEATS
            await asyncio.sleep(self._applied_sent_at + gap_s - clock())
        self._applied_sent_at = clock()
        self._applied_sender = None
        with contextlib.suppress(ApiError):
            self._sequence += 1
            await self._send_heartbeat(self._sequence)

    async def _send_heartbeat(
        self, sequence: int, draining_uid: str = "", *, lease: bool = False
    ) -> None:
        self._reported_revision = self._applied_revision
        self._heartbeat_sent_at = asyncio.get_running_loop().time()
        heartbeat = sessions_pb2.Beat(
            sequence=sequence, applied=self._applied_revision, leaving=draining_uid, lease=lease
        )
        if self._applied_revision:
            heartbeat.applied_ago_us = round((time.monotonic() - self._applied_at) * 1e6)
        if self._lists_stateful_pods and (uids := self._hooks.stateful_pods()) is not None:
            heartbeat.stateful_pods.CopyFrom(sessions_pb2.StatefulPods(uids=uids))
        await self._send(sessions_pb2.NodeMessage(beat=heartbeat))

    def _resolve_ack(self, sequence: int, ack: sessions_pb2.Echo) -> None:
        """Resolve a pending request. An empty ack means that none will arrive."""
        pending_ack = self._pending_acks.get(sequence)
        if pending_ack is not None and not pending_ack.done():
            pending_ack.set_result(ack)

    def _resolve_batch(self, response: sessions_pb2.Written | None) -> None:
        """Resolve the batch in flight. None means that no response will arrive."""
        if self._written is None or self._written.done():
            return
        if response is None:
            self._written.set_exception(ApiError(Reason.UNAVAILABLE, "the session ended"))
        elif response.number == self._batch_number:
            self._written.set_result(response)

    async def _send(self, message: sessions_pb2.NodeMessage) -> None:
        async with self._send_lock:
            stream = self._stream
            if stream is None:
                raise ApiError(Reason.UNAVAILABLE, "the session ended")
            self._sent_at = asyncio.get_running_loop().time()
            try:
                await stream.write(message)
            except (RpcError, asyncio.InvalidStateError):
                # The reader logs the cause and reconnects.
                raise ApiError(Reason.UNAVAILABLE, "the session ended") from None

    async def _run_stream(self) -> bool:
        """Run one stream from its Hello to its end, and return whether it received a Welcome."""
        loop, address = asyncio.get_running_loop(), self._client.address
        stub = sessions_pb2_grpc.SessionsStub(self._client.channel)
        local_address = await self._client.local_address() if self._hooks.probe else ""
        stream = self._stream = stub.Open(metadata=self._client.metadata())
        heartbeats: asyncio.Task[None] | None = None
        try:
            identity = self._identity
            hello = sessions_pb2.Hello(
                node_name=identity.node_name,
                boot_id=identity.boot_id,
                agent_version=identity.agent_version,
                opened_ms=int(loop.time() * 1000),
                probes_peers=self._hooks.probe is not None,
                waits_for_policies=self._hooks.policies is not None,
                searches_logs=self._hooks.searches_logs,
                refreshes_credentials=self._hooks.refresh is not None,
                is_hollow=not self._hooks.searches_logs,
                local_address=local_address,
                is_same_machine=identity.is_same_machine,
                seen_revision=self._seen_revision.get(self._client.cluster_id),
            )
            self._sent_at = loop.time()
            await stream.write(sessions_pb2.NodeMessage(hello=hello))
            async with concurrency.timeout(WELCOME_TIMEOUT_S):
                with self._client.doubted():
                    message = await stream.read()
            while message is not EOF:
                self._received_at = loop.time()
                if message.HasField("welcome"):
                    interval_s = max(0.05, message.welcome.beat_interval_ms / 1000)
                    self._interval_s = interval_s
                    if heartbeats is not None:
                        heartbeats.cancel()
                    heartbeats = asyncio.create_task(self._heartbeat_loop(interval_s, stream))
                    self._report_policies(message.welcome.policies)
                    self._client.answered(address)
                    self._client.learn(message.welcome.endpoints)
                    if not self.connected:
                        self.connected, self._reconnect_at = True, None
                        self._is_needed.clear()
                        self.status_delay_s = message.welcome.status_delay_ms / 1000
                        self._opened()
                else:
                    self._dispatch(message)
                message = await stream.read()
            return self.connected
        except asyncio.CancelledError:
            if self.connected and await asyncio.to_thread(self._hooks.is_shutting_down):
                await self._send_farewell(stream)
            raise
        finally:
            if self._written or self._pending_acks or self._pending_checks:
                self._is_needed.set()
            for sequence in self._pending_acks:
                self._resolve_ack(sequence, sessions_pb2.Echo())
            for number in self._pending_checks:
                self._resolve_check(number, None)
            for probe_task in self._probes:
                probe_task.cancel()
            self._stream = None
            self._hooks.subscribe(Follow())
            if heartbeats is not None:
                heartbeats.cancel()
            stream.cancel()

    def _dispatch(self, message: sessions_pb2.ControlMessage) -> None:
        """Handle any message but a Welcome. Unknown types, from a newer leader, are ignored."""
        if message.HasField("written"):
            self._resolve_batch(message.written)
        elif message.HasField("echo"):
            self._seen_revision.set(self._client.cluster_id, message.echo.revision)
            self._resolve_ack(message.echo.sequence, message.echo)
        elif message.HasField("policy_result"):
            self._report_policies(message.policy_result.status)
            self._resolve_check(message.policy_result.number, message.policy_result)
        elif message.HasField("ticket"):
            self._ticket(message.ticket)
        elif message.HasField("refresh"):
            self._refresh(message.refresh)
        elif message.HasField("follow"):
            self._hooks.subscribe(message.follow)
        elif message.HasField("probe") and len(self._probes) < PROBES_MAX:
            self._probes.spawn(self._answer_probe(message.probe))

    async def _answer_probe(self, probe: sessions_pb2.PeerProbe) -> None:
        if self._hooks.probe is not None:
            reached = await self._hooks.probe(probe)
            result = sessions_pb2.PeerProbeResult(number=probe.number, reached=reached)
            await self.report(sessions_pb2.NodeMessage(probe_result=result))

    async def _send_farewell(self, stream: Any) -> None:
        """Send a Farewell, and wait for the stream to close because cancelling would drop it."""
        farewell = sessions_pb2.NodeMessage(farewell=sessions_pb2.Farewell())
        with contextlib.suppress(TimeoutError, RpcError, asyncio.InvalidStateError):
            async with concurrency.timeout(FAREWELL_S):
                async with self._send_lock:
                    await stream.write(farewell)
                    await stream.done_writing()
                while await stream.read() is not EOF:
                    pass

    async def _heartbeat_loop(self, interval_s: float, stream: Any) -> None:
        loop = asyncio.get_running_loop()
        silent_s = max(SILENT_S_MIN, interval_s * INTERVALS_SILENT)
        slack_s = interval_s / HEARTBEAT_SLACK_DIVISOR
        with contextlib.suppress(ApiError):
            while True:
                is_reported = self._applied_revision == self._reported_revision
                needs_heartbeat = not is_reported or self._lists_stateful_pods
                sent_at = self._heartbeat_sent_at if needs_heartbeat else self._sent_at
                due_at = math.ceil((sent_at + interval_s) / slack_s) * slack_s
                wait_s = due_at - loop.time()
                if wait_s > 0:
                    await asyncio.sleep(wait_s)
                    continue
                if loop.time() - self._received_at > silent_s:
                    stream.cancel()  # The reader then tries another control node.
                    return
                self._sequence += 1
                await self._send_heartbeat(self._sequence)
