"""Workloads whose connections a NetworkPolicy denies."""

from __future__ import annotations

from typing import Any

from holdfast.api.objects.network_policy import RESOURCE
from tests.support.diagnosis import set_status
from tests.support.objects import named, pod
from tests.support.world import World

DENIED = "NetworkPolicy project denies the connection to service/db"


async def add_isolated_database(world: World, *ingress: Any, **service: Any) -> None:
    await world.create("pods", pod("db-0", {"app": "db"}))
    spec = service or {"ports": [{"port": 5432}]}
    await world.create("services", named("db", selector={"app": "db"}, **spec))
    selector = {"matchLabels": {"app": "db"}}
    await world.create(RESOURCE, named("project", podSelector=selector, ingress=[*ingress]))


async def make_unready(world: World) -> str:
    """Make the pod of deployment/web unready, and return its name."""
    await world.settle()
    name = next(item.metadata.name for item in world.all("pods") if item.metadata.name != "db-0")
    running = {"name": "main", "started": True, "state": {"running": {}}}
    await set_status(world, "pods", name, {"phase": "Running", "containerStatuses": [running]})
    await world.settle(agents=False)
    return str(name)
