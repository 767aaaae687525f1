"""The meaning of a ServiceLevelObjective's spec, and the vocabulary of its status.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from decimal import Decimal
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.objects import surge
from holdfast.api.values import times

if TYPE_CHECKING:
    from collections.abc import Mapping

    from holdfast.api.messages import ObjectView, RollingWorkload
    from holdfast.api.slo.v1.slo_pb2 import ServiceLevelObjective

RESOURCE = "servicelevelobjectives.holdfast.dev"
KIND = "ServiceLevelObjective"
SCALE, REPORT = "Scale", "Report"
"""The values of `spec.mode`."""
SCALABLE = ("deployments.apps", "statefulsets.apps")
WORKLOADS = (*SCALABLE, "daemonsets.apps")
SELECTOR_INDEX = "selector"
"""The cache index of objectives by their namespace and the first label of their selector."""

MET, BURNING, WITHIN_COST = "Met", "BudgetBurning", "WithinCost"
ACTIVE, LIMITED = "ScalingActive", "ScalingLimited"
NOT_MEASURED = "NotMeasured"
"""The reason of a selected workload that is left alone, because it serves no measured request."""

_NUMBER = r"[0-9]{1,9}(?:\.[0-9]{1,9})?"
_PERCENT = re.compile(rf"({_NUMBER}) ?%?")


class ServiceLevel(NamedTuple):
    """What a valid objective asks of requests."""

    ratio: float
    """The share of requests that must be good, above 0 and below 1."""
    latency_ms: int | None
    """The longest that a good request may take, or None if only errors count."""


def parse_percent(text: str) -> float:
    """Return "99.9%" or "99.9" as the ratio 0.999. Raises ValueError with a sentence."""
    match = _PERCENT.fullmatch(text)
    if match is None or not 0 < Decimal(match[1]) < 100:
        raise ValueError("must be a percentage above 0 and below 100, such as 99.9%")
    return float(Decimal(match[1]) / 100)


def parse_latency_ms(text: str) -> int:
    """Return a latency such as "200ms" or "1.5s". Raises ValueError with a sentence."""
    latency_ms = _duration_ms(text)
    if latency_ms is None:
        raise ValueError("must be a duration with a unit, such as 200ms or 1.5s")
    if latency_ms % 1 or not 1 <= latency_ms <= 3_600_000:
        raise ValueError("must be a whole number of milliseconds from 1ms to 1h")
    return int(latency_ms)


def parse_window_s(text: str) -> int:
    """Return a window such as "30d" or "1h30m". Raises ValueError with a sentence."""
    window_ms = _duration_ms(text)
    if window_ms is None or not 5 * 60_000 <= window_ms <= 90 * 86_400_000:
        raise ValueError("must be a duration from 5m to 90d, such as 1h or 28d")
    return int(window_ms // 1000)


def _duration_ms(text: str) -> float | None:
    try:
        return round(times.parse_field_duration_s(text) * 1000, 6)
    except ValueError:
        return None


def service_level(objective: ServiceLevelObjective) -> ServiceLevel:
    """Return what a valid objective asks of requests."""
    spec = objective.spec
    latency_ms = parse_latency_ms(spec.latency) if spec.latency else None
    return ServiceLevel(parse_percent(spec.percent), latency_ms)


def format_target(objective: ServiceLevelObjective) -> str:
    """Return the objective in a few words, such as "99% in 200ms"."""
    spec = objective.spec
    percent = spec.percent.rstrip(" %") + "%"
    return f"{percent} in {spec.latency}" if spec.latency else percent


def is_acting(objective: ServiceLevelObjective) -> bool:
    """Return whether an objective scales its workloads.

    One without a latency does not: it would remove pods until requests time out.
    """
    return (
        objective.spec.mode != REPORT
        and bool(objective.spec.latency)
        and not objective.metadata.HasField("deletionTimestamp")
    )


def selects_labels(objective: ServiceLevelObjective, labels: Mapping[str, str]) -> bool:
    """Return whether an objective covers the pods of its namespace that have these labels."""
    return all(labels.get(key) == value for key, value in objective.spec.selector.items())


def index_value(objective: ServiceLevelObjective) -> str:
    """Return an objective's value in `SELECTOR_INDEX`."""
    key, value = min(objective.spec.selector.items(), default=("", ""))
    return f"{objective.metadata.namespace}/{key}={value}"


def selecting(view: ObjectView, namespace: str, labels: Mapping[str, str]) -> list[Any]:
    """Return the cache entries of the objectives that cover pods with some labels, oldest first."""
    entries = [
        entry
        for key, value in labels.items()
        for entry in view.by_index(RESOURCE, SELECTOR_INDEX, f"{namespace}/{key}={value}")
        if selects_labels(entry.message, labels)
    ]
    return sorted(entries, key=lambda entry: (entry.created, entry.key.name))


def scaling(view: ObjectView, workload: RollingWorkload) -> Any:
    """Return the cache entry of the oldest objective that asks to scale a workload, or None."""
    if workload.DESCRIPTOR.name not in ("Deployment", "StatefulSet"):
        return None
    entries = selecting(view, workload.metadata.namespace, workload.spec.template.metadata.labels)
    acting = (entry for entry in entries if is_acting(entry.message))
    return next((entry for entry in acting if not excludes(entry.message, workload)), None)


def sets_replicas(view: ObjectView, workload: RollingWorkload) -> bool:
    """Return whether an objective scales a workload, and does not merely select its pods."""
    entry = scaling(view, workload)
    left_alone = (workload.DESCRIPTOR.name, workload.metadata.name, NOT_MEASURED)
    return entry is not None and all(
        (listed.kind, listed.name, listed.reason) != left_alone
        for listed in entry.message.status.workloads
    )


def is_named(objective: ServiceLevelObjective, workload: RollingWorkload) -> bool:
    """Return whether `spec.workloads` lists a workload."""
    name = f"{workload.DESCRIPTOR.name.lower()}/{workload.metadata.name}"
    return name in objective.spec.workloads


def excludes(objective: ServiceLevelObjective, workload: RollingWorkload) -> bool:
    """Return whether `spec.workloads` lists only other workloads, or omits one that needs it.

    A workload needs it if its replicas would write to the same volume, as a database's would.
    """
    needs_name = objective.spec.workloads or surge.written_sources(workload.spec.template)
    return bool(needs_name) and not is_named(objective, workload)
