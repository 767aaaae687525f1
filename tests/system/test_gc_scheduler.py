"""Test that the scheduler of Python's garbage collector frees cycles and keeps each pause short.

The scheduler's limits are all numbers of objects:

- `YOUNG_MIN`: no collection runs while there are fewer young objects.
- `YOUNG_MAX`: Python collects by itself when allocations exceed deallocations by this many.
- `SCAN_MAX`: the most that one collection scans.
- `SCAN_RATE`: the average that is scanned per interval, that is, per call of `collect_if_due`.
- `OLDER_MAX`: with more unfrozen objects, the survivors of a collection are frozen (`gc.freeze`).
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import sys
import weakref
from collections.abc import Iterator

import pytest

from holdfast.system.process.gc_scheduler import (
    OLDER_MAX,
    SCAN_MAX,
    SCAN_RATE,
    SKIPS_MAX,
    YOUNG_MAX,
    YOUNG_MIN,
    GcScheduler,
    intervals_to_skip,
)


class ReferenceCycle:
    """An object that references itself, so that only a garbage collection can free it."""

    def __init__(self) -> None:
        self.itself = self


@pytest.fixture
def gc_scheduler() -> Iterator[GcScheduler]:
    """Yield a scheduler that controls the garbage collector during the test."""
    scheduler = GcScheduler()
    scheduler.finish_startup()
    yield scheduler
    scheduler.restore_defaults()


def test_cycle_among_few_new_objects_is_collected(gc_scheduler: GcScheduler) -> None:
    cycle_ref = weakref.ref(ReferenceCycle())
    assert cycle_ref() is not None
    survivors = [[] for _ in range(YOUNG_MIN)]
    gc_scheduler.collect_if_due()
    assert cycle_ref() is None
    assert len(survivors) == YOUNG_MIN


def test_collection_is_skipped_if_few_objects_are_new(gc_scheduler: GcScheduler) -> None:
    gc.collect()
    cycle_ref = weakref.ref(ReferenceCycle())
    gc_scheduler.collect_if_due()
    assert cycle_ref() is not None


def test_cycle_that_survives_one_collection_is_freed_by_the_next(gc_scheduler: GcScheduler) -> None:
    survivors: list[object] = [ReferenceCycle(), *([] for _ in range(YOUNG_MIN))]
    cycle_ref = weakref.ref(survivors[0])
    gc_scheduler.collect_if_due()
    survivors[0] = None
    survivors += [[] for _ in range(YOUNG_MIN)]
    gc_scheduler.collect_if_due()
    assert cycle_ref() is None


@pytest.mark.parametrize("burst", [YOUNG_MAX // 2, 3 * YOUNG_MAX // 2, 10 * YOUNG_MAX])
def test_cycles_created_in_a_burst_are_collected(gc_scheduler: GcScheduler, burst: int) -> None:
    cycle_refs: list[weakref.ref[ReferenceCycle]] = []
    survivors: list[list[object]] = []
    for number in range(burst):
        survivors.append([])
        if number % 1_000 == 0:
            cycle_refs.append(weakref.ref(ReferenceCycle()))
    gc_scheduler.collect_if_due()
    assert not any(cycle_ref() for cycle_ref in cycle_refs)


def test_cycle_released_at_the_end_of_a_burst_is_collected(gc_scheduler: GcScheduler) -> None:
    cycle = ReferenceCycle()
    cycle_ref = weakref.ref(cycle)
    survivors = [[] for _ in range(3 * YOUNG_MAX // 2)]
    del cycle
    gc_scheduler.collect_if_due()
    assert cycle_ref() is None
    assert survivors


def test_no_collection_scans_more_than_the_limit(gc_scheduler: GcScheduler) -> None:
    scanned_counts: list[int] = []

    def on_collect(phase: str, info: dict[str, int]) -> None:
        if phase == "start":
            generations = range(info["generation"] + 1)
            scanned_counts.append(
                sum(len(gc.get_objects(generation=generation)) for generation in generations)
            )

    survivors: list[list[object]] = []
    gc.callbacks.append(on_collect)
    try:
        for new_objects in (100, 3_000, YOUNG_MAX, 100, 5 * YOUNG_MAX, YOUNG_MIN, 7 * YOUNG_MAX):
            survivors += [[] for _ in range(new_objects)]
            gc_scheduler.collect_if_due()
    finally:
        gc.callbacks.remove(on_collect)
    assert len(scanned_counts) > 12
    assert max(scanned_counts) <= SCAN_MAX


def test_new_objects_are_counted_when_as_many_old_ones_are_freed(gc_scheduler: GcScheduler) -> None:
    old: list[list[object]] = [[] for _ in range(2 * SCAN_MAX)]
    for _ in range(2):
        gc_scheduler.collect_if_due()
    new: list[list[object]] = []
    for _ in range(2 * SCAN_MAX):
        new.append([])
        old.pop()
    before = gc.get_freeze_count()
    gc_scheduler.collect_if_due()  # collecting this many objects would block the event loop
    assert gc.get_freeze_count() >= before + len(new)
    assert len(gc.get_objects(generation=0)) < YOUNG_MIN


def test_survivors_of_a_large_collection_are_frozen(gc_scheduler: GcScheduler) -> None:
    before = gc.get_freeze_count()
    survivors = [[] for _ in range(OLDER_MAX + 1)]
    gc_scheduler.collect_if_due()
    assert gc.get_freeze_count() - before >= len(survivors)
    assert len(gc.get_objects()) < YOUNG_MIN


@pytest.mark.parametrize(
    ("young", "growth", "ahead", "skips"),
    [
        (0, 0, 0, 0),
        (0, -5, YOUNG_MAX, SKIPS_MAX),
        (0, 100, 2 * SCAN_RATE, 1),
        (0, YOUNG_MAX // 2, YOUNG_MAX, 2),
        (YOUNG_MAX - 1, 100, YOUNG_MAX, 0),
    ],
)
def test_objects_are_not_counted_while_no_collection_can_be_due(young, growth, ahead, skips):
    assert intervals_to_skip(young, growth, ahead) == skips


def test_large_collection_delays_the_next_one(gc_scheduler: GcScheduler) -> None:
    survivors = [[] for _ in range(5 * SCAN_RATE // 2)]
    gc_scheduler.collect_if_due()
    cycle_ref = weakref.ref(ReferenceCycle())
    survivors += [[] for _ in range(SCAN_RATE)]
    gc_scheduler.collect_if_due()
    gc_scheduler.collect_if_due()
    assert cycle_ref() is not None
    gc_scheduler.collect_if_due()
    assert cycle_ref() is None


async def test_automatic_collection_is_restored_on_shutdown() -> None:
    gc.set_threshold(700, 10, 10)  # An earlier test may have left other thresholds.
    default_threshold = gc.get_threshold()
    gc_scheduler = GcScheduler()
    assert not gc.isenabled()
    gc_scheduler.finish_startup()
    assert gc.get_threshold() != default_threshold
    task = asyncio.create_task(gc_scheduler.run())
    await asyncio.sleep(0)
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task
    assert gc.isenabled()
    assert gc.get_threshold() == default_threshold


def test_no_young_object_is_referenced_at_a_thread_switch(gc_scheduler: GcScheduler) -> None:
    """The scheduler holds no reference to a young object whenever threads could switch.

    Threads switch at the calls that a profiler sees, so the test checks there that a young object's
    reference count stays the same. This matters because a thread that is building a tuple fails
    with SystemError if other code holds a reference to that tuple.
    """
    young_object: list[object] = []
    counts: set[int] = set()
    sys.setprofile(lambda *_: counts.add(sys.getrefcount(young_object)))
    try:
        gc_scheduler.collect_if_due()
    finally:
        sys.setprofile(None)
    assert len(counts) == 1
