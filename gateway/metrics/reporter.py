"""Reports the proxy's traffic to the leader, and answers its queries for access logs.

Reports are not kept while there is no leader, because late ones would look like a burst of load.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import time
from collections.abc import Iterable
from itertools import islice
from typing import TYPE_CHECKING, Any

import grpc.aio

from holdfast.api.client.leader_stream import follow_leader
from holdfast.api.rpc.v1 import traffic_pb2_grpc
from holdfast.api.rpc.v1.traffic_pb2 import TrafficMessage, TrafficReport
from holdfast.gateway.metrics.access_log import AccessLog
from holdfast.gateway.metrics.aggregator import RequestAggregator
from holdfast.gateway.metrics.receiver import LineReceiver, receive_lines
from holdfast.gateway.metrics.spans import RequestSpans

if TYPE_CHECKING:
    from pathlib import Path

    from holdfast.api.client import Client
    from holdfast.gateway.dataplane import DataPlane

INTERVAL_S = 1.0
INTERVAL_MIN_S = 0.02
"""The least time between two reports, however many backends begin to hold requests."""
OUTBOX_MESSAGES_MAX = 8
PROBES_MAX = 64
"""The most endpoints that are tried for one report."""
PROBE_TIMEOUT_S = 0.25


class TrafficReporter:
    """Measures a data plane's requests. It is a `GatewayComponent`."""

    def __init__(self, plane: DataPlane, log_socket: Path) -> None:
        self._plane = plane
        self._log_socket = log_socket
        self._log = AccessLog(plane.target_of)
        self._aggregator = RequestAggregator(plane.target_of, self._log)
        self._spans = RequestSpans(plane.target_of)
        self._time_us = 0
        self._report_due = asyncio.Event()
        self._outbox: asyncio.Queue[TrafficMessage] | None = None  # None without a stream

    async def run(self) -> None:
        """Read the proxy's lines and produce reports, until cancelled."""
        clock = asyncio.get_running_loop().time
        with receive_lines(self._log_socket, self._on_lines) as receiver:
            started_at, was_busy = clock(), False
            while True:
                await asyncio.sleep(INTERVAL_MIN_S)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(started_at + INTERVAL_S):
                        await self._report_due.wait()
                self._report_due.clear()
                report, now = await self._measure(receiver), clock()
                report.period_ms, started_at = round((now - started_at) * 1000), now
                is_busy = bool(report.series or report.held or report.lost)
                if (is_busy or was_busy) and self._outbox is not None and not self._outbox.full():
                    self._outbox.put_nowait(TrafficMessage(report=report))
                    was_busy = is_busy
                else:
                    self._spans.dropped += len(report.spans) + report.dropped_spans

    async def serve(self, client: Client) -> None:
        """Send the reports over this client, until cancelled."""
        await follow_leader(client, "traffic", self._run_stream)

    async def _measure(self, receiver: LineReceiver) -> TrafficReport:
        # In the order that a request passes through, so that none is missed between two states.
        held = await self._plane.held()
        in_flight = await self._plane.in_flight()
        self._aggregator.set_waiting(self._plane.waiting(), asyncio.get_running_loop().time())
        receiver.drain()
        reachable = await find_reachable(self._aggregator.unconnected_endpoints())
        report = self._aggregator.take_report(in_flight, held, reachable)
        self._spans.move_to(report)
        return report

    def _on_lines(self, lines: list[bytes]) -> None:
        # The time always increases, because it is the position from which a log is followed.
        self._time_us = max(self._time_us + 1, time.time_ns() // 1000)
        if self._aggregator.add(lines, self._time_us):
            self._report_due.set()
        if self._plane.is_tracing:
            self._spans.add(lines)

    async def _run_stream(self, client: Client) -> None:
        stub: Any = traffic_pb2_grpc.GatewayTrafficStub(client.channel)
        stream = stub.Report(metadata=client.metadata())
        outbox = self._outbox = asyncio.Queue(OUTBOX_MESSAGES_MAX)
        self._report_due.set()  # A new leader must learn of held requests at once.
        sender = asyncio.create_task(_send(outbox, stream))
        try:
            while (query := await stream.read()) is not grpc.aio.EOF:
                if query.HasField("tracing"):
                    is_on = query.tracing.HasField("ratio")
                    await self._plane.set_trace_ratio(query.tracing.ratio if is_on else None)
                else:
                    await outbox.put(TrafficMessage(page=self._log.read(query)))
        finally:
            self._outbox = None
            sender.cancel()
            stream.cancel()
            await asyncio.gather(sender, return_exceptions=True)


async def _send(outbox: asyncio.Queue[TrafficMessage], stream: Any) -> None:
    while True:
        message = await outbox.get()
        # A write fails only if the stream has ended. The read reports why, and must not be kept
        # from it by a full outbox.
        with contextlib.suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
            await stream.write(message)


async def find_reachable(endpoints: Iterable[tuple[str, int]]) -> set[tuple[str, int]]:
    """Return the addresses and ports that accept or refuse a connection. No data is sent.

    This shows whether the network or the pod is the reason why HAProxy could not connect.
    """
    tried = list(islice(endpoints, PROBES_MAX))
    results = await asyncio.gather(*(_is_reachable(*endpoint) for endpoint in tried))
    return {endpoint for endpoint, is_reachable in zip(tried, results, strict=True) if is_reachable}


async def _is_reachable(address: str, port: int) -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
            async with asyncio.timeout(PROBE_TIMEOUT_S):
                await asyncio.get_running_loop().sock_connect(probe, (address, port))
    except OSError as error:
        return isinstance(error, ConnectionError)
    return True
