"""The declaration of VolumeMove.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.kinds.declaration import BuiltinKind, KindRules
from holdfast.api.kinds.kind import AGE, NAME, field_column


def _rules() -> KindRules:
    from holdfast.api.features.volumes import rules

    return KindRules(rules.default, rules.validate, rules.validate_update)


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="VolumeMove",
        plural="volumemoves",
        module="volumemoves.v1.volumemoves_pb2",
        subresources=("status",),
        columns=(
            NAME,
            field_column("Claim", "spec.claimName"),
            field_column("From", "status.sourceNode"),
            field_column("To", "status.targetNode"),
            field_column("Phase", "status.phase"),
            AGE,
            field_column("Message", "status.message"),
        ),
        rules=_rules,
        status_ignores_metadata=True,
        read_role="view",
        write_role="edit",
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kinds of this feature."""
    declarations.extend(KINDS)
