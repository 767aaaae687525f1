"""Tests for the gate that limits how many of the nodes' batches are committed at once."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack

from holdfast.control.sessions.write_gate import (
    MEDIUM_BATCH_WRITES_MAX,
    WRITES_AT_ONCE,
    NodeWriteGate,
)

LARGE = MEDIUM_BATCH_WRITES_MAX + 1


async def test_the_gate_is_congested_only_while_a_batch_waits() -> None:
    gate = NodeWriteGate(congested_after_s=0)

    async def commit(writes: int) -> None:
        async with gate.admit(writes):
            pass

    async with AsyncExitStack() as admitted:
        for _ in range(WRITES_AT_ONCE):
            await admitted.enter_async_context(gate.admit(LARGE))
        await commit(1)  # A small batch does not wait for large ones.
        assert not gate.is_congested()
        cancelled = asyncio.create_task(commit(LARGE))
        await asyncio.sleep(0)
        assert gate.is_congested()
        cancelled.cancel()
        await asyncio.gather(cancelled, return_exceptions=True)
        assert not gate.is_congested()
        waiting = asyncio.create_task(commit(LARGE))
        await asyncio.sleep(0)
        assert not waiting.done()
    await waiting
    assert not gate.is_congested()
