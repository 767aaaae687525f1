"""Race staggered attempts and keep the first that succeeds (RFC 8305, "Happy Eyeballs").

A dead or frozen server then costs only a short delay instead of a full timeout.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, TypeVar

from holdfast.system.process.concurrency import cancel_and_wait, wait_for_event

HEAD_START_S = 0.3
"""The delay between attempts: longer than a handshake, but too short for a user to notice."""

Won = TypeVar("Won")
"""The result type of an attempt."""


async def first_successful(
    attempts: Iterable[Callable[[], Coroutine[Any, Any, Won]]],
    drop: Callable[[Won], None] = lambda _: None,
) -> Won:
    """Return the result of the first attempt that succeeds, and cancel the others.

    Each attempt starts HEAD_START_S after the previous one, or as soon as one fails. `drop` is
    called with the result of any other attempt that also succeeded, so that you can release it. If
    all attempts fail, the first one's error is raised.
    """
    not_started = deque(attempts)
    tasks: list[asyncio.Task[Won]] = []
    winner: asyncio.Task[Won] | None = None
    finished = asyncio.Event()  # set when an attempt ends
    try:
        while winner is None:
            if not_started:
                tasks.append(asyncio.create_task(not_started.popleft()()))
                tasks[-1].add_done_callback(lambda _: finished.set())
            elif all(task.done() for task in tasks):
                return tasks[0].result()
            await wait_for_event(finished, HEAD_START_S if not_started else None)
            finished.clear()
            winner = next((task for task in tasks if _has_succeeded(task)), None)
        return winner.result()
    finally:
        await cancel_and_wait(*tasks)
        for task in tasks:
            if task is not winner and _has_succeeded(task):
                drop(task.result())


def _has_succeeded(task: asyncio.Task[Any]) -> bool:
    return task.done() and not task.cancelled() and task.exception() is None
