"""The helpers for background tasks leave no task running, and keep its errors from its owner."""

from __future__ import annotations

import asyncio

import pytest

from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import (
    TaskSet,
    cancel_and_wait,
    in_background,
    wait_for_event,
)


async def fail_slowly_when_cancelled() -> None:
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(0)
        raise OSError


async def test_a_set_holds_its_tasks_in_order_until_they_end() -> None:
    tasks = TaskSet()
    started = [tasks.spawn(fail_slowly_when_cancelled()) for _ in range(20)]
    await asyncio.sleep(0)
    assert list(tasks) == started
    await cancel_and_wait(*tasks)
    assert all(task.done() for task in started) and not tasks


async def test_background_work_does_not_replace_the_error_of_its_block() -> None:
    with pytest.raises(KeyError):
        async with in_background(fail_slowly_when_cancelled()) as task:
            await asyncio.sleep(0)
            raise KeyError
    assert task.done()


async def test_a_wait_ends_with_its_timeout_or_its_event() -> None:
    event = asyncio.Event()
    await wait_for_event(event, 0)
    asyncio.get_running_loop().call_soon(event.set)
    await wait_for_event(event)
    assert event.is_set()


async def test_a_timeout_expires_while_a_cancelled_task_cleans_up() -> None:
    steps = []

    async def work() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            await wait_for_event(asyncio.Event(), 0)
            steps.append("closed")

    async with in_background(work()) as task:
        await asyncio.sleep(0)
    assert task.cancelled() and steps == ["closed"]


async def test_a_timeout_does_not_swallow_a_cancellation_that_arrives_with_it() -> None:
    async def work() -> None:
        task = asyncio.current_task()
        async with concurrency.timeout(0):
            asyncio.get_running_loop().call_soon(task.cancel)
            await asyncio.Event().wait()

    with pytest.raises(asyncio.CancelledError):
        await asyncio.create_task(work())
