"""One node's session: the two-way stream between its agent and the leader.

The stream's handler task reads (`read_loop`), and any task with a message for the node writes
(`send`), so a session costs one task and no queue. Writers share a lock and wait for the agent's
flow control. A node's batches of API writes are committed one at a time in a separate task, so that
reading heartbeats never waits for the disk.

In the wire protocol, `Hello` opens the session and `Welcome` answers it. `Beat` is a heartbeat and
`Echo` its ack. `Follow` subscribes to pod metrics, which arrive as `Followed`. `farewell` announces
that the node's machine is shutting down. With a `PolicyCheck`, the agent asks whether a new pod may
start or must still wait for its NetworkPolicies to be enforced.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1.usage_pb2 import Follow, NodeUsage
from holdfast.control.sessions.metric_subscriptions import NOTHING
from holdfast.control.sessions.pod_metrics import (
    NodeMetricsCache,
    PodMetricsObserver,
    ignore_report,
)
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import TaskSet

HELLO_TIMEOUT_S = 10.0
ACK_EVERY = 4
"""One in this many heartbeats is acknowledged. Without acks a node looks for another leader."""

WriteCommitter = Callable[[wire.Writes], Awaitable[wire.ControlMessage]]
"""Commits a node's writes and returns the reply. Raises ApiError if the session must end."""
PolicyChecker = Callable[[str, wire.PolicyCheck], Awaitable[str]]
"""Takes a node's name and a `PolicyCheck`. Returns why the pod must wait, or "" if it may start."""
POLICY_CHECKS_MAX = 1024
"""The most policy checks that one node may have pending. Further pods are asked to try again."""

_log = structlog.get_logger()


async def never_wait(_node: str, _check: wire.PolicyCheck) -> str:
    """Let every pod start. This is the `PolicyChecker` of a server without NetworkPolicy."""
    return ""


class DuplexStream(Protocol):
    """One side of a two-way stream, with the interface of a `ServerCall`.

    At the end of the stream `read` returns `EOF` instead of a message.
    """

    async def read(self) -> Any: ...

    async def write(self, message: Any, /) -> None: ...


class ProgressObserver(Protocol):
    """Learns how far the nodes have got with starting pods and applying endpoints."""

    def steps_reported(self, node: str, steps: Iterable[wire.PodStep]) -> None:
        """Handle a node's report on the starts of its pods."""

    def proxy_applied(self, proxy: str, revision: int, ago_s: float) -> None:
        """Note the EndpointSlice revision of a node's proxies or gateway, or 0 if it has left."""


