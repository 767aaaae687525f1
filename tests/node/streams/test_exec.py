"""Tests for the end of an exec stream."""

from __future__ import annotations

import asyncio

import pytest

from holdfast.node.streams.exec import serve
from holdfast.runtime.hollow_processes import HollowProcess
from holdfast.runtime.interface import ExecResult

CLOSING_STEPS = 5


class SlowlyClosingProcess(HollowProcess):
    is_closed = False

    async def close(self):
        for _ in range(CLOSING_STEPS):
            await asyncio.sleep(0)
        self.is_closed = True


class SilentClient:
    def __init__(self):
        self.has_exit_code = asyncio.Event()

    async def read(self):
        await asyncio.Future()

    async def write(self, frame):
        if frame.HasField("exit_code"):
            self.has_exit_code.set()


@pytest.mark.parametrize("steps", range(CLOSING_STEPS))
async def test_the_process_is_released_whenever_the_client_leaves_with_its_exit_code(steps):
    process, client = SlowlyClosingProcess(ExecResult(0, b"", b"")), SilentClient()
    serving = asyncio.create_task(serve(process, client))
    await client.has_exit_code.wait()
    for _ in range(steps):
        await asyncio.sleep(0)
    serving.cancel()
    with pytest.raises(asyncio.CancelledError):
        await serving
    assert process.is_closed
