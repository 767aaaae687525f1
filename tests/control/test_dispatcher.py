"""The dispatcher runs the work of each key once, and ends it when the key is stopped."""

from __future__ import annotations

import asyncio

import pytest

from holdfast.control.dispatcher import TaskDispatcher


async def work(trace: list[str]) -> None:
    trace.append("started")
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(0)
        trace.append("ended")


async def fail(trace: list[str]) -> None:
    trace.append("failed")
    raise OSError


async def test_sync_leaves_the_work_of_remaining_keys_alone() -> None:
    async with asyncio.TaskGroup() as group:
        tasks = TaskDispatcher[str, list[str]](group, work)
        tasks.sync({"a": [], "b": []})
        await asyncio.sleep(0)
        tasks.sync({"b": [], "c": []})
        assert dict(tasks) == {"b": ["started"], "c": []}
        tasks.sync({})


async def test_a_successor_does_not_overlap_work_that_was_waited_for() -> None:
    trace: list[str] = []
    async with asyncio.TaskGroup() as group:
        tasks = TaskDispatcher[str, list[str]](group, work)
        for _ in range(2):
            tasks.start("a", trace)
            await asyncio.sleep(0)
            await tasks.stop_and_wait("a")
    assert trace == ["started", "ended"] * 2


async def test_an_error_ends_the_group() -> None:
    with pytest.raises(ExceptionGroup):
        async with asyncio.TaskGroup() as group:
            TaskDispatcher[str, list[str]](group, fail).start("a", [])


async def test_work_whose_error_is_contained_is_not_repeated() -> None:
    trace: list[str] = []
    async with asyncio.TaskGroup() as group:
        tasks = TaskDispatcher[str, list[str]](group, fail, contains_errors=True)
        for _ in range(2):
            tasks.start("a", trace)
            await asyncio.sleep(0)
        assert not tasks.stop("a")
    assert trace == ["failed"]
