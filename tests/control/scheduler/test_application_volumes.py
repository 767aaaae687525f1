"""An application's local volumes start on one node, unless they are placed or do not fit."""

import pytest

from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.objects.storage import claims
from holdfast.control.controllers.persistentvolume import ClaimBinder
from tests.control.scheduler.harness import (
    create_node,
    node_of,
    pod_requesting,
    run_scheduler,
    until,
)
from tests.support.objects import claim
from tests.support.volumes import mounting, resize_disk
from tests.support.world import World

SPREAD = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway"}


@pytest.fixture
async def world():
    world = await World().boot()
    for name in ("n1", "n2", "n3"):
        await create_node(world, name)
    world.start(ClaimBinder())
    return world


async def add(world, name, project="shop", cpu="500m", size="1Gi", **spec):
    tree = claim(name, size)
    tree["metadata"]["labels"] = {COMPOSE_PROJECT: project} if project else {}
    await world.create(claims.CLAIMS, tree)
    await world.create("pods", pod_requesting(name, cpu, **mounting(name, **spec)))


async def nodes_of(world, *names):
    async with run_scheduler(world):
        await until(world, lambda: all(node_of(world, name) for name in names))
    return [node_of(world, name) for name in names]


@pytest.mark.parametrize(("projects", "count"), [("aaa", 1), ("aab", 2), (["", "", ""], 3)])
async def test_pods_that_start_together_share_a_node_with_their_application(world, projects, count):
    for name, project in zip(("db", "cache", "web"), projects, strict=True):
        await add(world, name, project)
    assert len({*await nodes_of(world, "db", "cache", "web")}) == count


@pytest.mark.parametrize(
    ("settings", "joins"),
    [
        ({}, True),
        ({"cpu": "1800m"}, False),
        ({"size": "10Gi"}, False),
        ({"topologySpreadConstraints": [SPREAD]}, False),
    ],
)
async def test_a_later_volume_joins_the_others_if_it_may(world, settings, joins):
    await resize_disk(world, "10Gi")
    await add(world, "db", nodeName="n1")
    await world.settle(agents=False)
    await add(world, "web", **settings)
    assert (await nodes_of(world, "web") == ["n1"]) == joins
