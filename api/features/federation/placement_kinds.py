"""The declarations of Placement, PlacedObject and PlacementReport.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds import cells
from holdfast.api.kinds.declaration import BuiltinKind, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column

if TYPE_CHECKING:
    from holdfast.api.placements.v1.placements_pb2 import PlacedObject, Placement, PlacementReport

_MODULE = "placements.v1.placements_pb2"
_CLUSTERS_SHOWN_MAX = 4


def _rules() -> KindRules:
    from holdfast.api.features.federation import placement_rules as placements

    return KindRules(placements.default, placements.validate)


def _ready(placement: Placement, _now: float) -> str:
    return f"{placement.status.readyObjects}/{placement.status.objects}"


def _clusters(placement: Placement, _now: float) -> str:
    clusters = placement.status.clusters
    texts = (cluster.name + ("(silent)" if cluster.silent else "") for cluster in clusters)
    return cells.joined(texts, _CLUSTERS_SHOWN_MAX)


def _pods(placement: Placement, _now: float) -> str:
    clusters = placement.status.clusters
    available = sum(cluster.availableReplicas for cluster in clusters)
    return f"{available}/{sum(cluster.replicas for cluster in clusters)}"


def _message(placement: Placement, _now: float) -> str:
    return "".join(item.message for item in placement.status.conditions if item.type == "Ready")


def _placed_clusters(placed: PlacedObject, _now: float) -> str:
    return cells.joined((cluster.name for cluster in placed.spec.clusters), _CLUSTERS_SHOWN_MAX)


def _reported_pods(report: PlacementReport, _now: float) -> str:
    return f"{report.report.availableReplicas}/{report.report.desiredReplicas}"


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="Placement",
        plural="placements",
        module=_MODULE,
        subresources=("status",),
        columns=(
            NAME,
            Column("Ready", "string", 0, _ready),
            Column("Pods", "string", 0, _pods),
            Column("Clusters", "string", 0, _clusters),
            AGE,
            Column("Message", "string", 0, _message),
        ),
        rules=_rules,
        status_ignores_metadata=True,
        read_role="view",
        write_role="edit",
        built=True,
    ),
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="PlacedObject",
        plural="placedobjects",
        module=_MODULE,
        namespaced=False,
        columns=(
            NAME,
            field_column("Placement", "spec.placement"),
            Column("Clusters", "string", 0, _placed_clusters),
            field_column("Waiting For", "spec.waitingFor"),
            AGE,
        ),
        rules=KindRules,
        built=True,
    ),
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="PlacementReport",
        plural="placementreports",
        module=_MODULE,
        namespaced=False,
        columns=(
            NAME,
            field_column("Phase", "report.phase"),
            Column("Pods", "string", 0, _reported_pods),
            AGE,
            field_column("Message", "report.message"),
        ),
        rules=KindRules,
        built=True,
    ),
)
