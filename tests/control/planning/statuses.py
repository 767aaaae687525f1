"""Builders for the statuses that health rules read."""

from __future__ import annotations

from typing import Any

from tests.support.diagnosis import ago, named_manifest, set_status
from tests.support.placement import cluster, node_manifest
from tests.support.world import World


def container(**status: Any) -> dict[str, Any]:
    return {"phase": "Running", "containerStatuses": [{"name": "main", **status}]}


def condition(name: str, status: str, **rest: str) -> dict[str, Any]:
    return {"conditions": [{"type": name, "status": status, "lastTransitionTime": ago(0), **rest}]}


async def with_object(manifest: dict[str, Any], status: dict[str, Any], resource: str) -> World:
    world = await cluster(node_manifest("n1"))
    created = await world.create(resource, manifest)
    if status:
        await set_status(world, resource, created.metadata.name, status)
    return world


OBJECTIVE = named_manifest("fast", spec={"selector": {"a": "b"}, "latency": "1s", "percent": "99%"})
