"""Tests for the DaemonSet controller: node eligibility, rollouts, back-off and convergence.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

import asyncio
import itertools
import random
from collections import Counter
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import readiness
from holdfast.control.controllers.daemonset import DaemonSetController
from holdfast.control.controllers.garbagecollector import GarbageCollector
from tests.support.objects import daemon_set, rolling
from tests.support.world import World

SETS, REVISIONS = "daemonsets.apps", "controllerrevisions.apps"


def nodes_with_pods(world: World) -> list[str]:
    """Return the sorted node names of the active pods."""
    return sorted(p.spec.nodeName for p in world.all("pods") if readiness.pod_active(p))


async def image(world: World, name: str) -> None:
    """Set the image in the DaemonSet's pod template."""

    def put(message: Any) -> None:
        message.spec.template.spec.containers[0].image = name

    await world.change(SETS, "agent", put)


async def taint(world: World, node: str, *effects: str) -> None:
    """Replace the node's taints with one for each of `effects`."""

    def put(target: core.Node) -> None:
        del target.spec.taints[:]
        for effect in effects:
            target.spec.taints.add(key="trouble", effect=effect)

    await world.change("nodes", node, put)


async def cluster(nodes: int, **spec: Any) -> World:
    world = await World().boot()
    for number in range(1, nodes + 1):
        await world.node(f"n{number}")
    world.start(DaemonSetController())
    await world.create(SETS, daemon_set(**spec))
    await world.settle()
    return world


async def test_each_eligible_node_runs_one_pod() -> None:
    world = await cluster(2)
    assert nodes_with_pods(world) == ["n1", "n2"]
    await world.node("n3")
    await world.settle()
    assert nodes_with_pods(world) == ["n1", "n2", "n3"]
    status = world.get(SETS, "agent").status
    assert (status.desiredNumberScheduled, status.currentNumberScheduled) == (3, 3)
    assert (status.numberReady, status.numberAvailable, status.numberUnavailable) == (3, 3, 0)
    await world.change(
        SETS, "agent", lambda d: d.spec.template.spec.nodeSelector.update({"disk": "ssd"})
    )
    await world.settle()
    assert nodes_with_pods(world) == []
    await world.change("nodes", "n2", lambda node: node.metadata.labels.update({"disk": "ssd"}))
    await world.settle()
    assert nodes_with_pods(world) == ["n2"]


async def test_pod_stays_under_noschedule_and_is_deleted_under_noexecute() -> None:
    world = await cluster(2)
    await taint(world, "n1", "NoSchedule")
    await world.settle()
    assert nodes_with_pods(world) == ["n1", "n2"]
    assert world.get(SETS, "agent").status.numberMisscheduled == 1
    await taint(world, "n1", "NoExecute")
    await world.settle()
    nodes = sorted(p.spec.nodeName for p in world.all("pods"))
    assert nodes == ["n1", "n2"], "no agent finishes the deletion on the tainted node"
    (old_pod,) = (p for p in world.all("pods") if p.spec.nodeName == "n1")
    assert old_pod.metadata.HasField("deletionTimestamp")


async def test_pods_tolerate_node_condition_taints() -> None:
    world = await cluster(1)
    (pod,) = world.all("pods")
    tolerated = {
        (toleration.key.rpartition("/")[2], toleration.effect)
        for toleration in pod.spec.tolerations
    }
    assert tolerated >= {("unreachable", "NoExecute"), ("unschedulable", "NoSchedule")}


async def test_rollout_and_rollback_update_one_node_at_a_time() -> None:
    world = await cluster(4)

    def assert_at_most_one_unavailable() -> None:
        missing = 4 - sum(
            readiness.pod_ready(obj) and not obj.metadata.HasField("deletionTimestamp")
            for obj in world.all("pods")
        )
        assert missing <= 1

    await image(world, "web:2")
    await world.settle(check=assert_at_most_one_unavailable)
    assert {obj.spec.containers[0].image for obj in world.all("pods")} == {"web:2"}
    assert world.get(SETS, "agent").status.updatedNumberScheduled == 4
    assert sorted(obj.revision for obj in world.all(REVISIONS)) == [1, 2]
    await image(world, "web:1")
    await world.settle(check=assert_at_most_one_unavailable)
    assert {obj.spec.containers[0].image for obj in world.all("pods")} == {"web:1"}
    assert sorted(obj.revision for obj in world.all(REVISIONS)) == [2, 3]


