"""Test which batches wait for those of other workers."""

from __future__ import annotations

import asyncio

from holdfast.control.workers.services import CommitGate


async def test_batches_pass_together_and_small_ones_first() -> None:
    gate, passed = CommitGate(), list[str]()

    async def commit(worker: str, writes: int) -> None:
        await gate.wait(worker, writes)
        passed.append(worker)

    await asyncio.gather(commit("a", 8), commit("b", 8), commit("c", 1))
    assert passed == ["c", "a", "b"]
    await commit("a", 8)  # it waits for "b" only for a moment
    assert passed[3:] == ["a"]
