"""Collects the Standbys, for `holdfast check`."""

from __future__ import annotations

import time

from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import standbys
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.evaluators.standbys import StandbysFact


async def collect_standbys(scope: CheckScope) -> StandbysFact | None:
    """Collect the backup and the problem of each standby."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        try:
            listed = (await client.list(standbys.RESOURCE, stale=True)).objects
        except ApiError as error:
            if error.reason is not Reason.NOT_FOUND:
                raise
            listed = []  # The control node runs an earlier release.
    states = []
    for standby in listed:
        condition, summary = standbys.problem(standby), standbys.summary(standby, time.time())
        states.append((standby.metadata.name, summary, condition.message if condition else ""))
    return StandbysFact(tuple(states))
