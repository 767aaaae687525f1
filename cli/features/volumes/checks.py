"""The check for VolumeMoves that cannot advance."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.errors import Reason
from holdfast.api.features.volumes import moves
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.objects import read_health
from holdfast.cli.checks.results import CheckResult, HealthCheck, problems_or, warning

if TYPE_CHECKING:
    from holdfast.cli.checks.table import CheckRegistry


def register(checks: CheckRegistry) -> None:
    """Add the feature's checks."""
    check = HealthCheck(
        "volume moves", "moves that cannot advance", VolumeMovesFact, check_volume_moves
    )
    checks.add(check, collect_volume_moves, after="federation")


@dataclass(frozen=True, slots=True)
class VolumeMovesFact:
    """The VolumeMoves that are unfinished, or still cleaning up."""

    moves: tuple[tuple[str, str, str], ...]
    """The namespace and name of each, and what it waits for or ""."""


async def collect_volume_moves(scope: CheckScope) -> VolumeMovesFact | None:
    """Collect the moves that have work left, or None if there are none."""
    unknown_kind = (Reason.NOT_FOUND, Reason.NOT_BUILT, Reason.BAD_REQUEST)
    active = tuple(
        (move.metadata.namespace, move.metadata.name, waiting)
        for move, waiting in await read_health(scope, moves.RESOURCE, "MoveWaiting", unknown_kind)
        if move.status.step or not moves.is_finished(move)
    )
    return VolumeMovesFact(active) if active else None


def check_volume_moves(fact: VolumeMovesFact) -> list[CheckResult]:
    """Warn about each move that waits for something."""
    problems = (
        warning(
            f"{namespace}/{name} is {waiting}", f"`holdfast why volumemove/{name} -n {namespace}`"
        )
        for namespace, name, waiting in fact.moves
        if waiting
    )
    return problems_or(f"{len(fact.moves)} in progress", problems)
