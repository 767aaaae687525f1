"""The declarations of the kinds of a federation.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds import cells
from holdfast.api.kinds.declaration import READ_VERBS, BuiltinKind, CacheIndexes, KindRules
from holdfast.api.kinds.indexes import SERVICE
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.federation.v1.federation_pb2 import FederationMember
    from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService
    from holdfast.api.placements.v1.placements_pb2 import PlacedObject, Placement, PlacementReport


_STATES = {"True": "Reachable", "False": "Silent"}

_PLACEMENTS_MODULE = "placements.v1.placements_pb2"
_CLUSTERS_SHOWN_MAX = 4


def _rules() -> KindRules:
    from holdfast.api.features.federation import rules

    return KindRules(rules.default, rules.validate, name_rule=names.label)


def _indexes() -> CacheIndexes:
    from holdfast.api.features.federation.federation import LOCAL_INDEX, is_local

    return CacheIndexes({LOCAL_INDEX: lambda member: "true" if is_local(member) else ""})


def _role(member: FederationMember, _now: float) -> str:
    if member.status.coordinator:
        return "coordinator"
    return "candidate" if member.spec.mayCoordinate else "member"


def _state(member: FederationMember, now: float) -> str:
    if member.spec.HasField("membership"):
        return "Leaving" if member.metadata.HasField("deletionTimestamp") else "This cluster"
    for condition in member.status.conditions:
        duration = cells.duration(now - condition.lastTransitionTime.seconds)
        return f"{_STATES.get(condition.status, 'Unknown')} for {duration}"
    return "Unknown"


def _message(member: FederationMember, _now: float) -> str:
    return "".join(condition.message for condition in member.status.conditions)


def _list_column(title: str, field: str) -> Column:
    return Column(title, "string", 1, lambda member, _: ",".join(getattr(member.spec, field)))


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="FederationMember",
        plural="federationmembers",
        module="federation.v1.federation_pb2",
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            Column("Role", "string", 0, _role),
            Column("State", "string", 0, _state),
            AGE,
            _list_column("Endpoints", "endpoints"),
            _list_column("Pod Ranges", "podCIDRs"),
            _list_column("Service Ranges", "serviceCIDRs"),
            Column("Message", "string", 0, _message),
        ),
        rules=_rules,
        indexes=_indexes,
        status_ignores_metadata=True,
        built=True,
    ),
)


def _export_rules() -> KindRules:
    from holdfast.api.features.federation import rules

    return KindRules(rules.default_export, rules.validate_export)


def _export_indexes() -> CacheIndexes:
    from holdfast.api.features.federation import multicluster

    def service(exported: ExportedService) -> str:
        return f"{exported.metadata.namespace}/{multicluster.service_name(exported.metadata.name)}"

    return CacheIndexes(
        {SERVICE: service, multicluster.CLUSTER_INDEX: lambda exported: str(exported.cluster)}
    )


def _ports(exported: ExportedService, _now: float) -> str:
    return ",".join(f"{port.port}/{port.protocol}" for port in exported.spec.ports) or "<none>"


def _export_ready(exported: ExportedService, _now: float) -> str:
    states = [endpoint.conditions.ready for item in exported.slices for endpoint in item.endpoints]
    return f"{sum(states)}/{len(states)}"


EXPORT_KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="ExportedService",
        plural="exportedservices",
        module="multicluster.v1.multicluster_pb2",
        columns=(
            NAME,
            field_column("Cluster", "cluster"),
            Column("Port(s)", "string", 0, _ports),
            Column("Ready", "string", 0, _export_ready),
            AGE,
        ),
        rules=_export_rules,
        indexes=_export_indexes,
        read_role="view",
        built=True,
    ),
)


def _peer_node_rules() -> KindRules:
    from holdfast.api.features.federation import peer_nodes

    return KindRules(peer_nodes.default, peer_nodes.validate)


def _peer_node_indexes() -> CacheIndexes:
    from holdfast.api.features.federation import peer_nodes

    return CacheIndexes({peer_nodes.ROUTING_INDEX: lambda node: node.spec.routing})


PEER_NODE_KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="PeerNode",
        plural="peernodes",
        module="peernodes.v1.peernodes_pb2",
        namespaced=False,
        columns=(
            NAME,
            Column("Addresses", "string", 0, lambda node, _now: ",".join(node.spec.addresses)),
            Column("Pods", "string", 0, lambda node, _now: ",".join(node.spec.podCIDRs)),
            field_column("Routing", "spec.routing"),
            AGE,
            Column("Message", "string", 0, lambda node, _now: node.spec.message),
        ),
        rules=_peer_node_rules,
        indexes=_peer_node_indexes,
        node_verbs=READ_VERBS,
        built=True,
    ),
)


def _placement_rules() -> KindRules:
    from holdfast.api.features.federation import rules

    return KindRules(rules.default_placement, rules.validate_placement)


def _placement_ready(placement: Placement, _now: float) -> str:
    return f"{placement.status.readyObjects}/{placement.status.objects}"


def _clusters(placement: Placement, _now: float) -> str:
    clusters = placement.status.clusters
    texts = (cluster.name + ("(silent)" if cluster.silent else "") for cluster in clusters)
    return cells.joined(texts, _CLUSTERS_SHOWN_MAX)


def _pods(placement: Placement, _now: float) -> str:
    clusters = placement.status.clusters
    available = sum(cluster.availableReplicas for cluster in clusters)
    return f"{available}/{sum(cluster.replicas for cluster in clusters)}"


def _placement_message(placement: Placement, _now: float) -> str:
    return "".join(item.message for item in placement.status.conditions if item.type == "Ready")


def _placed_clusters(placed: PlacedObject, _now: float) -> str:
    return cells.joined((cluster.name for cluster in placed.spec.clusters), _CLUSTERS_SHOWN_MAX)


def _reported_pods(report: PlacementReport, _now: float) -> str:
    return f"{report.report.availableReplicas}/{report.report.desiredReplicas}"


PLACEMENT_KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="Placement",
        plural="placements",
        module=_PLACEMENTS_MODULE,
        subresources=("status",),
        columns=(
            NAME,
            Column("Ready", "string", 0, _placement_ready),
            Column("Pods", "string", 0, _pods),
            Column("Clusters", "string", 0, _clusters),
            AGE,
            Column("Message", "string", 0, _placement_message),
        ),
        rules=_placement_rules,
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
        module=_PLACEMENTS_MODULE,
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
        module=_PLACEMENTS_MODULE,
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


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kinds of this feature."""
    declarations.extend(KINDS + EXPORT_KINDS + PEER_NODE_KINDS + PLACEMENT_KINDS)
