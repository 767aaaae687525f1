"""Tests for PodDisruptionBudgets: their status, and that evictions never exceed them.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. An
`Intent` is one write request to the API server.
"""

from __future__ import annotations

import asyncio
import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.errors import ApiError, CauseReason, Reason
from holdfast.api.objects import conditions, readiness
from holdfast.control.controllers import create_controllers
from holdfast.control.controllers.disruption import DisruptionController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.registry import Intent, IntentVerb
from tests.control.controllers.budgets import RESOURCE, budget, counts
from tests.support.objects import deployment, pod, replica_set
from tests.support.world import ADMIN, World


def eviction(name: str, **options: Any) -> Intent:
    reason = conditions.BY_EVICTION
    return Intent(IntentVerb.DELETE, "pods", "default", name, disruption=reason, **options)


async def evict(world: World, *names: str) -> list[Reason | None]:
    """Evict the pods in one batch, and return the error reason for each, or None on success."""
    results = await world.registry.commit([eviction(name) for name in names], ADMIN)
    return [result.reason if isinstance(result, ApiError) else None for result in results]


async def cluster(replicas: int, **spec: Any) -> World:
    world = await World().boot()
    await world.node()
    world.start(ReplicaSetController(), DisruptionController())
    await world.create("replicasets.apps", replica_set(replicas=replicas))
    await world.create(RESOURCE, budget(**spec))
    await world.settle()
    return world


@pytest.mark.parametrize(
    ("spec", "desired", "allowed"),
    [
        ({"minAvailable": 2}, 2, 3),
        ({"minAvailable": "50%"}, 3, 2),
        ({"maxUnavailable": 1}, 4, 1),
        ({"maxUnavailable": "30%"}, 3, 2),
        ({"maxUnavailable": 9}, 0, 5),
        ({"minAvailable": 9}, 9, 0),
    ],
)
async def test_status_reflects_min_available_or_max_unavailable(
    spec: dict[str, Any], desired: int, allowed: int
) -> None:
    world = await cluster(5, **spec)
    assert counts(world) == (5, desired, 5, allowed)


async def test_concurrent_evictions_do_not_exceed_the_budget() -> None:
    world = await cluster(4, minAvailable=2)
    names = [p.metadata.name for p in world.all("pods")]
    refused = Reason.TOO_MANY_REQUESTS
    assert await evict(world, *names) == [None, None, refused, refused]
    assert counts(world)[3] == 0
    (result,) = await world.registry.commit([eviction(names[3])], ADMIN)
    assert isinstance(result, ApiError)
    assert [cause.reason for cause in result.causes] == [CauseReason.BUDGET]
    await world.settle()  # Two replacement pods start.
    assert counts(world) == (4, 2, 4, 2)
    names = [p.metadata.name for p in world.all("pods")]
    assert await evict(world, names[0]) == [None]


async def test_rejection_names_the_budget_and_its_counts() -> None:
    world = await cluster(2, minAvailable=2)
    name = world.all("pods")[0].metadata.name
    (result,) = await world.registry.commit([eviction(name)], ADMIN)
    assert str(result) == (
        f'cannot evict pod "{name}": the disruption budget web needs 2 healthy pods and has 2'
    )
    await world.delete("pods", name)  # A plain delete ignores budgets.


async def test_all_budgets_of_a_pod_must_allow_its_eviction() -> None:
    world = await cluster(3, minAvailable=1)
    await world.create(RESOURCE, budget("strict", maxUnavailable=1))
    await world.settle()
    names = [p.metadata.name for p in world.all("pods")]
    assert await evict(world, *names[:2]) == [None, Reason.TOO_MANY_REQUESTS]
    assert (counts(world)[3], counts(world, "strict")[3]) == (1, 0)


