"""Test where a drain would take the volumes of a node, before it changes anything."""

from __future__ import annotations

from typing import Any

import numpy as np

from holdfast.api.features.volumes import moves
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.objects.storage import claims, directories
from holdfast.api.rpc.v1.move_forecasts_pb2 import MoveForecastRequest, PlannedMove
from holdfast.control.controllers.persistentvolume.binder import ClaimBinder
from holdfast.control.features.volumes.moves.forecast import MovePlanner
from holdfast.control.scheduler.placement import create_view
from tests.support import volumes
from tests.support.objects import claim, pod
from tests.support.world import ADMIN, World

CLAIMS = "db", "files", "other"
"""Each has a pod on n1 that requests 1 CPU. The first two belong to an application."""


async def forecast(cpus: dict[str, int], **spec: Any) -> dict[str, PlannedMove]:
    """Drain n1 of a cluster that also has these nodes. `spec` is for the pod "db"."""
    world = await World().boot()
    for name, count in {"n1": 3, **cpus}.items():

        def equip(node: Any, count: int = count) -> None:
            node.status.declaredFeatures.extend([moves.FEATURE, claims.CLAIMS_FEATURE])
            for resource, amount in ("pods", "10"), ("cpu", str(count)):
                node.status.allocatable.get_or_create(resource).string = amount

        await world.node(name)
        await world.change("nodes", name, equip, "status")
        await world.change("nodes", name, lambda node: node.spec.ClearField("taints"))
    await world.create(claims.CLASSES, volumes.storage_class())
    for name in CLAIMS:
        tree = claim(name, storageClassName="local")
        tree["metadata"]["labels"] = {} if name == "other" else {COMPOSE_PROJECT: "shop"}
        await world.create(claims.CLAIMS, tree)
        user = pod(name, **volumes.mounting(name, nodeName="n1", **(spec if name == "db" else {})))
        user["spec"]["containers"][0]["resources"] = {"requests": {"cpu": "1"}}
        await world.create("pods", user)
    world.start(ClaimBinder())
    await world.settle()
    for volume in world.all(claims.VOLUMES, ""):
        created = {directories.ANNOTATION: "Created"}
        await world.change(
            claims.VOLUMES,
            volume.metadata.name,
            lambda v, a=created: v.metadata.annotations.update(a),
        )
    table = create_view(world.cache).table
    for node in world.all("nodes", ""):
        table.set_node(node)
    keys = [f"default/{name}" for name in CLAIMS]
    request = MoveForecastRequest(nodes=["n1"], claims=keys, only_applications=True, force=True)
    reply = await MovePlanner(world.cache, request, ADMIN, np.random.default_rng(1)).plan(table)
    return {each.claims[0]: each for each in reply.moves}


def targets(found: dict[str, PlannedMove]) -> dict[str, str]:
    return {name: each.target for name, each in found.items()}


async def test_an_application_goes_to_the_node_that_has_room_for_all_of_it():
    assert targets(await forecast({"n2": 1, "n3": 2})) == {"db": "n3", "files": "n3"}


async def test_it_is_divided_only_if_no_node_has():
    assert targets(await forecast({"n2": 1, "n3": 1})) == {"db": "n2", "files": "n3"}


async def test_a_full_cluster_is_an_obstacle():
    found = await forecast({"n2": 1})
    assert targets(found) == {"db": "n2", "files": ""}
    assert "Insufficient cpu" in found["files"].obstacle and not found["files"].is_tied


async def test_the_data_of_a_pod_that_may_run_nowhere_else_is_tied_to_its_node():
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    found = await forecast({"n2": 2}, affinity={"nodeAffinity": required})
    assert (targets(found), found["db"].is_tied) == ({"db": "", "files": "n2"}, True)
