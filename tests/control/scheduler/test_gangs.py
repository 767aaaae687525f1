"""Tests for gang scheduling with PodGroups, with the scheduler loop running.

`World` is an in-memory cluster with a clock that the test controls.
"""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects import readiness
from holdfast.control.scheduler.gang_placement import GangPlacer
from holdfast.control.scheduler.gangs import Gangs
from tests.control.scheduler import clusters
from tests.control.scheduler.harness import create_node, node_of, pod_requesting, run_scheduler
from tests.support.async_waiting import advance_until
from tests.support.world import World

GROUPS = "podgroups.scheduling.k8s.io"


async def create_group(world: World, min_count: int, name: str = "mpi") -> None:
    """Create a PodGroup: a gang with this minCount, or a basic group if it is 0."""
    policy = {"gang": {"minCount": min_count}} if min_count else {"basic": {}}
    tree = {
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"schedulingPolicy": policy},
    }
    await world.create(GROUPS, tree)


async def create_member(world: World, name: str, cpu: str = "1", **fields: Any) -> None:
    """Create a pod in the PodGroup "mpi"."""
    tree = pod_requesting(name, cpu, schedulingGroup={"podGroupName": "mpi"}, **fields)
    await world.create("pods", tree)


def scheduling_message(world: World, name: str) -> str:
    """Return the message of the pod's PodScheduled condition, or ""."""
    condition = readiness.condition(world.get("pods", name).status.conditions, "PodScheduled")
    return condition.message if condition else ""


def group_status(world: World) -> str:
    """Return the status of the group's PodGroupScheduled condition, or ""."""
    condition = readiness.condition(world.get(GROUPS, "mpi").status.conditions, "PodGroupScheduled")
    return condition.status if condition else ""


async def test_gang_is_scheduled_completely_or_not_at_all() -> None:
    world = await World().boot()
    await create_node(world, "n1", "3")
    await create_group(world, 4)
    for name in "abcd":
        tree = pod_requesting(name, "1", schedulingGroup={"podGroupName": "mpi"})
        await world.create("pods", tree)
    async with run_scheduler(world) as (loop, _):
        await advance_until(world, lambda: group_status(world) == "False")
        assert scheduling_message(world, "a").startswith(
            "3 of the 4 pods that must be scheduled together fit; 0/1 nodes"
        )
        await world.create("pods", pod_requesting("alone", "3"))
        await advance_until(
            world, lambda: node_of(world, "alone") == "n1"
        )  # The gang reserves nothing.
        await create_node(world, "n2", "4")
        await advance_until(world, lambda: all(node_of(world, name) == "n2" for name in "abcd"))
        await advance_until(world, lambda: group_status(world) == "True")
        await create_node(world, "n3", "1")
        await create_member(world, "late")
        await advance_until(world, lambda: node_of(world, "late") == "n3")
        await advance_until(world, lambda: loop.waiting == 0)


async def skip_gang_wait(world: World) -> None:
    """Advance the clock past the wait for other gang members, and wake the scheduler."""
    await asyncio.sleep(0.01)  # Let the scheduler process the writes and go idle.
    world.now += 2
    await world.change("nodes", "n1", lambda node: node.metadata.labels.update(t=str(world.now)))


async def test_a_gang_waits_for_its_group_and_for_its_pods() -> None:
    world = await World().boot()
    await create_node(world, "n1", "4")
    await create_member(world, "a")
    async with run_scheduler(world):
        await skip_gang_wait(world)
        await advance_until(
            world, lambda: scheduling_message(world, "a") == 'its PodGroup "mpi" does not exist'
        )
        await create_group(world, 2)
        await skip_gang_wait(world)
        await advance_until(
            world,
            lambda: scheduling_message(world, "a").endswith('the PodGroup "mpi" needs 2 pods'),
        )
        await create_member(world, "b")
        await advance_until(world, lambda: node_of(world, "a") and node_of(world, "b"))


async def test_pods_of_a_basic_group_are_scheduled_individually() -> None:
    world = await World().boot()
    await create_node(world, "n1", "1")
    await create_group(world, 0)
    await create_member(world, "a")
    await create_member(world, "b")
    async with run_scheduler(world):
        await advance_until(world, lambda: node_of(world, "a") or node_of(world, "b"))


async def test_large_gang_that_does_not_fit_releases_all_its_reservations() -> None:
    world = await World().boot()
    await create_node(world, "n1", "10")
    await world.change("nodes", "n1", room_for(1000), "status")
    await create_group(world, 250)
    for number in range(250):
        await create_member(world, f"p{number}", "41m")
    async with run_scheduler(world) as (loop, _):
        await advance_until(world, lambda: group_status(world) == "False")
        assert not loop.table.on("n1")
        await world.delete("pods", "p0")
        await create_member(world, "small", "1m")
        await create_node(world, "n2", "300m")
        await advance_until(world, lambda: group_status(world) == "True")
        await advance_until(world, lambda: loop.waiting == 0)


def room_for(pods: int) -> Any:
    """Return a function that sets a node's pod capacity."""

    def set_capacity(node: Any) -> None:
        node.status.allocatable["pods"].string = node.status.capacity["pods"].string = str(pods)

    return set_capacity


async def test_group_must_have_exactly_one_valid_policy() -> None:
    world = await World().boot()
    for policy in ({}, {"basic": {}, "gang": {"minCount": 1}}, {"gang": {"minCount": 0}}):
        tree = {"metadata": {"name": "x", "namespace": "default"}}
        with pytest.raises(ApiError, match="schedulingPolicy"):
            await world.create(GROUPS, {**tree, "spec": {"schedulingPolicy": policy}})


def test_only_the_pods_that_did_not_fit_are_released_to_the_queue() -> None:
    gangs, key = Gangs(), ("default", "mpi")
    gangs.declare(key, 2, 0)
    pods = clusters.many(5, cpu="1")
    for pod in pods:
        gangs.offer(key, pod, 0)
    placer = GangPlacer(clusters.view(clusters.node("n1", cpu="4")), gangs)
    result = placer.step(None, clusters.rng())
    assert result is not None
    placed = [binding.pod for binding in result.bindings]
    assert len(placed) == 4
    assert result.released == [pod for pod in pods if pod not in placed]