async def test_surge_keeps_a_ready_pod_on_every_node() -> None:
    world = await cluster(3, **rolling(maxSurge=1, maxUnavailable=0))

    def assert_every_node_has_a_ready_pod() -> None:
        ready = {
            p.spec.nodeName
            for p in world.all("pods")
            if readiness.pod_ready(p) and not p.metadata.HasField("deletionTimestamp")
        }
        assert ready == {"n1", "n2", "n3"}
        assert sum(count > 1 for count in Counter(nodes_with_pods(world)).values()) <= 1

    await image(world, "web:2")
    await world.settle(check=assert_every_node_has_a_ready_pod)
    assert {p.spec.containers[0].image for p in world.all("pods")} == {"web:2"}


async def test_on_delete_updates_only_deleted_pods() -> None:
    world = await cluster(2, updateStrategy={"type": "OnDelete"})
    await image(world, "web:2")
    await world.settle()
    assert {p.spec.containers[0].image for p in world.all("pods")} == {"web:1"}
    await world.delete("pods", world.all("pods")[0].metadata.name)
    await world.settle()
    assert {p.spec.containers[0].image for p in world.all("pods")} == {"web:1", "web:2"}


async def test_failed_pod_is_replaced_with_exponential_backoff() -> None:
    world = await cluster(1)
    created_at = []
    for _ in range(4):
        (pod,) = world.all("pods")
        created_at.append(pod.metadata.creationTimestamp.seconds)
        fail = lambda p: setattr(p.status, "phase", "Failed")  # noqa: E731
        await world.change("pods", pod.metadata.name, fail, "status")
        await world.settle()
        for requeue_at in list(world.requeue_at.values()):
            await world.wait(requeue_at - world.now)
    assert [b - a for a, b in itertools.pairwise(created_at)] == [1, 2, 4]


async def test_revision_history_limit_is_enforced() -> None:
    world = await cluster(1, revisionHistoryLimit=2)
    for number in range(2, 7):
        await image(world, f"web:{number}")
        await world.settle()
    assert sorted(revision.revision for revision in world.all(REVISIONS)) == [4, 5, 6]


DISTURBANCES = ("image", "kill", "fail", "join", "leave", "taint", "heal", "crash", "steps")
"""The disturbances that the property test draws from.

"image" changes the pod template. "kill" deletes a pod, and "fail" marks one as Failed. "join" and
"leave" add and remove a node, and "taint" and "heal" set and clear its taints. "crash" restarts the
controllers, and "steps" lets the cluster run for a few steps.
"""


async def _disturb(world: World, name: str, rng: random.Random) -> None:
    nodes = [entry.key.name for entry in world.cache.list("nodes")]
    pods = world.all("pods")
    if name == "image":
        await image(world, f"web:{rng.randrange(3)}")
    elif name == "crash":
        world.start(DaemonSetController(), GarbageCollector())
    elif name == "steps":
        for _ in range(rng.randrange(20)):
            await world.step()
            await world.agents()
    elif name == "join":
        if len(nodes) < 5:
            await world.node(next(n for n in ("n1", "n2", "n3", "n4", "n5") if n not in nodes))
    elif name == "leave" and len(nodes) > 1:
        node = rng.choice(nodes)
        await world.delete("nodes", node)
        for orphan in (pod for pod in pods if pod.spec.nodeName == node):  # as the pod GC does
            await world.delete("pods", orphan.metadata.name, grace_period_s=0)
    elif name in ("taint", "heal") and nodes:
        effect = rng.choice(["NoSchedule", "NoExecute"])
        await taint(world, rng.choice(nodes), *([effect] if name == "taint" else []))
    elif name in ("kill", "fail") and pods:
        pod = rng.choice(pods).metadata.name
        if name == "kill":
            await world.delete("pods", pod)
        else:
            fail = lambda p: setattr(p.status, "phase", "Failed")  # noqa: E731
            await world.change("pods", pod, fail, "status")


@given(st.lists(st.sampled_from(DISTURBANCES), max_size=15), st.integers(0, 1 << 20))
@settings(max_examples=60)
def test_converges_for_any_order_of_events(acts: list[str], seed: int) -> None:
    async def run() -> None:
        world = await World(seed).boot()
        for name in ("n1", "n2", "n3"):
            await world.node(name)
        world.start(DaemonSetController(), GarbageCollector())
        await world.create(SETS, daemon_set())
        for name in acts:
            await _disturb(world, name, world.rng)
        for entry in world.cache.list("nodes"):
            await taint(world, entry.key.name)
        await world.settle()
        for _ in range(6):
            await world.wait(1000)
        assert nodes_with_pods(world) == sorted(
            entry.key.name for entry in world.cache.list("nodes")
        )
        wanted = world.get(SETS, "agent").spec.template.spec.containers[0].image
        assert {p.spec.containers[0].image for p in world.all("pods")} == {wanted}

    asyncio.run(run())
