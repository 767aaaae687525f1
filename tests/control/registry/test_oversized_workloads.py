"""Test how many pods a workload gets that wants far more than the nodes can hold."""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.identity import for_controller
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.registry.oversized_workloads import fitting
from tests.support.objects import pod, replica_set
from tests.support.world import World


def test_the_scarcest_resource_decides() -> None:
    assert fitting({"pods": 1, "cpu": 300, "memory": 0}, {"pods": 110, "cpu": 1000}) == 3
    assert fitting({"pods": 1, "example.com/gpu": 1}, {"pods": 110}) == 0


@pytest.mark.parametrize(("replicas", "created"), [(100, 100), (100_000, 8)])
async def test_only_a_mistyped_size_is_held_to_half_of_the_free_room(replicas, created) -> None:
    world = await World().boot()
    await world.node()
    await world.change(
        "nodes",
        "n1",
        lambda node: setattr(node.status.allocatable["pods"], "string", "20"),
        "status",
    )
    for name in "abcd":
        await world.create("pods", pod(name, {"app": "other"}, nodeName="n1"))
    await world.create("replicasets.apps", replica_set(replicas=replicas))
    decision = ReplicaSetController().reconcile(
        world.cache, ReconcileKey("default", "web"), world.now
    )
    results = await world.registry.commit(decision.intents, for_controller("replicaset-controller"))
    assert len(world.all("pods")) == 4 + created
    errors = {
        result.message.partition(" are ")[0] for result in results if isinstance(result, ApiError)
    }
    assert errors == ({"100000 pods"} if created < replicas else set())