@pytest.mark.parametrize(
    ("policy", "evictable"), [("IfHealthyBudget", False), ("AlwaysAllow", True)]
)
async def test_unhealthy_pod_eviction_policy_is_honoured(policy: str, evictable: bool) -> None:
    """`evictable` is whether the unready pod may be evicted."""
    world = await cluster(2, minAvailable=2, unhealthyPodEvictionPolicy=policy)
    unready = world.cache.list("pods", "default")[0]
    await world.do(world.running(unready, ready="False"))
    await world.settle()
    assert counts(world) == (2, 2, 1, 0)
    expected = None if evictable else Reason.TOO_MANY_REQUESTS
    assert await evict(world, unready.key.name) == [expected]


async def test_unready_pod_can_be_evicted_while_enough_others_are_healthy() -> None:
    world = await cluster(3, minAvailable=2)
    unready = world.cache.list("pods", "default")[0]
    await world.do(world.running(unready, ready="False"))
    await world.settle()
    assert counts(world) == (3, 2, 2, 0)
    assert await evict(world, unready.key.name) == [None]


async def test_unmanaged_pods_count_for_min_available_but_not_for_max_unavailable() -> None:
    world = await World().boot()
    await world.node()
    world.start(DisruptionController())
    for number in range(3):
        await world.create("pods", pod(f"bare-{number}"))
    await world.create(RESOURCE, budget("number", minAvailable=1))
    await world.create(RESOURCE, budget("share", maxUnavailable=1))
    await world.settle()
    assert counts(world, "number") == (3, 1, 3, 2)
    assert counts(world, "share") == (0, 0, 3, 0)
    assert "UnmanagedPods" in dict(world.events)
    await world.delete("pods", "bare-0", grace_period_s=0)
    await world.settle()
    assert counts(world, "number") == (2, 1, 2, 1)


async def test_owner_without_a_replica_count_is_reported() -> None:
    world = await World().boot()
    await world.node()
    world.start(*create_controllers())
    spec = {"containers": [{"name": "main", "image": "w"}], "restartPolicy": "Never"}
    job = {
        "metadata": {"name": "work", "namespace": "default"},
        "spec": {"template": {"metadata": {"labels": {"app": "web"}}, "spec": spec}},
    }
    await world.create("jobs.batch", job)
    await world.create(RESOURCE, budget(maxUnavailable=1))
    await world.settle()
    (condition,) = world.get(RESOURCE, "web").status.conditions
    assert (condition.status, condition.reason) == ("False", "SyncFailed")
    assert "Job work has no replica count" in condition.message


async def test_changed_budget_blocks_evictions_until_it_is_reconciled() -> None:
    world = await cluster(3, minAvailable=1)
    await world.change(RESOURCE, "web", lambda b: setattr(b.spec.minAvailable, "intVal", 3))
    name = world.all("pods")[0].metadata.name
    assert await evict(world, name) == [Reason.TOO_MANY_REQUESTS]


async def run(seed: int, actions: list[int]) -> None:
    """Evict random pods concurrently, and assert that at least four of six stay healthy.

    Each item of `actions` is the size of two concurrent eviction batches. 0 restarts the
    controllers instead.
    """
    world = await World(seed).boot()
    await world.node()
    world.start(*create_controllers())
    await world.create("deployments.apps", deployment(6))
    await world.create(RESOURCE, budget(minAvailable=4))
    await world.settle()

    def healthy() -> int:
        return sum(
            readiness.pod_ready(p) and not p.metadata.HasField("deletionTimestamp")
            for p in world.all("pods")
        )

    rng = random.Random(seed)
    for action in actions:
        if action == 0:
            world.start(*create_controllers())  # Simulate a leader change.
        names = [p.metadata.name for p in world.all("pods")]
        evictions = [evict(world, *rng.sample(names, min(action, len(names)))) for _ in range(2)]
        await asyncio.gather(*evictions)
        assert healthy() >= 4
        for _ in range(rng.randrange(8)):
            await world.step()
            await world.agents()
            assert healthy() >= 4
    await world.settle()
    await world.wait(61)
    assert counts(world) == (6, 4, 6, 2)


@settings(max_examples=30, deadline=None)
@given(st.integers(0, 1 << 30), st.lists(st.integers(0, 4), max_size=12))
def test_evictions_never_violate_the_budget(seed: int, acts: list[int]) -> None:
    asyncio.run(run(seed, acts))
