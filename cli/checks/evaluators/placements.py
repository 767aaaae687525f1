"""Evaluate the state of Placements.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.kinds import cells
from holdfast.cli.checks import facts
from holdfast.cli.checks.results import CheckResult, problems_or, warning

NAMED_MAX = 3


def check_placements(fact: facts.PlacementsFact) -> list[CheckResult]:
    """Check that no Placement is stalled, and that the coordinator knows every placed object."""
    problems = [
        warning(f"placement {name}: {cause}", f"`holdfast why placement {name} -n {namespace}`")
        for (namespace, name), cause in fact.stalled.items()
    ]
    if fact.orphans:
        problems.append(
            warning(
                f"the coordinator has no template for {cells.joined(fact.orphans, NAMED_MAX)}",
                "apply the templates in the coordinator, or delete the objects here",
            )
        )
    return problems_or("none is stalled, and no placed object is orphaned", problems)
