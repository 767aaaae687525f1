"""Adds the Enrollment service to a control node."""

from __future__ import annotations

from holdfast.control.cluster.manager import ControlManager
from holdfast.control.features.enrollment.service import EnrollmentService


def register(manager: ControlManager) -> None:
    """Add the service."""
    manager.hooks.services.append(lambda rpc: [EnrollmentService(manager).handler(rpc)])
