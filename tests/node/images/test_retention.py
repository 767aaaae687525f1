"""Test that garbage collection keeps the imported images that the cluster needs."""

from __future__ import annotations

import random
from collections.abc import Sequence
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.node.images.gc_policy import MIN_AGE_S, ImageDisk, ImageGcPolicy
from holdfast.node.images.image_gc import ImageGarbageCollector
from holdfast.node.images.pull_records import PUBLIC, PullRecords
from holdfast.node.images.retention import KEPT_S, ImportedImageRetention
from holdfast.runtime.hollow import INSTANT, HollowMachine, consecutive_addresses, image
from holdfast.runtime.hollow_runtime import HollowRuntime


@pytest.mark.parametrize("under_pressure", [False, True])
async def test_imports_go_only_when_nothing_needs_them(
    tmp_path: Path, under_pressure: bool
) -> None:
    rng, now, records = random.Random(1), 0.0, tmp_path / "pulls.json"
    machine = HollowMachine(rng, consecutive_addresses(1), frozenset({"previous", "obsolete"}))
    await PullRecords(records).grant(machine.pull("pulled"), "pulled", [PUBLIC], intended=False)
    needed: set[str] | None = None

    async def select(names: Sequence[str]) -> set[str]:
        if needed is None:
            raise ApiError(Reason.UNAVAILABLE, "no control node answers")
        return needed.intersection(names)

    collector = ImageGarbageCollector(
        HollowRuntime(machine, lambda: now, INSTANT, rng),
        ImageGcPolicy(),
        lambda: now,
        lambda _: ImageDisk(100 << 20, 0),
        ImportedImageRetention(records, select),
    )

    async def remaining_after(delay_s: float) -> set[str]:
        nonlocal now
        now += delay_s
        await collector.collect([], every=under_pressure)
        return {each.tags[0] for each in machine.images()}

    await remaining_after(0)
    assert await remaining_after(MIN_AGE_S) == {"previous", "obsolete"}
    needed = {"previous"}
    assert await remaining_after(1) == {"previous", "obsolete"}
    assert await remaining_after(KEPT_S) == {"previous"}
    assert "Imported images of 1 MiB are kept" in await collector.collect([])
    needed = set()
    assert await remaining_after(KEPT_S) == set()


async def test_a_pulled_image_that_is_imported_under_another_name_counts_as_imported() -> None:
    records, pulled = PullRecords(None), image("base:1")
    await records.grant(pulled.id, "base:1", [PUBLIC], intended=False)
    assert records.was_pulled(pulled)
    assert not records.was_pulled(pulled._replace(tags=("base:1", "localhost/compose/web:1")))
