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

from holdfast.api.client.leader_stream import follow_leader
from holdfast.api.rpc.v1 import traffic_pb2_grpc
from holdfast.api.rpc.v1.traffic_pb2 import AccessLogQuery, TrafficMessage, TrafficReport
from holdfast.api.transport.status import EOF, RpcError
from holdfast.gateway.metrics.access_log import AccessLog
from holdfast.gateway.metrics.aggregator import RequestAggregator
from holdfast.gateway.metrics.log_files import AccessLogFiles
from holdfast.gateway.metrics.log_store import AccessLogStore
from holdfast.gateway.metrics.receiver import LineReceiver, receive_lines
from holdfast.gateway.metrics.spans import RequestSpans
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import cancel_and_wait, in_background
from holdfast.system.process.side_work import log_failure

if TYPE_CHECKING:
    from pathlib import Path

    from holdfast.api.client import Client
    from holdfast.gateway.dataplane import DataPlane, RequestTarget

INTERVAL_S = 1.0
INTERVAL_MIN_S = 0.02
"""The least time between two reports, however many backends begin to hold requests."""
OUTBOX_MESSAGES_MAX = 8
PROBES_MAX = 64
"""The most endpoints that are tried for one report."""
PROBE_TIMEOUT_S = 0.25
_LOG_DIRECTORY = "access-logs"
_EARLY_LINES_MAX = 20_000
_QUERIES_MAX = 32
"""The most queries that wait for their turn. Further ones get no answer."""
_LISTED_PER_S = 800
_LISTING_INTERVAL_S_MAX = 10.0
"""Listing the requests in flight costs time for each, so many are listed less often."""


class TrafficReporter:
    """Measures a data plane's requests. It is a `GatewayComponent`."""

    def __init__(self, plane: DataPlane, log_socket: Path) -> None:
        self._plane = plane
        self._log_socket = log_socket
        self._log = AccessLog(plane.target_of)
        self._aggregator = RequestAggregator(plane.target_of, self._log)
        self._spans = RequestSpans(plane.target_of)
        self._store = AccessLogStore(self._log, AccessLogFiles(log_socket.parent / _LOG_DIRECTORY))
        self._early_lines: list[bytes] | None = []  # None once the plane has read its table
        self._in_flight: list[tuple[RequestTarget, int]] = []
        self._list_at = 0.0
        self._held_keys: set[str] = set()
        self._report_due = asyncio.Event()
        self._outbox: asyncio.Queue[TrafficMessage] | None = None  # None without a stream

    async def run(self) -> None:
        """Read the proxy's lines and produce reports, until cancelled."""
        async with in_background(self._store.run()):
            with receive_lines(self._log_socket, self._on_lines) as receiver:
                try:
                    await self._report(receiver)
                finally:
                    receiver.drain()

    async def serve(self, client: Client) -> None:
        """Send the reports over this client, until cancelled."""
        await follow_leader(client, "traffic", self._run_stream)

    async def _report(self, receiver: LineReceiver) -> None:
        clock = asyncio.get_running_loop().time
        started_at, was_busy = clock(), False
        while True:
            with contextlib.suppress(TimeoutError):
                async with concurrency.timeout_at(started_at + INTERVAL_S):
                    await self._report_due.wait()
                    await asyncio.sleep(started_at + INTERVAL_MIN_S - clock())
            self._report_due.clear()
            report, now = await self._measure(receiver), clock()
            report.period_ms, started_at = round((now - started_at) * 1000), now
            is_busy = bool(report.series or report.held or report.lost)
            if (is_busy or was_busy) and self._outbox is not None and not self._outbox.full():
                self._outbox.put_nowait(TrafficMessage(report=report))
                was_busy = is_busy
            else:
                self._spans.dropped += len(report.spans) + report.dropped_spans

    async def _measure(self, receiver: LineReceiver) -> TrafficReport:
        # In the order that a request passes through, so that none is missed between two states.
        held, clock = await self._plane.held(), asyncio.get_running_loop().time
        released, self._held_keys = self._held_keys - held.keys(), set(held)
        if released or clock() >= self._list_at:
            self._in_flight = list(await self._plane.in_flight())
            waiting = self._plane.waiting()
            self._aggregator.set_waiting(waiting, clock())
            # Requests that pile up before a pod must not delay the news of it.
            answered = sum(count for _, count in self._in_flight) - len(waiting)
            self._list_at = clock() + min(answered / _LISTED_PER_S, _LISTING_INTERVAL_S_MAX)
        if not receiver.drain():
            self._on_lines([])  # Earlier lines may be waiting for the table or the disk.
        reachable = await find_reachable(self._aggregator.unconnected_endpoints())
        report = self._aggregator.take_report(self._in_flight, held, reachable)
        self._spans.move_to(report)
        return report

    def _on_lines(self, lines: list[bytes]) -> None:
        if self._early_lines is not None:
            # A worker sends its buffered lines at once, but only the table knows their routes.
            self._early_lines += lines
            status = self._plane.status
            if not (
                status.listening_ports
                or status.problem
                or len(self._early_lines) > _EARLY_LINES_MAX
            ):
                return
            lines, self._early_lines = self._early_lines, None
        if self._aggregator.add(lines, time.time_ns() // 1000):
            self._report_due.set()
        self._store.poll()
        if self._plane.is_tracing:
            self._spans.add(lines)

    async def _run_stream(self, client: Client) -> None:
        stub = traffic_pb2_grpc.GatewayTrafficStub(client.channel)
        stream = stub.Report(metadata=client.metadata())
        outbox = self._outbox = asyncio.Queue(OUTBOX_MESSAGES_MAX)
        self._report_due.set()  # A new leader must learn of held requests at once.
        queries: asyncio.Queue[AccessLogQuery] = asyncio.Queue(_QUERIES_MAX)
        sender = asyncio.create_task(_send(outbox, stream))
        searcher = asyncio.create_task(self._answer(queries, outbox))
        try:
            while (query := await stream.read()) is not EOF:
                if query.HasField("tracing"):
                    is_on = query.tracing.HasField("ratio")
                    await self._plane.set_trace_ratio(query.tracing.ratio if is_on else None)
                elif not queries.full():
                    queries.put_nowait(query)
        finally:
            self._outbox = None
            stream.cancel()
            await cancel_and_wait(sender, searcher)

    async def _answer(
        self, queries: asyncio.Queue[AccessLogQuery], outbox: asyncio.Queue[TrafficMessage]
    ) -> None:
        while True:
            query = await queries.get()
            with log_failure("cannot read an access log"):
                await outbox.put(TrafficMessage(page=await self._store.read(query)))
            await outbox.join()  # Pages must leave room for reports.


async def _send(outbox: asyncio.Queue[TrafficMessage], stream: Any) -> None:
    while True:
        message = await outbox.get()
        # A write fails only if the stream has ended. The read reports why, and must not be kept
        # from it by a full outbox.
        with contextlib.suppress(RpcError, asyncio.InvalidStateError):
            await stream.write(message)
        outbox.task_done()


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
            async with concurrency.timeout(PROBE_TIMEOUT_S):
                await asyncio.get_running_loop().sock_connect(probe, (address, port))
    except OSError as error:
        return isinstance(error, ConnectionError)
    return True
