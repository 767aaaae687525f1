"""Connects snapshots, clones, moves and the measurement of volumes to the node agent."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Mapping
from functools import partial

from holdfast.api import kinds
from holdfast.api.features.volumes import moves
from holdfast.api.objects import events, fault_events
from holdfast.api.objects.storage import claims
from holdfast.node.extensions import AgentParts, NodeHooks
from holdfast.node.features.volumes import growth
from holdfast.node.features.volumes.moves import VolumeMover
from holdfast.node.features.volumes.usage import VolumeMeter
from holdfast.node.machine.instructions import RecordPodEvent
from holdfast.node.stats.full_volumes import ClaimName
from holdfast.node.volumemanager import pvc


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
    context = agent.deps.node_context
    meter = VolumeMeter(
        pvc.volumes_dir(context.data),
        agent.pods.machines,
        context.pod_directory,
        partial(_would_keep_deleted, agent),
    )
    agent.performers["volume_usage"] = meter.serve
    agent.claim_observers.append(partial(_warn_of_growth, agent, growth.VolumeForecaster()))


async def _would_keep_deleted(agent: AgentParts, volume_bytes: int | None) -> bool:
    """The agent sets that field only after the features are attached."""
    return agent.would_keep_deleted is None or await agent.would_keep_deleted(volume_bytes)


async def _warn_of_growth(
    agent: AgentParts,
    forecaster: growth.VolumeForecaster,
    volumes: Mapping[ClaimName, os.statvfs_result],
) -> None:
    disk = await asyncio.to_thread(os.statvfs, agent.deps.node_context.data)
    for namespace, name in forecaster.observe(volumes, disk, time.monotonic()):
        if claim := await agent.deps.objects.claim(namespace, name):
            reference = events.object_reference(kinds.by_resource(claims.CLAIMS), claim)
            event = RecordPodEvent("Warning", fault_events.VOLUME_FILLING, growth.MESSAGE)
            agent.writer.record_about(reference, event)
