"""The limits on snapshots, the usage of volumes, the reserve, and the turns of enlarged disks."""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims, replicated
from holdfast.api.rpc.v1.storage_reports_pb2 import PoolMeasurement, StorageReport
from holdfast.cli.features.storagepool.usage import tables
from holdfast.control.features.storagepool import assignments, diagnosis, space_advice, usage
from holdfast.control.features.storagepool.reports import StorageReports
from holdfast.control.features.storagepool.snapshot_limits import COUNT_QUOTA, SnapshotGate
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry import Intent, IntentVerb
from tests.features.machines.fleet import Fleet
from tests.features.machines.reboots import advance_to
from tests.features.storagepool.pools import ScriptedPool
from tests.features.storagepool.samples import GI, NODES, add_volume, healthy, store, world_with
from tests.features.volumes.snapshots.cluster import SnapshotWorld
from tests.support.objects import claim

OF_CLASS = "replicated.storageclass.storage.k8s.io/requests.storage"
FULL = healthy(space="Full")


async def team(hard=None):
    """Return a cluster with the claim `data` of 1Gi, and its snapshot `old`."""
    await (world := SnapshotWorld()).install()
    await add_volume(world, "data")
    await world.adopt("old", replicated.DRIVER, "data@old")
    await world.settle()
    if hard:
        world.engine.term = 0  # Only writes under a quota need it.
        meta = {"name": "team", "namespace": "default"}
        await world.create("resourcequotas", {"metadata": meta, "spec": {"hard": hard}})
    return world


@pytest.mark.parametrize("hard", [{OF_CLASS: "1Gi"}, {"requests.storage": "1Gi"}])
async def test_a_snapshot_beyond_the_quota_is_rejected(hard):
    with pytest.raises(ApiError, match=r'grow to 2\.0Gi, but the quota "team" allows 1\.0Gi'):
        await (await team(hard)).take()


@pytest.mark.parametrize(
    "hard", [{"pods": "1"}, {OF_CLASS: "2Gi"}, {OF_CLASS: "1Gi", COUNT_QUOTA: "7"}]
)
async def test_a_snapshot_within_the_quota_is_admitted(hard):
    await (await team(hard)).take()


async def test_concurrent_snapshots_cannot_exceed_the_quota():
    world, gate = await team({OF_CLASS: "2Gi"}), SnapshotGate()
    await world.add_class("pool", replicated.DRIVER)
    for name in "ab":
        await world.take(name, volumeSnapshotClassName="pool")
    await world.settle()
    first, second = (f"snapshot-{c.snapshot_uid}" for c in world.contents() if not c.handle)
    refused = [bool(gate.admit(world.cache, name)) for name in (first, second, first)]
    assert refused == [False, True, False]


async def test_deleting_a_snapshot_gets_the_reserve():
    world = await team()
    await world.do(Intent(IntentVerb.DELETE, snapshots.CONTENTS, "", "old"))
    assert not assignments.needs_reserve(world.cache, FULL, has_it=False)
    await world.drop("old")
    assert assignments.needs_reserve(world.cache, FULL, has_it=False)
    assert not assignments.needs_reserve(world.cache, healthy(), has_it=False)


async def test_deleting_a_namespace_gets_the_reserve_before_its_claims_are_deleted():
    world, meta = await world_with(FULL), {"name": "data", "namespace": "team"}
    await world.create("namespaces", {"metadata": {"name": "team"}})
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "claimRef": meta}
    spec["csi"] = {"driver": replicated.DRIVER, "volumeHandle": "data"}
    await world.create(claims.VOLUMES, {"metadata": {"name": "data"}, "spec": spec})
    await world.create(claims.CLAIMS, claim("data") | {"metadata": meta})
    assert not assignments.needs_reserve(world.cache, FULL, has_it=False)
    await world.delete("namespaces", "team")
    assert assignments.needs_reserve(world.cache, FULL, has_it=False)


