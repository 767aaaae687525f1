"""Ask an in-memory cluster for the plan of some writes, or for an object's readiness."""

from __future__ import annotations

import asyncio
import random
from typing import Any

import numpy as np

from holdfast.api import kinds
from holdfast.api.rpc.v1 import planning_pb2
from holdfast.api.rpc.v1.resources_pb2 import WaitState, WaitTarget
from holdfast.control.controllers import create_plan_controllers
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.event_budget import EventBudget
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.planner import Planner, SimulationDependencies
from holdfast.control.planning.readiness.targets import wait_result
from holdfast.control.planning.simulation.agents import SimulatedAgents
from holdfast.control.planning.simulation.virtual_time import VirtualTimeLoop, run_until_idle
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry import IdGenerator
from holdfast.control.registry.addresses.ranges import AddressRanges
from holdfast.control.scheduler.loop import SchedulerLoop
from tests.support.objects import decoded, named, workload_spec
from tests.support.world import ADMIN, World


def dependencies(world: World) -> SimulationDependencies:
    ids = IdGenerator(random.Random(2))
    return SimulationDependencies(
        lambda: world.now, lambda: np.random.default_rng(1), ids, AddressRanges()
    )


def creation(resource: str, tree: dict[str, Any]) -> planning_pb2.PlannedWrite:
    """Return a write for a plan request that creates the object `tree`."""
    message = decoded(kinds.by_resource(resource).message, tree)
    write = planning_pb2.PlannedWrite()
    write.create.resource, write.create.namespace = resource, "default"
    write.create.object = message.SerializeToString()
    return write


async def plan(world: World, *writes: planning_pb2.PlannedWrite) -> planning_pb2.PlanReply:
    """Return the plan for `writes`, and assert that planning wrote nothing."""
    before = world.cache.revision
    request = planning_pb2.PlanRequest(writes=writes)
    reply = await Planner(world.cache, dependencies(world)).plan(request, ADMIN, lambda _: True)
    assert world.cache.revision == before, "planning must not write to the cluster"
    world.cache.verify()
    assert not reply.unfinished
    return reply


def workload(name: str, cpu: str, replicas: int | None) -> dict[str, Any]:
    """Return a workload manifest whose pods request `cpu`. None omits `spec.replicas`."""
    container = {"name": "main", "image": "x", "resources": {"requests": {"cpu": cpu}}}
    count = {} if replicas is None else {"replicas": replicas}
    return named(name, **workload_spec(name, {"containers": [container]}, **count))


async def settle(world: World) -> None:
    """Run the controllers and the scheduler on the cluster itself, with simulated node agents."""
    loop = VirtualTimeLoop(asyncio.get_running_loop().time)
    start, until = loop.time(), loop.time() + 1000

    def clock() -> float:
        return world.now + loop.time() - start

    recorder = EventRecorder(
        EventBudget(lambda: world.cache.changes, clock),
        world.registry,
        clock,
        IdGenerator(random.Random(3)),
    )
    controllers = create_plan_controllers()
    runner = ControllerRunner(world.cache, world.registry, controllers, clock, recorder)
    rng = np.random.default_rng(5)
    scheduler = SchedulerLoop(world.cache, world.registry, recorder, clock, rng)
    agents = SimulatedAgents(world.cache, world.registry, clock)
    tasks = [loop.create_task(component.run()) for component in (runner, scheduler, agents)]
    await run_until_idle(loop, lambda: not loop.jump(until))
    for task in tasks:
        task.cancel()
    await run_until_idle(loop, lambda: True)


def state(
    world: World, resource: str, name: str = "web", waited_s: float = 0.0, programmed: int = 1 << 60
) -> str:
    """Evaluate an object after a wait that begins now."""
    context = DiagnosisContext(world.cache, world.now + waited_s)
    context.is_brief, context.is_wait, context.waited_s = True, True, waited_s
    context.proxies_revision = context.gateways_revision = programmed
    result = wait_result(context, WaitTarget(resource=resource, namespace="default", name=name))
    words = WaitState.Name(result.state).removeprefix("WAIT_").replace("_", " ").lower()
    return f"{words}: {result.reason}".removesuffix(": ")
