"""Collect the members of the cluster's federation for `holdfast check`."""

from __future__ import annotations

from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import federation
from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors.scope import CheckScope


async def collect_federation(scope: CheckScope) -> facts.FederationFact | None:
    """Collect the state of each member, if the cluster is in a federation."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        try:
            members = (await client.list(federation.RESOURCE, stale=True)).objects
        except ApiError:  # The release has no federation, or another check reports the error.
            return None
    problems, candidates = {}, []
    for member in members:
        trouble = federation.trouble_of(member)
        problems[member.metadata.name] = trouble.message if trouble else ""
        if member.spec.mayCoordinate:
            candidates.append(member.metadata.name)
    return facts.FederationFact(problems, tuple(candidates)) if members else None
