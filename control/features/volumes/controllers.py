"""Registers the controllers of snapshots and clones."""

from __future__ import annotations

from holdfast.control.controllers.registration import ControllerRegistry
from holdfast.control.features.volumes.snapshots import binder, populator, snapshotter, source


def register(controllers: ControllerRegistry) -> None:
    """Add the controllers of this feature."""
    controllers.add(binder.REGISTRATION, populator.REGISTRATION, snapshotter.REGISTRATION)
    controllers.snapshots = source
