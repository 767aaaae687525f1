"""Tests for the groups into which a canary's annotation splits a backend."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.control.controllers.endpointslice.controller import MANAGER
from holdfast.control.features.gateway.canaries import CANARY_TRAFFIC
from holdfast.control.features.gateway.health.wording import describe_split
from tests.features.gateway.objects import add_service, add_slice, endpoint, route
from tests.features.gateway.tables import TableUnderTest
from tests.support.objects import pod, replica_set
from tests.support.world import World


def owner(kind: str, name: str) -> dict[str, Any]:
    reference = {"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": name}
    return {"ownerReferences": [{**reference, "controller": True}]}


async def serve(world: World, **pods: tuple[str, str, str]) -> TableUnderTest:
    """Put pods behind a Service. Each has its controller's kind and name, and its revision."""
    subject, endpoints = TableUnderTest(world), []
    subject.table.put("source", [route("a", "web")])
    await add_service(world)
    for number, (name, (kind, controller, revision)) in enumerate(pods.items(), 1):
        tree, address = pod(name, {"controller-revision-hash": revision}), f"10.244.0.{number}"
        tree["metadata"] |= owner(kind, controller)
        await world.create("pods", tree)

        def set_address(item: Any, address: str = address) -> None:
            item.status.podIP = address
            item.status.podIPs.add(ip=address)

        await world.change("pods", name, set_address, "status")
        endpoints.append(endpoint(address, name))
    await add_slice(world, "web-1", *endpoints, manager=MANAGER)
    assert not subject.backend().groups
    return subject


async def annotate(world: World, resource: str, name: str, percent: str) -> None:
    await world.change(
        resource, name, lambda item: item.metadata.annotations.update({CANARY_TRAFFIC: percent})
    )


async def test_a_canary_gets_its_share_of_its_own_workload() -> None:
    world = await World().boot()
    for name in ("web-1", "web-2"):
        tree = replica_set(name)
        tree["metadata"] |= owner("Deployment", "web")
        await world.create("replicasets.apps", tree)
    old, new, other = (("ReplicaSet", name, "") for name in ("web-1", "web-2", "other"))
    subject = await serve(world, a=old, b=old, c=new, d=other)
    await annotate(world, "replicasets.apps", "web-2", "20")
    assert describe_split(subject.backend()) == (
        "requests are split: 25% to other workloads (d), 60% to the other revisions of "
        "deployment/web (a, b), 15% to the canary replicaset/web-2 (c)"
    )
    await annotate(world, "replicasets.apps", "web-2", "150")
    assert not subject.backend().groups


@pytest.mark.parametrize(("other_revision", "weights"), [("1", [19_900, 100]), ("2", [])])
async def test_a_revision_is_split_off_only_beside_another(
    other_revision: str, weights: list[int]
) -> None:
    world = await World().boot()
    metadata = {"name": "db-2", "namespace": "default", **owner("StatefulSet", "db")}
    tree = {"metadata": metadata, "revision": 2, "data": {"spec": {}}}
    await world.create("controllerrevisions.apps", tree)
    subject = await serve(
        world, a=("StatefulSet", "db", other_revision), b=("StatefulSet", "db", "2")
    )
    await annotate(world, "controllerrevisions.apps", "db-2", "0.5")
    assert [group.weight for group in subject.backend().groups] == weights
    assert subject.backend().endpoints[1].revision == "2"


@pytest.mark.parametrize(
    ("percents", "weights"),
    [
        (("", "0", "20"), [24_000, 0, 6_000]),
        (("", "20", "0"), [24_000, 6_000, 0]),
        (("0", "0", "20"), [0, 0, 30_000]),
        (("", "80", "70"), [0, 9_000, 21_000]),
    ],
)
async def test_a_superseded_canary_keeps_its_own_share(
    percents: tuple[str, ...], weights: list[int]
) -> None:
    world = await World().boot()
    names = ("web-1", "web-2", "web-3")
    for name in names:
        tree = replica_set(name)
        tree["metadata"] |= owner("Deployment", "web")
        await world.create("replicasets.apps", tree)
    subject = await serve(world, **{name: ("ReplicaSet", name, "") for name in names})
    for name, percent in zip(names, percents, strict=True):
        await annotate(world, "replicasets.apps", name, percent)
    backend = subject.backend()
    assert [backend.groups[item.group].weight for item in backend.endpoints] == weights
