"""The gRPC method Applications/Plan, whose dry run refuses a mistake before anything is built.

A plan shows the live objects and Secrets of an application, so its caller must be allowed to list
them (I15). It is made in a thread, and only a few calls are in progress at once (I18).
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING

from google.protobuf.message import DecodeError

from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease, ApplicationValues
from holdfast.api.errors import ApiError, Reason, invalid
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.rpc.v1.applications_pb2 import (
    ReleasePlanError,
    ReleasePlanReply,
    ReleasePlanRequest,
)
from holdfast.applications.controller import authorship, release_writes, surroundings
from holdfast.applications.model import kinds, names, previews, records, validation
from holdfast.applications.planner import planner
from holdfast.applications.planner.compile_cache import CompileCache
from holdfast.control.audit import recording
from holdfast.control.rpc.interceptors import client_streaming_handler
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.api.transport.handlers import MethodHandler
    from holdfast.control.cache import Cache
    from holdfast.control.cluster.manager import RpcGuards

CALLS_MAX, CALLS_PER_USER_MAX = 16, 8
"""The most calls that are sending their values, waiting or being planned."""
UPLOAD_S = 120.0
"""How long a caller may take to send its request."""
_READ = (kinds.RELEASES, *map(records.resource_of, names.API_VERSIONS))


class PlanService:
    """Implements the method Plan of holdfast.api.rpc.v1.Applications."""

    def __init__(self, cache: Cache, rpc: RpcGuards) -> None:
        self._cache, self._rpc = cache, rpc
        self._calls = Counter[str]()
        self._compiled = CompileCache()
        self._turn = asyncio.Lock()

    def handler(self) -> MethodHandler:
        """Return the handler of the method."""
        return client_streaming_handler(
            "Applications/Plan", self._rpc.authenticate, ReleasePlanRequest, self.plan
        )

    async def plan(
        self, parts: AsyncIterator[ReleasePlanRequest], caller: Identity
    ) -> ReleasePlanReply:
        """Return the plan of a request, or why it would be refused. Raises ApiError."""
        await self._rpc.require()
        with self._counted(caller.name):
            request = await self._receive(parts, caller)
            async with self._turn:
                self._authorize(request.namespace, caller)  # It may have waited for a while.
                work = asyncio.to_thread(_planning(self._cache, self._compiled, request))
                return await concurrency.uninterrupted(work)

    @contextmanager
    def _counted(self, user: str) -> Iterator[None]:
        if self._calls.total() >= CALLS_MAX or self._calls[user] >= CALLS_PER_USER_MAX:
            message = "the leader is busy with other dry runs of releases: try again"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=1)
        self._calls[user] += 1
        try:
            yield
        finally:
            self._calls -= Counter([user])

    async def _receive(
        self, parts: AsyncIterator[ReleasePlanRequest], caller: Identity
    ) -> ReleasePlanRequest:
        """Return the first part with the values of all. A stranger may send only that part."""
        try:
            async with concurrency.timeout(UPLOAD_S):
                request = await anext(parts, ReleasePlanRequest())
                recording.record_read("list", "secrets", request.namespace)
                self._authorize(request.namespace, caller)
                values = bytearray(request.values)
                async for part in parts:
                    values += part.values
                    records.check_values_size(len(values))
        except TimeoutError:
            message = f"the request has not arrived within {UPLOAD_S:g} s"
            raise ApiError(Reason.TIMEOUT, message) from None
        request.values = bytes(values)
        return request

    def _authorize(self, namespace: str, caller: Identity) -> None:
        if not namespace:
            raise ApiError(Reason.BAD_REQUEST, "namespace: it is required")
        authorship.authorize(self._cache, caller, namespace, [("list", r, "") for r in _READ])


def _planning(
    view: Cache, compiled: CompileCache, request: ReleasePlanRequest
) -> Callable[[], ReleasePlanReply]:
    """Read what a plan needs from the cache, and return the function that makes it in a thread."""
    namespace, application = request.namespace, request.spec.application
    release = ApplicationRelease(spec=request.spec)
    release.metadata.namespace, release.metadata.name = namespace, f"{application}-preview"
    entries = view.by_index(kinds.RELEASES, kinds.APPLICATION_INDEX, f"{namespace}/{application}")
    history = records.history(entry.message for entry in entries)
    secrets = surroundings.secrets_of(view, namespace, records.basis_secrets(release.spec, history))
    observe = surroundings.observer(view, release)
    known = surroundings.known_identity(view, release, history)

    def make_plan() -> planner.ReleasePlan:
        observed = observe(surroundings.identity_of(release.spec, known))
        if request.ignore_data_restore:
            journal = "Secret", records.data_restore_name(application)
            others = {key: each for key, each in observed.others.items() if key != journal}
            observed = replace(observed, others=others)
        basis = records.load_basis(release.spec, history, secrets)
        return planner.preview(release, _values_of(request), basis, observed, compiled)

    def reply() -> ReleasePlanReply:
        _validate(release)
        try:
            with release_writes.as_api_error():
                return _reply_of(make_plan(), with_objects=request.with_objects)
        except ApiError as error:
            rejection = ReleasePlanError(reason=error.reason, message=error.message)
            return ReleasePlanReply(error=rejection)

    return reply


def _validate(release: ApplicationRelease) -> None:
    """Fill in the defaults, and raise ApiError if the API server would reject the spec."""
    validation.default_release(release)
    validation.validate_release(release, errors := FieldErrors())
    if errors:
        raise invalid("ApplicationRelease", release.metadata.name, errors)


def _values_of(request: ReleasePlanRequest) -> ApplicationValues:
    try:
        return ApplicationValues.FromString(request.values)
    except DecodeError:
        raise ApiError(Reason.BAD_REQUEST, "values: they are no ApplicationValues") from None


def _reply_of(plan: planner.ReleasePlan, *, with_objects: bool) -> ReleasePlanReply:
    reply = ReleasePlanReply(
        unchanged=plan.is_unchanged,
        services=plan.services,
        warnings=plan.warnings,
        kept_variables=plan.kept,
        reused_variables=plan.reused,
        staged_variables=plan.staged,
    )
    if with_objects:
        services = {key: each.service for key, each in plan.record.objects.items()}
        reply.description.CopyFrom(plan.record.description.spec)
        reply.objects.extend(previews.object_of(c, services.get(c.key)) for c in plan.changes)
    return reply
