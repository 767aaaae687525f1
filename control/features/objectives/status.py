"""Writes an objective's measurements and decisions into its status, and derives its Events.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.objectives import slo
from holdfast.api.objects import cost
from holdfast.api.objects.conditions import condition, set_condition, set_count
from holdfast.api.objects.events import EventInfo, EventSeverity
from holdfast.control.features.objectives import scaling
from holdfast.control.features.objectives.policy import Recommendation, ScalingReason

if TYPE_CHECKING:
    from holdfast.api.slo.v1.slo_pb2 import ServiceLevelObjectiveStatus as Status
    from holdfast.control.features.objectives.ledger import RequestCounts
    from holdfast.control.features.objectives.scaling import SelectedWorkload

BAD_REQUESTS_MIN = 5
"""The fewest bad requests that raise an alarm. At low traffic, one error is a huge burn rate."""
WORKLOADS_MAX = 100
"""The most workloads that a status lists."""
_ALERTS = (
    ("FastBurn", "1h", "5m", 14.4),
    ("FastBurn", "6h", "30m", 6),
    ("SlowBurn", "1d", "2h", 3),
    ("SlowBurn", "3d", "6h", 1),
)
"""Each alert's reason, its long and short period, and the burn rate that both must exceed."""
_LIMITS = (
    ScalingReason.COST,
    ScalingReason.MAXIMUM,
    ScalingReason.FUTILE,
    ScalingReason.ERRORS,
    ScalingReason.NOT_READY,
)
_INACTIVE = (
    ScalingReason.REPORT_ONLY,
    ScalingReason.NOT_SCALABLE,
    ScalingReason.OTHER_SCALER,
    ScalingReason.ZERO,
    ScalingReason.NOT_NAMED,
)
_ALARMS = {slo.MET: "False", slo.BURNING: "True", slo.LIMITED: "True", slo.WITHIN_COST: "False"}
"""The status with which each condition is a warning."""


def set_attainment(
    status: Status, counts: RequestCounts, ratio: float, note: str, now: float
) -> None:
    """Set the counts of the window, and the Met condition. `note` qualifies the counts."""
    total, bad = round(counts.total), round(counts.bad)
    set_count(status, "requests", total)
    set_count(status, "badRequests", bad)
    if not total:
        status.ClearField("attainment")
        status.ClearField("errorBudgetRemaining")
        set_condition(status.conditions, slo.MET, "Unknown", now, "NoRequests", note)
        return
    # Rounding down, with one digit more than the target has, never shows a miss as the target.
    decimals = max(2, len(f"{ratio * 100:.9f}".rstrip("0").partition(".")[2]) + 1)
    percent = (total - bad) * 100 * 10**decimals // total / 10**decimals
    status.attainment = f"{percent:.{decimals}f}".rstrip("0").rstrip(".") + "%"
    remaining = round(1 - bad / total / (1 - ratio), 6)
    status.errorBudgetRemaining = f"{math.floor(round(remaining * 100, 4))}%"
    if remaining >= 0:
        state, reason = "True", "ObjectiveMet"
    elif bad < BAD_REQUESTS_MIN:
        state, reason = "Unknown", "TooFewRequests"
    else:
        state, reason = "False", "ObjectiveMissed"
    message = f"{bad} of {total} requests failed or were too slow" + (f"; {note}" if note else "")
    set_condition(status.conditions, slo.MET, state, now, reason, message)


def set_burn_rates(
    status: Status, counts: Mapping[str, RequestCounts], ratio: float, now: float
) -> None:
    """Set the burn rates, and the BudgetBurning condition."""
    rates = {window: period.burn_rate(ratio) for window, period in counts.items()}
    del status.burnRates[:]
    for window, rate in rates.items():
        status.burnRates.add(window=window, rate=round(rate, 3))
    for reason, long, short, threshold in _ALERTS:
        is_burning = min(rates.get(long, 0), rates.get(short, 0)) > threshold
        if is_burning and counts[long].bad >= BAD_REQUESTS_MIN:
            message = f"in the last {long}, {rates[long]:.1f} times the allowed share was bad"
            set_condition(status.conditions, slo.BURNING, "True", now, reason, message)
            return
    message = "no burn rate alert applies"
    set_condition(status.conditions, slo.BURNING, "False", now, "Sustainable", message)


