"""The GatewayTraffic service, which receives the gateways' reports, and the Routes service.

Routes serves `holdfast top routes` and the access logs. `control.features.gateway.traffic` does the
work.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable

from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.identity import Identity
from holdfast.api.log_files import log_patterns
from holdfast.api.objects.rules.hpa import ROUTE_RESOURCES
from holdfast.api.rpc.v1 import traffic_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.access import authorize
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.audit import recording
from holdfast.control.audit.policy import AuditAttributes
from holdfast.control.cache import Cache
from holdfast.control.features.gateway.traffic.log_reader import AccessLogReader
from holdfast.control.features.gateway.traffic.monitor import TrafficMonitor
from holdfast.control.features.gateway.traffic.series import route_usage
from holdfast.control.rpc.interceptors import (
    Authenticate,
    bidirectional_handler,
    flow_controlled,
    streaming_handler,
    unary,
)
from holdfast.control.timeslice import Slices
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.verbs import RequireLeader

FOLLOW_INTERVAL_S = 0.5
_PACKAGE = "holdfast.api.rpc.v1"
_POD_METRICS = "pods.metrics.k8s.io"


class TrafficServices:
    """Implements holdfast.api.rpc.v1.GatewayTraffic and holdfast.api.rpc.v1.Routes."""

    def __init__(
        self,
        monitor: TrafficMonitor,
        cache: Cache,
        authenticate: Authenticate,
        require: RequireLeader,
        flow_control: FlowController,
        clock: Callable[[], float],
    ) -> None:
        """`require` raises ApiError unless this control node leads. `clock` is in Unix seconds."""
        self._monitor = monitor
        self._cache = cache
        self._authenticate = authenticate
        self._require = require
        self._flow_control = flow_control
        self._clock = clock

    def handlers(self) -> list[ServiceHandler]:
        """Return the handlers to register with the gRPC server."""
        authenticate = self._authenticate
        report = bidirectional_handler(
            "GatewayTraffic/Report", authenticate, wire.TrafficMessage, self._report
        )
        top = flow_controlled(self._flow_control, self._top, attributes=_top_attributes)
        routes = {
            "Top": unary("Routes/Top", authenticate, wire.RouteUsageRequest, top),
            "Logs": streaming_handler(
                "Routes/Logs", authenticate, wire.AccessLogRequest, self._logs
            ),
        }
        return [
            ServiceHandler(f"{_PACKAGE}.GatewayTraffic", {"Report": report}),
            ServiceHandler(f"{_PACKAGE}.Routes", routes),
        ]

    async def _report(self, identity: Identity, context: ServerCall) -> None:
        await self._require()
        await self._monitor.serve(identity, context)

    async def _top(
        self, request: wire.RouteUsageRequest, identity: Identity
    ) -> wire.RouteUsageReply:
        await self._require()
        authorize(identity, "list", _POD_METRICS, namespace=request.namespace, view=self._cache)
        now, slices = self._clock(), Slices()
        reply = wire.RouteUsageReply(incomplete=self._monitor.incomplete(now))
        for usage in route_usage(self._monitor.table, request, now):
            reply.items.append(usage)
            await slices.pause()
        return reply

    async def _logs(
        self,
        request: wire.AccessLogRequest,
        identity: Identity,
        reauthenticate: Callable[[], Awaitable[Identity]],
    ) -> AsyncIterator[bytes]:
        route = request.route
        recording.record_proxied(
            AuditAttributes("get", resource="pods", namespace=route.namespace, subresource="log")
        )
        await self._admit_reader(identity, route.namespace)
        await _validate(request)
        resource = ROUTE_RESOURCES[route.kind]
        namespace = self._cache.get("namespaces", "", route.namespace)
        if namespace is None or self._cache.get(resource, route.namespace, route.name) is None:
            raise not_found(resource, route.name)
        # The time is rounded down, so an earlier namespace may have existed in the same second.
        created_by = namespace.message.metadata.creationTimestamp.seconds + 1
        reader = AccessLogReader(self._monitor, request, created_by)
        with self._flow_control.acquire_long_running(identity):
            recording.record_started()
            while True:
                for chunk in await reader.read(self._clock()):
                    yield chunk.SerializeToString()
                if reader.is_caught_up:
                    if not request.follow:
                        return
                    await asyncio.sleep(FOLLOW_INTERVAL_S)
                await self._admit_reader(await reauthenticate(), route.namespace)

    async def _admit_reader(self, identity: Identity, namespace: str) -> None:
        await self._require()
        authorize(identity, "get", "pods", namespace=namespace, subresource="log", view=self._cache)


async def _validate(request: wire.AccessLogRequest) -> None:
    problem = ""
    if request.route.kind not in ROUTE_RESOURCES:
        problem = f"route.kind must be one of {', '.join(ROUTE_RESOURCES)}"
    elif request.tail_lines < 0:
        problem = "tail_lines must not be negative"
    elif len(request.pattern) > log_patterns.PATTERN_CHARACTERS_MAX:
        problem = f"pattern must have at most {log_patterns.PATTERN_CHARACTERS_MAX} characters"
    if problem:
        raise ApiError(Reason.BAD_REQUEST, problem)
    if request.pattern:
        await asyncio.to_thread(
            log_patterns.compile_pattern, request.pattern, ignore_case=request.ignore_case
        )


def _top_attributes(request: wire.RouteUsageRequest) -> AccessAttributes:
    return AccessAttributes("list", _POD_METRICS, request.namespace)
