"""Test that a log search continues after a break without duplicates or gaps."""

from __future__ import annotations

import pytest

from holdfast.api.rpc.v1.log_search_pb2 import LogLine, LogSearchRequest
from holdfast.cli.features.log_search.cursor import POSITIONS_MAX, LogCursor

SECOND_NS = 10**9
NOW_NS = 10_000 * SECOND_NS


def line(pod: str, time_s: int, *, stderr: bool = False) -> LogLine:
    return LogLine(pod=pod, container="main", time_ns=time_s * SECOND_NS, stderr=stderr)


def test_repeated_lines_are_dropped_and_late_ones_are_kept():
    cursor, printed = LogCursor(LogSearchRequest(), NOW_NS), [line("a", 900), line("a", 1000)]
    assert cursor.advance(printed, caught_up=True) == printed
    assert cursor.resume(NOW_NS).since_time == pytest.approx(700, abs=0.01)
    missed = [line("b", 950), line("a", 999, stderr=True), line("a", 1001)]
    assert cursor.advance([*printed, *missed], caught_up=False) == missed
    cursor.resume(NOW_NS)
    assert cursor.advance([*printed, *missed], caught_up=False) == []


def test_nothing_is_dropped_without_a_break():
    lines = [line("a", 5), line("a", 5), line("a", 4)]
    assert LogCursor(LogSearchRequest(), NOW_NS).advance(lines, caught_up=False) == lines


@pytest.mark.parametrize(
    ("fields", "printed", "since_s"),
    [
        ({"since_time": 990}, [line("a", 1000)], 990),
        ({"tail_lines": 2}, [line("a", 990), line("b", 1000)], 990),
        ({"tail_lines": 2}, [], 0),
        ({"tail_lines": 0}, [], 10_000),
        ({}, [line("fast-clock", 50_000)], 9700),
    ],
)
def test_where_a_search_continues(fields, printed, since_s):
    cursor = LogCursor(LogSearchRequest(**fields), NOW_NS)
    cursor.advance(printed, caught_up=True)
    request = cursor.resume(NOW_NS)
    assert request.since_time == pytest.approx(since_s, abs=0.01)
    assert not request.HasField("tail_lines")


def test_a_tail_that_has_not_arrived_is_requested_again():
    request = LogSearchRequest(tail_lines=5)
    assert LogCursor(request, NOW_NS).resume(NOW_NS) == request


def test_the_lines_of_forgotten_pods_are_not_repeated():
    cursor = LogCursor(LogSearchRequest(), NOW_NS)
    lines = [LogLine(pod=str(number), time_ns=number) for number in range(POSITIONS_MAX + 1)]
    cursor.advance(lines, caught_up=True)
    cursor.resume(NOW_NS)
    assert cursor.advance(lines, caught_up=True) == []
