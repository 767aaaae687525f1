"""Finds the Placements whose objects have failed in a member."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.federation import placements
from holdfast.api.objects import conditions

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.overview.scope import OverviewScope


async def placement_faults(scope: OverviewScope) -> list[tuple[CacheEntry, str, float, str]]:
    """Return each stalled Placement with a summary, a start time and a cause."""
    faults: list[tuple[CacheEntry, str, float, str]] = []
    async for entry in scope.entries(placements.RESOURCE):
        stalled = conditions.condition(entry.message.status.conditions, placements.STALLED)
        if stalled is not None and stalled.status == "True":
            faults.append((entry, "Stalled", stalled.lastTransitionTime.seconds, stalled.message))
    return faults
