"""The health rule of ServiceLevelObjectives, and what they add to that of their workloads.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.features.objectives import slo
from holdfast.api.objects import cost
from holdfast.api.objects.conditions import condition
from holdfast.control.features.objectives.policy import ScalingReason
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import (
    Diagnosis,
    HealthProblem,
    ProblemState,
    reason_code,
)
from holdfast.control.planning.diagnosis.rules import HealthRules, ProblemRank
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.slo.v1.slo_pb2 import ObjectiveWorkload, ServiceLevelObjective
    from holdfast.control.cache import CacheEntry


_HINTS = {
    "NoWorkload": "compare spec.selector with the labels of the workload's pod template",
    "NoRequests": "send requests through an Ingress or a route, or set spec.histogram",
    "NoPrices": f"give each node a price: holdfast annotate node NAME '{cost.PRICE}=0.12$/h'",
    "CurrencyMismatch": "write spec.cost in the currency of the nodes' prices",
    "CostExceeded": "raise spec.cost, or lower spec.minReplicas or the pods' requests",
    ScalingReason.COST: "raise spec.cost, or lower the pods' requests",
    ScalingReason.MAXIMUM: "raise spec.maxReplicas, or give each pod more resources",
    ScalingReason.FUTILE: "look at what the pods wait for, such as a database",
    ScalingReason.ERRORS: "look at the pods' logs",
    ScalingReason.OTHER_SCALER: "delete the other one, or set spec.mode to Report",
    ScalingReason.NOT_NAMED: "list a workload that spec.selector matches in spec.workloads",
}
"""What to do about the reason of a condition."""
_INTENDED = (ScalingReason.REPORT_ONLY, ScalingReason.NOT_SCALABLE, "TooFewRequests")
_PROBLEMS = (
    (slo.MET, "False", "it is not met: "),
    (slo.BURNING, "True", "it spends its error budget too fast: "),
    (slo.ACTIVE, "False", "it does not scale: "),
    (slo.LIMITED, "True", ""),
    (slo.WITHIN_COST, "False", ""),
    (slo.WITHIN_COST, "Unknown", "its cost is not known: "),
    (slo.MET, "Unknown", "it has no measurements: "),
)
"""Each condition's type, the status with which it is a problem, and the start of the sentence."""


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.add(
        slo.RESOURCE, diagnose, configuration=diagnose_configuration, rank=ProblemRank.OBJECTIVE
    )
    rules.extend(slo.WORKLOADS, add_to_workload)
    rules.scalers.append(_scalers_of)


def diagnose(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report whether an objective is met, and what keeps it from scaling."""
    objective, diagnosis = entry.message, Diagnosis()
    for condition_type, state, text in _PROBLEMS:
        current = condition(objective.status.conditions, condition_type)
        if current is not None and current.status == state and current.reason not in _INTENDED:
            diagnosis.note(
                reason_code(current.reason, condition_type),
                text + current.message,
                _HINTS.get(current.reason, ""),
            )
    if failure := context.recent_warnings(entry).get("FailedRescale"):
        diagnosis.note("FailedRescale", failure)
    resources = {kinds.by_resource(resource).kind: resource for resource in slo.WORKLOADS}
    for listed in objective.status.workloads:
        if workload := context.get(
            resources.get(listed.kind, ""), entry.key.namespace, listed.name
        ):
            diagnosis.related.append(workload)
    met = condition(objective.status.conditions, slo.MET)
    if met is not None and met.status == "False":
        diagnosis.update(
            state=ProblemState.LASTING,
            since=met.lastTransitionTime.seconds,
            label="Not met",
            origins=tuple(workload.key for workload in diagnosis.related),
            blocks=False,
            # It stays missed until an outage has left its window, which can take weeks.
            is_quiet=any(
                item.rate <= 1 for item in objective.status.burnRates if item.window in ("5m", "1h")
            ),
        )
    diagnosis.summary = attainment(objective)
    if workloads := objective.status.workloads:
        diagnosis.summary += "; " + format_names(
            f"{_name(w)} has {format_count(w.replicas, 'replica')} ({w.message})" for w in workloads
        )
    return diagnosis


def diagnose_configuration(
    _context: DiagnosisContext,
    entry: CacheEntry[ServiceLevelObjective],
    _pods: Sequence[CacheEntry],
) -> Diagnosis:
    """Return the problems of an objective that do not depend on requests."""
    return Diagnosis(
        [
            HealthProblem(current.reason, current.message)
            for current in entry.message.status.conditions
            if current.type in (slo.ACTIVE, slo.WITHIN_COST)
            and current.status != "True"
            and current.reason not in _INTENDED
        ]
    )


def add_to_workload(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Mention a workload's objectives in its diagnosis."""
    if context.is_brief or entry.key.resource not in slo.WORKLOADS:
        return
    labels = entry.message.spec.template.metadata.labels
    for selecting in slo.selecting(context, entry.key.namespace, labels):
        objective, name = selecting.message, f"slo/{selecting.key.name}"
        text = f"{name}: {attainment(objective)}"
        scaler = slo.scaling(context.cluster, entry.message)
        for listed in objective.status.workloads:
            is_this = (listed.kind, listed.name) == (entry.message.DESCRIPTOR.name, entry.key.name)
            is_idle = listed.reason in (ScalingReason.OTHER_SCALER, ScalingReason.NOT_MEASURED)
            if is_this and scaler is selecting and not is_idle:
                text += f", and it sets the replicas ({listed.message})"
        diagnosis.summary += f"; {text}"
        met = condition(objective.status.conditions, slo.MET)
        if met is not None and met.status == "False":
            command = f"holdfast why {name} -n {entry.key.namespace}"
            diagnosis.note(
                "ObjectiveMissed", f"it misses {text}", "ask about the objective", command
            )


def attainment(objective: ServiceLevelObjective) -> str:
    """Return a clause that compares the share of good requests with an objective's target."""
    target, share = slo.format_target(objective), objective.status.attainment
    measured = f"{share} of requests are good" if share else "no requests are measured"
    return f"{measured}, for a target of {target}"


def _name(listed: ObjectiveWorkload) -> str:
    return f"{listed.kind.lower()}/{listed.name}"


def _scalers_of(
    context: DiagnosisContext, workload: CacheEntry
) -> Iterator[tuple[CacheEntry, str, bool]]:
    if workload.key.resource in slo.WORKLOADS:
        labels = workload.message.spec.template.metadata.labels
        for entry in slo.selecting(context, workload.key.namespace, labels):
            met = condition(entry.message.status.conditions, slo.MET)
            yield entry, attainment(entry.message), met is not None and met.status != "Unknown"
