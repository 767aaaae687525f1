"""Enforce the node's allocatable memory on the cgroup that holds all pods."""

from __future__ import annotations

import asyncio

import structlog

from holdfast.api import quantity
from holdfast.node.agent.settings import AgentSettings
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.eviction.thresholds import EvictionSignal

log = structlog.get_logger()


async def enforce(deps: NodeDependencies, settings: AgentSettings) -> None:
    """Limit the memory of all pods together. If that fails, pods can use the reserved memory.

    The limit is the allocatable memory plus the hard eviction threshold, so that pods that stay
    within their requests are not evicted.
    """
    limit_bytes = quantity.to_int(deps.allocatable.get("memory", "0"))
    if not limit_bytes:
        return
    limit_bytes += settings.eviction.hard_minimum(
        EvictionSignal.MEMORY, deps.node_context.memory_bytes
    )
    try:
        await asyncio.to_thread(deps.cgroups.limit_all_pods, limit_bytes)
    except OSError as error:
        log.warning("failed to enforce node allocatable", why=str(error))
