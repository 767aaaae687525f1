"""The meaning of a ServiceLevelObjective's spec.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from holdfast.api.slo.v1.slo_pb2 import ServiceLevelObjective

RESOURCE = "servicelevelobjectives.holdfast.dev"
KIND = "ServiceLevelObjective"


class ServiceLevel(NamedTuple):
    """What a valid objective asks of requests."""

    ratio: float
    """The share of requests that must be good, above 0 and below 1."""
    latency_ms: int | None
    """The longest that a good request may take, or None if only errors count."""


def service_level(objective: ServiceLevelObjective) -> ServiceLevel:
    """Return what a valid objective asks of requests."""
    spec = objective.spec
    latency_ms = int(spec.latency.removesuffix("ms")) if spec.latency else None
    return ServiceLevel(float(spec.percent.removesuffix("%")) / 100, latency_ms)


def selects_labels(objective: ServiceLevelObjective, labels: Mapping[str, str]) -> bool:
    """Return whether an objective covers the pods of its namespace that have these labels."""
    return all(labels.get(key) == value for key, value in objective.spec.selector.items())
