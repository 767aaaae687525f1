"""Collects the claims that are being filled from backups, for `holdfast check`."""

from __future__ import annotations

from holdfast.api.client import Client
from holdfast.api.features.backups import restores
from holdfast.api.objects import conditions
from holdfast.api.objects.storage import claims
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.evaluators.restores import RestoresFact


async def collect_restores(scope: CheckScope) -> RestoresFact | None:
    """Collect the incomplete claims of all namespaces."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        all_claims = (await client.list(claims.CLAIMS, stale=True)).objects
    incomplete = list(filter(restores.is_incomplete, all_claims))
    failures = tuple(
        (
            claim.metadata.namespace,
            claim.metadata.name,
            conditions.condition(claim.status.conditions, restores.CONDITION).message,
        )
        for claim in incomplete
        if restores.state(claim) == restores.RestoreReason.FAILED
    )
    return RestoresFact(len(incomplete), failures)
