"""The state metrics of Placements.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.federation import placements
from holdfast.api.objects import conditions
from holdfast.control.monitoring.state.samples import Samples, StateFamily, StateKind, label

if TYPE_CHECKING:
    from holdfast.api.placements.v1.placements_pb2 import Placement


def _stalled(placement: Placement) -> Samples:
    return (("", int(conditions.is_true(placement.status.conditions, placements.STALLED))),)


def _by_cluster(name: str, text: str, field: str) -> StateFamily:
    def samples(placement: Placement) -> Samples:
        for cluster in placement.status.clusters:
            yield label("member", cluster.name), getattr(cluster, field)

    return StateFamily(name, text, samples)


PLACEMENTS = StateKind(
    placements.RESOURCE,
    "holdfast_placement",
    "placement",
    (
        StateFamily("stalled", "Whether an object of the Placement has failed.", _stalled),
        _by_cluster("objects", "The objects that belong in a member.", "objects"),
        _by_cluster("objects_ready", "The objects that are current and ready.", "readyObjects"),
        _by_cluster("replicas", "The pods that the workloads ask for in a member.", "replicas"),
        _by_cluster("replicas_available", "The available pods in a member.", "availableReplicas"),
    ),
)
