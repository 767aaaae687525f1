"""Adds Operations to a control node."""

from __future__ import annotations

from holdfast.control.cluster.manager import (
    ControlManager,
)
from holdfast.control.features.operations.dispatcher import OperationAgents, OperationDispatcher


def register(manager: ControlManager) -> None:
    """Have the node agents carry out Operations."""
    add(manager, OperationAgents(manager.streams, manager.auditor))


def add(manager: ControlManager, agents: OperationAgents) -> None:
    """Run the dispatcher on the leader."""
    manager.hooks.leader_components["operations"] = lambda term: OperationDispatcher(
        manager.cache, manager.registry, agents, manager.clock, term.recorder
    ).run(term.number)
