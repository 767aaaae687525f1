"""An in-memory cluster with nodes of given sizes, for asking why a pod does not fit."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.control.planning.why import WhyQuery
from holdfast.control.scheduler.affinity_terms import traits_of
from holdfast.control.scheduler.placement import PlacementView
from tests.control.scheduler.clusters import rng
from tests.support.objects import pod
from tests.support.world import World

LABELS = {"kubernetes.io/hostname": "n1", "zone": "a"}


def node_manifest(name: str, **spec: Any) -> dict[str, Any]:
    labels = {**LABELS, "kubernetes.io/hostname": name}
    return {"metadata": {"name": name, "labels": labels}, "spec": spec}


async def cluster(*nodes: dict[str, Any], cpu: str = "2", pods: str = "10") -> World:
    """Return a cluster with these ready nodes. `cpu` and `pods` are allocatable on each."""
    world = await World().boot()
    for manifest in nodes:
        await world.create("nodes", manifest)

        def set_allocatable(node: Any) -> None:
            for resource, amount in (("cpu", cpu), ("memory", "4Gi"), ("pods", pods)):
                node.status.allocatable[resource].string = amount

        await world.change("nodes", manifest["metadata"]["name"], set_allocatable, "status")
        await world.ready(manifest["metadata"]["name"], "True")
    return world


def pod_requesting(name: str, cpu: str, **spec: Any) -> dict[str, Any]:
    manifest = pod(name, **spec)
    manifest["spec"]["containers"][0]["resources"] = {"requests": {"cpu": cpu}}
    return manifest


async def why_reply(
    world: World, name: str, resource: str = "pods", readable: Callable[[str], bool] = bool
) -> wire.WhyReply:
    """Return the reply to `holdfast why`, and assert that the node table is unchanged.

    `readable` says whether the caller may read the pods of a namespace. The default allows all.
    """
    view = PlacementView()
    for entry in world.cache.list("nodes"):
        view.table.set_node(entry.message)
    for entry in world.cache.list("pods"):
        if entry.message.spec.nodeName:
            shape = view.shapes.of(entry.message, entry.owner)
            view.table.assume(
                entry.key[1:], entry.message.spec.nodeName, shape, traits_of(entry.message)
            )
    before = view.table.free.copy()
    reply = await WhyQuery(world.cache, view.table, rng(), readable).answer(
        resource, "default", name
    )
    assert (view.table.free == before).all(), "the query must not modify the scheduler's table"
    return reply


def mounts_claims(node: core.Node) -> None:
    """Declare that the node's agent supports PersistentVolumeClaims."""
    node.status.declaredFeatures.extend(("PersistentVolumeClaims", "VolumeFills"))


async def bound_claim(world: World, name: str, node: str) -> None:
    """Create a claim that is bound to a local volume on `node`."""
    modes = {"accessModes": ["ReadWriteOnce"]}
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
    volume = {"capacity": {"storage": "1Gi"}, "local": {"path": "/data"}, **modes}
    volume["nodeAffinity"] = {"required": {"nodeSelectorTerms": [term]}}
    await world.create("persistentvolumes", {"metadata": {"name": name}, "spec": volume})
    annotations = {"pv.kubernetes.io/bind-completed": "yes"}
    spec = {"volumeName": name, "resources": {"requests": {"storage": "1Gi"}}, **modes}
    metadata = {"name": name, "namespace": "default", "annotations": annotations}
    await world.create("persistentvolumeclaims", {"metadata": metadata, "spec": spec})
