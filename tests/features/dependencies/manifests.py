"""Manifests and steps that the tests of dependencies share."""

from __future__ import annotations

from typing import Any

from holdfast.api.objects import dependencies
from holdfast.control.controllers import create_controllers
from holdfast.control.features.dependencies.controllers import SETTLE_S
from tests.support.objects import template, workload_spec
from tests.support.world import World


def metadata(name: str, depends_on: str = "") -> dict[str, Any]:
    annotations = {dependencies.DEPENDS_ON: depends_on} if depends_on else {}
    return {"name": name, "namespace": "default", "annotations": annotations}


def workload(name: str, depends_on: str = "", image: str = "web:1", **spec: Any) -> dict[str, Any]:
    """Return a Deployment, StatefulSet, DaemonSet or ReplicaSet."""
    spec |= workload_spec(name, template=template(image, app=name))
    return {"metadata": metadata(name, depends_on), "spec": spec}


def job(name: str, depends_on: str = "", **spec: Any) -> dict[str, Any]:
    pod_template = template(app=name)
    pod_template["spec"]["restartPolicy"] = "Never"
    return {"metadata": metadata(name, depends_on), "spec": {"template": pod_template, **spec}}


def service(name: str, app: str = "") -> dict[str, Any]:
    spec = {"selector": {"app": app or name}, "ports": [{"port": 80}]}
    return {"metadata": metadata(name), "spec": spec}


async def running_world(seed: int = 1) -> World:
    """Return a cluster with one node and all controllers."""
    world = await World(seed).boot()
    await world.node()
    world.start(*create_controllers())
    return world


async def settle(world: World, rounds: int = 2) -> None:
    """Settle, and let the shortest wait of a revision pass `rounds` times."""
    await world.settle()
    for _ in range(rounds):
        await world.wait(SETTLE_S + 1)


def pods(world: World, app: str) -> list[Any]:
    return [pod for pod in world.all("pods") if pod.metadata.labels.get("app") == app]


def states(world: World, app: str) -> list[str]:
    """Return "gated" or the phase for each pod."""
    return sorted("gated" if dependencies.is_gated(p) else p.status.phase for p in pods(world, app))


async def end_pods(world: World, app: str, phase: str = "Succeeded") -> None:
    for pod in pods(world, app):
        if pod.status.phase == "Running":
            await world.change(
                "pods", pod.metadata.name, lambda p: setattr(p.status, "phase", phase), "status"
            )


async def set_image(world: World, name: str, image: str) -> None:
    def change(deployment: Any) -> None:
        deployment.spec.template.spec.containers[0].image = image

    await world.change(dependencies.DEPLOYMENTS, name, change)