@pytest.mark.parametrize(
    ("reserve", "used", "lower"), [(15, 85, ["8"]), (15, 93, ["5"]), (15, 96, []), (5, 95, [])]
)
def test_a_lower_reserve_is_proposed_only_if_it_helps(reserve, used, lower):
    pool = healthy()
    pool.spec.reservePercent, disk = reserve, pool.status.disks[1]
    disk.usedBytes, disk.capacityBytes = used, 100
    assert [step.commands[0].split()[-1] for step in space_advice.lower_reserve(pool)] == lower


async def test_usage_is_attributed_and_shown_only_to_those_who_may_list_claims():
    await store(world := await team(), FULL)
    measured = PoolMeasurement(used_bytes={"data": 2 * GI, "stray": GI})
    rows = [line.split() for line in tables(usage.by_volume(world.cache, measured.used_bytes))]
    assert rows[-2] == ["default", "data", "1.0Gi", "1", "2.0Gi"]
    assert rows[-1] == ["<none>", "stray", "-", "0", "1.0Gi"]
    for is_allowed in (True, False):
        context = DiagnosisContext(world.cache, world.now, lambda *_, answer=is_allowed: answer)
        context.live = [measured]
        (problem,) = diagnosis.diagnose(context, world.cache.get(*replicated.POOL_KEY)).problems
        assert ("the namespace default uses the most, 2.0Gi" in problem) == is_allowed


def test_one_node_measures_and_then_pauses():
    meter, reports, nothing = usage.PoolUsageMeter(0), StorageReports(0), PoolMeasurement()
    reports.add("old", StorageReport(observation={}), 2, 0)
    assert not meter.request(reports, 10, 0)
    reports.add("new", StorageReport(observation={}, installed_version="16.2"), 2, 0)
    assert meter.request(reports, 10, 0) and not meter.receive("old", nothing, 0)
    result = PoolMeasurement(id=meter.receive("new", nothing, 0), used_bytes={"a": 1})
    assert not meter.receive("new", result, 20) and meter.result == result
    assert meter.request(reports, 10, 119) and not meter.node
    assert meter.request(reports, 10, 120) and meter.receive("new", result, 120) > result.id


async def test_enlarged_disks_restart_in_turn_while_the_pool_can_spare_them():
    cache = (await world_with(pool := healthy())).cache
    for item in pool.status.disks:
        item.uid, item.growthBytes = item.disk.name, GI
    assert assignments.growing_disk(cache, pool, 100) == "disk-1"
    assert assignments.growing_disk(cache, pool, 5) == ""
    pool.status.nodes[0].okToStop = False
    assert assignments.growing_disk(cache, pool, 100) == ""
    pool.status.disks[0].growthError = "I/O error"
    assert assignments.growing_disk(cache, pool, 100) == "disk-2"


async def test_an_enlarged_disk_waits_for_the_reboot_of_any_member():
    await store(fleet := await Fleet(*NODES).boot(), pool := healthy())
    pool.status.disks[0].uid, pool.status.disks[0].growthBytes = "disk-1", GI
    assert assignments.growing_disk(fleet.cache, pool, fleet.now) == "disk-1"
    await fleet.ask("n2")
    await advance_to(fleet, "n2", "Recovering")
    assert assignments.growing_disk(fleet.cache, pool, fleet.now) == ""
    await advance_to(fleet, "n2", "Succeeded")
    assert assignments.growing_disk(fleet.cache, pool, fleet.now) == "disk-1"


def test_the_smallest_disk_still_limits_the_space_when_it_has_failed():
    pool = ScriptedPool("abc")
    for silent in ("", "", "", "a"):
        pool.step(silent)
    for disk, size in zip(pool.status.disks, (2, 9, 9), strict=True):
        disk.capacityBytes, disk.usedBytes = size * GI, GI
    pool.reports.observation.data.availableBytes = 8 * GI
    pool.derive()
    assert pool.status.data.availableBytes == GI
