"""The declaration of ExportedService, which the members of a federation read from each other.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds.declaration import BuiltinKind, CacheIndexes, KindRules
from holdfast.api.kinds.indexes import SERVICE
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column

if TYPE_CHECKING:
    from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService


def _rules() -> KindRules:
    from holdfast.api.features.federation import multicluster_rules as multicluster

    return KindRules(multicluster.default, multicluster.validate)


def _indexes() -> CacheIndexes:
    from holdfast.api.features.federation import multicluster

    def service(exported: ExportedService) -> str:
        return f"{exported.metadata.namespace}/{multicluster.service_name(exported.metadata.name)}"

    return CacheIndexes(
        {SERVICE: service, multicluster.CLUSTER_INDEX: lambda exported: str(exported.cluster)}
    )


def _ports(exported: ExportedService, _now: float) -> str:
    return ",".join(f"{port.port}/{port.protocol}" for port in exported.spec.ports) or "<none>"


def _ready(exported: ExportedService, _now: float) -> str:
    states = [endpoint.conditions.ready for item in exported.slices for endpoint in item.endpoints]
    return f"{sum(states)}/{len(states)}"


KINDS = (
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
            Column("Ready", "string", 0, _ready),
            AGE,
        ),
        rules=_rules,
        indexes=_indexes,
        read_role="view",
        built=True,
    ),
)
