"""Tests for the StatefulSet controller: ordering, rollouts, claims and convergence.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. It also
simulates the scheduler and the node agents, unless it is called with `agents=False`. A pod whose
image is "broken" never starts.
"""

from __future__ import annotations

import asyncio
import random
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.objects import readiness
from holdfast.control.controllers.garbagecollector import GarbageCollector
from holdfast.control.controllers.persistentvolume import ClaimBinder
from holdfast.control.controllers.statefulset import StatefulSetController
from tests.control.controllers.stateful_sets import CLAIMS, SETS, put, stateful_set
from tests.support.objects import rolling, template
from tests.support.world import World


async def start_cluster(**spec: Any) -> World:
    """Return a cluster with a new StatefulSet and its controllers, which have not run yet."""
    world = await World().boot()
    await world.node()
    world.start(StatefulSetController(), GarbageCollector(), ClaimBinder())
    await world.create(SETS, stateful_set(**spec))
    return world


def names(world: World, resource: str = "pods") -> list[str]:
    return sorted(obj.metadata.name for obj in world.all(resource))


def images(world: World) -> list[str]:
    pods = sorted(world.all("pods"), key=lambda pod: pod.metadata.name)
    return [pod.spec.containers[0].image for pod in pods]


async def test_pods_are_created_in_order_and_deleted_in_reverse() -> None:
    world = await start_cluster(serviceName="db")

    def in_order() -> None:
        pod_names = [p.metadata.name for p in world.all("pods")]
        assert sorted(pod_names) == [f"db-{n}" for n in range(len(pod_names))]
        waiting = [p for p in world.all("pods") if not readiness.pod_ready(p)]
        assert len(waiting) <= 1, "each pod must wait for its predecessor to be ready"

    await world.settle(check=in_order)
    assert names(world) == ["db-0", "db-1", "db-2"]
    first = world.get("pods", "db-0")
    assert (first.spec.hostname, first.spec.subdomain) == ("db-0", "db")
    assert first.spec.volumes[0].volumeSource.persistentVolumeClaim.claimName == "data-db-0"
    await put(world, replicas=1)
    await world.settle(check=in_order)
    assert names(world) == ["db-0"]
    assert names(world, CLAIMS) == ["data-db-0", "data-db-1", "data-db-2"], "claims are retained"
    status = world.get(SETS, "db").status
    assert (status.replicas, status.readyReplicas, status.availableReplicas) == (1, 1, 1)


async def test_rollout_stops_at_the_partition() -> None:
    world = await start_cluster(**rolling(partition=1))
    await world.settle()
    uids = {p.metadata.name: p.metadata.uid for p in world.all("pods")}
    await put(world, "web:2")
    await world.settle()
    assert images(world) == ["web:1", "web:2", "web:2"]
    assert world.get("pods", "db-0").metadata.uid == uids["db-0"]
    await world.delete("pods", "db-0")
    await world.settle()
    assert images(world) == ["web:1", "web:2", "web:2"], "db-0 is recreated at the old revision"
    status = world.get(SETS, "db").status
    assert status.currentRevision != status.updateRevision
    assert world.get("pods", "db-1").metadata.labels["controller-revision-hash"] == (
        status.updateRevision
    )
    await world.change(
        SETS, "db", lambda s: setattr(s.spec.updateStrategy.rollingUpdate, "partition", 0)
    )
    await world.settle()
    assert images(world) == ["web:2"] * 3
    status = world.get(SETS, "db").status
    assert status.currentRevision == status.updateRevision
    assert (status.updatedReplicas, status.currentReplicas) == (3, 3)


async def test_rollout_recovers_from_a_broken_template() -> None:
    """This differs from Kubernetes, whose controller waits for the broken pod forever."""
    world = await start_cluster()
    await world.settle()
    await put(world, "broken")
    await world.settle()
    assert images(world) == ["web:1", "web:1", "broken"]
    await put(world, "web:3")
    await world.settle()
    assert images(world) == ["web:3"] * 3


async def test_parallel_policy_does_not_wait_for_pods() -> None:
    world = await start_cluster(podManagementPolicy="Parallel", ordinals={"start": 5})
    await world.settle(agents=False)
    assert names(world) == ["db-5", "db-6", "db-7"]
    await put(world, replicas=0)
    await world.settle()
    assert names(world) == []


async def test_claims_are_deleted_by_the_retention_policy() -> None:
    policy = {"whenScaled": "Delete", "whenDeleted": "Delete"}
    world = await start_cluster(persistentVolumeClaimRetentionPolicy=policy)
    await world.settle()
    await put(world, replicas=2)
    await world.settle()
    assert names(world, CLAIMS) == ["data-db-0", "data-db-1"]
    await world.delete(SETS, "db")
    await world.settle()
    assert names(world, CLAIMS) == []


