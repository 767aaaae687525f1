"""Adds the change history to a control node."""

from __future__ import annotations

from holdfast.control.cluster.manager import (
    ControlManager,
)
from holdfast.control.features.changes.recorder import ChangeRecorder
from holdfast.control.features.changes.service import ChangeHistoryService
from holdfast.control.manager import Component


def create_recorder(manager: ControlManager) -> ChangeRecorder:
    """Return a recorder with the configured limits."""
    hours, mib = manager.config.change_history_hours, manager.config.change_history_mib
    return ChangeRecorder(manager.cache, manager.clock, hours * 3600, mib << 20)


def register(manager: ControlManager) -> None:
    """Record the commits, and serve the history."""
    hooks, recorder = manager.hooks, manager.shared(create_recorder)
    service = ChangeHistoryService(recorder, manager.cache, manager.clock)
    manager.registry.observers.append(recorder.observe)
    hooks.components.append(Component("change-history", run=recorder.run, needs_leadership=True))
    hooks.before_handover.append(recorder.stop)
    hooks.services.append(lambda rpc: [service.handler(*rpc)])
