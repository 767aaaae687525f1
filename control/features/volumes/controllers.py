"""Registers the controllers of snapshots and clones."""

from __future__ import annotations

from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.features.volumes.snapshots import binder, populator, snapshotter


def register(controllers: list[ControllerRegistration]) -> None:
    """Add the controllers of this feature."""
    controllers += (binder.REGISTRATION, populator.REGISTRATION, snapshotter.REGISTRATION)
