"""Tests for what `holdfast why` and `holdfast plan` report about pods on an unreachable node.

The CLI command `why` explains what is wrong with an object, and `plan` previews the effect of
writes.

`World` is an in-memory cluster with a clock that the test controls.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import taints
from holdfast.api.objects.storage import fencing
from holdfast.api.rpc.v1 import planning_pb2, resources_pb2
from holdfast.control.controllers.tainteviction import DefaultTolerations
from holdfast.control.planning.planner import Planner
from holdfast.control.scheduler.placement import PlacementView
from tests.support.diagnosis import MOUNTS, why
from tests.support.objects import pod
from tests.support.placement import bound_claim, cluster, node_manifest
from tests.support.plans import dependencies, plan, settle, workload
from tests.support.world import START, World

OUT_OF_SERVICE = "holdfast taint nodes n1 node.kubernetes.io/out-of-service=off:NoExecute"
"""The command that `holdfast why` suggests to mark the node as out of service."""
TOLERATES = {"key": taints.UNREACHABLE, "operator": "Exists", "effect": "NoExecute"}


async def lose_node(world: World, name: str = "n1") -> None:
    """Mark a node as unreachable as the leader does, and advance the clock by ten seconds."""

    def taint(node: core.Node) -> None:
        node.spec.taints.add(key=taints.UNREACHABLE, effect="NoSchedule")
        node.spec.taints.add(key=taints.UNREACHABLE, effect="NoExecute").timeAdded.seconds = int(
            START
        )

    await world.ready(name, "Unknown")
    await world.change("nodes", name, taint)
    world.now += 10


async def with_pod(owner: str, *, fences: bool = False, **spec: Any) -> World:
    """Return a cluster with the pod "p" on n1, whose controller has the kind `owner` ("" for none).

    With `fences`, the pod opts in to self-fencing: a node that loses the control plane stops it.
    """
    world = await cluster(node_manifest("n1"))

    def declare(node: core.Node) -> None:
        node.status.declaredFeatures.append(fencing.FEATURE)

    await world.change("nodes", "n1", declare, "status")
    await bound_claim(world, "data", "n1")
    tree = pod("p", nodeName="n1", **spec)
    reference = {
        "apiVersion": "apps/v1",
        "kind": owner,
        "name": "o",
        "uid": "u",
        "controller": True,
    }
    tree["metadata"]["ownerReferences"] = [reference] if owner else []
    tree["metadata"]["annotations"] = {fencing.ANNOTATION: str(fences).lower()}
    await world.create("pods", tree)
    return world


@pytest.mark.parametrize(
    ("owner", "spec", "expected"),
    [
        ("ReplicaSet", {}, "deleted as soon as a replacement is available"),
        ("", {}, "it will be evicted in 4m50s, unless the node returns first"),
        ("", {"tolerations": [{**TOLERATES, "tolerationSeconds": 60}]}, "evicted in 50s"),
        ("", {"tolerations": [TOLERATES]}, "it stays there without a time limit"),
        ("StatefulSet", {}, OUT_OF_SERVICE),
        ("StatefulSet", {"volumes": MOUNTS}, "because its data is only there"),
        ("StatefulSet", {"fences": True}, "will be replaced in 19s, when it has certainly stopped"),
    ],
)
async def test_why_says_what_the_pod_waits_for(
    owner: str, spec: dict[str, Any], expected: str
) -> None:
    world = await with_pod(owner, **spec)
    await lose_node(world)
    output = await why(world, "pods", "p")
    assert output.startswith("pod/p: its node n1 is not ready\n")
    assert expected in output
    assert (OUT_OF_SERVICE in output) == (expected == OUT_OF_SERVICE)


async def test_a_pod_that_stays_terminating() -> None:
    world = await with_pod("")
    await lose_node(world)
    await world.delete("pods", "p")
    output = await why(world, "pods", "p")
    assert "it stays Terminating until the node confirms" in output
    assert OUT_OF_SERVICE in output


async def test_a_node_that_is_only_marked_not_ready() -> None:
    world = await with_pod("ReplicaSet")
    await world.ready("n1", "Unknown")
    assert "it may still be running, and is left alone" in await why(world, "pods", "p")


async def test_why_uses_the_configured_default_toleration() -> None:
    """`why` uses the default toleration that the control node is configured with, here 70 s."""
    world = await with_pod("")
    await lose_node(world)
    planner = Planner(world.cache, dependencies(world), DefaultTolerations(unreachable_s=70))
    planner.lead(PlacementView().table)  # Hands it a node table, as at the start of a leader term.
    # `bool` says that every namespace is readable.
    assert "evicted in 60s" in str(await planner.why("pods", "default", "p", bool))


async def test_plan_does_not_replace_a_stateful_pod_on_an_unreachable_node() -> None:
    world = await cluster(node_manifest("n1"))
    await world.create("statefulsets.apps", workload("db", "1m", 1))
    await settle(world)
    await lose_node(world)
    write = planning_pb2.PlannedWrite()
    write.patch.resource, write.patch.namespace = "statefulsets.apps", "default"
    write.patch.name, write.patch.type = "db", resources_pb2.MERGE_PATCH
    write.patch.patch = b'{"spec":{"template":{"metadata":{"annotations":{"a":"b"}}}}}'
    # `made` is the number of pods that the write would create.
    assert [effect.made for effect in (await plan(world, write)).effects] == [0]


async def test_why_and_plan_explain_the_wait_of_a_recreate_deployment() -> None:
    world = await cluster(node_manifest("n1"))
    manifest = workload("beat", "1m", 1)
    manifest["spec"]["strategy"] = {"type": "Recreate"}
    await world.create("deployments.apps", manifest)
    await settle(world)
    await lose_node(world)
    output = await why(world, "pods", world.all("pods")[0].metadata.name)
    assert "its Deployment has the strategy Recreate; it will be evicted in 4m50s" in output
    assert OUT_OF_SERVICE in output
    write = planning_pb2.PlannedWrite()
    write.patch.resource, write.patch.namespace = "deployments.apps", "default"
    write.patch.name, write.patch.type = "beat", resources_pb2.MERGE_PATCH
    write.patch.patch = b'{"spec":{"template":{"metadata":{"annotations":{"a":"b"}}}}}'
    reply = await plan(world, write)
    assert [effect.made for effect in reply.effects] == [0]
    (remark,) = (text for text in reply.remarks if "unreachable node n1" in text)
    assert "until the node confirms that it has stopped" in remark
    assert OUT_OF_SERVICE in remark
