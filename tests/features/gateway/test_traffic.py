"""Tests for what the leader makes of the gateways' reports."""

from __future__ import annotations

import asyncio

import pytest
from prometheus_client import CollectorRegistry

from holdfast.api.errors import ApiError
from holdfast.api.identity import for_gateway, for_node
from holdfast.api.rpc.v1.gateways_pb2 import GatewayReport
from holdfast.api.rpc.v1.traffic_pb2 import AccessLogRequest, RouteUsageRequest, TrafficReport
from holdfast.cli.features.gateway.extend_top import route_table
from holdfast.control.features.gateway.traffic.log_reader import AccessLogReader
from holdfast.control.features.gateway.traffic.series import (
    IDLE_S,
    SERIES_MAX,
    SeriesTable,
    route_usage,
)
from holdfast.control.loop_lag import LoopLag
from holdfast.control.metrics import ControlCollector
from tests.features.gateway.objects import add_gateway_node
from tests.features.gateway.traffic import PlayedGateway, series, traffic_leader
from tests.support.async_waiting import until


def rows(table: SeriesTable, now: float, namespace: str = "", *, wide: bool = False) -> list[str]:
    items = route_usage(table, RouteUsageRequest(namespace=namespace, by_controller=wide), now)
    return [" ".join(row) for row in route_table(items, wide=wide, namespaces=False)[1]]


def test_usage_sums_gateways_and_controllers_over_the_window() -> None:
    table = SeriesTable()
    failing = series(2, by_status_class={5: 2}, failed=2, by_duration_ms={900: 2}, in_flight=3)
    for second in range(1, 21):
        reports = {"n1": series(18, controller="ReplicaSet/a"), "n2": failing}
        for node, item in reports.items():
            table.add(node, TrafficReport(period_ms=1000, series=[item]), second)
    for read_at in (20.0, 20.4, 20.99):
        assert rows(table, read_at) == ["ingress/shop web 20.0 10.0% 3 20ms 900ms"]
    assert rows(table, 20, wide=True)[1] == "ingress/shop web ReplicaSet/a 18.0 0.0% 0 20ms 20ms"
    table.clear_gauges("n2")
    assert rows(table, 40) == ["ingress/shop web 0.0 - 0 - -"]
    table.expire(20 + IDLE_S)
    assert not table.series
    assert not table.in_namespace("default")


def test_a_route_is_shown_only_in_its_own_namespace() -> None:
    table = SeriesTable()
    table.add("n1", TrafficReport(series=[series(10, service_namespace="other")]), 1)
    assert rows(table, 3, "default") == ["ingress/shop other/web 1.0 0.0% 0 20ms 20ms"]
    assert rows(table, 3, "other") == []


def test_lost_requests_count_towards_rates() -> None:
    table = SeriesTable()
    table.add("n1", TrafficReport(series=[series(30, "a"), series(10, "b")], lost=40), 1)
    assert [item.per_second(3) for item in table.series.values()] == pytest.approx([6, 2])


def test_a_full_table_makes_room_from_idle_series() -> None:
    table = SeriesTable()
    items = [{"service": f"s{number}"} for number in range(SERIES_MAX)]
    table.add("n1", TrafficReport(series=[*items, series(7)]), 1)
    assert (len(table.series), table.lost, table.overflowed_at) == (SERIES_MAX, 7, 1)
    table.expire(20)
    assert not table.series


async def test_prometheus_gets_counters_and_a_histogram() -> None:
    async with traffic_leader() as leader:
        registry = CollectorRegistry()
        registry.register(ControlCollector(LoopLag(), [], leader.monitor.metric_families))
        gateway = await leader.connect()
        held = [{"namespace": "default", "service": "web", "count": 4}]
        for _ in range(2):
            await gateway.report(
                series(5, controller="ReplicaSet/a", in_flight=2), held=held, lost=1
            )
        assert leader.held == ["default"]
        service = {"service_namespace": "default", "service": "web"}
        labels = {"namespace": "default", "route_kind": "Ingress", "route": "shop", **service}
        labels |= {"owner_kind": "ReplicaSet", "owner_name": "a"}
        for name, sample_labels, value in (
            ("requests_total", {**labels, "code": "2xx"}, 10),
            ("request_duration_seconds_bucket", {**labels, "le": "0.01"}, 0),
            ("request_duration_seconds_bucket", {**labels, "le": "0.025"}, 10),
            ("request_duration_seconds_sum", labels, 0.2),
            ("requests_in_flight", labels, 2),
            ("requests_held", service, 4),
            ("requests_unmeasured_total", {}, 2),
        ):
            assert registry.get_sample_value(f"holdfast_gateway_{name}", sample_labels) == value
        gateway.close()
        await until(lambda: not leader.monitor.held_services("default"), most_s=50)


async def test_only_the_gateway_of_a_gateway_node_may_report() -> None:
    async with traffic_leader() as leader:
        for identity in (for_node("n1"), for_gateway("n2")):
            with pytest.raises(ApiError, match="only the gateway"):
                await leader.monitor.serve(identity, PlayedGateway())


async def test_logs_are_merged_and_a_missing_gateway_is_named() -> None:
    async with traffic_leader() as leader:
        for node in ("n2", "n3"):
            await add_gateway_node(leader.world, node, f"192.0.2.{node[1]}")
        # The third gateway receives the routing table, but reports no traffic.
        leader.tasks.append(
            asyncio.create_task(leader.term.serve("n3", PlayedGateway(), GatewayReport()))
        )
        first, second = await leader.connect("n1"), await leader.connect("n2")
        first.log_times_us, second.log_times_us = [1, 3, 5], [2, 4]
        reader = AccessLogReader(leader.monitor, AccessLogRequest(tail_lines=3))
        chunk, warning = await reader.read(0)
        assert [(line.gateway, line.time_us) for line in chunk.lines] == [
            ("n1", 3),
            ("n2", 4),
            ("n1", 5),
        ]
        assert warning.warnings == ['the gateway of node "n3" did not answer']
        second.log_times_us.append(6)
        (chunk,) = await reader.read(0)
        assert [line.time_us for line in chunk.lines] == [6]
        assert leader.monitor.incomplete(leader.world.now + 60).endswith('"n3" is not connected')


async def test_reports_are_delivered_as_finished_requests() -> None:
    async with traffic_leader() as leader:
        gateway = await leader.connect()
        exact = series(3, revision="r2", succeeded_by_latency_ms={125: 2}, failed=1)
        await gateway.report(exact, series(0, in_flight=1, failed=0), series(1, service=""))
        assert [
            (item.labels.revision, item.succeeded, item.failed) for item in leader.finished
        ] == [("r2", {125: 2}, 1)]
        assert len(leader.monitor.table.series) == 2  # Revisions add no series to the metrics.
