"""Test how netproxy reports its applied revision and its problems to the node agent."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from holdfast.netproxy import reporter
from holdfast.netproxy.reporter import AgentReporter
from holdfast.node.agent.proxy_listener import ProxyListener
from holdfast.system.process.concurrency import in_background


async def _wait_for_revision(revisions: asyncio.Queue[int], expected: int) -> None:
    """Wait until the queue of reported revisions delivers `expected`."""
    async with asyncio.timeout(30):
        while await revisions.get() != expected:
            pass


async def test_agent_gets_the_lowest_applied_revision(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reporter, "RECONNECT_S", 0.01)
    revisions: asyncio.Queue[int] = asyncio.Queue()
    socket = tmp_path / "proxies.sock"
    proxies = [AgentReporter(socket), AgentReporter(socket)]
    tasks = [asyncio.create_task(proxy.run()) for proxy in proxies]
    for _ in range(2):  # The second round uses a restarted agent.
        agent = asyncio.create_task(ProxyListener(socket, revisions.put_nowait).listen())
        proxies[0].applied(5)
        await _wait_for_revision(revisions, 5)
        proxies[1].applied(4)
        await _wait_for_revision(revisions, 4)
        proxies[1].applied(6)
        await _wait_for_revision(revisions, 5)
        agent.cancel()
        await asyncio.gather(agent, return_exceptions=True)
        await _wait_for_revision(revisions, 0)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def test_problems_are_truncated_and_can_be_cleared(tmp_path: Path) -> None:
    problems: asyncio.Queue[str] = asyncio.Queue()
    socket = tmp_path / "proxies.sock"
    proxy = AgentReporter(socket)
    proxy.report_problems(["two\nlines", "x" * 100_000, "c", "d", "e"])
    agent = ProxyListener(socket, lambda _: None, problems.put_nowait)
    tasks = [asyncio.create_task(agent.listen()), asyncio.create_task(proxy.run())]
    assert await problems.get() == ""  # A proxy has connected.
    truncated = "x" * reporter.PROBLEM_CHARACTERS_MAX
    assert await problems.get() == f"two lines; {truncated}; c; and 2 more"
    proxy.report_problems([])
    assert await problems.get() == ""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def test_only_removed_endpoints_are_urgent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reporter, "RECONNECT_S", 0.01)
    urgent: asyncio.Queue[int] = asyncio.Queue()
    added: asyncio.Queue[int] = asyncio.Queue()
    socket = tmp_path / "proxies.sock"
    agent = ProxyListener(socket, urgent.put_nowait, on_added=added.put_nowait)
    proxy = AgentReporter(socket)
    tasks = [asyncio.create_task(proxy.run()), asyncio.create_task(agent.listen())]
    proxy.applied(5, 6)
    await _wait_for_revision(urgent, 6)
    proxy.applied(5, 7)
    await _wait_for_revision(added, 7)
    assert urgent.empty()
    proxy.applied(8, 9)
    await _wait_for_revision(urgent, 9)
    tasks[0].cancel()
    await _wait_for_revision(urgent, 0)
    tasks[1].cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def test_repairs_wait_for_the_agent_up_to_a_limit(tmp_path: Path) -> None:
    restored: asyncio.Queue[str] = asyncio.Queue()
    socket = tmp_path / "proxies.sock"
    proxy = AgentReporter(socket)
    reports = [f"link {number}" for number in range(reporter.RESTORED_WAITING_MAX + 1)]
    for report in reports:
        proxy.report_restored(report)
    agent = ProxyListener(socket, lambda _: None, on_restored=restored.put_nowait)
    async with in_background(agent.listen()), in_background(proxy.run()):
        assert [await restored.get() for _ in reports[1:]] == reports[1:]