async def test_failed_pod_is_recreated() -> None:
    world = await start_cluster()
    await world.settle()
    fail = lambda p: setattr(p.status, "phase", "Failed")  # noqa: E731
    await world.change("pods", "db-1", fail, "status")
    await world.settle()
    assert names(world) == ["db-0", "db-1", "db-2"]
    assert all(map(readiness.pod_ready, world.all("pods")))


DISTURBANCES = ("image", "kill", "fail", "scale", "crash", "steps", "stray")
"""The disturbances that the property test draws from.

"image" and "scale" change the StatefulSet, "kill" deletes a pod, and "fail" makes one fail. "crash"
restarts the controllers, "steps" lets the cluster run briefly, and "stray" creates an orphan pod.
"""


async def _disturb(world: World, name: str, rng: random.Random) -> None:
    pods = world.all("pods")
    if name == "image":
        await put(world, f"web:{rng.randrange(3)}")
    elif name == "scale":
        await put(world, replicas=rng.randrange(5))
    elif name == "crash":
        world.start(StatefulSetController(), GarbageCollector())
    elif name == "steps":
        for _ in range(rng.randrange(20)):
            await world.step()
            await world.agents()
    elif name == "stray":
        stray = template()  # it has no owner, and an ordinal above every replica count
        stray["metadata"] |= {"name": f"db-{rng.randrange(5, 8)}", "namespace": "default"}
        if stray["metadata"]["name"] not in names(world):
            await world.create("pods", stray)
    elif name in ("kill", "fail") and pods:
        pod = rng.choice(pods).metadata.name
        if name == "kill":
            await world.delete("pods", pod)
        else:
            fail = lambda p: setattr(p.status, "phase", "Failed")  # noqa: E731
            await world.change("pods", pod, fail, "status")


@given(st.lists(st.sampled_from(DISTURBANCES), max_size=15), st.integers(0, 1 << 20))
@settings(max_examples=50)
def test_converges_for_any_order_of_events(acts: list[str], seed: int) -> None:
    """`acts` lists the disturbances, in the order in which they happen."""

    async def run() -> None:
        world = await World(seed).boot()
        await world.node()
        world.start(StatefulSetController(), GarbageCollector())
        await world.create(SETS, stateful_set())
        for name in acts:
            await _disturb(world, name, world.rng)
        await world.settle()
        stored = world.get(SETS, "db")
        assert names(world) == [f"db-{n}" for n in range(stored.spec.replicas)]
        assert set(images(world)) <= {stored.spec.template.spec.containers[0].image}
        assert stored.status.readyReplicas == stored.spec.replicas

    asyncio.run(run())


async def _set_ready(world: World, name: str, status: str) -> None:
    """Set the status of the pod's Ready condition, and run the controllers."""
    entry = world.cache.get("pods", "default", name)
    assert entry is not None
    await world.do(world.running(entry, status))
    await world.settle()


async def test_rollout_waits_for_an_unready_pod_whose_revision_works_for_others() -> None:
    world = await start_cluster()
    await world.settle()
    await _set_ready(world, "db-1", "False")
    await put(world, "web:2")
    await world.settle()
    assert images(world) == ["web:1"] * 3
    await _set_ready(world, "db-1", "True")
    assert images(world) == ["web:2"] * 3


async def test_broken_initial_template_can_be_fixed() -> None:
    world = await start_cluster()
    await put(world, "broken")
    await world.settle()
    await put(world, "web:2")
    await world.settle()
    assert images(world) == ["web:2"] * 3


async def test_unready_pod_is_scaled_down_only_when_its_predecessors_are_ready() -> None:
    world = await start_cluster()
    await world.settle()
    await _set_ready(world, "db-1", "False")
    await _set_ready(world, "db-2", "False")
    await put(world, replicas=0)
    await world.settle()
    assert len(names(world)) == 3
    await _set_ready(world, "db-1", "True")
    assert names(world) == []


async def test_deleted_claim_of_a_pending_pod_is_recreated() -> None:
    world = await start_cluster(replicas=1)
    await world.settle(agents=False)
    before = world.get(CLAIMS, "data-db-0").metadata.uid
    await world.delete(CLAIMS, "data-db-0")
    await world.settle(agents=False)
    claim = world.get(CLAIMS, "data-db-0")
    assert claim is not None
    assert claim.metadata.uid != before
