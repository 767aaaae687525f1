"""Finds the members of the federation that this cluster cannot work with."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.federation import federation

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.overview.scope import OverviewScope


def member_faults(scope: OverviewScope) -> Iterator[tuple[CacheEntry, str, float, str]]:
    """Yield each such member with a summary, a start time and a cause. A namespace has none."""
    if scope.namespace:
        return
    for entry in scope.caller.list(federation.RESOURCE):
        if (trouble := federation.trouble_of(entry.message)) is not None:
            summary = "Silent" if trouble.status == "False" else "Out of step"
            yield entry, summary, trouble.lastTransitionTime.seconds, trouble.message
