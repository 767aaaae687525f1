"""The gRPC interceptor that counts calls for the `apiserver_*` metrics.

A call of the Resources service gets the labels of the equivalent REST request. Any other call is
labelled like a non-resource URL, with its method as the subresource: "/Planning/Why".
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any

from google.protobuf.message import DecodeError

from holdfast.api import kinds
from holdfast.api.errors import CODES, ApiError, Reason, leader_addresses
from holdfast.api.kinds import Kind
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.api.transport.handlers import MethodFunction, MethodHandler, ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.cache import served_kinds
from holdfast.control.verbs import request_stats
from holdfast.control.verbs.request_stats import CONNECT, WATCH, RequestLabels
from holdfast.control.verbs.verbs import ApiVerbs

_RESOURCE_METHODS: dict[str, tuple[str, Any]] = {
    "/Resources/Get": ("GET", wire.GetRequest),
    "/Resources/List": ("LIST", wire.ListRequest),
    "/Resources/Watch": (WATCH, wire.WatchRequest),
    "/Resources/Create": ("POST", wire.CreateRequest),
    "/Resources/Update": ("PUT", wire.UpdateRequest),
    "/Resources/Patch": ("PATCH", wire.PatchRequest),
    "/Resources/Delete": ("DELETE", wire.DeleteRequest),
    "/Resources/DeleteCollection": ("DELETE", wire.DeleteCollectionRequest),
}
"""The verb and the request type of the methods that have a REST equivalent."""
_READS = ("GET", "LIST", WATCH)
_Classify = Callable[[Any], tuple[RequestLabels, bool]]
"""Returns the labels of a serialized request, and whether its duration is recorded."""


def with_metrics(
    handlers: list[ServiceHandler], verbs: ApiVerbs, clock: Callable[[], float]
) -> list[ServiceHandler]:
    """Wrap the services so that their calls are counted. `clock` returns monotonic seconds."""
    meter = _CallMeter(verbs, clock)
    return [handler.intercepted(meter.intercept) for handler in handlers]


class _CallMeter:
    """Counts the calls of the gRPC methods that it has wrapped."""

    def __init__(self, verbs: ApiVerbs, clock: Callable[[], float]) -> None:
        self._cache = verbs.cache
        self._stats = verbs.request_stats
        self._clock = clock

    def intercept(self, path: str, handler: MethodHandler) -> MethodFunction:
        """Return a function that runs the method and counts the call."""
        method = "/" + path.rpartition(".")[2]
        is_short = not handler.is_streaming and method != "/Resources/Wait"
        fixed = RequestLabels("POST" if is_short else CONNECT, subresource=method), True
        classify: _Classify = (
            partial(self._classify, *_RESOURCE_METHODS[method])
            if method in _RESOURCE_METHODS
            else lambda _: fixed
        )
        if handler.response_streaming and not handler.request_streaming:
            return self._generator(handler.function, classify)
        return self._coroutine(handler.function, classify)

    def _classify(self, verb: str, request_type: Any, data: bytes) -> tuple[RequestLabels, bool]:
        try:
            request = request_type.FromString(data)
            kind = self._kind(request.resource)
        except (ApiError, DecodeError):
            return RequestLabels(verb), True
        subresource = getattr(request, "subresource", "")
        dry_run = waits = False
        if verb not in _READS:
            options = request.options.write if verb == "DELETE" else request.options
            dry_run, waits = options.dry_run, options.wait_ms > 0
            if verb == "DELETE" and request.options.evict:
                verb, subresource = "POST", "eviction"
            elif verb == "PATCH" and request.type == wire.APPLY_PATCH:
                verb = "APPLY"
        scope = request_stats.scope_of(verb, request.namespace, getattr(request, "name", ""))
        return request_stats.resource_labels(verb, kind, subresource, scope, dry_run), not waits

    def _kind(self, resource: str) -> Kind:
        """Return a resource's kind, also that of a review. Raises ApiError."""
        if kinds.is_custom(resource):
            return served_kinds.by_resource(self._cache, resource)
        return kinds.by_resource(resource)

    def _coroutine(
        self, method: Callable[[Any, Any], Awaitable[Any]], classify: _Classify
    ) -> Callable[[Any, Any], Awaitable[Any]]:
        stats, clock = self._stats, self._clock

        async def handle(request: Any, context: ServerCall) -> Any:
            labels, is_timed = classify(request)
            stats.begin(labels)
            started_at = clock()
            # A cancellation is the usual end of a stream.
            code: int | None = 200 if labels.verb == CONNECT else request_stats.CLIENT_CLOSED
            try:
                reply = await method(request, context)
                code = 201 if labels.verb == "POST" and labels.resource else 200
            except Exception as error:
                code = _error_code(error)
                raise
            finally:
                stats.end(labels, code, clock() - started_at if is_timed else None)
            return reply

        return handle

    def _generator(
        self, method: Callable[[Any, Any], AsyncGenerator[bytes, None]], classify: _Classify
    ) -> Callable[[Any, Any], AsyncIterator[bytes]]:
        stats, clock = self._stats, self._clock

        async def handle(request: Any, context: ServerCall) -> AsyncIterator[bytes]:
            labels, _ = classify(request)
            stats.begin(labels)
            started_at = clock()
            code: int | None = 200
            has_replied = False
            try:
                async with contextlib.aclosing(method(request, context)) as replies:
                    async for reply in replies:
                        has_replied = True
                        yield reply
                        del reply  # An idle watch would keep it.
            except Exception as error:
                if not has_replied:  # as in HTTP, the status is settled once the response starts
                    code = _error_code(error)
                raise
            finally:
                stats.end(labels, code, clock() - started_at)

        return handle


def _error_code(error: Exception) -> int | None:
    """Return the HTTP code of an aborted call, or None if it was redirected to the leader."""
    cause = error.__cause__
    if not isinstance(cause, ApiError):
        return CODES[Reason.INTERNAL]
    is_redirect = cause.reason is Reason.NOT_LEADER and leader_addresses(cause)
    return None if is_redirect else CODES[cause.reason]