class NodeSession:
    """A stream whose Hello has been accepted.

    `greeting` is that Hello. `interval_s` is the heartbeat interval last sent to the agent.
    `endpoints` are the control node addresses that the agent should know.
    """

    __slots__ = (
        "_ended",
        "_gate",
        "_on_pod_metrics",
        "_policy_checks",
        "_policy_status",
        "_probe_number",
        "_probes",
        "_send_tasks",
        "_sent_endpoints",
        "_sent_subscription",
        "_stream",
        "_task",
        "_write_lock",
        "_writing",
        "endpoints",
        "greeting",
        "interval_s",
        "metrics",
        "node",
        "opened_at",
        "progress",
        "proxy_running_since",
        "refreshed",
        "shutting_down",
        "stateful_pods",
        "status_delay_s",
        "subscription",
    )

    def __init__(
        self,
        hello_message: wire.Hello,
        stream: DuplexStream,
        gate: Callable[[int], AbstractAsyncContextManager[None]],
        policy_status: Callable[[], wire.PolicyStatus] = wire.PolicyStatus,
        on_pod_metrics: PodMetricsObserver = ignore_report,
    ) -> None:
        """Create the session in the task that will run `read_loop`; set `interval_s` before that.

        `gate` returns the context in which to commit that many writes. All sessions share it, so
        that a thousand nodes cannot fill one iteration of the event loop.
        """
        self.node = hello_message.node_name
        self.greeting = hello_message
        self._gate = gate
        self.interval_s = 0.0
        self.status_delay_s = 0.0
        """How long the agent may wait before it repeats the statuses that it has written."""
        self.endpoints: tuple[str, ...] = ()
        self._sent_endpoints: tuple[str, ...] = ()
        self._stream = stream
        self._write_lock = asyncio.Lock()
        self._task = asyncio.current_task()
        self._ended: ApiError | None = None
        # The tasks of `_send_later`, which are referenced here until they finish.
        self._send_tasks = TaskSet()
        self._probes: dict[int, asyncio.Future[bool]] = {}  # by number, until they are answered
        self._probe_number = 0
        self._writing: asyncio.Task[None] | None = None
        self._policy_status = policy_status
        self._on_pod_metrics = on_pod_metrics
        self._policy_checks = TaskSet()
        self.opened_at = asyncio.get_running_loop().time()
        self.proxy_running_since = math.inf
        """Since when the agent reports that a proxy runs, on the loop's clock, or infinity."""
        self.refreshed: dict[bool, int] = {}
        """The revision of the last RefreshCredentials that was confirmed, by its `certificate`."""
        self.stateful_pods: frozenset[str] | None = None
        """The UIDs of the StatefulSets' pods in the latest heartbeat, if it has listed them."""
        self.shutting_down = False
        """Whether the agent has announced that its machine is shutting down."""
        self.metrics = NodeMetricsCache()
        self.progress: ProgressObserver | None = None
        self.subscription = self._sent_subscription = NOTHING
        """The node's metric subscription. A change is sent in reply to the agent's next message."""

    @property
    def usage(self) -> NodeUsage | None:
        """Return the node's latest usage report, or None if there is none yet."""
        return self.metrics.usage

    @property
    def ended_here(self) -> bool:
        """Return whether the leader ended the session, as opposed to the node."""
        return self._ended is not None

    def is_later_than(self, hello_message: wire.Hello) -> bool:
        """Return whether this session is known to be newer than the one `hello_message` opens."""
        greeting = self.greeting
        return (
            greeting.boot_id == hello_message.boot_id
            and 0 < hello_message.opened_ms < greeting.opened_ms
        )

    async def welcome(self, interval_s: float) -> None:
        """Send the agent its heartbeat interval and the addresses of the control nodes."""
        self.interval_s = interval_s
        self._sent_endpoints = self.endpoints
        interval_ms = round(interval_s * 1000)
        welcome = wire.Welcome(beat_interval_ms=interval_ms, endpoints=self.endpoints)
        welcome.status_delay_ms = round(self.status_delay_s * 1000)
        if self.greeting.waits_for_policies:
            welcome.policies.CopyFrom(self._policy_status())
        await self.send(wire.ControlMessage(welcome=welcome))

    def send_policy_status(self) -> None:
        """Send the agent whether NetworkPolicies exist, if it has asked to know."""
        if self.greeting.waits_for_policies:
            self._send_later(self.welcome(self.interval_s))

    def request_refresh(self, request: wire.RefreshCredentials) -> None:
        """Ask the agent to replace credentials. Its confirmation appears in `refreshed`."""
        self._send_later(self.send(wire.ControlMessage(refresh=request)))

    async def send(self, message: wire.ControlMessage) -> None:
        """Write one message, after those that are already waiting."""
        async with self._write_lock:
            await self._stream.write(message)

    async def read_loop(
        self,
        on_heartbeat: Callable[[wire.Beat], float],
        commit: WriteCommitter,
        check_policies: PolicyChecker = never_wait,
    ) -> None:
        """Read messages until the agent ends the stream. Raises the ApiError given to `end`.

        `on_heartbeat` is called for every message, with an empty heartbeat if the message is of
        another type, and returns the current interval. It must arrange a call of `ack` for a
        heartbeat that carries a request. `commit` is called with the node's writes, and
        `check_policies` for each pod that waits for NetworkPolicy.
        """
        try:
            await self.welcome(self.interval_s)
            while isinstance(message := await self._stream.read(), wire.NodeMessage):
                heartbeat = message.beat
                if (
                    interval_s := on_heartbeat(heartbeat)
                ) != self.interval_s or self._sent_endpoints != self.endpoints:
                    await self.welcome(interval_s)
                elif (
                    heartbeat.sequence
                    and heartbeat.sequence % ACK_EVERY == 0
                    and not _has_request(heartbeat)
                ):
                    await self._send_ack(heartbeat.sequence)
                if self._sent_subscription is not self.subscription:
                    await self._send_subscription(self.subscription)
                self._receive(message, commit, check_policies)
                del message, heartbeat  # Thousands of idle sessions would each keep a batch.
        except asyncio.CancelledError:
            if self._ended is None:
                raise
            assert self._task is not None
            self._task.uncancel()
            raise self._ended from None
        finally:
            if self._writing is not None:
                self._writing.cancel()
            for task in self._policy_checks:
                task.cancel()

    def _receive(
        self, message: wire.NodeMessage, commit: WriteCommitter, check_policies: PolicyChecker
    ) -> None:
        match message.WhichOneof("message"):
            case "beat":
                self._record_heartbeat(message.beat)
            case "policy_check":
                answer = self._answer_check(message.policy_check, check_policies)
                self._policy_checks.spawn(answer).add_done_callback(_log_failure)
            case "writes":
                self._write(message.writes, commit)
            case "usage":
                self.metrics.set_usage(message.usage)
            case "followed":
                self.metrics.set_subscribed(message.followed)
                self._on_pod_metrics(self.node, message.followed)
            case "pod_steps" if self.progress is not None:
                self.progress.steps_reported(self.node, message.pod_steps.steps)
            case "refreshed":
                self.refreshed[message.refreshed.certificate] = message.refreshed.revision
            case "farewell":
                self.shutting_down = True
            case "probe_result":
                future = self._probes.pop(message.probe_result.number, None)
                if future is not None and not future.done():
                    future.set_result(message.probe_result.reached)

    def _record_heartbeat(self, heartbeat: wire.Beat) -> None:
        if not heartbeat.applied:
            self.proxy_running_since = math.inf
        elif self.proxy_running_since == math.inf:
            self.proxy_running_since = asyncio.get_running_loop().time()
        has_list = heartbeat.HasField("stateful_pods")
        self.stateful_pods = frozenset(heartbeat.stateful_pods.uids) if has_list else None

    async def _answer_check(self, check: wire.PolicyCheck, check_policies: PolicyChecker) -> None:
        pending = ""
        if len(self._policy_checks) > POLICY_CHECKS_MAX:
            pending = "too many pods of the node are waiting"
        elif check.address or check.dependencies:
            pending = await check_policies(self.node, check)
        status = self._policy_status()
        result = wire.PolicyCheckResult(number=check.number, status=status, pending=pending)
        await self.send(wire.ControlMessage(policy_result=result))

    async def probe(self, targets: Sequence[wire.PeerProbe.Target], timeout_s: float) -> bool:
        """Ask the node whether any of the targets accepts a connection within `timeout_s`.

        This waits for as long as the node does not answer, so the caller must set a deadline.
        """
        number = self._probe_number = self._probe_number + 1
        future: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._probes[number] = future
        probe = wire.PeerProbe(number=number, targets=targets, timeout_ms=round(timeout_s * 1000))
        self._send_later(self.send(wire.ControlMessage(probe=probe)))
        try:
            return await future
        finally:
            self._probes.pop(number, None)

    async def _send_subscription(self, subscription: Follow) -> None:
        self._sent_subscription = subscription
        await self.send(wire.ControlMessage(follow=subscription))

    async def _send_ack(
        self, sequence: int, *, served: bool = False, leased: bool | None = None
    ) -> None:
        revision = self._policy_status().revision
        ack = wire.Echo(sequence=sequence, served=served, leased=leased, revision=revision)
        await self.send(wire.ControlMessage(echo=ack))

    def ack(self, sequence: int, *, served: bool = False, leased: bool | None = None) -> None:
        """Acknowledge a heartbeat that carried a request.

        `sequence` is the heartbeat's number. `served` says whether the terminating pod that it
        named had been receiving traffic, and `leased` whether the node's lease was renewed.
        """
        self._send_later(self._send_ack(sequence, served=served, leased=leased))

    def _send_later(self, sending: Coroutine[Any, Any, None]) -> None:
        self._send_tasks.spawn(sending).add_done_callback(_log_failure)

    def _write(self, writes: wire.Writes, commit: WriteCommitter) -> None:
        """Start committing a batch of the node's API writes. Only one may be in flight."""
        if self._writing is not None:
            reason = "a node must wait for the reply to its writes before it sends more"
            self.end(ApiError(Reason.BAD_REQUEST, reason))
            return
        self._writing = asyncio.create_task(self._commit_and_reply(writes, commit))
        self._writing.add_done_callback(_log_failure)

    async def _commit_and_reply(self, writes: wire.Writes, commit: WriteCommitter) -> None:
        """Commit a batch of the node's API writes, and send the results to the node."""
        try:
            async with self._gate(len(writes.batch.writes)):
                results = await commit(writes)
        except ApiError as error:
            self.end(error)
            return
        self._writing = None  # clear this first: the reply lets the agent send its next batch
        await self.send(results)

    def end(self, why: ApiError) -> None:
        """End the session from the leader's side. `read_loop` raises `why`."""
        if self._ended is None and self._task is not None:
            self._ended = why
            self._task.cancel()


