"""Run a group of endless coroutines that all stop when one of them does."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any

from holdfast.system.process.concurrency import cancel_and_wait


async def run_together(*coroutines: Coroutine[Any, Any, None]) -> None:
    """Run the coroutines until cancelled or until one ends, then cancel and await the rest.

    They are cancelled in reverse order. Raises the error of the first one to end. If that one
    returned normally, raises RuntimeError, because each is expected to run forever.
    """
    tasks = [asyncio.create_task(work) for work in coroutines]
    first: asyncio.Future[asyncio.Task[None]] = asyncio.get_running_loop().create_future()

    def on_done(task: asyncio.Task[None]) -> None:
        if not first.done():
            first.set_result(task)

    for task in tasks:
        task.add_done_callback(on_done)
    try:
        ended_task = await first
    finally:
        await cancel_and_wait(*reversed(tasks))
    ended_task.result()
    raise RuntimeError(f"{ended_task.get_coro()} stopped unexpectedly")
