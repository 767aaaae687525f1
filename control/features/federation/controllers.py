"""Registers the controller of multi-cluster Services, which also runs outside a federation."""

from __future__ import annotations

from holdfast.control.controllers.registration import ControllerRegistry
from holdfast.control.features.federation.multicluster import controller


def register(controllers: ControllerRegistry) -> None:
    """Add the controllers of this feature."""
    controllers.add(controller.REGISTRATION)
