"""Test that a completed pod takes exactly one replica away, in any order of reconciles."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.control.controllers import create_controllers
from tests.support.objects import deployment
from tests.support.world import World

DEPLOYMENTS = "deployments.apps"


@pytest.fixture(params=range(5))
async def running(request: pytest.FixtureRequest) -> World:
    world = await World(request.param).boot()
    await world.node()
    tree = deployment(2)
    tree["spec"]["template"]["metadata"]["annotations"] = {"holdfast.dev/may-complete": "true"}
    await world.create(DEPLOYMENTS, tree)
    world.start(*create_controllers())
    await world.settle()
    return world


async def _succeed(world: World, pod: Any) -> None:
    await world.change(
        "pods", pod.metadata.name, lambda copy: setattr(copy.status, "phase", "Succeeded"), "status"
    )


async def _phases(world: World) -> list[str]:
    await world.settle()
    await world.wait(1)
    return sorted(pod.status.phase for pod in world.all("pods"))


async def test_each_replica_completes_once(running: World) -> None:
    first, second = running.all("pods")
    await _succeed(running, first)
    assert await _phases(running) == ["Running", "Succeeded"]
    running.start(*create_controllers())
    assert await _phases(running) == ["Running", "Succeeded"]
    await running.delete("pods", first.metadata.name)
    await _succeed(running, second)
    assert await _phases(running) == ["Succeeded"]
    assert running.get(DEPLOYMENTS, "web").spec.replicas == 0


async def test_a_deleted_pod_that_exits_with_0_is_replaced(running: World) -> None:
    pod = running.all("pods")[0]
    await running.delete("pods", pod.metadata.name)
    await _succeed(running, pod)
    assert await _phases(running) == ["Running", "Running"]


async def test_an_old_revision_takes_nothing_from_the_new_one(running: World) -> None:
    def release(copy: Any) -> None:
        copy.spec.template.spec.containers[0].image = "web:2"

    await running.change(DEPLOYMENTS, "web", release)
    await _succeed(running, running.all("pods")[0])
    assert await _phases(running) == ["Running", "Running", "Succeeded"]
