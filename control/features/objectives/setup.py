"""Adds the metrics of the ServiceLevelObjectives to a control node."""

from __future__ import annotations

from functools import partial

from prometheus_client.metrics_core import Metric

from holdfast.control.cluster.manager import (
    ControlManager,
)
from holdfast.control.features.objectives import exposition
from holdfast.control.features.objectives.controllers import ObjectiveController


def register(manager: ControlManager) -> None:
    """Add the metrics."""
    manager.hooks.metrics.append(partial(metrics, manager))


def metrics(manager: ControlManager) -> list[Metric]:
    """Return the current values, which only the leader has."""
    if (term := manager.term) is None:
        return []
    return exposition.metric_families(term.controller(ObjectiveController), manager.clock())
