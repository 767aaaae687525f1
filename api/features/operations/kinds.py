"""The declaration of Operation.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds.declaration import BuiltinKind, CacheIndexes, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column

if TYPE_CHECKING:
    from holdfast.api.operations.v1.operations_pb2 import Operation

_ACTION_CHARACTERS_MAX = 40


def _rules() -> KindRules:
    from holdfast.api.features.operations import rules

    return KindRules(rules.default, rules.validate, rules.validate_update)


def _indexes() -> CacheIndexes:
    from holdfast.api.features.operations import operations

    return CacheIndexes({operations.DISRUPTING: operations.disrupted_namespace})


def _action(operation: Operation, _now: float) -> str:
    from holdfast.api.features.operations import operations

    text = operations.action_text(operation.spec)
    return text if len(text) <= _ACTION_CHARACTERS_MAX else text[:_ACTION_CHARACTERS_MAX] + "..."


def _succeeded(operation: Operation, _now: float) -> str:
    return f"{operation.status.succeeded}/{len(operation.status.pods)}"


def _message(operation: Operation, _now: float) -> str:
    from holdfast.api.features.operations import operations

    return operations.summary(operation.status)


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="Operation",
        plural="operations",
        module="operations.v1.operations_pb2",
        subresources=("status",),
        columns=(
            NAME,
            Column("Action", "string", 0, _action),
            field_column("Phase", "status.phase"),
            Column("Succeeded", "string", 0, _succeeded),
            AGE,
            field_column("Creator", "status.creator.username")._replace(priority=1),
            Column("Message", "string", 0, _message),
        ),
        rules=_rules,
        indexes=_indexes,
        status_ignores_metadata=True,
        read_role="edit",  # A command's output can contain Secrets, which `view` must not read.
        write_role="edit",
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kinds of this feature."""
    declarations.extend(KINDS)
