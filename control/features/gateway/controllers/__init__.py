"""The controllers of the built-in gateway.

They translate Ingresses and Gateway API objects into items of the routing table, write those
objects' statuses, and keep the Services through which clients reach the gateway.
"""

from __future__ import annotations

from holdfast.control.controllers import discover
from holdfast.control.controllers.registration import ControllerRegistry


def register(controllers: ControllerRegistry) -> None:
    """Add the controllers of this feature."""
    controllers.add(*discover(__name__))