def _has_request(heartbeat: wire.Beat) -> bool:
    """Return whether a heartbeat asks to drain a pod (`leaving`) or to renew the fencing lease.

    Its ack then has to wait for the result.
    """
    return bool(heartbeat.leaving or heartbeat.lease)


def _log_failure(task: asyncio.Task[None]) -> None:
    """Log a failed send or commit task.

    Nothing more is needed: if the stream broke, the read loop ends by itself and the agent retries.
    """
    if not task.cancelled() and (error := task.exception()) is not None:
        _log.info("answer_not_sent", error=repr(error))


async def read_first(stream: DuplexStream, timeout_message: str) -> object:
    """Read the message that opens a stream. Raises ApiError Timeout if it is late."""
    try:
        async with concurrency.timeout(HELLO_TIMEOUT_S):
            return await stream.read()
    except TimeoutError:
        raise ApiError(Reason.TIMEOUT, timeout_message) from None


async def read_hello(stream: DuplexStream) -> wire.Hello:
    """Read the Hello that opens a session.

    Raises ApiError: BadRequest if the first message is of another type, or Timeout if none arrives.
    """
    message = await read_first(stream, f"no Hello within {HELLO_TIMEOUT_S:g} s")
    if not isinstance(message, wire.NodeMessage) or not message.HasField("hello"):
        raise ApiError(Reason.BAD_REQUEST, "the first message of a session must be a Hello")
    return message.hello
