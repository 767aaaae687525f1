"""The `describe` output for a ServiceLevelObjective.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.api.describe import layout, parts
from holdfast.api.describe.layout import DescribeTable, Fields
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.features.objectives import slo
from holdfast.api.kinds.cells import NONE, UNKNOWN

if TYPE_CHECKING:
    from holdfast.api.describe.hooks import Describers
    from holdfast.api.slo.v1.slo_pb2 import ServiceLevelObjective


def describe_objective(
    objective: ServiceLevelObjective, related: RelatedObjects, now: float
) -> Fields:
    """Describe the objective, its measurements, and why each workload has its replicas."""
    spec, status = objective.spec, objective.status
    workloads = [
        [
            f"{workload.kind}/{workload.name}",
            str(workload.replicas),
            f"{workload.requestsPerSecondPerPod:g}/s" if workload.requestsPerSecondPerPod else "-",
            workload.message,
        ]
        for workload in status.workloads
    ]
    burn_rates: Fields = [(burn.window, f"{burn.rate:g}") for burn in status.burnRates]
    source = f"histogram {spec.histogram.name}" if spec.HasField("histogram") else "gateway"
    return [
        *parts.metadata_fields(objective),
        ("Selector", str(selectors.of_labels(spec.selector))),
        ("Target", f"{slo.format_target(objective)}, over {spec.window}"),
        ("Source", source),
        ("Mode", spec.mode),
        ("Min replicas", str(spec.minReplicas)),
        ("Max replicas", str(spec.maxReplicas or NONE)),
        ("Max cost", spec.cost or NONE),
        ("Requests", f"{status.requests} ({status.badRequests} bad)"),
        ("Attainment", status.attainment or UNKNOWN),
        ("Error budget left", status.errorBudgetRemaining or UNKNOWN),
        ("Latency", status.latency or UNKNOWN),
        ("Cost", status.cost or UNKNOWN),
        ("Burn rates", layout.block(burn_rates)),
        ("Workloads", DescribeTable(("Name", "Replicas", "Pod Capacity", "Message"), workloads)),
        ("Conditions", parts.conditions_table(status.conditions)),
        ("Events", parts.events_table(related.events, now)),
    ]


def register(describers: Describers) -> None:
    """Add the pages of this feature."""
    describers.pages[slo.RESOURCE] = describe_objective
