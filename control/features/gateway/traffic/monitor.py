"""Receives the gateways' reports on the leader, and answers questions about the traffic.

An idle gateway sends nothing, so silence means "no requests" only while every gateway has had an
open stream for a whole window. `incomplete` says when that is not so.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import readiness
from holdfast.api.rpc.v1.traffic_pb2 import (
    AccessLogPage,
    AccessLogQuery,
    GatewayTracing,
    TrafficMessage,
)
from holdfast.control.features.gateway.controllers.inventory import is_gateway_node
from holdfast.control.features.gateway.traffic import exposition
from holdfast.control.features.gateway.traffic.finished import excuse_denied, finished_requests
from holdfast.control.features.gateway.traffic.histograms import HistogramCollector
from holdfast.control.features.gateway.traffic.series import REPORT_DELAY_S, SERIES_MAX, SeriesTable
from holdfast.control.features.tracing.exporter import SpanExporter, SpanSource
from holdfast.control.sessions.request_metrics import WINDOW_S, RequestLoad, SeriesLabels
from holdfast.control.taskgroup import run_together
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import cancel_and_wait

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from prometheus_client.metrics_core import Metric

    from holdfast.api.identity import Identity
    from holdfast.api.rpc.v1.traffic_pb2 import TrafficReport
    from holdfast.api.rpc.v1.usage_pb2 import Followed
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.gateway.distributor import RoutingDistributor
    from holdfast.control.features.usage.request_history import GatewayRequestHistory
    from holdfast.control.sessions.request_metrics import FinishedRequests
    from holdfast.control.sessions.session import DuplexStream

QUERY_TIMEOUT_S = 5.0
HISTOGRAM_CHECK_S = 2.0
NO_GATEWAY = "no gateway is connected"


class _TrafficStream:
    """One GatewayTraffic.Report call."""

    def __init__(self, call: DuplexStream, opened_at: float) -> None:
        self.call = call
        self.opened_at = opened_at
        self.write_lock = asyncio.Lock()
        self.queries: dict[int, asyncio.Future[AccessLogPage | None]] = {}  # by ID
        self.ended: asyncio.Future[BaseException | None] = (
            asyncio.get_running_loop().create_future()
        )

    def answer(self, query_id: int, page: AccessLogPage | None) -> None:
        """Complete a query, unless it has timed out."""
        if (query := self.queries.get(query_id)) is not None and not query.done():
            query.set_result(page)

    def end(self, error: BaseException | None) -> None:
        """End the call, with the error if there is one."""
        if not self.ended.done():
            self.ended.set_result(error)
        for query_id in self.queries:
            self.answer(query_id, None)


async def _set_tracing(stream: _TrafficStream, tracing: GatewayTracing) -> None:
    async with stream.write_lock:
        await stream.call.write(AccessLogQuery(tracing=tracing))


class TrafficMonitor:
    """The leader's `RequestMetrics`. It outlives terms, and accepts streams only during one."""

    def __init__(
        self,
        view: ClusterView,
        routing: RoutingDistributor,
        clock: Callable[[], float],
        not_leader_error: Callable[[], ApiError],
        history: GatewayRequestHistory | None = None,
        exporter: SpanExporter | None = None,
    ) -> None:
        """`clock` returns Unix seconds.

        `history` gets the finished requests of every term, and `exporter` the gateways' spans.
        """
        self._history = history
        self._exporter = exporter
        self.table = SeriesTable()
        self._has_histograms = asyncio.Event()
        self._histograms = HistogramCollector(self._has_histograms.set)
        self._view = view
        self._routing = routing
        self._clock = clock
        self._not_leader_error = not_leader_error
        self._streams: dict[str, _TrafficStream] = {}  # by node
        self._query_ids = itertools.count(1)
        self._on_held: Callable[[str], None] | None = None  # None between terms
        self._on_finished: Callable[[FinishedRequests], None] | None = None  # likewise
        self._has_series = asyncio.Event()

    def new_histogram_collector(self) -> HistogramCollector:
        """Return the controller that subscribes to pods' histograms in a new term."""
        self._histograms = HistogramCollector(self._has_histograms.set)
        return self._histograms

    async def lead(
        self, on_held: Callable[[str], None], on_finished: Callable[[FinishedRequests], None]
    ) -> None:
        """Serve one term.

        `on_held` gets the namespace of each Service that is newly held, and `on_finished` gets each
        finished request once.
        """
        self._on_held, self._on_finished = on_held, on_finished
        if self._history is not None:
            self._history.begin_term(self._clock())
        try:
            await run_together(self._expire_series(), self._check_histograms(on_finished))
        finally:
            if self._history is not None:
                self._history.end_term(self._clock())
            self._on_held, self._on_finished, self.table = None, None, SeriesTable()
            self.new_histogram_collector()
            while self._streams:
                self._streams.popitem()[1].end(self._not_leader_error())

    async def serve(self, identity: Identity, call: DuplexStream) -> None:
        """Serve one gateway until it ends its stream.

        Raises ApiError: Forbidden unless the caller is the gateway of a labelled node, Conflict if
        it opens another stream, and NotLeader.
        """
        node = identity.gateway
        self._require_gateway(node)
        if self._on_held is None:
            raise self._not_leader_error()
        if previous := self._streams.get(node):
            previous.end(ApiError(Reason.CONFLICT, f'another gateway of node "{node}" took over'))
        self.table.clear_gauges(node)
        stream = self._streams[node] = _TrafficStream(call, self._clock())
        reader = asyncio.create_task(self._read(node, stream))
        reader.add_done_callback(
            lambda done: stream.end(None if done.cancelled() else done.exception())
        )
        try:
            error = await stream.ended
        finally:
            if self._streams.get(node) is stream:
                del self._streams[node]
                self.table.clear_gauges(node)
            await cancel_and_wait(reader)
        if error is not None:
            raise error

    def gateways(self) -> list[str]:
        """Return the nodes whose gateways are connected or have been in this term, sorted."""
        term = self._routing.term
        return sorted({*self._streams, *(term.gateways if term else ())})

    async def query(self, node: str, query: AccessLogQuery) -> AccessLogPage | None:
        """Set the query's ID and send it to a gateway. Return None if that does not answer."""
        if (stream := self._streams.get(node)) is None:
            return None
        query.id = next(self._query_ids)
        stream.queries[query.id] = asyncio.get_running_loop().create_future()
        try:
            # InvalidStateError is raised once the call has ended.
            with contextlib.suppress(TimeoutError, asyncio.InvalidStateError):
                async with concurrency.timeout(QUERY_TIMEOUT_S):
                    async with stream.write_lock:
                        await stream.call.write(query)
                    return await stream.queries[query.id]
            return None
        finally:
            del stream.queries[query.id]

    def load(
        self, namespace: str, wanted: Callable[[SeriesLabels], bool], now: float
    ) -> RequestLoad:
        """Return the sum over the wanted series whose route or Service is in a namespace."""
        table = self.table
        chosen = [table.series[labels] for labels in filter(wanted, table.in_namespace(namespace))]
        return RequestLoad(
            sum(series.per_second(now) for series in chosen),
            any(series.is_active(now) for series in chosen),
        )

    def incomplete(self, now: float) -> str:
        """Return why requests may be missing from the load, or "" if none are."""
        if not self._streams:
            return NO_GATEWAY
        window_start = now - WINDOW_S - REPORT_DELAY_S
        for node in self.gateways():
            if stream := self._streams.get(node):
                if stream.opened_at > window_start:
                    return f'the gateway of node "{node}" has not reported for a whole window yet'
            elif (entry := self._view.get("nodes", "", node)) and readiness.node_ready(
                entry.message
            ):
                # Its HAProxy may be serving without the agent.
                return f'the gateway of node "{node}" is not connected'
        if self.table.overflowed_at > window_start:
            return f"more than {SERIES_MAX} series of requests are in use"
        return ""

    def held_services(self, namespace: str) -> Collection[str]:
        """Return the Services for which requests wait."""
        return self.table.held.get(namespace, ())

    def routed_services(self, namespace: str) -> Collection[str]:
        """Return the Services to which any route leads."""
        term = self._routing.term
        return term.routed_services(namespace) if term else ()

    def histogram_problem(self, namespace: str, name: str, now: float) -> str:
        """Return why an objective's histogram is missing or incomplete, or "" if it is not."""
        return self._histograms.problem(namespace, name, now)

    def histogram_note(self, namespace: str, name: str) -> str:
        """Return what a user should know about an objective's complete histogram, or ""."""
        return self._histograms.note(namespace, name)

    def on_pod_metrics(self, node: str, report: Followed) -> None:
        """Deliver the increases of the histograms in a node agent's report."""
        if self._on_finished is not None:
            for finished in self._histograms.add_report(node, report, self._clock()):
                self._on_finished(finished)

    def metric_families(self) -> list[Metric]:
        """Return the metrics for Prometheus. Any thread may call this."""
        return exposition.metric_families(self.table) if self._streams or self.table.series else []

    async def _expire_series(self) -> None:
        while True:
            await self._has_series.wait()
            await asyncio.sleep(WINDOW_S)
            self.table.expire(self._clock())
            if not self.table.series:
                self._has_series.clear()

    async def _check_histograms(self, on_finished: Callable[[FinishedRequests], None]) -> None:
        """Announce changed problems. This needs a timer, because a node may just fall silent."""
        while True:
            await self._has_histograms.wait()
            await asyncio.sleep(HISTOGRAM_CHECK_S)
            for finished in self._histograms.take_changes(self._clock()):
                on_finished(finished)
            if self._histograms.is_idle:
                self._has_histograms.clear()

    def _require_gateway(self, node: str) -> None:
        if not is_gateway_node(self._view.get("nodes", "", node)):
            raise ApiError(
                Reason.FORBIDDEN, "only the gateway of a gateway node can report traffic"
            )

    async def _read(self, node: str, stream: _TrafficStream) -> None:
        if self._exporter is not None:
            await _set_tracing(stream, GatewayTracing(ratio=self._exporter.settings.gateway_ratio))
        while isinstance(message := await stream.call.read(), TrafficMessage):
            if stream.ended.done():
                return
            self._require_gateway(node)
            if message.HasField("page"):
                stream.answer(message.page.id, message.page)
            elif message.HasField("report"):
                self._on_report(node, message.report)
                if self._exporter is not None:
                    self._exporter.add(SpanSource("holdfast-gateway", node), message.report.spans)
                    self._exporter.dropped += message.report.dropped_spans
                elif message.report.spans:
                    await _set_tracing(stream, GatewayTracing())

    def _on_report(self, node: str, report: TrafficReport) -> None:
        assert self._on_held is not None, "streams end with the term"
        assert self._on_finished is not None
        newly_held = {
            item.namespace
            for item in report.held
            if item.service not in self.held_services(item.namespace)
        }
        excuse_denied(self._view, node, report)
        self.table.add(node, report, self._clock())
        self._has_series.set()
        for namespace in newly_held:
            self._on_held(namespace)
        for finished in finished_requests(report, self._clock(), node):
            self._on_finished(finished)
            if self._history is not None:
                self._history.add(finished)
