"""The declaration of ClusterUpgrade.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.kinds.declaration import BuiltinKind, KindRules
from holdfast.api.kinds.kind import AGE, NAME, field_column


def _rules() -> KindRules:
    from holdfast.api.features.upgrades import rules

    return KindRules(rules.default, rules.validate, rules.validate_update, rules.name_rule)


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="ClusterUpgrade",
        plural="clusterupgrades",
        module="upgrades.v1.upgrades_pb2",
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            field_column("Release", "spec.release"),
            field_column("Phase", "status.phase"),
            AGE,
            field_column("Message", "status.message"),
        ),
        rules=_rules,
        status_ignores_metadata=True,
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kind."""
    declarations.extend(KINDS)
