"""The declaration of ServiceLevelObjective.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds import cells
from holdfast.api.kinds.declaration import BuiltinKind, CacheIndexes, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column

if TYPE_CHECKING:
    from holdfast.api.slo.v1.slo_pb2 import ServiceLevelObjective


def _rules() -> KindRules:
    from holdfast.api.features.objectives import rules

    return KindRules(rules.default, rules.validate)


def _indexes() -> CacheIndexes:
    from holdfast.api.features.objectives import slo

    return CacheIndexes({slo.SELECTOR_INDEX: slo.index_value})


def _target(objective: ServiceLevelObjective, _now: float) -> str:
    from holdfast.api.features.objectives import slo

    return slo.format_target(objective)


def _measured(title: str, field: str) -> Column:
    return Column(title, "string", 0, lambda o, _now: getattr(o.status, field) or cells.UNKNOWN)


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="ServiceLevelObjective",
        plural="servicelevelobjectives",
        module="slo.v1.slo_pb2",
        short_names=("slo", "sla"),
        subresources=("status",),
        columns=(
            NAME,
            Column("Target", "string", 0, _target),
            _measured("Attainment", "attainment"),
            _measured("Latency", "latency"),
            _measured("Cost", "cost"),
            _measured("Budget", "errorBudgetRemaining"),
            Column("Replicas", "string", 0, lambda o, _now: str(o.status.replicas)),
            AGE,
            Column("Mode", "string", 1, lambda o, _now: o.spec.mode),
            Column("Window", "string", 1, lambda o, _now: o.spec.window),
            Column("Max Cost", "string", 1, lambda o, _now: o.spec.cost or cells.NONE),
        ),
        rules=_rules,
        indexes=_indexes,
        read_role="view",
        write_role="edit",
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kinds of this feature."""
    declarations.extend(KINDS)
