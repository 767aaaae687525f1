"""Tests for the scheduler loop in an in-memory cluster: binding, retries and Events.

`World` is that cluster with a clock that the test controls. An `Intent` is one write request to the
API server. `run_scheduler` yields the scheduler loop and its Event recorder, and `loop.waiting` is
the number of unbound pods that it is trying to place, which excludes those with scheduling gates.
"""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from holdfast.api.objects import readiness
from holdfast.api.objects.pods import runtime_options, volume_fills
from holdfast.control import informer
from holdfast.control.cache import CacheUpdate
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.scheduler.loop import CONGESTED_EVERY_S
from holdfast.control.scheduler.ranking import SHARING_NODES_MIN
from holdfast.control.store.commands import Commit, CommitResult
from tests.control.scheduler.harness import create_node, node_of, pod_requesting, run_scheduler
from tests.support.async_waiting import advance_until
from tests.support.objects import owned_by, replica_set
from tests.support.world import World


async def test_binds_existing_and_new_pods() -> None:
    world = await World().boot()
    await create_node(world, "n1")
    await world.create("pods", pod_requesting("a", "1"))
    async with run_scheduler(world) as (loop, recorder):
        await advance_until(world, lambda: node_of(world, "a") == "n1")
        await world.create("pods", pod_requesting("b", "1"))
        await advance_until(world, lambda: node_of(world, "b") == "n1")
        await advance_until(world, lambda: loop.waiting == 0)
        await recorder.flush()
    (first, _) = world.all("events")
    assert (first.reason, first.message) == (
        "Scheduled", "Successfully assigned default/a to n1"
    )  # fmt: skip
    scheduled = readiness.condition(world.get("pods", "a").status.conditions, "PodScheduled")
    assert scheduled.status == "True"


async def test_congestion_slows_bindings_without_stopping_them() -> None:
    world = await World().boot()
    await create_node(world, "n1")
    clock = asyncio.get_running_loop().time
    bound: asyncio.Queue[None] = asyncio.Queue()

    def on_pods(updates: list[CacheUpdate]) -> None:
        if any(update.new and update.new.message.spec.nodeName for update in updates):
            bound.put_nowait(None)

    world.cache.subscribe("pods", on_pods)
    started_at = clock()
    async with run_scheduler(world, is_congested=lambda: True):
        for name in ("a", "b"):
            await world.create("pods", pod_requesting(name, "1"))
            await bound.get()
    assert clock() >= started_at + CONGESTED_EVERY_S


async def test_unschedulable_pod_is_reported_once_and_retried_on_a_change() -> None:
    world = await World().boot()
    await create_node(world, "n1")
    await world.create("pods", pod_requesting("big", "3"))

    def condition() -> Any:
        return readiness.condition(world.get("pods", "big").status.conditions, "PodScheduled")

    async with run_scheduler(world) as (_, recorder):
        await advance_until(world, condition)
        assert (condition().reason, condition().observedGeneration) == ("Unschedulable", 1)
        assert condition().message == "0/1 nodes are available: 1 Insufficient cpu."
        await recorder.flush()
        assert [event.reason for event in world.all("events")] == ["FailedScheduling"]
        revision = world.cache.revision
        for _ in range(20):
            await asyncio.sleep(0.001)
        assert world.cache.revision == revision, "nothing is written while nothing changes"
        await create_node(world, "n2", "4")
        await advance_until(world, lambda: node_of(world, "big") == "n2")


async def test_capacity_freed_by_a_deleted_pod_is_used() -> None:
    world = await World().boot()
    await create_node(world, "n1")
    async with run_scheduler(world) as (_, _):
        await world.create("pods", pod_requesting("a", "2"))
        await advance_until(world, lambda: node_of(world, "a") == "n1")
        await world.create("pods", pod_requesting("b", "2"))
        await advance_until(world, lambda: world.get("pods", "b").status.conditions)
        await world.delete("pods", "a", grace_period_s=0)
        await advance_until(world, lambda: node_of(world, "b") == "n1")


