"""The declaration of FederationMember.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import names
from holdfast.api.features.federation import multicluster_kinds, peer_node_kinds, placement_kinds
from holdfast.api.kinds import cells
from holdfast.api.kinds.declaration import BuiltinKind, CacheIndexes, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column

if TYPE_CHECKING:
    from holdfast.api.federation.v1.federation_pb2 import FederationMember

_STATES = {"True": "Reachable", "False": "Silent"}


def _rules() -> KindRules:
    from holdfast.api.features.federation import rules as federation

    return KindRules(federation.default, federation.validate, name_rule=names.label)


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


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kinds of this feature."""
    declarations.extend(
        KINDS + multicluster_kinds.KINDS + peer_node_kinds.KINDS + placement_kinds.KINDS
    )
