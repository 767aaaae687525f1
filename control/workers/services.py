"""What the control process does for one API worker: commits, reads, flow control and auditing.

A worker has authorized and validated its commits. What it cannot know is whether their premises
still hold when they are queued for the store, so that is checked here.
"""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.kinds import is_custom
from holdfast.control.access import Authenticator, RequestCredentials
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.audit import recording
from holdfast.control.audit.policy import AuditStage, RequestAuditConfig
from holdfast.control.audit.recording import AuditContext
from holdfast.control.store import records
from holdfast.control.store.commands import Commit, Key
from holdfast.control.store.engine import NotLeaderError
from holdfast.control.trace_context import continue_trace
from holdfast.control.verbs import request_stats
from holdfast.control.verbs.group_commit import GATHER_WRITES_MIN
from holdfast.control.verbs.request_stats import RequestReport
from holdfast.control.workers import routing
from holdfast.control.workers.link import WorkerLink, outlive_callers, pack_error
from holdfast.control.workers.messages import WRITE_MESSAGES, WorkerSettings
from holdfast.system.process.concurrency import shield

if TYPE_CHECKING:
    from holdfast.control.audit.log_backend import AuditLogBackend
    from holdfast.control.registry import Registry
    from holdfast.control.verbs.flowcontrol.controller import SeatReservation
    from holdfast.control.verbs.request_stats import RequestLabels
    from holdfast.control.verbs.verbs import ApiVerbs
    from holdfast.control.workers.feed import ReplicaFeed

HOLD_S = 0.005
"""The longest that a batch waits for those of other workers."""
BUSY_S = 0.1
"""How long after its last batch a worker is waited for."""


class CommitGate:
    """Lets the batches of busy workers enter the store together. A worker is any hashable object.

    A log entry and its fsync cost the control process as much as a dozen writes. Workers that send
    one batch at a time would otherwise take turns, with a log entry each. Once their batches have
    shared an entry, they get their results together, and their next batches hardly wait.
    """

    def __init__(self) -> None:
        self._busy_until: dict[object, float] = {}
        self._missing: set[object] = set()  # the busy workers without a batch at the gate
        self._opened: asyncio.Event | None = None  # None while no batch waits

    async def wait(self, worker: object, writes: int) -> None:
        """Wait until every busy worker has a batch here. A small batch never waits."""
        if writes < GATHER_WRITES_MIN:
            return
        loop = asyncio.get_running_loop()
        now = loop.time()
        if (opened := self._opened) is None:
            self._busy_until = {key: end for key, end in self._busy_until.items() if end > now}
            self._missing = set(self._busy_until)
            opened = self._opened = asyncio.Event()
        self._busy_until[worker] = now + BUSY_S
        self._missing.discard(worker)
        timer = loop.call_later(HOLD_S if self._missing else 0, self._open, opened)
        await opened.wait()
        timer.cancel()

    def _open(self, opened: asyncio.Event) -> None:
        if self._opened is opened:
            self._opened = None
        opened.set()


@dataclass(frozen=True)
class WorkerDependencies:
    """The parts of the control process that serve its workers."""

    settings: WorkerSettings
    feed: ReplicaFeed
    verbs: ApiVerbs
    registry: Registry
    authenticator: Authenticator
    audit_log: AuditLogBackend | None
    gate: CommitGate = field(default_factory=CommitGate)


