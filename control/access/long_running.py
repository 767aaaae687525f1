"""Ends long-running requests when their credentials or permissions are revoked (promise I15).

A server opens a `MonitoredRequest` for each watch or stream. Like the audit context, it belongs to
the request's task and to the tasks that this starts. The authenticator and `authorize_continuously`
attach checks to it, and the `AccessMonitor` notes which objects those read: bindings, roles, a
token's service account, a certificate's revocation row. RBAC has no rules that deny, so only a
change to one of these objects can take the access away, and only then do the checks run again. A
check for each event would miss idle shells, and a periodic one would visit every watch.

Sending an event therefore costs nothing, and a write costs one lookup. Checks run in time slices,
never inside a commit. Each control node and API worker has a monitor on its own cache.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Unpack

from holdfast.api.errors import ApiError
from holdfast.api.identity import ADMINS, Identity
from holdfast.control.access.attributes import AuthorizerCache
from holdfast.control.access.authorization import AttributeArguments, authorize
from holdfast.control.store.commands import Key
from holdfast.control.timeslice import Slices
from holdfast.system.process import concurrency
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.store.commands import Change

TERMINATING_POLL_S = 2.0
"""How often a request is checked while an object that it depends on is being deleted.

A token becomes invalid some time after its pod's deletion began, even if nothing is written then.
"""

AccessCheck = Callable[[AuthorizerCache], object]
"""Raises ApiError if access is revoked. It must read all that it depends on from its argument."""

_current: ContextVar[MonitoredRequest | None] = ContextVar("monitored_request", default=None)


@dataclass(slots=True, eq=False)
class MonitoredRequest:
    """A request in progress, and the conditions under which it may continue."""

    monitor: AccessMonitor
    end: Callable[[ApiError], object] | None
    """Ends the request. It is None once the request is closed."""
    checks: dict[Hashable, AccessCheck] = field(default_factory=dict)
    """By a name, because a request may authenticate or authorize the same thing repeatedly."""
    dependencies: tuple[Key, ...] = ()
    """The objects that the checks read when they last ran."""
    error: ApiError | None = None
    """Why the monitor ended the request, if it did."""

    def require(self, name: Hashable, check: AccessCheck) -> None:
        """Add a check, unless there is one of this name."""
        if name not in self.checks:
            self.checks[name] = check
            self.monitor.enqueue((self,))


class AccessMonitor:
    """Checks the long-running requests of one process, while `run` runs."""

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self._dependents: dict[Key, set[MonitoredRequest]] = {}
        self._changed: set[Key] = set()  # the keys of `_dependents` that have been written
        self._due: set[MonitoredRequest] = set()
        self._polled: set[MonitoredRequest] = set()
        self._wakeup = asyncio.Event()
        cache.subscribe_to_commits(self._on_commit)
        cache.on_reset(self._on_reset)

    def open(self, end: Callable[[ApiError], object]) -> MonitoredRequest:
        """Monitor the current task's request. The caller must `close` the result."""
        request = MonitoredRequest(self, end)
        _current.set(request)
        return request

    def close(self, request: MonitoredRequest) -> None:
        """Stop monitoring a request."""
        request.end = None
        self._set_dependencies(request, ())
        self._due.discard(request)
        self._polled.discard(request)

    def enqueue(self, requests: Iterable[MonitoredRequest]) -> None:
        """Have the checks of these requests run soon."""
        self._due.update(requests)
        self._wakeup.set()

    async def run(self) -> None:
        """Run the checks that are due, until cancelled."""
        clock, poll_at = asyncio.get_running_loop().time, 0.0
        while True:
            with contextlib.suppress(TimeoutError):
                async with concurrency.timeout_at(poll_at if self._polled else None):
                    await self._wakeup.wait()
            self._wakeup.clear()
            due, self._due = self._due, set()
            changed, self._changed = self._changed, set()
            if clock() >= poll_at:
                due, self._polled, poll_at = due | self._polled, set(), clock() + TERMINATING_POLL_S
            slices = Slices()
            for key in changed:
                due.update(self._dependents.get(key, ()))
                await slices.pause()
            while due:
                self._check(due.pop())
                await slices.pause()

    def _on_commit(self, changes: Sequence[Change], _updates: object) -> None:
        for change in changes:
            if change.key in self._dependents:
                self._changed.add(change.key)
                self._wakeup.set()

    def _on_reset(self) -> None:
        self._changed.update(self._dependents)
        self._wakeup.set()

    def _check(self, request: MonitoredRequest) -> None:
        if (end := request.end) is None:
            return
        view = _RecordingView(self._cache)
        try:
            for check in request.checks.values():
                check(view)
        except ApiError as error:
            request.error = error.with_traceback(None)
            self.close(request)
            end(error)
            return
        self._set_dependencies(request, tuple(view.keys))
        if view.has_terminating:
            self._polled.add(request)

    def _set_dependencies(self, request: MonitoredRequest, keys: tuple[Key, ...]) -> None:
        if keys == request.dependencies:
            return
        for key in request.dependencies:
            multimaps.discard(self._dependents, key, request)
        request.dependencies = keys
        for key in keys:
            self._dependents.setdefault(key, set()).add(request)


class _RecordingView:
    """Reads the cache, and remembers the keys that were asked for or returned."""

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        self.keys: dict[Key, None] = {}
        self.has_terminating = False

    def get(self, resource: str, namespace: str, name: str, /) -> CacheEntry | None:
        entry = self._cache.get(resource, namespace, name)
        self.keys[entry.key if entry else Key(resource, namespace, name)] = None
        if entry is not None and entry.message is not None:  # An internal row has no message.
            self.has_terminating |= entry.message.metadata.HasField("deletionTimestamp")
        return entry

    def by_index(self, resource: str, index: str, value: str, /) -> Sequence[CacheEntry]:
        entries = self._cache.by_index(resource, index, value)
        for entry in entries:
            self.keys[entry.key] = None
        return entries


def current_request() -> MonitoredRequest | None:
    """Return the current task's request, or None if it is not monitored."""
    request = _current.get()
    return request if request is not None and request.end is not None else None


def authorize_continuously(
    identity: Identity, verb: str, resource: str, **details: Unpack[AttributeArguments]
) -> None:
    """Like `authorize`, and end the current request if it later loses this permission."""
    authorize(identity, verb, resource, **details)
    if ADMINS in identity.groups or (request := current_request()) is None:
        return

    def check(view: AuthorizerCache) -> None:
        arguments: AttributeArguments = {**details, "view": view}
        authorize(identity, verb, resource, **arguments)

    target = details.get("namespace"), details.get("name"), details.get("subresource")
    request.require((verb, resource, *target), check)


@contextlib.contextmanager
def revocation_as_error() -> Iterator[None]:
    """Raise the ApiError for which the monitor cancelled this task, so the client can be told.

    The request is no longer monitored then, so release all that it has access to first.
    """
    request = _current.get()
    try:
        yield
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if request is None or request.error is None or task is None or task.uncancel():
            raise
        raise request.error from None


@contextlib.contextmanager
def subrequest() -> Iterator[None]:
    """Monitor a task of the current request separately, and raise ApiError if it loses access."""
    parent, task = current_request(), asyncio.current_task()
    if parent is None or task is None:
        yield
        return
    request = parent.monitor.open(lambda _: task.cancel())
    try:
        with revocation_as_error():
            yield
    finally:
        parent.monitor.close(request)
