"""Test that the agent reports a netproxy that does not answer as unknown."""

from __future__ import annotations

import asyncio
from pathlib import Path

from holdfast.api.objects.network_probes import SOCKET
from holdfast.node.agent.proxy_monitor import ProxyMonitor
from holdfast.node.nodestatus import NETWORK_UNAVAILABLE, NodeHealth
from holdfast.system.metrics import unix_socket
from holdfast.system.process.concurrency import in_background


async def test_the_condition_is_unknown_until_netproxy_answers(tmp_path: Path) -> None:
    statuses: asyncio.Queue[str] = asyncio.Queue()

    def on_change() -> None:
        health = NodeHealth().observe("", monitor.conditions(""), 1.0)
        statuses.put_nowait(health.since[NETWORK_UNAVAILABLE][0])

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            writer.write(await reader.read())
        finally:
            writer.close()

    monitor = ProxyMonitor(tmp_path, {}, on_change)
    monitor.has_proxy.set()
    async with in_background(monitor.run(0.1)):
        assert await statuses.get() == "Unknown"
        async with in_background(unix_socket.listen(tmp_path / SOCKET, answer)):
            assert await statuses.get() == "False"
