"""Tests for preemption with the scheduler loop running: victims, budgets and nominations.

`World` is an in-memory cluster with a clock that the test controls. `run_scheduler` yields the
scheduler loop, whose `waiting` is the number of pods that are not bound to a node yet.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.objects import conditions, readiness, unreachable
from tests.control.scheduler.harness import (
    create_node,
    node_of,
    pod_requesting,
    run_scheduler,
    terminating_pods,
)
from tests.support.async_waiting import advance_until
from tests.support.objects import owned_by, replica_set
from tests.support.world import World

CLASSES = "priorityclasses.scheduling.k8s.io"
BUDGETS = "poddisruptionbudgets.policy"


async def cluster(*nodes: str) -> World:
    """Return a cluster with these nodes, of 2 CPUs each, and PriorityClasses low, middle, high."""
    world = await World().boot()
    for name, value in (("low", 10), ("middle", 100), ("high", 1000)):
        await world.create(CLASSES, {"metadata": {"name": name}, "value": value})
    for name in nodes:
        await create_node(world, name)
    return world


async def run_pod(
    world: World, name: str, node: str, cpu: str = "1", priority: str = "low"
) -> None:
    """Create a ready pod on `node`."""
    tree = pod_requesting(name, cpu, nodeName=node, priorityClassName=priority)
    tree["metadata"]["labels"] = {"app": name}
    await world.create("pods", tree)
    world.now += 1
    await mark_ready(world, name)


async def mark_ready(world: World, name: str) -> None:
    def set_ready(item: Any) -> None:
        item.status.phase = "Running"
        item.status.startTime.seconds = int(world.now)
        item.status.conditions.add(type="Ready", status="True")

    await world.change("pods", name, set_ready, "status")


async def force_delete(world: World, *names: str) -> None:
    for name in names:
        await world.delete("pods", name, grace_period_s=0)


async def test_lower_priority_pod_is_preempted_for_an_unschedulable_pod() -> None:
    world = await cluster("n1", "n2")
    for name, node, priority in (
        ("a", "n1", "middle"), ("b", "n1", "middle"), ("c", "n2", "low"), ("d", "n2", "low"),
    ):  # fmt: skip
        await run_pod(world, name, node, priority=priority)
    await world.create("pods", pod_requesting("urgent", "1", priorityClassName="high"))
    async with run_scheduler(world) as (loop, recorder):
        await advance_until(world, lambda: terminating_pods(world))
        assert terminating_pods(world) == ["d"], "the victim is the newest lowest-priority pod"
        disruption = conditions.condition(
            world.get("pods", "d").status.conditions, "DisruptionTarget"
        )
        assert disruption.reason == "PreemptionByScheduler"
        status = world.get("pods", "urgent").status
        assert status.nominatedNodeName == "n2"
        assert "leaving n2 for it" in readiness.condition(status.conditions, "PodScheduled").message
        await world.create("pods", pod_requesting("sly", "500m", priorityClassName="low"))
        await advance_until(world, lambda: world.get("pods", "sly").status.conditions)
        await force_delete(world, "d")
        await advance_until(world, lambda: node_of(world, "urgent") == "n2")
        assert not node_of(world, "sly")
        assert loop.waiting == 1
        await recorder.flush()
    assert {"Preempted", "Scheduled"} <= {event.reason for event in world.all("events")}


async def test_capacity_taken_by_a_prebound_pod_is_not_allocated_twice() -> None:
    world = await cluster("n1")
    await run_pod(world, "a", "n1", cpu="2")
    await world.create("pods", pod_requesting("urgent", "2", priorityClassName="high"))
    async with run_scheduler(world) as (loop, _):
        await advance_until(world, lambda: terminating_pods(world))
        await run_pod(world, "named", "n1", priority="high")
        await force_delete(world, "a")
        await advance_until(world, lambda: loop.counters.unschedulable)
        assert not node_of(world, "urgent")


async def test_no_preemption_without_higher_priority_or_with_policy_never() -> None:
    world = await cluster("n1")
    await world.create(
        CLASSES, {"metadata": {"name": "polite"}, "value": 5000, "preemptionPolicy": "Never"}
    )
    await run_pod(world, "a", "n1", "2", "middle")
    for name, priority in (("equal", "middle"), ("lower", "low"), ("polite", "polite")):
        await world.create("pods", pod_requesting(name, "1", priorityClassName=priority))
    async with run_scheduler(world):
        for name in ("equal", "lower", "polite"):
            await advance_until(world, lambda name=name: world.get("pods", name).status.conditions)
        assert terminating_pods(world) == []


async def create_budget(world: World, app: str) -> None:
    """Create a PodDisruptionBudget that allows no disruptions."""
    selector = {"matchLabels": {"app": app}}
    spec = {"minAvailable": 1, "selector": selector}
    await world.create(BUDGETS, {"metadata": {"name": app, "namespace": "default"}, "spec": spec})

    def set_status(item: Any) -> None:
        item.status.observedGeneration = item.metadata.generation
        item.status.desiredHealthy = item.status.currentHealthy = 1

    await world.change(BUDGETS, app, set_status, "status")


async def test_preemption_prefers_victims_that_violate_no_budget() -> None:
    world = await cluster("n1", "n2")
    await run_pod(world, "guarded", "n1", "2", "low")
    await run_pod(world, "free", "n2", "2", "middle")
    await create_budget(world, "guarded")
    await world.create("pods", pod_requesting("urgent", "1", priorityClassName="high"))
    async with run_scheduler(world):
        await advance_until(world, lambda: terminating_pods(world))
        assert terminating_pods(world) == ["free"]


async def test_budget_is_violated_when_there_is_no_other_victim() -> None:
    world = await cluster("n1")
    await run_pod(world, "guarded", "n1", "2", "low")
    await create_budget(world, "guarded")
    await world.create("pods", pod_requesting("urgent", "1", priorityClassName="high"))
    async with run_scheduler(world):
        await advance_until(world, lambda: terminating_pods(world) == ["guarded"])


async def test_nominated_pod_is_scheduled_on_a_node_that_joins() -> None:
    world = await cluster("n1")
    await run_pod(world, "a", "n1", "2")
    await world.create("pods", pod_requesting("urgent", "1", priorityClassName="high"))
    async with run_scheduler(world) as (loop, _):
        await advance_until(world, lambda: terminating_pods(world))
        await create_node(world, "n2")
        await advance_until(world, lambda: node_of(world, "urgent") == "n2")
        await force_delete(world, "a")
        await advance_until(world, lambda: loop.waiting == 0)


async def test_new_leader_preempts_no_additional_pods() -> None:
    world = await cluster("n1", "n2", "n3")
    for number in (1, 2, 3):
        await run_pod(world, f"p{number}", f"n{number}", "2")
    await world.create("pods", pod_requesting("urgent", "1", priorityClassName="high"))
    async with run_scheduler(world):
        await advance_until(world, lambda: world.get("pods", "urgent").status.nominatedNodeName)
        await advance_until(world, lambda: terminating_pods(world))
    (victim,) = terminating_pods(world)
    async with run_scheduler(world) as (loop, _):
        await advance_until(world, lambda: loop.waiting == 1)
        await world.create("pods", pod_requesting("later", "2"))
        await advance_until(world, lambda: world.get("pods", "later").status.conditions)
        assert terminating_pods(world) == [victim]
        await force_delete(world, victim)
        await advance_until(world, lambda: node_of(world, "urgent") == f"n{victim[1:]}")


async def test_higher_priority_pod_takes_over_a_nomination() -> None:
    world = await cluster("n1")
    await run_pod(world, "a", "n1", "2")
    await world.create("pods", pod_requesting("second", "2", priorityClassName="middle"))
    async with run_scheduler(world):
        await advance_until(world, lambda: terminating_pods(world))
        await world.create("pods", pod_requesting("first", "2", priorityClassName="high"))
        await advance_until(
            world, lambda: world.get("pods", "first").status.nominatedNodeName == "n1"
        )
        await advance_until(world, lambda: not world.get("pods", "second").status.nominatedNodeName)
        await force_delete(world, "a")
        await advance_until(world, lambda: node_of(world, "first") == "n1")
        assert not node_of(world, "second")


async def test_pod_preempts_the_pods_that_violate_its_anti_affinity() -> None:
    world = await cluster("n1")
    await world.change("nodes", "n1", lambda node: node.metadata.labels.update(host="n1"))
    await run_pod(world, "loud", "n1", "100m")
    await run_pod(world, "quiet", "n1", "100m")
    tree = pod_requesting("alone", "100m", priorityClassName="high")
    selector = {"matchLabels": {"app": "loud"}}
    term = {"labelSelector": selector, "topologyKey": "host"}
    tree["spec"]["affinity"] = {
        "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}
    }
    await world.create("pods", tree)
    async with run_scheduler(world):
        await advance_until(world, lambda: terminating_pods(world))
        assert terminating_pods(world) == ["loud"]
        await force_delete(world, "loud")
        await advance_until(world, lambda: node_of(world, "alone") == "n1")


async def test_replacement_for_an_unreachable_node_preempts_only_after_a_minute() -> None:
    world = await cluster("n1", "n2")
    await run_pod(world, "victim", "n2", cpu="2")
    owner = await world.create("replicasets.apps", replica_set())
    for name, spec in (("original", {"nodeName": "n1"}), ("replacement", {})):
        tree = pod_requesting(name, "2", priorityClassName="high", **spec)
        reference = owned_by(owner, "apps/v1", "ReplicaSet", controller=True)
        tree["metadata"]["ownerReferences"] = [reference]
        await world.create("pods", tree)

    def mark_as_being_replaced(item: Any) -> None:
        readiness.set_condition(item.status.conditions, unreachable.REPLACING, "True", world.now)

    await world.change("pods", "original", mark_as_being_replaced, "status")
    async with run_scheduler(world):
        await advance_until(world, lambda: world.get("pods", "replacement").status.conditions)
        assert not terminating_pods(world)
        world.now += 60
        await world.create("namespaces", {"metadata": {"name": "wakes-the-loop"}})
        await advance_until(world, lambda: terminating_pods(world))
    assert terminating_pods(world) == ["victim"]
