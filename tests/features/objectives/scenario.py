"""An in-memory cluster with a Deployment that has an objective."""

from __future__ import annotations

from typing import Any

from holdfast.api.features.objectives import slo
from holdfast.api.objects import cost
from holdfast.api.objects.conditions import condition
from holdfast.control.controllers.deployment import DeploymentController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.features.objectives.controllers import ObjectiveController
from holdfast.control.sessions.request_metrics import FinishedRequests, SeriesLabels
from tests.support.objects import deployment
from tests.support.world import World

DEPLOYMENTS = "deployments.apps"


def objective(name: str = "web", **spec: Any) -> dict[str, Any]:
    defaults = {"percent": "99%", "latency": "200ms", "selector": {"app": "web"}}
    return {"metadata": {"name": name, "namespace": "default"}, "spec": defaults | spec}


def elect(world: World) -> None:
    world.start(DeploymentController(), ReplicaSetController(), ObjectiveController())


async def cluster(count: int = 2, seed: int = 1, **spec: Any) -> World:
    """Return a cluster in which each pod costs 1$/h."""
    world = await World(seed).boot()
    await world.node()
    await world.change("nodes", "n1", lambda n: n.metadata.annotations.update({cost.PRICE: "9$/h"}))
    await world.change(
        "nodes", "n1", lambda n: setattr(n.status.allocatable["pods"], "string", "9"), "status"
    )
    elect(world)
    await world.create(DEPLOYMENTS, deployment(count))
    await world.create(slo.RESOURCE, objective(**spec))
    await world.settle()
    return world


async def serve(world: World, seconds: int, durations: dict[int, int], failed: int = 0) -> None:
    owner = f"ReplicaSet/{world.all('replicasets.apps')[0].metadata.name}"
    labels = SeriesLabels("default", "Ingress", "web", "default", "web", owner)
    for _ in range(seconds):
        world.deliver_requests(
            FinishedRequests(labels, world.now, world.now + 1, durations, failed)
        )
        await world.wait(1)


def replicas(world: World) -> int:
    return int(world.get(DEPLOYMENTS, "web").spec.replicas)


def reason(world: World, condition_type: str, name: str = "web") -> str:
    return str(condition(world.get(slo.RESOURCE, name).status.conditions, condition_type).reason)
