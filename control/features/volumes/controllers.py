"""Registers the controllers of snapshots, clones and adoptions."""

from __future__ import annotations

from holdfast.control.controllers.registration import ControllerRegistry
from holdfast.control.features.volumes import adoption, kept_variables
from holdfast.control.features.volumes.snapshots import binder, populator, snapshotter, source


def register(controllers: ControllerRegistry) -> None:
    """Add the controllers of this feature."""
    controllers.add(binder.REGISTRATION, populator.REGISTRATION, snapshotter.REGISTRATION)
    controllers.add(adoption.REGISTRATION, kept_variables.REGISTRATION)
    controllers.snapshots = source
