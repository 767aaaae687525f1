"""Adds the controller of `managers`, and tells those of other features which machines reboot.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.features.machines import machines
from holdfast.control.controllers.reconcile import ClusterView
from holdfast.control.controllers.registration import ControllerRegistration, ControllerRegistry
from holdfast.control.features.machines.manager_label import ManagerLabelController


def register(controllers: ControllerRegistry) -> None:
    """Add the controller, and the reboots of Machines."""
    controllers.add(
        ControllerRegistration(create=lambda _: ManagerLabelController(), runs_in_plan=False)
    )
    controllers.reboots.append(_is_rebooting)


def _is_rebooting(view: ClusterView, name: str) -> bool:
    entry = view.get(machines.RESOURCE, "", name)
    return entry is not None and machines.is_rebooting(entry.message)
