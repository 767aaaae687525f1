"""Finds the backup repositories, schedules and standbys that do not work."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any

from holdfast.api.features.backups import backups, standbys

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.overview.scope import OverviewScope


async def failures(scope: OverviewScope) -> AsyncIterator[tuple[CacheEntry, Any]]:
    """Yield each with its failed condition. A schedule is left to its repository if that fails."""
    failing_repositories = set()
    async for entry in scope.entries(backups.REPOSITORIES):
        if condition := backups.failed_condition(entry.message):
            failing_repositories.add(entry.key.name)
            yield entry, condition
    async for entry in scope.entries(backups.SCHEDULES):
        condition = backups.failed_condition(entry.message)
        if condition and entry.message.spec.template.repository not in failing_repositories:
            yield entry, condition
    async for entry in scope.entries(standbys.RESOURCE):
        if condition := standbys.problem(entry.message):
            yield entry, condition