class WorkerServices:
    """The handlers of one worker's link. Call `close` when the link has closed."""

    def __init__(self, link: WorkerLink, dependencies: WorkerDependencies) -> None:
        self._deps = dependencies
        self._cache = dependencies.verbs.cache
        self._reservations: dict[int, SeatReservation] = {}  # by the worker's ticket
        self._active: dict[RequestLabels, int] = {}
        link.handlers |= {
            "settings": lambda: dependencies.settings,
            "subscribe": lambda: dependencies.feed.subscribe(link),
            "commit": self._commit,
            "write": self._write,
            "barrier": self._barrier,
            "page": self._page,
            "history": self._history,
            "acquire": self._acquire,
            "acquire_watch": self._acquire_watch,
            "release": self._release,
            "audit": self._audit,
            "certificate": self._note_certificate,
        }

    def add_report(self, report: RequestReport) -> None:
        """Count the worker's requests as this control node's."""
        request_stats.add_report(self._deps.verbs.request_stats, report, self._active)
        self._active = report.active

    def close(self) -> None:
        """Release what the worker's requests held."""
        self.add_report(RequestReport({}, {}))
        for ticket in list(self._reservations):
            self._release(ticket)

    def _commit(self, *arguments: Any) -> asyncio.Future[bytes]:
        """Commit in a task that outlives the worker, so that the change history has the writes."""
        return shield(outlive_callers(self._check_and_commit(*arguments)))

    async def _check_and_commit(
        self, data: bytes, caller: Identity, subresource: str, prepared_at: int
    ) -> bytes:
        (commit,) = records.decode(data)
        assert isinstance(commit, Commit)
        await self._deps.gate.wait(self, len(commit.writes))
        for resource, namespace in {write.key[:2] for write in commit.writes}:
            if not self._is_still_valid(resource, subresource, namespace, prepared_at):
                raise NotLeaderError("the control process must prepare this write")
        result = await self._deps.registry.commit_prepared(commit, caller, subresource)
        return records.encode_result(result)

    def _is_still_valid(
        self, resource: str, subresource: str, namespace: str, prepared_at: int
    ) -> bool:
        """Return whether a write has no quota, and its namespace and CRD are as the worker saw."""
        if not routing.may_prepare(resource, subresource, namespace, self._cache):
            return False
        if self._deps.registry.quotas.is_changing(namespace) or self._deps.registry.is_full:
            return False
        scopes = [("namespaces", namespace)] if namespace else []
        scopes += [(CRD_RESOURCE, resource)] if is_custom(resource) else []
        entries = [self._cache.get(scope, "", name) for scope, name in scopes]
        return all(entry is not None and entry.revision <= prepared_at for entry in entries)

    async def _write(
        self, verb: str, data: bytes, caller: Identity, traceparent: str, is_audited: bool
    ) -> tuple[bytes, Any, tuple[tuple[str, str], ...]]:
        """Authorize and run a verb. Return its reply, its error and its audit annotations."""
        audit = AuditContext(_UNLOGGED, "", 0.0, "")
        if is_audited:
            recording.set_context(audit)
        request = WRITE_MESSAGES[verb][0].FromString(data)
        try:
            with continue_trace(traceparent):
                reply = await getattr(self._deps.verbs, verb)(request, caller)
        except Exception as error:
            return b"", pack_error(verb, error), audit.annotations
        return reply.SerializeToString(), None, audit.annotations

    async def _barrier(self) -> int:
        revision = await self._cache.engine.barrier()
        self._deps.feed.send_revision(revision)
        return revision

    async def _page(
        self, resource: str, namespace: str, revision: int, after: Key | None, limit: int
    ) -> list[tuple[Any, ...]]:
        rows = await self._cache.engine.page(resource, namespace, revision, after, limit)
        return [(*row.key, *row[1:]) for row in rows]

    async def _history(self, after: int, limit: int) -> list[tuple[Any, ...]]:
        changes = await self._cache.engine.history(after, limit)
        return [(tuple(change.key), change.revision, *change[2:]) for change in changes]

    async def _acquire(
        self, ticket: int, user: str, groups: tuple[str, ...], seats: int, matched: tuple[str, ...]
    ) -> None:
        self._reservations[ticket] = await self._deps.verbs.flow_control.acquire(
            Identity(user, groups), seats, _attributes, matched
        )

    def _acquire_watch(self, ticket: int, user: str, groups: tuple[str, ...]) -> None:
        flow_control = self._deps.verbs.flow_control
        self._reservations[ticket] = flow_control.acquire_long_running(Identity(user, groups))

    def _release(self, ticket: int) -> None:
        if (reservation := self._reservations.pop(ticket, None)) is not None:
            reservation.release()

    def _audit(self, line: bytes, dropped_before: int) -> None:
        assert self._deps.audit_log is not None, "a worker audits only if its control process does"
        self._deps.audit_log.count_dropped(dropped_before)
        self._deps.audit_log.put(lambda: line, len(line))

    def _note_certificate(self, certificate: bytes) -> None:
        with contextlib.suppress(ApiError):
            self._deps.authenticator.certified_user(RequestCredentials(certificate))


def _attributes(matched: tuple[str, ...]) -> AccessAttributes:
    verb, resource, namespace, subresource, path = matched
    return AccessAttributes(verb, resource, namespace, subresource=subresource, path=path)


class _UnloggedSink:
    """The audit sink of a verb whose request the worker logs."""

    def evaluate(self, _call: AuditContext, /) -> RequestAuditConfig:
        return RequestAuditConfig()

    def emit(self, _call: AuditContext, _stage: AuditStage, /) -> None:
        raise AssertionError("no stage is logged at the level None")


_UNLOGGED: Any = _UnloggedSink()
