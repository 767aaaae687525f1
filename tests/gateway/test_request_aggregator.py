"""Tests for counting the proxy's log lines, and for the access log."""

from __future__ import annotations

import pytest

from holdfast.api.rpc.v1.traffic_pb2 import HeldRequests
from holdfast.gateway.metrics import access_log, aggregator
from holdfast.gateway.metrics.aggregator import round_up_ms
from tests.gateway.request_lines import line, owner, parts, target_of


@pytest.mark.parametrize(
    ("duration_ms", "rounded_ms"),
    [(0, 0), (99, 99), (101, 110), (200, 200), (201, 210), (991, 1000), (12_001, 13_000)],
)
def test_durations_are_rounded_up_to_two_digits(duration_ms: int, rounded_ms: int) -> None:
    assert round_up_ms(duration_ms) == rounded_ms


def test_requests_are_counted_by_controller() -> None:
    subject, _ = parts()
    lines = [line(), line("web/a2", 503, 201), line("web/b1", -1, -1), line("-/-", 404), b"noise"]
    assert not subject.add(lines, 1)
    assert subject.add([b"hold backend/shop/web/80/0\n"], 2)
    report = subject.take_report([(target_of(b"web/a2"), 4)], {"backend/shop/web/80/0": 2})
    first, second, unmatched = report.series
    assert (first.route, first.controller, first.in_flight) == (owner("web"), "ReplicaSet/a", 4)
    assert (first.by_status_class, first.by_duration_ms) == ({2: 1, 5: 1}, {3: 1, 210: 1})
    assert first.duration_sum_ms == 204
    assert (second.controller, second.by_status_class) == ("ReplicaSet/b", {0: 1})
    assert (unmatched.route.name, unmatched.by_status_class) == ("", {4: 1})
    assert list(report.held) == [HeldRequests(namespace="shop", service="web", count=2)]
    assert not subject.take_report([], {}).ByteSize()


def test_the_lines_that_the_proxy_dropped_count_as_lost() -> None:
    subject, _ = parts()
    subject.add([b"1 event dropped\0", b"12 events dropped"], 1)
    assert [subject.take_report((), {}).lost for _ in range(2)] == [13, 0]


def test_the_requests_of_too_many_series_count_as_lost() -> None:
    subject, _ = parts()
    subject.add([line(f"r{number}/a") for number in range(aggregator.SERIES_MAX + 3)], 1)
    report = subject.take_report([], {})
    assert (len(report.series), report.lost) == (aggregator.SERIES_MAX, 3)


def test_busy_routes_do_not_displace_a_quiet_one_while_the_disk_is_slow() -> None:
    subject, log = parts()
    subject.add([line("quiet/a")], 1)
    for number in range(12):
        subject.add([line(f"r{number}/a")] * 3000, 2)
    assert 0 < log.line_count <= access_log.LINES_MAX
    assert log.take()["shop", "Ingress", "quiet"].count() == 1


def test_a_request_stalls_once_and_hangs_until_the_next_listing() -> None:
    (subject, _), target = parts(), target_of(b"web/a1")
    for time_s in (0, 6):
        subject.set_waiting({"request": target}, time_s)
    reports = [subject.take_report([(target, 1)], {}).series[0] for _ in range(2)]
    assert [(series.stalled, series.hanging) for series in reports] == [(1, 1), (0, 1)]


@pytest.mark.parametrize(
    ("outcome", "succeeded", "failed"),
    [
        ("200:--:- 125", {125: 1}, 0),
        ("404:--:- 12341", {12400: 1}, 0),
        ("200 125", {125: 1}, 0),
        ("500:--:- 3", {}, 1),
        ("500:CD:- 3", {}, 1),
        ("502:SH:- 3", {}, 1),
        ("200:SD:- 3", {}, 1),
        ("413:SD:- 3", {3: 1}, 0),
        ("503:CC:- 70", {70: 1}, 0),
        ("503:CC:- 700", {}, 1),
        ("-1:CH:- 70", {70: 1}, 0),
        ("-1:CH:- 700", {}, 1),
        ("504:sH:- 60000", {}, 1),
        ("101:SD:1+0+2+9 90000", {12: 1}, 0),
        ("503:LR:maintenance 0", {}, 0),
        ("0 90000", {}, 0),
    ],
)
def test_requests_succeed_with_their_latency_or_fail(
    outcome: str, succeeded: dict[int, int], failed: int
) -> None:
    subject, _ = parts()
    subject.add([f"web/a1 {outcome} rest".encode()], 1)
    (series,) = subject.take_report([], {}).series
    assert series.HasField("failed")
    assert (series.succeeded_by_latency_ms, series.failed) == (succeeded, failed)


def test_a_failed_connection_counts_as_refused_only_if_the_network_reaches_the_pod() -> None:
    subject, _ = parts()
    for is_reachable in (True, False):
        subject.add([b"web/a1 503:SC:- 3 rest"], 1)
        reachable = subject.unconnected_endpoints() if is_reachable else set()
        (series,) = subject.take_report([], {}, reachable).series
        assert (series.failed, series.refused, series.unreached) == (
            1,
            is_reachable,
            not is_reachable,
        )


def test_a_response_in_place_of_a_silent_pod_counts_against_that_pod() -> None:
    subject, _ = parts()
    subject.add([b"web/a1 502:LH:- 3 rest"], 1)
    (series,) = subject.take_report([], {}).series
    assert (series.failed, series.unreached) == (1, 0)


def test_leaving_a_long_poll_is_no_failure() -> None:
    subject, _ = parts()
    subject.add(
        [b"web/a1 200:--:- 30000 -", b"web/a1 400:CH:- 9000 -", b"web/a1 400:CH:- 50000 -"], 1
    )
    (series,) = subject.take_report([], {}).series
    assert (series.succeeded_by_latency_ms, series.abandoned) == ({30000: 1, 9000: 1}, 1)
