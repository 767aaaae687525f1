"""Collect the stalled Placements and the orphaned objects for `holdfast check`."""

from __future__ import annotations

from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import placements
from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors.scope import CheckScope


async def collect_placements(scope: CheckScope) -> facts.PlacementsFact | None:
    """Collect the state of Placements, if the cluster has any or runs objects of one."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        try:
            own = (await client.list(placements.RESOURCE, stale=True)).objects
            reports = (await client.list(placements.REPORTS, stale=True)).objects
        except ApiError:  # The release has no Placements, or another check reports the error.
            return None
    stalled = {
        (placement.metadata.namespace, placement.metadata.name): condition.message
        for placement in own
        for condition in placement.status.conditions
        if (condition.type, condition.status) == (placements.STALLED, "True")
    }
    orphans = tuple(
        f"{placements.object_text(state.resource, state.name)} in {state.namespace}"
        for state in (report.report for report in reports)
        if state.phase == placements.PlacedPhase.ORPHANED
    )
    return facts.PlacementsFact(stalled, orphans) if own or reports else None