def set_workloads(
    status: Status, decisions: Sequence[tuple[SelectedWorkload, Recommendation]], now: float
) -> None:
    """Set the list of workloads, and the ScalingActive and ScalingLimited conditions."""
    set_count(status, "replicas", sum(decision.replicas for _, decision in decisions))
    del status.workloads[:]
    for workload, decision in decisions[:WORKLOADS_MAX]:
        policy = workload.policy
        listed = status.workloads.add(
            kind=workload.entry.message.DESCRIPTOR.name,
            name=workload.entry.key.name,
            replicas=decision.replicas or None,
            reason=decision.reason.value,
            message=decision.message,
            requestsPerSecondPerPod=float(f"{policy.capacity:.4g}") or None,
            revision=policy.revision or None,
            measured=workload.is_measured or None,
        )
        set_count(listed, "failedProbes", policy.failed_probes)
    explained = [(d.reason, f"{workload_name(w)}: {d.message}") for w, d in decisions]
    active = ("False", "NoWorkload", "the selector matches no Deployment, StatefulSet or DaemonSet")
    if any(reason not in _INACTIVE for reason, _ in explained):
        active = ("True", "Scaling", "the replicas follow the objective")
    elif explained:
        active = ("False", explained[0][0].value, explained[0][1])
    set_condition(status.conditions, slo.ACTIVE, active[0], now, *active[1:])
    limits = (("True", reason.value, text) for reason, text in explained if reason in _LIMITS)
    limited = next(limits, ("False", "NotLimited", "nothing keeps it from adding pods"))
    set_condition(status.conditions, slo.LIMITED, limited[0], now, *limited[1:])


def set_cost(status: Status, limit: str, workloads: Sequence[SelectedWorkload], now: float) -> None:
    """Set the cost, and the WithinCost condition if the objective has a `limit`."""
    currencies = scaling.currencies(workloads)
    amount = sum(workload.prices.total(workload.replicas) for workload in workloads)
    status.ClearField("cost")
    if len(currencies) == 1:
        status.cost = cost.format_rate(cost.Rate(amount, *currencies))
    if not limit:
        if (stale := condition(status.conditions, slo.WITHIN_COST)) is not None:
            status.conditions.remove(stale)
        return
    rate = cost.parse_rate(limit)
    state, reason, message = "True", "WithinCost", f"the pods cost at most {limit}"
    if not currencies <= {rate.currency}:
        state, reason = "Unknown", "CurrencyMismatch"
        message = f"the nodes are priced in {', '.join(sorted(currencies))}, so no pods are added"
    elif amount > rate.amount_per_hour + 1e-9:
        state, reason = "False", "CostExceeded"
        message = f"the pods cost {status.cost}, which is more than {limit}"
    elif any(workload.prices.unpriced for workload in workloads):
        state, reason = "Unknown", "NoPrices"
        message = f"pods on nodes without the annotation {cost.PRICE} count as free"
    set_condition(status.conditions, slo.WITHIN_COST, state, now, reason, message)


def workload_name(workload: SelectedWorkload) -> str:
    """Return a workload's name with its kind, such as "deployment/web"."""
    return f"{workload.entry.message.DESCRIPTOR.name.lower()}/{workload.entry.key.name}"


def outline(status: Status) -> object:
    """Return the parts of a status whose change is written at once."""
    return (
        status.observedGeneration,
        status.cost,
        [(c.type, c.status, c.reason) for c in status.conditions],
        [
            (w.kind, w.name, w.replicas, w.requestsPerSecondPerPod, w.measured)
            for w in status.workloads
        ],
    )


def warnings(old: Status, new: Status) -> Iterator[EventInfo]:
    """Yield an Event for each condition that has become a warning, or has a new reason."""
    for current in new.conditions:
        previous = condition(old.conditions, current.type)
        is_new = previous is None or previous.reason != current.reason
        # Every new workload starts without ready pods, and has Events of its own about that.
        is_alarm = _ALARMS.get(current.type) == current.status
        if is_new and is_alarm and current.reason != ScalingReason.NOT_READY:
            yield EventInfo(EventSeverity.WARNING, current.reason, current.message)
