"""Explains automatic rollbacks and canary steps, for `holdfast why` and `holdfast plan`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import rollouts
from holdfast.control.features.rollouts.reports import CANARY_PAUSED

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import Diagnosis


def explain(entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Add the state of a workload's supervised rollout to its diagnosis."""
    workload = entry.message
    target = f"{workload.DESCRIPTOR.name.lower()}/{entry.key.name} -n {entry.key.namespace}"
    if failure := rollouts.true_condition(workload, rollouts.ROLLED_BACK):
        diagnosis.add(f"its template is not in use, because it was {failure.message}")
        diagnosis.suggest(
            "fix the template, or restore the old one", f"holdfast rollout undo {target}"
        )
        diagnosis.suggest("try the same template again", f"holdfast rollout retry {target}")
    elif analysis := rollouts.true_condition(workload, rollouts.ANALYSIS):
        if analysis.reason != CANARY_PAUSED:
            diagnosis.summary += f"; {analysis.message}"
            return
        diagnosis.add(f"its rollout waits at {analysis.message}")
        diagnosis.suggest("go on to the next step", f"holdfast rollout promote {target}")
        diagnosis.suggest("or return to the last good revision", f"holdfast rollout abort {target}")
