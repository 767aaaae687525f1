"""Reports for `holdfast plan` how a workload's rollout would be supervised.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.objects import rollouts
from holdfast.api.rollout.history import REVISION_RESOURCES
from holdfast.control.planning.simulation.hooks import PlanHooks

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry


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


def register(hooks: PlanHooks) -> None:
    """Add the remarks about supervised rollouts."""
    hooks.workload_remarks.append(plan_remarks)
