"""Tests for access logs, from the proxy's lines through real files to the leader's reader."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.identity import for_gateway
from holdfast.api.log_files.log_retention import FILE_BYTES_MIN, ArchiveBudget
from holdfast.api.rpc.v1.traffic_pb2 import AccessLogQuery, AccessLogRequest, TrafficMessage
from holdfast.control.features.gateway.traffic.log_reader import AccessLogReader
from holdfast.gateway.metrics.access_log import RouteLines, format_line
from holdfast.gateway.metrics.log_files import AccessLogFiles
from holdfast.gateway.metrics.log_search import AccessLogSearch
from holdfast.gateway.metrics.log_store import AccessLogStore
from holdfast.system.process.concurrency import in_background
from tests.features.gateway.traffic import PlayedGateway, add_gateway_node, traffic_leader
from tests.gateway.request_lines import line, owner, parts
from tests.support.async_waiting import until

PREFIX = "192.0.2.7 GET shop.example/ 200 3ms 12B service=web pod=a1 trace=ab"


class StoringGateway(PlayedGateway):
    """The parts of an agent that keep access logs."""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        aggregator, log = parts()
        self.add, self.store = aggregator.add, AccessLogStore(log, AccessLogFiles(directory))

    async def write(self, query: AccessLogQuery) -> None:
        self._messages.put_nowait(TrafficMessage(page=await self.store.read(query)))

    async def texts(self, route: str = "web", **fields: Any) -> list[str]:
        page = await self.store.read(AccessLogQuery(route=owner(route), **fields))
        return [item.text for item in page.lines]


@pytest.mark.parametrize(
    ("raw", "text"),
    [
        (line(), PREFIX),
        (line() + b" - -", PREFIX),
        (line() + b" http://a/b c (d e)", f'{PREFIX} referrer="http://a/b" agent="c (d e)"'),
        (line() + b' - \x1b[2J\r\xff" \\', rf'{PREFIX} agent="\x1b[2J\r\xff\x22 \\"'),
        (
            b"web/- 503:LR:maintenance 0 9 ::1 GET a ab+c / - -",
            "::1 GET a/ 503 0ms 9B service=- pod=- trace=ab maintenance=true",
        ),
        (b"web/a1 0 5 9 ::1 - a - -", "::1 TLS a - 5ms 9B service=web pod=a1 trace=-"),
    ],
)
def test_lines_are_formatted(raw: bytes, text: str) -> None:
    assert format_line(raw, "Ingress", {"web/a1": "service=web pod=a1"}) == text


async def test_the_next_agent_searches_the_private_files_of_one_that_stopped(
    tmp_path: Path,
) -> None:
    first = StoringGateway(tmp_path / "logs")
    async with in_background(first.store.run()):
        await asyncio.sleep(0)
        first.add([line("web/a2") + b" - Firefox", line(), line("other/a1"), line("web/a3")], 1)
    second = StoringGateway(tmp_path / "logs")
    for pattern in ("pod=a1", "^192.*a1 trace=ab$", r"\A192.*a1 trace=ab\z"):
        assert await second.texts(pattern=pattern) == [PREFIX]
    assert not await second.texts(pattern="firefox")
    assert len(await second.texts(pattern="firefox", ignore_case=True)) == 1
    assert not await second.texts("../Ingress/other")
    assert {path.stat().st_mode & 0o777 for path in _paths(tmp_path, "*")} == {0o600, 0o700}


def _paths(directory: Path, pattern: str = "*.zst") -> list[Path]:
    return sorted(directory.rglob(pattern))


@pytest.mark.parametrize(("cut", "padding"), [(1, 0), (20, 0), (60, 0), (60, 4096)])
async def test_a_torn_block_loses_only_its_lines(tmp_path: Path, cut: int, padding: int) -> None:
    first, second, ends = StoringGateway(tmp_path), StoringGateway(tmp_path), []
    for _ in range(2):
        first.add([line()], time.time_ns() // 1000)
        await first.texts()
        (path,) = _paths(tmp_path)
        ends.append(path.stat().st_size)
    path.write_bytes(path.read_bytes()[: ends[0] + cut] + bytes(padding))
    second.add([line()], time.time_ns() // 1000)
    assert await second.texts() == [PREFIX] * 2


async def test_a_full_disk_is_reported_and_logging_resumes(tmp_path: Path) -> None:
    gateway, full = StoringGateway(tmp_path), tmp_path / "shop/Ingress/web/1.zst"
    full.parent.mkdir(parents=True)
    full.symlink_to("/dev/full")
    gateway.add([line()], 1)
    page = await gateway.store.read(AccessLogQuery(route=owner("web")))
    assert page.problem.endswith("No space left on device")
    assert not _paths(tmp_path)
    gateway.add([line()], 2)
    assert await gateway.texts() == [PREFIX]


def test_a_busy_route_displaces_its_own_files_and_all_expire(tmp_path: Path) -> None:
    files = AccessLogFiles(tmp_path, ArchiveBudget(3 * FILE_BYTES_MIN, 100))
    for number, name in enumerate(["quiet", *["busy"] * 5]):
        files.append({("shop", "Ingress", name): RouteLines({}, [(number * 10**11, [line()])])})
    files.sweep(time.time())
    assert [path.parent.name for path in _paths(tmp_path)] == ["busy", "busy", "quiet"]
    files.sweep(time.time() + 200)
    assert not _paths(tmp_path, "*")


async def test_the_requests_of_an_earlier_namespace_are_hidden(tmp_path: Path) -> None:
    gateway, now_us = StoringGateway(tmp_path), time.time_ns() // 1000
    gateway.add([line(path=b"/earlier")], now_us - 200 * 10**6)
    gateway.add([line(path=b"/begun-earlier", ms=200_000), line()], now_us)
    assert await gateway.texts(namespace_age_us=100 * 10**6) == [PREFIX]


@pytest.mark.parametrize(("tail", "resume_us"), [(None, 12), (5, 9)])
def test_a_late_search_says_where_to_resume(tail: int | None, resume_us: int) -> None:
    search = AccessLogSearch(AccessLogQuery(is_paged=True, pattern="none", tail_lines=tail), 99)
    assert search.page([RouteLines({}, [(10, [line()] * 3)])], lambda: True).resume_us == resume_us


async def _read_pass(reader: AccessLogReader) -> list[int]:
    chunks = await reader.read(0)
    while not reader.is_caught_up:
        chunks += await reader.read(0)
    return [item.time_us for chunk in chunks for item in chunk.lines]


async def test_the_pages_of_two_gateways_are_merged_in_both_directions(tmp_path: Path) -> None:
    async with traffic_leader() as leader:
        await add_gateway_node(leader.world, "n2", "192.0.2.2")
        for node, start_us in (("n1", 1), ("n2", 1001)):
            gateway = StoringGateway(tmp_path / node)
            gateway.add([line()] * 2200, start_us)
            leader.tasks.append(
                asyncio.create_task(leader.monitor.serve(for_gateway(node), gateway))
            )
        await until(lambda: gateway.is_open)
        times_us = sorted([*range(1, 2201), *range(1001, 3201)])
        recent, search, tail = (
            AccessLogReader(leader.monitor, AccessLogRequest(route=owner("web"), **fields))
            for fields in ({}, {"search": True}, {"tail_lines": 4300})
        )
        assert len(await _read_pass(recent)) == 4000
        assert await _read_pass(search) == times_us
        assert await _read_pass(tail) == times_us[-4300:]
        gateway.add([line()], 1)
        assert [len(await _read_pass(reader)) for reader in (recent, search, tail)] == [1, 1, 1]
