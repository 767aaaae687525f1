"""Runs blocking work on volumes so that it never outlasts the task that began it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeVar

from holdfast.system.process.concurrency import uninterrupted

_Result = TypeVar("_Result")


async def run_to_end(
    work: Callable[[], _Result], stop: Callable[[], None] = lambda: None
) -> _Result:
    """Run `work` in a thread. If cancelled, call `stop` and wait for the thread.

    Use it for all work that changes a directory. After `asyncio.to_thread` is cancelled, its thread
    goes on, and races with the cleanup and with the next attempt.
    """
    return await uninterrupted(asyncio.to_thread(work), stop)
