"""Examine an installed machine, for `holdfast repair` and `holdfast check`. Nothing changes."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from holdfast.cli.features.machines import layout, purge, settings
from holdfast.cli.features.machines.repair import (
    addresses,
    clones,
    control,
    disks,
    files,
    node,
    packages,
    permissions,
    services,
)
from holdfast.cli.features.machines.repair.repairs import Repair, RepairOptions
from holdfast.cli.features.machines.settings import MachineSettings

_FINDERS: tuple[Callable[[MachineSettings, RepairOptions], Iterable[Repair]], ...] = (
    packages.find,
    clones.find,
    addresses.find_own,
    files.find,
    services.find_system,
    addresses.find_servers,
    control.find,
    services.find_stopped,
    node.find,
)


def is_installed() -> bool:
    """Return whether anything is left of an installation on this machine."""
    return (
        bool(purge.installed_units()) or layout.SETTINGS.exists() or layout.SETTINGS_COPY.exists()
    )


def find_damage(options: RepairOptions) -> list[Repair]:
    """Return the faults whose cause is on this machine. Raises ApiError or OSError."""
    if fundamental := disks.find(options) or permissions.find() or files.find_fundamental():
        return [fundamental]
    machine, found = settings.load(), []
    for finder in _FINDERS:
        for repair in finder(machine, options):
            found.append(repair)
            if repair.is_exclusive:
                return found
    if options.restores_volume_owners and (volumes := permissions.find_volumes(options)):
        found.append(volumes)
    return found


def find_all(options: RepairOptions) -> list[Repair]:
    """Like `find_damage`. If there is none, return what does not work all the same."""
    return find_damage(options) or list(services.find_symptoms(settings.load()))
