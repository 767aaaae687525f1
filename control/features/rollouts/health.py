"""Explains automatic rollbacks and canary steps, for `holdfast why` and `holdfast plan`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.objects import rollouts
from holdfast.api.rollout.history import REVISION_RESOURCES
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


def plan_remarks(entry: CacheEntry, *, replaces_pods: bool) -> Iterator[str]:
    """Yield what a plan says about a workload's rollout. `entry` is its state after the plan."""
    workload = entry.message
    policy = rollouts.policy_of(workload) if entry.key.resource in REVISION_RESOURCES else None
    if policy is None:
        return
    if failure := rollouts.true_condition(workload, rollouts.ROLLED_BACK):
        yield f"its template would not be in use, because it was {failure.message}"
        return
    analysis = rollouts.true_condition(workload, rollouts.ANALYSIS)
    if not replaces_pods and analysis is None:
        return
    if policy.steps:
        yield f"its canary steps are {', '.join(map(str, policy.steps))}"
    window = rollouts.format_duration(policy.window_s)
    yield f"it is rolled back if it fails, until {window} after its last pod is replaced"
    if analysis is not None:
        yield f"this plan ends at {analysis.message.partition(':')[0]}"
