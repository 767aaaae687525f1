"""The GatewayTraffic service, which receives the gateways' reports, and the Routes service.

Routes serves `holdfast top routes` and the access logs. `control.features.gateway.traffic` does the
work.

A log is followed by asking each gateway for the lines after its last page. Gateways therefore keep
nothing for a reader, and a slow reader misses lines instead of slowing anything down.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TYPE_CHECKING

import grpc

from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.identity import Identity
from holdfast.api.objects.rules.hpa import ROUTE_RESOURCES
from holdfast.api.rpc.v1 import traffic_pb2 as wire
from holdfast.api.rpc.v1.traffic_pb2 import AccessLogChunk, AccessLogLine, AccessLogQuery
from holdfast.control.access import authorize
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.audit import recording
from holdfast.control.audit.policy import AuditAttributes
from holdfast.control.cache import Cache
from holdfast.control.features.gateway.traffic.monitor import NO_GATEWAY, TrafficMonitor
from holdfast.control.features.gateway.traffic.series import route_usage
from holdfast.control.rpc.interceptors import (
    Authenticate,
    Context,
    bidirectional_handler,
    flow_controlled,
    streaming_handler,
    unary,
)
from holdfast.control.timeslice import Slices
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.verbs import RequireLeader

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.traffic_pb2 import AccessLogRequest

CHUNK_LINES_MAX = 500
FOLLOW_INTERVAL_S = 0.5
_PACKAGE = "holdfast.api.rpc.v1"
_POD_METRICS = "pods.metrics.k8s.io"


class AccessLogReader:
    """One client's position in the logs of all gateways."""

    def __init__(self, monitor: TrafficMonitor, request: AccessLogRequest) -> None:
        self._monitor = monitor
        self._request = request
        self._tail = request.tail_lines if request.HasField("tail_lines") else None
        self._positions_us: dict[str, int] = {}  # by node
        self._start_us = request.after_us  # for a gateway that has not answered yet
        self._warnings: list[str] = []

    async def read(self, now: float) -> list[AccessLogChunk]:
        """Return the lines since the last call, and the warnings that are new."""
        nodes = self._monitor.gateways()
        pages = await asyncio.gather(
            *(self._monitor.query(node, self._query(node)) for node in nodes)
        )
        lines: list[AccessLogLine] = []
        warnings = [] if nodes else [NO_GATEWAY]
        for node, page in zip(nodes, pages, strict=True):
            if page is None:
                warnings.append(f'the gateway of node "{node}" did not answer')
                continue
            self._positions_us[node] = page.until_us
            for line in page.lines:
                line.gateway = node
            lines += page.lines
        lines.sort(key=lambda line: line.time_us)
        if self._tail is not None:
            del lines[: max(len(lines) - self._tail, 0)]
            self._tail, self._start_us = None, max(self._start_us, int(now * 1e6))
        chunks = [
            AccessLogChunk(lines=lines[start : start + CHUNK_LINES_MAX])
            for start in range(0, len(lines), CHUNK_LINES_MAX)
        ]
        if new_warnings := [warning for warning in warnings if warning not in self._warnings]:
            chunks.append(AccessLogChunk(warnings=new_warnings))
        self._warnings = warnings
        return chunks

    def _query(self, node: str) -> AccessLogQuery:
        after_us = self._positions_us.get(node, self._start_us)
        return AccessLogQuery(route=self._request.route, after_us=after_us, tail_lines=self._tail)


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

    def handlers(self) -> list[grpc.GenericRpcHandler]:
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
            grpc.method_handlers_generic_handler(f"{_PACKAGE}.GatewayTraffic", {"Report": report}),
            grpc.method_handlers_generic_handler(f"{_PACKAGE}.Routes", routes),
        ]

    async def _report(self, identity: Identity, context: Context) -> None:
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
        if route.kind not in ROUTE_RESOURCES:
            message = f"route.kind must be one of {', '.join(ROUTE_RESOURCES)}"
            raise ApiError(Reason.BAD_REQUEST, message)
        if request.tail_lines < 0:
            raise ApiError(Reason.BAD_REQUEST, "tail_lines must not be negative")
        if self._cache.get(ROUTE_RESOURCES[route.kind], route.namespace, route.name) is None:
            raise not_found(ROUTE_RESOURCES[route.kind], route.name)
        reader = AccessLogReader(self._monitor, request)
        with self._flow_control.acquire_long_running(identity):
            recording.record_started()
            while True:
                for chunk in await reader.read(self._clock()):
                    yield chunk.SerializeToString()
                if not request.follow:
                    return
                await asyncio.sleep(FOLLOW_INTERVAL_S)
                await self._admit_reader(await reauthenticate(), route.namespace)

    async def _admit_reader(self, identity: Identity, namespace: str) -> None:
        await self._require()
        authorize(identity, "get", "pods", namespace=namespace, subresource="log", view=self._cache)


def _top_attributes(request: wire.RouteUsageRequest) -> AccessAttributes:
    return AccessAttributes("list", _POD_METRICS, request.namespace)
