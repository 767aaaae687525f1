"""The leader's state of one node's proxy: its stream, and how far it has applied its updates.

A starting pod waits for the proxies that are behind. A proxy that makes no progress for `LIMIT_S`
is overdue, and pods of other nodes do not wait for it until it reconnects or acknowledges an
update. If it is connected and its node is alive, it is probably only slow, and gets `SLOW_LIMIT_S`.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1 import policies_pb2 as wire
from holdfast.control.features.networkpolicy.denials import DenialLimiter
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import cancel_and_wait

if TYPE_CHECKING:
    from holdfast.control.sessions.session import DuplexStream

LIMIT_S = 3.0
"""The longest time that a pod waits for another node's proxy that is down, or on a dead node."""
SLOW_LIMIT_S = 30.0
"""The longest time that a pod waits for a connected proxy on another node that is alive."""
PROBLEM_CHARACTERS_MAX = 500


class ProxyStream:
    """One Policies.Enforce call. It buffers at most one update."""

    def __init__(self, stream: DuplexStream) -> None:
        self.sent_revision = 0
        """The revision of the last update given to `send`."""
        self._ended = asyncio.Event()
        self._error: BaseException | None = None
        self._stream = stream
        self._messages: list[wire.PolicyUpdate] = []
        self._has_messages = asyncio.Event()

    @property
    def is_busy(self) -> bool:
        """Whether an update is still being written."""
        return self._has_messages.is_set()

    def send(self, messages: list[wire.PolicyUpdate]) -> None:
        """Start writing an update. The stream must not be busy."""
        assert not self.is_busy, "one update at a time"
        self._messages, self.sent_revision = messages, messages[-1].revision
        self._has_messages.set()

    def end(self, error: BaseException | None) -> None:
        """Make `run` return, or raise the error."""
        if not self._ended.is_set():
            self._error = error
            self._ended.set()

    async def run(
        self, on_report: Callable[[wire.PolicyReport], None], on_idle: Callable[[], None]
    ) -> None:
        """Read reports and write updates until the call ends.

        `on_idle` is called after each update has been written.
        """
        tasks = [
            asyncio.create_task(work)
            for work in (self._read_reports(on_report), self._write_updates(on_idle))
        ]
        for task in tasks:
            task.add_done_callback(
                lambda done: self.end(None if done.cancelled() else done.exception())
            )
        try:
            await self._ended.wait()
        finally:
            await cancel_and_wait(*tasks)
        if self._error is not None:
            raise self._error

    async def _read_reports(self, on_report: Callable[[wire.PolicyReport], None]) -> None:
        while isinstance(report := await self._stream.read(), wire.PolicyReport):
            if not self._ended.is_set():
                on_report(report)

    async def _write_updates(self, on_idle: Callable[[], None]) -> None:
        with contextlib.suppress(asyncio.InvalidStateError):  # raised once the call has ended
            while True:
                await self._has_messages.wait()
                for message in self._messages:
                    await self._stream.write(message)
                    if message.continued:
                        await asyncio.sleep(0)
                self._messages = []
                self._has_messages.clear()
                on_idle()


class NodeProxy:
    """A node's proxy during one term, connected or not. Times are on the event loop's clock."""

    def __init__(self, overdue_at: float) -> None:
        self.stream: ProxyStream | None = None
        self.required_revision = 1
        """The revision of the last change that concerns the node."""
        self.applied_revision = 0
        """The revision that the proxy has acknowledged on its open stream, or 0."""
        self.overdue_at = overdue_at
        """When pods of other nodes stop waiting for it, if it is behind and not healthy."""
        self.problem: str | None = None
        """Why it cannot enforce its rules, "" if it can, or None if it has not said so yet."""
        self.closed_at = -math.inf
        """When its last stream ended."""
        self.denials = DenialLimiter()
        self._progressed = asyncio.Event()

    @property
    def is_behind(self) -> bool:
        """Whether a change that concerns the node is not known to be in force."""
        return self.applied_revision < self.required_revision

    def peer_deadline(self, pod_waits_since: float, *, node_is_alive: bool) -> float:
        """Return when a pod of another node stops waiting for this proxy."""
        deadline = min(pod_waits_since + LIMIT_S, self.overdue_at)
        is_healthy = self.stream is not None and node_is_alive
        return deadline + SLOW_LIMIT_S - LIMIT_S if is_healthy else deadline

    def require(self, revision: int, now: float) -> None:
        """Record that the node's rules have changed at this revision."""
        if not self.is_behind:
            self.overdue_at = now + LIMIT_S
        self.required_revision = revision

    def set_stream(self, stream: ProxyStream | None, now: float) -> None:
        """Switch to another stream, or to none. Earlier acknowledgements no longer count."""
        self.require(self.required_revision, now)
        self.stream, self.applied_revision = stream, 0
        if stream is None:
            self.closed_at = now
        else:
            self.overdue_at = now + LIMIT_S

    def record_report(self, report: wire.PolicyReport, now: float) -> None:
        """Record the revision and the problem that the proxy reports on its open stream."""
        assert self.stream is not None
        # A higher revision than was sent refers to an earlier stream.
        if self.applied_revision < report.applied_revision <= self.stream.sent_revision:
            self.applied_revision, self.overdue_at = report.applied_revision, now + LIMIT_S
        # A restarted proxy has no problem to report until it has tried to apply its rules.
        if report.problem or self.applied_revision:
            self.problem = " ".join(report.problem[:PROBLEM_CHARACTERS_MAX].split())
        self._progressed.set()
        self._progressed.clear()

    async def wait_applied(self, revision: int, deadline: float) -> bool:
        """Return whether the proxy applies a revision by the deadline and reports no problem."""
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout_at(deadline):
                while self.applied_revision < revision and not self.problem:
                    await self._progressed.wait()
        return self.applied_revision >= revision and not self.problem
