"""Serves the Wait call, and the `wait` option of writes over gRPC and REST.

A waiter holds a long-running slot, like a watch, and no flow control seat. It evaluates its
pending objects at intervals that grow with the number of waiters and with the cost of an
evaluation, so waiting takes a bounded share of the control node. Nothing runs without a waiter.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from holdfast.api import kinds
from holdfast.api.client import waits
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.access import authorize, decide
from holdfast.control.audit import recording
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.readiness import targets
from holdfast.control.planning.rule_loader import preload_rules
from holdfast.control.store.engine import StoreError
from holdfast.control.timeslice import Slices
from holdfast.control.verbs.decoding import decode
from holdfast.control.verbs.errors import to_api_error
from holdfast.control.verbs.flowcontrol import costs
from holdfast.control.verbs.read import serialize_for_subresource
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.verbs.verbs import ApiVerbs

WAITERS_MAX = 2000
"""The most waits at once over one protocol. A forwarded write counts on both control nodes."""
POLL_S = 0.1
"""The pause between two evaluations. It is shorter while the wait itself is."""
POLL_S_PER_WAITER = 0.005
IDLE_FACTOR = 5
"""A waiter sleeps at least this many times as long as its evaluation took."""
SILENT_PROXY_S = 10.0
"""After this time, a change counts as programmed. A stuck proxy must not block a wait."""
COMPILE_S = 0.5
"""The time that the controllers get to put a changed route into the routing table."""
GATEWAY_ACK_S = 0.5
REASON_CHARACTERS_MAX = 700


class ProgrammedRoutes(Protocol):
    """The routes that a leader sends to the proxies for outside requests."""

    @property
    def is_listening(self) -> bool:
        """Whether any of the proxies accepts connections."""

    async def wait_applied(self) -> None:
        """Wait until they all serve the present routes. Raises ApiError."""


class RouteProgrammer(Protocol):
    """The component that programs routes."""

    @property
    def term(self) -> ProgrammedRoutes | None:
        """The routes, or None unless this control node leads."""


class ReadinessWaiter:
    """Waits for objects on behalf of callers."""

    def __init__(
        self,
        verbs: ApiVerbs,
        clock: Callable[[], float],
        proxies_revision: Callable[[], float] = lambda: math.inf,
        routing: RouteProgrammer | None = None,
    ) -> None:
        """`proxies_revision` returns the EndpointSlice revision that all proxies have applied."""
        self._verbs = verbs
        self._clock = clock
        self._cache = verbs.cache
        self._proxies_revision = proxies_revision
        self._routing = routing
        self._waiters = 0
        self._revisions: deque[tuple[float, int]] = deque()  # (when, the store's revision then)

    async def serve(self, request: wire.WaitRequest, identity: Identity) -> wire.WaitReply:
        """Handle a Wait call. Raises ApiError, such as NotLeader."""
        _validate(request)
        if request.return_objects:  # That reads an object, which may be a Secret.
            target = request.targets[0]
            read = wire.GetRequest(
                resource=target.resource, namespace=target.namespace, name=target.name
            )
            recording.record_request("get", read, target.subresource)
        await self._verbs.require_leader()
        with self._slot(identity):
            # Passing through flow control keeps a caller from repeating short calls without limit.
            seats = costs.seats(len(request.targets))
            (await self._verbs.flow_control.acquire(identity, seats)).release()
            return await self._wait(request, identity)

    async def wait_as_leader(self, request: wire.WaitRequest, identity: Identity) -> wire.WaitReply:
        """Like `serve`, for a write that has its slot already."""
        await self._verbs.require_leader()
        return await self._wait(request, identity)

    async def write_and_wait(
        self,
        request: Any,
        identity: Identity,
        wait_s: float,
        write: Callable[[], Awaitable[wire.ObjectReply]],
        call: waits.WaitCall | None = None,
    ) -> wire.ObjectReply:
        """Check that the caller can wait, then call `write` once and wait for its object.

        `request` is the write's request. `call` makes Wait calls; by default they are evaluated
        here, even if this control node loses the leadership. Raises ApiError.
        """
        is_delete = isinstance(request, wire.DeleteRequest)
        options = request.options.write if is_delete else request.options
        subresource = "" if is_delete else request.subresource
        waits.validate(wait_s, subresource, dry_run=options.dry_run)
        kind = by_resource(self._cache, request.resource)
        if "get" not in kind.verbs:
            raise ApiError(Reason.BAD_REQUEST, f"wait cannot be used with {kind.resource}")
        message_type: Any = kinds.subresource_message(kind, subresource)
        namespace = request.namespace
        if not namespace and kind.namespaced and hasattr(request, "object"):
            namespace = decode(message_type, request.object).metadata.namespace
        authorize(
            identity, "get", kind.resource, namespace=namespace, name=request.name, view=self._cache
        )
        with self._slot(identity):
            reply = await write()
            written = message_type.FromString(reply.object)
            target = waits.target_of(kind.resource, written, subresource, deleted=is_delete)
            call = call or partial(self._wait, identity=identity)
            if data := await waits.after_write(call, target, wait_s):
                reply.object = data
                reply.revision = int(message_type.FromString(data).metadata.resourceVersion)
        reply.ready = True
        return reply

    @contextlib.contextmanager
    def _slot(self, identity: Identity) -> Iterator[None]:
        if self._waiters >= WAITERS_MAX:
            message = f"{WAITERS_MAX} requests are waiting already"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=1)
        with self._verbs.flow_control.acquire_long_running(identity):
            self._waiters += 1
            try:
                yield
            finally:
                self._waiters -= 1

    async def _wait(self, request: wire.WaitRequest, identity: Identity) -> wire.WaitReply:
        await preload_rules()
        clock = asyncio.get_running_loop().time
        started_at = clock()
        deadline = started_at + min(request.timeout_ms / 1000, waits.CALL_S_MAX)
        try:
            await self._verbs.barrier()  # The cache must include the caller's writes.
        except StoreError as error:
            raise to_api_error("Resources/Wait", error) from None
        reply = wire.WaitReply()
        pending = [(target, reply.results.add()) for target in request.targets]
        while True:
            gateways_revision = await self._gateways_revision(pending)
            evaluated_at, slices = clock(), Slices()
            waited_s = request.waited_ms / 1000 + evaluated_at - started_at
            context = self._context(identity, waited_s, gateways_revision)
            context.trusts_starts = request.trusts_starts
            for target, result in pending:
                self._evaluate(context, identity, target, result, request.return_objects)
                await slices.pause()
            pending = [pair for pair in pending if pair[1].state != wire.WAIT_READY]
            has_failed = any(result.state == wire.WAIT_FAILED for _, result in pending)
            if not pending or has_failed or clock() >= deadline:
                return reply
            pause_s = max(
                min(POLL_S, waited_s / 2),
                POLL_S_PER_WAITER * self._waiters,
                IDLE_FACTOR * (clock() - evaluated_at),
            )
            await asyncio.sleep(min(pause_s, deadline - clock()))

    def _context(
        self, identity: Identity, waited_s: float, gateways_revision: int
    ) -> DiagnosisContext:
        def permits(verb: str, resource: str, namespace: str, name: str) -> bool:
            return decide(
                identity, verb, resource, namespace=namespace, name=name, view=self._cache
            ).allowed

        confirmed = min(self._proxies_revision(), self._cache.revision)
        context = DiagnosisContext(self._cache, self._clock(), permits)
        context.is_brief, context.is_wait, context.waited_s = True, True, waited_s
        context.proxies_revision = max(int(confirmed), self._revision_before(SILENT_PROXY_S))
        context.gateways_revision = gateways_revision
        return context

    def _evaluate(
        self,
        context: DiagnosisContext,
        identity: Identity,
        target: wire.WaitTarget,
        result: wire.WaitResult,
        return_object: bool,
    ) -> None:
        resource, namespace, name = target.resource, target.namespace, target.name
        authorize(identity, "get", resource, namespace=namespace, name=name, view=self._cache)
        if resource.startswith("~") or not target.deleted:  # A CRD may go along with its objects.
            kind = by_resource(self._cache, resource)
        result.CopyFrom(targets.wait_result(context, target))
        result.reason = result.reason[:REASON_CHARACTERS_MAX]
        if return_object and result.state == wire.WAIT_READY and not target.deleted:
            entry = self._cache.get(resource, namespace, name)
            assert entry is not None, "a ready object exists"
            kinds.subresource_message(kind, target.subresource)  # Rejects one that the kind lacks.
            result.object = serialize_for_subresource(kind, entry, target.subresource)

    async def _gateways_revision(self, pending: list[tuple[wire.WaitTarget, Any]]) -> int:
        """Return the revision up to which the gateways serve the routes, or 0 if unknown."""
        term = self._routing.term if self._routing else None
        if term is None:  # Only the leader hears from gateways.
            return self._revision_before(SILENT_PROXY_S)
        is_needed = any(target.resource.endswith("networking.k8s.io") for target, _ in pending)
        if not is_needed or not term.is_listening:
            return 0
        revision = self._revision_before(COMPILE_S)
        try:
            async with concurrency.timeout(GATEWAY_ACK_S):
                await term.wait_applied()
        except (TimeoutError, ApiError):
            return 0
        return revision

    def _revision_before(self, age_s: float) -> int:
        """Return a revision that the store had reached at least this long ago, or 0."""
        now, samples = asyncio.get_running_loop().time(), self._revisions
        if not samples or samples[-1][0] + POLL_S <= now:
            samples.append((now, self._cache.revision))
        while len(samples) > 1 and samples[1][0] + SILENT_PROXY_S <= now:
            samples.popleft()
        return next((revision for at, revision in reversed(samples) if at + age_s <= now), 0)


def _validate(request: wire.WaitRequest) -> None:
    problem = ""
    if len(request.targets) > waits.TARGETS_MAX:
        problem = f"targets may hold at most {waits.TARGETS_MAX} objects"
    elif request.timeout_ms < 0 or request.waited_ms < 0:
        problem = "timeout_ms and waited_ms must not be negative"
    elif request.return_objects and len(request.targets) != 1:
        problem = "return_objects needs exactly one target"
    elif any(not item.name or item.subresource not in ("", "scale") for item in request.targets):
        problem = 'each target needs a name, and its subresource must be empty or "scale"'
    if problem:
        raise ApiError(Reason.BAD_REQUEST, problem)
