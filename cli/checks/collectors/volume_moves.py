"""Collect the state of the cluster's VolumeMoves, for `holdfast check`."""

from __future__ import annotations

from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.volumes import moves
from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors.scope import CheckScope


async def collect_volume_moves(scope: CheckScope) -> facts.VolumeMovesFact | None:
    """Collect the moves that have work left, or None if there are none."""
    if scope.endpoint is None:
        return None
    async with Client.connect(scope.endpoint, others=scope.impersonation) as client:
        try:
            listing = await client.list(moves.RESOURCE, stale=True)
        except ApiError as error:
            if error.reason in (Reason.NOT_FOUND, Reason.NOT_BUILT, Reason.BAD_REQUEST):
                return None  # An older control node does not know the kind.
            raise
    active = tuple(
        (move.metadata.namespace, move.metadata.name, moves.waiting_message(move))
        for move in listing.objects
        if move.status.step or not moves.is_finished(move)
    )
    return facts.VolumeMovesFact(active) if active else None
