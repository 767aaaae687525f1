"""The declarations of NodePool and NodeClaim.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.kinds.declaration import BuiltinKind, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column


def _pool_rules() -> KindRules:
    from holdfast.api.features.nodepools import rules

    return KindRules(rules.default, rules.validate, rules.validate_update, rules.name_rule)


def _claim_rules() -> KindRules:
    from holdfast.api.features.nodepools import rules

    return KindRules(validate_update=rules.validate_claim_update)


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="NodePool",
        plural="nodepools",
        module="nodepools.v1.nodepools_pb2",
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            Column("Ready", "string", 0, lambda pool, _: f"{pool.status.ready}/{pool.status.size}"),
            Column(
                "Range", "string", 0, lambda pool, _: f"{pool.spec.minSize}-{pool.spec.maxSize}"
            ),
            field_column("Price", "spec.price"),
            field_column("Cost", "status.cost"),
            AGE,
        ),
        rules=_pool_rules,
        held_data=lambda pool: "its machines would be deleted" if pool.status.size else "",
        status_ignores_metadata=True,
        built=True,
    ),
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="NodeClaim",
        plural="nodeclaims",
        module="nodepools.v1.nodepools_pb2",
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            field_column("Pool", "spec.poolName"),
            field_column("Phase", "status.phase"),
            field_column("Reason", "status.reason"),
            AGE,
        ),
        rules=_claim_rules,
        status_ignores_metadata=True,
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kinds."""
    declarations.extend(KINDS)
