"""The declarations of Machine and MaintenanceWindow.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds import cells
from holdfast.api.kinds.declaration import BuiltinKind, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column

if TYPE_CHECKING:
    from holdfast.api.machines.v1.machines_pb2 import Machine


def _machine_rules() -> KindRules:
    from holdfast.api.features.machines import rules

    return KindRules(validate=rules.validate_machine)


def _window_rules() -> KindRules:
    from holdfast.api.features.machines import rules

    return KindRules(rules.default_window, rules.validate_window)


def _state(machine: Machine, _now: float) -> str:
    types = [each.type for each in machine.status.conditions if each.status == "True"]
    return cells.joined(types if "Ready" in types else ["NotReady", *types])


def _releases(machine: Machine, _now: float) -> str:
    return cells.joined(sorted({machine.status.controlRelease, machine.status.nodeRelease} - {""}))


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="Machine",
        plural="machines",
        module="machines.v1.machines_pb2",
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            Column("Status", "string", 0, _state),
            Column("Roles", "string", 0, lambda machine, _: cells.joined(machine.status.roles)),
            Column("Release", "string", 0, _releases),
            field_column("Reboot", "status.reboot.phase"),
            AGE,
            field_column("OS-Image", "status.osImage")._replace(priority=1),
            field_column("Message", "status.reboot.message")._replace(priority=1),
        ),
        rules=_machine_rules,
        status_ignores_metadata=True,
        built=True,
    ),
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="MaintenanceWindow",
        plural="maintenancewindows",
        module="machines.v1.machines_pb2",
        namespaced=False,
        columns=(
            NAME,
            Column("Days", "string", 0, lambda window, _: ",".join(window.spec.days) or "<all>"),
            field_column("Start", "spec.start"),
            field_column("Minutes", "spec.durationMinutes"),
            field_column("Timezone", "spec.timeZone"),
            AGE,
        ),
        rules=_window_rules,
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kinds of this feature."""
    declarations.extend(KINDS)
