"""Test the informer's delivery of existing objects and of the changes that follow them."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path

from holdfast.control.cache import CacheEventType, CacheUpdate
from holdfast.control.informer import BATCH_MAX, Informer
from tests.control.cache.fakes import drop, open_store, pod, put


async def test_existing_objects_precede_the_changes_made_while_they_are_delivered(
    tmp_path: Path,
) -> None:
    names = [f"pod-{number:04}" for number in range(10 * BATCH_MAX + 1)]
    seen: list[tuple[CacheEventType, str]] = []
    has_begun, has_ended = asyncio.Event(), asyncio.Event()

    def handle(_resource: str, updates: Sequence[CacheUpdate]) -> None:
        assert len(updates) <= BATCH_MAX
        seen.extend((update.type, (update.new or update.old).key.name) for update in updates)
        has_begun.set()

    async def step() -> bool:
        assert len(seen) >= len(names), "the consumer runs only once it has seen every object"
        if len(seen) == len(names) + 2:
            has_ended.set()
        return False

    async with open_store(tmp_path) as store, asyncio.timeout(10):
        await store.commit(*(put(pod(name)) for name in names))
        running = asyncio.create_task(Informer(store.cache, ["pods"], handle).run(step))
        await has_begun.wait()
        await store.commit(drop(names[-1]), put(pod("later")))
        await has_ended.wait()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
    assert seen == [
        *((CacheEventType.ADDED, name) for name in names),
        (CacheEventType.DELETED, names[-1]),
        (CacheEventType.ADDED, "later"),
    ]
