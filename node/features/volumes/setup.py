"""Connects snapshots, clones and moves to the node agent."""

from __future__ import annotations

from holdfast.api.features.volumes import moves
from holdfast.node.extensions import AgentParts, NodeHooks
from holdfast.node.features.volumes.moves import VolumeMover


def register(hooks: NodeHooks) -> None:
    """Add the VolumeTasks that copy volumes, and serve the requests of VolumeMoves."""
    hooks.declared_features.append(moves.FEATURE)
    hooks.volume_actions["copy"] = f"{__package__}.copies:copy"
    hooks.volume_actions["check_copy"] = f"{__package__}.copies:check"
    hooks.volume_actions["remove_copy"] = f"{__package__}.copies:remove"
    hooks.on_agent.append(_attach)


def _attach(agent: AgentParts) -> None:
    mover = VolumeMover(agent.volume_tasks, agent.deps.objects)
    agent.performers["volume_move"] = lambda ticket, stream: mover.serve(ticket.volume_move, stream)
