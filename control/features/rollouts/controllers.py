"""Gives the workload controllers their supervisor."""

from __future__ import annotations

from holdfast.control.controllers.registration import ControllerRegistry
from holdfast.control.features.rollouts.supervisor import RolloutSupervisor


def register(controllers: ControllerRegistry) -> None:
    """Supervise the rollouts of Deployments, StatefulSets and DaemonSets."""
    controllers.create_supervisor = RolloutSupervisor
