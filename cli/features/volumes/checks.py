"""The check for VolumeMoves that cannot advance."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.volumes import moves
from holdfast.cli.checks.kinds import CheckedObject, KindCheck, problem_rows
from holdfast.cli.checks.results import CheckResult, problems_or

if TYPE_CHECKING:
    from holdfast.cli.checks.table import CheckRegistry


def register(checks: CheckRegistry) -> None:
    """Add the feature's checks."""
    check = KindCheck(
        "volume moves",
        "moves that cannot advance",
        {"volumemove": moves.RESOURCE},
        _check_moves,
        reason="MoveWaiting",
        absent=(),
    )
    checks.add_kind(check, after="federation")


def _check_moves(objects: Sequence[CheckedObject]) -> list[CheckResult]:
    """Warn about each move that has work left, and waits for something."""
    active = [it for it in objects if it.message.status.step or not moves.is_finished(it.message)]
    problems = problem_rows(active, lambda it: f"{it.namespace}/{it.name} is {it.problem}")
    return problems_or(f"{len(active)} in progress", problems) if active else []