async def test_counts_already_bound_pods_and_drops_deleted_pending_pods() -> None:
    world = await World().boot()
    await create_node(world, "n1")
    await world.create("pods", pod_requesting("there", "2", nodeName="n1"))
    await world.create("pods", pod_requesting("late", "1"))
    async with run_scheduler(world) as (loop, _):
        await advance_until(world, lambda: world.get("pods", "late").status.conditions)
        assert not node_of(world, "late")
        await world.delete("pods", "late")
        await advance_until(world, lambda: loop.waiting == 0)


async def test_pod_waits_for_the_target_of_its_affinity() -> None:
    world = await World().boot()
    await create_node(world, "n1")
    await create_node(world, "n2")
    for name in ("n1", "n2"):
        await world.change(
            "nodes", name, lambda node: node.metadata.labels.update(host=node.metadata.name)
        )
    term = {
        "labelSelector": {"matchLabels": {"app": "db"}},
        "namespaceSelector": {"matchLabels": {"team": "a"}},
        "topologyKey": "host",
    }
    affinity = {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    async with run_scheduler(world) as (_, _):
        await world.create("pods", pod_requesting("client", "1", affinity=affinity))
        await advance_until(world, lambda: world.get("pods", "client").status.conditions)
        (condition,) = world.get("pods", "client").status.conditions
        assert "2 node(s) didn't match pod affinity rules" in condition.message
        db = pod_requesting("db", "1")
        db["metadata"]["labels"] = {"app": "db"}
        await world.create("pods", db)
        await advance_until(world, lambda: node_of(world, "db"))
        assert not node_of(world, "client")
        await world.change("namespaces", "default", lambda n: n.metadata.labels.update(team="a"))
        await advance_until(world, lambda: node_of(world, "client") == node_of(world, "db"))


async def test_a_pod_waits_for_its_gates() -> None:
    world = await World().boot()
    await create_node(world, "n1")
    gates = [{"name": "example.com/budget"}, {"name": "example.com/data"}]
    async with run_scheduler(world) as (loop, _):
        await world.create("pods", pod_requesting("held", "1", schedulingGates=gates))
        await world.create("pods", pod_requesting("free", "1"))
        await advance_until(world, lambda: node_of(world, "free"))
        await world.change("pods", "held", lambda pod: pod.spec.schedulingGates.pop())
        await world.create("pods", pod_requesting("next", "1"))
        await advance_until(world, lambda: node_of(world, "next"))
        assert not node_of(world, "held")
        assert loop.waiting == 0
        await world.delete("pods", "free", grace_period_s=0)
        await world.change("pods", "held", lambda pod: pod.spec.schedulingGates.pop())
        await advance_until(world, lambda: node_of(world, "held") == "n1")


async def test_a_pod_waits_for_an_agent_that_fills_its_volumes() -> None:
    world = await World().boot()
    await create_node(world, "n1")
    await world.change("nodes", "n1", lambda n: n.status.ClearField("declaredFeatures"), "status")
    filled = pod_requesting("a", "100m")
    container = filled["spec"]["containers"][0]
    container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    filled["spec"]["volumes"] = [{"name": "data", "emptyDir": {}}]
    key = runtime_options.FILL_VOLUMES + container["name"]
    filled["metadata"]["annotations"] = {key: "/data=image"}
    async with run_scheduler(world):
        await world.create("pods", filled)
        await world.create("pods", pod_requesting("plain", "100m"))
        await advance_until(world, lambda: node_of(world, "plain") == "n1")
        await advance_until(world, lambda: world.get("pods", "a").status.conditions)
        assert "had an agent too old" in world.get("pods", "a").status.conditions[0].message
        await world.change(
            "nodes",
            "n1",
            lambda n: n.status.declaredFeatures.append(volume_fills.FEATURE),
            "status",
        )
        await advance_until(world, lambda: node_of(world, "a") == "n1")


async def test_rejected_binding_releases_the_reserved_resources() -> None:
    world = await World().boot()
    await create_node(world, "n1")
    await world.create("pods", pod_requesting("a", "2"))

    commit, deletions = world.registry.commit, []

    async def delete_pod_before_binding(intents: Any, *arguments: Any, **options: Any) -> Any:
        if not deletions and any(intent.subresource == "binding" for intent in intents):
            deletions.append(1)
            await world.do(Intent(IntentVerb.DELETE, "pods", "default", "a"))
            await world.create("pods", pod_requesting("b", "2"))
        return await commit(intents, *arguments, **options)

    world.registry.commit = delete_pod_before_binding  # type: ignore[method-assign]
    async with run_scheduler(world) as (loop, _):
        await advance_until(world, lambda: deletions)
        await advance_until(world, lambda: loop.counters.rejected)
        await advance_until(world, lambda: node_of(world, "b") == "n1")


async def test_a_thousand_pods() -> None:
    world = await World().boot()
    for number in range(100):
        await create_node(world, f"n{number}", "4")
    async with run_scheduler(world) as (loop, _):
        for start in range(0, 1000, 100):
            await asyncio.gather(
                *(
                    world.create("pods", pod_requesting(f"p{n}", "100m"))
                    for n in range(start, start + 100)
                )
            )
        await advance_until(world, lambda: loop.counters.bound == 1000)
    assert all(stored_pod.spec.nodeName for stored_pod in world.all("pods"))


class GroupCommitStore:
    """A store that collects commits for 20 ms, then applies and completes them all at once."""

    def __init__(self, engine: Any) -> None:
        self._commit = engine.commit
        self._waiting: list[tuple[Commit, asyncio.Future[CommitResult]]] = []

    async def commit(self, commit: Commit) -> CommitResult:
        loop = asyncio.get_running_loop()
        if not self._waiting:
            loop.call_later(0.02, self._write)
        self._waiting.append((commit, loop.create_future()))
        return await self._waiting[-1][1]

    def _write(self) -> None:
        waiting, self._waiting = self._waiting, []
        results = []
        for commit, _ in waiting:
            with pytest.raises(StopIteration) as excinfo:  # The commit never suspends.
                self._commit(commit).send(None)
            results.append(excinfo.value.value)
        for (_, future), result in zip(waiting, results, strict=True):
            future.set_result(result)


async def test_makes_progress_when_its_commits_complete_together(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    # Make the informer's time slice so long that it never yields, as on a fast machine.
    monkeypatch.setattr(informer, "SLICE_S", 1.0)
    world = await World().boot()
    for number in range(30):
        await create_node(world, f"n{number}")
    for number in range(300):
        await world.create("pods", pod_requesting(f"p{number}", "1m"))
    world.engine.commit = GroupCommitStore(world.engine).commit
    async with run_scheduler(world) as (loop, _):
        await advance_until(world, lambda: loop.counters.bound == 300)


@pytest.mark.parametrize(("has_quota", "nodes_used"), [(False, 5), (True, 20)])
async def test_a_node_gets_its_replicas_together_unless_a_quota_may_stop_the_rest(
    has_quota: bool, nodes_used: int
) -> None:
    world = await World().boot()
    for number in range(SHARING_NODES_MIN):
        await create_node(world, f"n{number}")
    owner = await world.create("replicasets.apps", replica_set(replicas=4 * SHARING_NODES_MIN))
    reference = owned_by(owner, "apps/v1", "ReplicaSet", controller=True)
    for number in range(20):
        tree = pod_requesting(f"p{number}", "10m")
        tree["metadata"]["ownerReferences"] = [reference]
        await world.create("pods", tree)
    if has_quota:
        quota = {"metadata": {"name": "q", "namespace": "default"}, "spec": {"hard": {"pods": 20}}}
        await world.create("resourcequotas", quota)
    async with run_scheduler(world):
        await advance_until(world, lambda: all(pod.spec.nodeName for pod in world.all("pods")))
    assert len({pod.spec.nodeName for pod in world.all("pods")}) == nodes_used
