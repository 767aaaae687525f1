"""Finds the ServiceExports and ServiceImports whose conditions report a problem."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from holdfast.api.crd.objects import content_of
from holdfast.api.features.federation.multicluster import EXPORTS, IMPORTS, problems

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.overview.scope import OverviewScope


async def service_faults(scope: OverviewScope) -> AsyncIterator[tuple[CacheEntry, str, str]]:
    """Yield each such object in the scope, with a summary and the cause."""
    for resource, summary in ((EXPORTS, "Not exported as is"), (IMPORTS, "Not imported")):
        async for entry in scope.entries(resource):
            causes = problems(content_of(entry.message))
            if causes and scope.readiness.has_lasted(
                entry.message.metadata.creationTimestamp.seconds
            ):
                yield entry, summary, causes[0]
