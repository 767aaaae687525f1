"""The check of `holdfast check` for VolumeMoves that cannot advance.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.cli.checks import facts
from holdfast.cli.checks.results import CheckResult, problems_or, warning


def check_volume_moves(fact: facts.VolumeMovesFact) -> list[CheckResult]:
    """Warn about each move that waits for something."""
    problems = (
        warning(
            f"{namespace}/{name} is {waiting}", f"`holdfast why volumemove/{name} -n {namespace}`"
        )
        for namespace, name, waiting in fact.moves
        if waiting
    )
    return problems_or(f"{len(fact.moves)} in progress", problems)
