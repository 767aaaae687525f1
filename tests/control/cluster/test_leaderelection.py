"""Tests that leader-only work starts and stops with each term, and tests for `run_together`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import NamedTuple

import pytest

from holdfast.control.cluster.leaderelection import LeaderElector
from holdfast.control.taskgroup import run_together
from holdfast.system.process.concurrency import in_background


class View(NamedTuple):
    """A control node's view of Raft: the term, and whether this node is the leader."""

    term: int
    leads: bool


class RecordingWork:
    """Leader-only work that records its start and end. Like real work, it takes time to stop."""

    def __init__(self) -> None:
        self.story: list[str] = []  # The recorded events, such as "begins 3" for term 3.
        self.fail: Exception | None = None  # If set, `lead` raises it.
        self._changed = asyncio.Event()

    async def lead(self, term: int) -> None:
        self._record(f"begins {term}")
        if self.fail:
            raise self.fail
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            await asyncio.sleep(0)
            self._record(f"ended {term}")

    def _record(self, event: str) -> None:
        self.story.append(event)
        self._changed.set()

    async def until(self, *expected: str) -> None:
        """Wait until the recorded events are exactly `expected`."""
        async with asyncio.timeout(5):
            while self.story != list(expected):
                self._changed.clear()
                await self._changed.wait()


@asynccontextmanager
async def running_elector() -> AsyncIterator[tuple[LeaderElector, RecordingWork]]:
    """Yield a running `LeaderElector` and the leader-only work that it controls."""
    work = RecordingWork()
    elector = LeaderElector(work.lead)
    task = asyncio.create_task(elector.run())
    yield elector, work
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_work_runs_while_this_member_leads() -> None:
    async with running_elector() as (elector, work):
        elector.on_leadership_change(View(2, False))
        elector.on_leadership_change(View(3, True))
        await work.until("begins 3")
        elector.on_leadership_change(View(4, False))
        await work.until("begins 3", "ended 3")


async def test_leader_work_of_two_terms_never_overlaps() -> None:
    """Leadership is lost and regained before the event loop runs."""
    async with running_elector() as (elector, work):
        elector.on_leadership_change(View(3, True))
        await work.until("begins 3")
        elector.on_leadership_change(View(4, False))
        elector.on_leadership_change(View(5, True))
        await work.until("begins 3", "ended 3", "begins 5")


async def test_term_that_ends_before_its_work_starts_is_skipped() -> None:
    async with running_elector() as (elector, work):
        elector.on_leadership_change(View(3, True))
        elector.on_leadership_change(View(4, False))
        elector.on_leadership_change(View(5, True))
        await work.until("begins 5")


async def test_cancelling_the_elector_stops_the_work() -> None:
    async with running_elector() as (elector, work):
        elector.on_leadership_change(View(3, True))
        await work.until("begins 3")
    assert work.story == ["begins 3", "ended 3"]


async def test_failure_of_the_work_is_propagated() -> None:
    work = RecordingWork()
    work.fail = ValueError("mine")
    elector = LeaderElector(work.lead)
    elector.on_leadership_change(View(3, True))
    with pytest.raises(ValueError, match="mine"):
        await asyncio.wait_for(elector.run(), 5)


async def test_run_together_stops_all_tasks_when_one_ends() -> None:
    ended: list[str] = []

    async def waits(name: str) -> None:
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            ended.append(name)

    async def fails() -> None:
        await asyncio.sleep(0)
        raise ValueError("mine")

    async def stops() -> None:
        await asyncio.sleep(0)

    with pytest.raises(ValueError, match="mine"):
        await run_together(waits("a"), waits("b"), fails())
    assert ended == ["b", "a"], "tasks are cancelled in reverse order"
    with pytest.raises(RuntimeError, match="stopped unexpectedly"):
        await run_together(waits("c"), stops())
    task = asyncio.create_task(run_together(waits("d")))
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    assert ended == ["b", "a", "c", "d"]


async def test_the_work_can_be_restarted_within_its_term() -> None:
    async with running_elector() as (elector, work):
        elector.on_leadership_change(View(3, True))
        await work.until("begins 3")
        elector.restart()
        await work.until("begins 3", "ended 3", "begins 3")


async def test_standby_runs_between_terms_and_never_beside_one() -> None:
    work = RecordingWork()
    elector = LeaderElector(work.lead, lambda: work.lead(0))
    async with in_background(elector.run()):
        await work.until("begins 0")
        elector.on_leadership_change(View(3, True))
        await work.until("begins 0", "ended 0", "begins 3")
        elector.on_leadership_change(View(4, False))
        await work.until("begins 0", "ended 0", "begins 3", "ended 3", "begins 0")
