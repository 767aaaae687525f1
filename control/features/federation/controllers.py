"""Registers the controller of multi-cluster Services, which also runs outside a federation."""

from __future__ import annotations

from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.features.federation.multicluster import controller


def register(controllers: list[ControllerRegistration]) -> None:
    """Add the controllers of this feature."""
    controllers.append(controller.REGISTRATION)
