"""Whether a PodDisruptionBudget allows a pod to be evicted.

The rules follow pkg/registry/core/pod/storage/eviction.go, with one difference. Kubernetes refuses
to evict a pod that two budgets cover. Holdfast evicts it if every covering budget allows that.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.api.errors import ApiError, Cause, CauseReason, Reason
from holdfast.api.messages import copy_of
from holdfast.api.objects import conditions, readiness
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.policy.v1 import policy_pb2 as policy

RESOURCE = "poddisruptionbudgets.policy"
ALLOWED = "DisruptionAllowed"


def covers(budget: policy.PodDisruptionBudget, labels: Mapping[str, str]) -> bool:
    """Return whether a budget covers pods in its namespace that have these labels."""
    return selector(budget).matches(labels)


def selector(budget: policy.PodDisruptionBudget) -> selectors.LabelSelector:
    """Return a budget's selector. An absent one matches no pod, and an empty one matches all."""
    spec = budget.spec
    return selectors.from_message(spec.selector if spec.HasField("selector") else None)


def is_protected(pod: core.Pod) -> bool:
    """Return whether budgets apply to the pod: it is not pending, finished or terminating."""
    terminating = pod.metadata.HasField("deletionTimestamp")
    return not terminating and pod.status.phase not in ("", "Pending", *readiness.FINISHED)


def consume_disruption(
    budget: policy.PodDisruptionBudget, pod: core.Pod, now: float
) -> policy.PodDisruptionBudget | None:
    """Return a copy of the budget that accounts for evicting the pod, or None if it is unaffected.

    It assumes that budgets apply to the pod (see `is_protected`).

    Raises ApiError (TooManyRequests) if the budget does not allow the eviction.
    """
    status, name = budget.status, budget.metadata.name
    if not counts_against(budget, pod):
        return None
    if status.observedGeneration < budget.metadata.generation:
        raise _eviction_error(pod, f"the disruption budget {name} is still being processed")
    if status.disruptionsAllowed <= 0:
        raise _eviction_error(pod, f"the disruption budget {name} {_denial_reason(status)}")
    new = copy_of(budget)
    conditions.set_count(new.status, "disruptionsAllowed", status.disruptionsAllowed - 1)
    if readiness.pod_ready(pod):
        conditions.set_count(new.status, "currentHealthy", status.currentHealthy - 1)
    set_allowed_condition(new.status, now)
    return new


def counts_against(budget: policy.PodDisruptionBudget, pod: core.Pod) -> bool:
    """Return whether evicting a protected pod consumes one of the budget's allowed disruptions.

    A ready pod always does. An unready pod does not if the policy is AlwaysAllow, or if the budget
    requires healthy pods and has enough of them.
    """
    if readiness.pod_ready(pod):
        return True
    if budget.spec.unhealthyPodEvictionPolicy == "AlwaysAllow":
        return False
    return not budget.status.currentHealthy >= budget.status.desiredHealthy > 0


def allowed(budget: policy.PodDisruptionBudget) -> int:
    """Return the number of disruptions allowed now, which is 0 while the status is out of date."""
    status = budget.status
    is_observed = status.observedGeneration >= budget.metadata.generation
    return max(0, status.disruptionsAllowed) if is_observed else 0


def set_allowed_condition(
    status: policy.PodDisruptionBudgetStatus, now: float, problem: str = ""
) -> None:
    """Set the DisruptionAllowed condition from `status.disruptionsAllowed`.

    `problem` is the error message if the controller could not compute the status, and otherwise "".
    """
    allowed = status.disruptionsAllowed > 0
    reason = "SufficientPods" if allowed else "SyncFailed" if problem else "InsufficientPods"
    state = "True" if allowed else "False"
    conditions.set_condition(status.conditions, ALLOWED, state, now, reason, problem)
    condition = conditions.condition(status.conditions, ALLOWED)
    condition.observedGeneration = status.observedGeneration


def _denial_reason(status: policy.PodDisruptionBudgetStatus) -> str:
    """Return why a budget allows no disruptions, as a clause that follows its name."""
    condition = conditions.condition(status.conditions, ALLOWED)
    if condition is not None and condition.message:
        return f"allows no disruptions: {condition.message}"
    needs, healthy = status.desiredHealthy, status.currentHealthy
    return f"needs {format_count(needs, 'healthy pod')} and has {healthy}"


def _eviction_error(pod: core.Pod, reason: str) -> ApiError:
    name = pod.metadata.name
    cause = Cause(CauseReason.BUDGET, "", reason)
    message = f'cannot evict pod "{name}": {reason}'
    return ApiError(Reason.TOO_MANY_REQUESTS, message, "pods", name, (cause,))
