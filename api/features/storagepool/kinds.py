"""The declaration of StoragePool.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds import cells
from holdfast.api.kinds.declaration import BuiltinKind, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool


def _rules() -> KindRules:
    from holdfast.api.features.storagepool import rules

    return KindRules(rules.default, rules.validate, rules.validate_update, rules.name_rule)


def _disks_up(pool: StoragePool, _now: float) -> str:
    from holdfast.api.features.storagepool.pools import PoolDiskState

    up = sum(disk.state == PoolDiskState.UP and not disk.removing for disk in pool.status.disks)
    return f"{up}/{len(pool.spec.disks)}"


def _size_column(name: str, field: str) -> Column:
    def cell(pool: StoragePool, _now: float) -> str:
        from holdfast.system.text.phrases import size_text

        status = pool.status
        return size_text(getattr(status.data, field)) if status.data.space else cells.NONE

    return Column(name, "string", 0, cell)


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="StoragePool",
        plural="storagepools",
        module="storagepools.v1.storagepools_pb2",
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            field_column("Phase", "status.phase"),
            Column("Disks", "string", 0, _disks_up),
            _size_column("Used", "usedBytes"),
            _size_column("Available", "availableBytes"),
            field_column("Space", "status.data.space"),
            AGE,
        ),
        rules=_rules,
        held_data=lambda _: "its disks hold the replicated volumes",
        status_ignores_metadata=True,
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kind."""
    declarations.extend(KINDS)
