"""Reports to other features' controllers which machines are rebooting.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.features.machines import machines
from holdfast.control.controllers.reconcile import ClusterView
from holdfast.control.controllers.registration import ControllerRegistry


def register(controllers: ControllerRegistry) -> None:
    """Add the reboots of Machines."""
    controllers.reboots.append(_is_rebooting)


def _is_rebooting(view: ClusterView, name: str) -> bool:
    entry = view.get(machines.RESOURCE, "", name)
    return entry is not None and machines.is_rebooting(entry.message)
