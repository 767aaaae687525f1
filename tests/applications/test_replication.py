"""The plan of `app replicate`, and what later releases make of its result."""

import pytest

from holdfast.api.objects.storage import claims, colocation, replicated
from holdfast.api.rpc.v1.volume_usage_pb2 import ClaimUsage
from holdfast.applications.model import kinds, names, replication
from tests.applications.machines import NODES, ShopOnMachines
from tests.support.objects import claim
from tests.support.releases import NAME, services

PLAIN = {"image": "app:1", "restart": "always"}
TWO = PLAIN | {"deploy": {"replicas": 2}}
SHOP = {
    "web": TWO | {"volumes": ["uploads:/uploads"], "x-holdfast": {"role": "code"}},
    "front": TWO | {"image": "nginx:1"},
    "db": services()["db"],
}
VOLUMES = {"data": {}, "uploads": {}}
GIB = 1 << 30


async def pooled(described=SHOP, volumes=VOLUMES):
    shop = await ShopOnMachines.create()
    await shop.release(described, volumes=volumes)
    await shop.add_pool()
    return shop


async def plan_of(shop, **usage):
    spec, report = shop.history[-1].status.spec, await shop.report(NODES)
    usages = dict.fromkeys(replication.local_claims(spec, report), ClaimUsage(**usage))
    return replication.plan(spec, report, usages)


async def mark(shop):
    value = {names.REPLICATED_ANNOTATION: "true"}
    await shop.world.change(
        kinds.APPLICATIONS, NAME, lambda a: a.metadata.annotations.update(value)
    )


@pytest.mark.parametrize(
    ("described", "nodes", "voters", "commands"),
    [
        (SHOP, ["n1"], ["n1"], ["token create", "member add", "storage enable"]),
        (SHOP, ["n1", "n2"], ["n1", "n2"], ["token create", "member add", "storage enable"]),
        (SHOP, NODES, NODES, ["storage enable"]),
        ({"web": TWO}, ["n1", "n2"], NODES, []),
    ],
)
async def test_what_the_cluster_lacks_comes_with_its_command(described, nodes, voters, commands):
    shop = await ShopOnMachines.create(nodes=nodes)
    await shop.release(described, volumes=VOLUMES)
    spec, report = shop.history[-1].status.spec, await shop.report(voters)
    missing = replication.missing_from_cluster(spec, report)
    assert [" ".join(each.split("holdfast ")[1].split()[:2]) for each in missing] == commands


async def test_each_volume_gets_the_class_of_its_use():
    plan = await plan_of(await pooled())
    assert [(each.claim, each.is_shared, each.size) for each in plan.conversions] == [
        ("shop-data", False, "10Gi"),
        ("shop-uploads", True, "10Gi"),
    ]
    assert (plan.pauses, plan.spread) == ([["db"], ["web"]], ["front", "web"])


@pytest.mark.parametrize(("stated", "is_shared"), [({}, False), ({"shared": True}, True)])
async def test_a_volume_with_a_socket_is_shared_only_on_request(stated, is_shared):
    shop = await pooled(volumes=VOLUMES | {"uploads": {"x-holdfast": stated}})
    plan = await plan_of(shop, unshareable="a Unix socket")
    assert [each.is_shared for each in plan.conversions] == [False, is_shared]
    assert ("web" in plan.spread) == is_shared


@pytest.mark.parametrize(
    ("size", "used_gib", "request_", "error"),
    [
        ("", 5, "20Gi", ""),
        ("20G", 5, "", ""),
        ("5G", 5, "", "a larger driver_opts.size"),
        ("", 101, "404Gi", "the storage pool has room for 100.0Gi"),
    ],
)
async def test_a_volume_gets_room_to_grow_or_is_refused(size, used_gib, request_, error):
    volume = {"driver_opts": {"size": size}} if size else {}
    shop = await pooled({"db": SHOP["db"]}, {"data": volume})
    plan = await plan_of(shop, used_bytes=used_gib * GIB)
    assert plan.conversions[0].size == request_
    assert [error in each for each in plan.errors] == [True] * bool(error)


async def test_an_external_volume_and_its_neighbors_stay():
    shop = await ShopOnMachines.create()
    await shop.world.create(claims.CLAIMS, claim("theirs"))
    described = SHOP | {"db": SHOP["db"] | {"volumes": ["data:/data", "theirs:/theirs"]}}
    await shop.release(described, volumes=VOLUMES | {"theirs": {"external": True}})
    await shop.add_pool()
    plan = await plan_of(shop)
    assert [each.claim for each in plan.conversions] == ["shop-uploads"]
    assert "volume move theirs --to-class replicated" in plan.remarks[0]


async def test_later_volumes_are_replicated_and_an_undo_brings_them_to_one_machine():
    await mark(shop := await pooled({"front": TWO}))
    result = await shop.release(
        SHOP, volumes=VOLUMES | {"uploads": {"x-holdfast": {"shared": True}}}
    )
    assert any("holds at most 10Gi" in each and "shop-data" in each for each in result.warnings)
    data = shop.world.get(claims.CLAIMS, "shop-data")
    assert (data.spec.storageClassName, *data.spec.accessModes) == (
        replicated.CLASS,
        "ReadWriteOnce",
    )
    assert colocation.peers(data.metadata.annotations) == ["shop-data"]
    plan = replication.plan_undo(result.spec, await shop.report())
    assert ([each.claim for each in plan.conversions], plan.machine) == (["shop-data"], "n1")
    again = await shop.release(
        SHOP, volumes=VOLUMES | {"uploads": {"x-holdfast": {"shared": True}}}
    )
    assert (again.phase, again.warnings) == ("Unchanged", [])


@pytest.mark.parametrize(("nodes", "is_said"), [(NODES, True), (["n1"], False)])
async def test_a_plan_says_once_that_a_volume_keeps_replicas_together(nodes, is_said):
    def said(result):
        return [s.name for s in result.services if any("on one machine" in d for d in s.details)]

    shop = await ShopOnMachines.create(nodes=nodes)
    assert said(await shop.release(SHOP, volumes=VOLUMES)) == ["web"] * is_said
    changed = SHOP | {"web": SHOP["web"] | {"image": "app:2"}}
    assert not said(await shop.release(changed, volumes=VOLUMES))
