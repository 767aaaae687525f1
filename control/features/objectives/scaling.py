"""Decides the replicas of all workloads of one objective, within its bounds and its cost.

Each workload has a policy of its own, which sees only that workload's requests. The cost is shared:
the workloads take what is left of it in the order of their names.

A selector such as `app: shop` also matches the shop's database. A workload is therefore scaled only
if the objective points at it or it serves measured requests, and a StatefulSet, whose members hold
data, is scaled down only if the objective names it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.objectives import slo
from holdfast.api.objects import cost
from holdfast.control.features.objectives import inventory
from holdfast.control.features.objectives.policy import (
    PolicyInput,
    Recommendation,
    ScalingPolicy,
    ScalingReason,
)
from holdfast.control.features.objectives.spending import PodPrices

if TYPE_CHECKING:
    from holdfast.api.slo.v1.slo_pb2 import ServiceLevelObjective
    from holdfast.control.cache import CacheEntry

REPLICAS_MAX = 100
"""The count beyond which an objective without `maxReplicas` adds no pods."""


@dataclass(slots=True)
class SelectedWorkload:
    """What the controller remembers about one workload of one objective."""

    entry: CacheEntry
    policy: ScalingPolicy
    prices: PodPrices = field(default_factory=PodPrices)
    other_scaler: str = ""
    """The HPA or the older objective that scales it, as KIND/NAME, or ""."""
    is_measured: bool = False
    """Whether it has served any of the objective's requests."""

    @property
    def replicas(self) -> int:
        """Return the desired number of pods."""
        return inventory.desired_replicas(self.entry.message)


class ScalingConditions(NamedTuple):
    """What holds for all workloads of an objective. See `PolicyInput`."""

    now: float
    incomplete: str
    spare_budget: float


def recommend_all(
    objective: ServiceLevelObjective,
    workloads: Sequence[SelectedWorkload],
    conditions: ScalingConditions,
) -> Iterator[Recommendation]:
    """Yield the replicas for each workload."""
    spec = objective.spec
    limit = cost.parse_rate(spec.cost) if spec.cost else None
    is_comparable = limit is None or currencies(workloads) <= {limit.currency}
    planned = sum(workload.prices.total(workload.replicas) for workload in workloads)
    for workload in workloads:
        if (idle := _reason_not_to_scale(objective, workload)) is not None:
            yield idle
            continue
        replicas, prices = workload.replicas, workload.prices
        most = spec.maxReplicas or max(REPLICAS_MAX, replicas, spec.minReplicas)
        message = f"more pods are needed, but the most replicas allowed are {most}"
        ceiling = Recommendation(most, ScalingReason.MAXIMUM, message)
        if limit is not None:
            others = planned - prices.total(replicas)
            affordable = prices.affordable(limit.amount_per_hour - others)
            message = f"more pods are needed, but they would cost more than {spec.cost}"
            if not is_comparable:
                affordable = replicas
                message = "more pods are needed, but the nodes are priced in another currency"
            if affordable < most:
                count = max(int(affordable), spec.minReplicas)
                ceiling = Recommendation(count, ScalingReason.COST, message)
        minimum, may_shrink = spec.minReplicas, _may_shrink(objective, workload)
        if not may_shrink:
            minimum = max(minimum, replicas)
        recommendation = _recommend(workload, minimum, ceiling, conditions)
        if not may_shrink:
            recommendation = _without_shrinking(recommendation, replicas)
        planned += prices.total(recommendation.replicas) - prices.total(replicas)
        yield recommendation


def currencies(workloads: Sequence[SelectedWorkload]) -> set[str]:
    """Return the currencies in which the workloads' nodes are priced."""
    return {currency for workload in workloads for currency in workload.prices.currencies}


def _may_shrink(objective: ServiceLevelObjective, workload: SelectedWorkload) -> bool:
    message = workload.entry.message
    return message.DESCRIPTOR.name == "Deployment" or slo.is_named(objective, message)


def _without_shrinking(wanted: Recommendation, replicas: int) -> Recommendation:
    rule = "a StatefulSet is scaled down only if spec.workloads names it"
    if wanted.replicas < replicas:
        return Recommendation(replicas, wanted.reason, f"{wanted.message}, but {rule}")
    is_held = (wanted.replicas, wanted.reason) == (replicas, ScalingReason.MINIMUM)
    return wanted._replace(message=rule) if is_held else wanted


def _points_at(objective: ServiceLevelObjective, workload: SelectedWorkload) -> bool:
    """Return whether the objective names the workload, or repeats a Deployment's whole selector."""
    message = workload.entry.message
    own, selector = message.spec.selector, objective.spec.selector
    return slo.is_named(objective, message) or (
        message.DESCRIPTOR.name == "Deployment"
        and not own.matchExpressions
        and all(selector.get(key) == value for key, value in own.matchLabels.items())
    )


def _recommend(
    workload: SelectedWorkload, minimum: int, ceiling: Recommendation, conditions: ScalingConditions
) -> Recommendation:
    message, replicas = workload.entry.message, workload.replicas
    wanted = workload.policy.recommend(
        PolicyInput(
            now=conditions.now,
            replicas=replicas,
            ready=message.status.readyReplicas,
            minimum=minimum,
            maximum=ceiling.replicas,
            revision=inventory.revision_of(message),
            is_rolling_out=inventory.is_rolling_out(message),
            incomplete=conditions.incomplete,
            spare_budget=conditions.spare_budget,
        )
    )
    if wanted.replicas > ceiling.replicas:
        if replicas <= ceiling.replicas:
            return ceiling
        bound = "spec.cost" if ceiling.reason is ScalingReason.COST else "spec.maxReplicas"
        return ceiling._replace(message=f"{bound} does not allow {replicas} replicas")
    if wanted.replicas < minimum:
        return Recommendation(minimum, ScalingReason.MINIMUM, f"spec.minReplicas is {minimum}")
    return wanted


def _reason_not_to_scale(
    objective: ServiceLevelObjective, workload: SelectedWorkload
) -> Recommendation | None:
    if objective.spec.mode == slo.REPORT:
        reason, message = ScalingReason.REPORT_ONLY, "spec.mode is Report"
    elif not slo.is_acting(objective):
        reason, message = ScalingReason.REPORT_ONLY, "only an objective with a latency scales"
    elif workload.entry.key.resource not in slo.SCALABLE:
        reason, message = ScalingReason.NOT_SCALABLE, "a DaemonSet cannot be scaled"
    elif workload.entry.message.metadata.HasField("deletionTimestamp"):
        reason, message = ScalingReason.NOT_SCALABLE, "it is being deleted"
    elif slo.excludes(objective, workload.entry.message):
        reason, message = ScalingReason.NOT_NAMED, "spec.workloads does not name it"
        if not objective.spec.workloads:
            message = f"its replicas would write to the same volume, and {message}"
    elif workload.other_scaler:
        reason, message = ScalingReason.OTHER_SCALER, f"{workload.other_scaler} scales it"
    elif not workload.replicas:
        reason, message = ScalingReason.ZERO, "it was scaled to zero, and stays there"
    elif not (workload.is_measured or _points_at(objective, workload)):
        reason, message = ScalingReason.NOT_MEASURED, "it has served none of the measured requests"
    else:
        return None
    return Recommendation(workload.replicas, reason, message)
