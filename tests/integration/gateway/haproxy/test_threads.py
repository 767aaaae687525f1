"""Tests that the filters for request bodies withstand several threads, as larger machines have."""

from __future__ import annotations

import asyncio
import contextlib
import re
from pathlib import Path
from typing import Any

import pytest

from holdfast.gateway.haproxy import process
from holdfast.gateway.haproxy.plane import stop
from tests.integration.gateway.haproxy.harness import (
    agent,
    backend,
    connect,
    echo_server,
    frontend,
    route,
)
from tests.integration.gateway.haproxy.routes import mirror
from tests.support.ports import free_port

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("rule", [{"body_bytes_max": 1 << 20}, {"mirrors": [mirror("echo")]}])
async def test_parallel_uploads(tmp_path: Path, rule: dict[str, Any]) -> None:
    async def upload() -> None:
        async with connect(port) as client:
            for _ in range(100):
                reply = await client.get("a.test", "/", chunked, "POST", bytes(65536))
                assert reply.seen["bytes"] == 65536

    directory, port, chunked = tmp_path / "plane", free_port(), {"transfer-encoding": "chunked"}
    async with echo_server() as echo, contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(stop, directory)
        async with agent(directory) as plane:
            await plane.put(
                *frontend("http", port), route("a.test", rule), backend("echo", echo.port)
            )
        config = directory / process.CONFIG_FILE
        config.write_text(re.sub(r"nbthread \d+", "nbthread 4", config.read_text()))
        await process.reload(directory, "haproxy")
        await asyncio.gather(*(upload() for _ in range(32)))
