"""Tests of what alerts, `why`, `plan` and the metrics say about the pool and its volumes."""

from __future__ import annotations

import pytest

from holdfast.api import codec
from holdfast.api.objects.storage import claims, replicated
from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
from holdfast.control.features.storagepool.metrics import STORAGE_POOLS
from holdfast.control.monitoring.state.samples import lines
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from tests.features.machines.fleet import Fleet
from tests.features.machines.reboots import advance_to
from tests.features.storagepool.samples import (
    NODES,
    add_nodes,
    add_volume,
    failed,
    healthy,
    store,
    world_with,
)
from tests.support.diagnosis import set_status
from tests.support.objects import claim, pod
from tests.support.overview import CRASHING
from tests.support.plans import creation, plan
from tests.support.survey import SurveyLab
from tests.support.world import World

POOL = "/".join(replicated.POOL_KEY)


def _with(part: str, phase: str = "Degraded", **fields: object) -> StoragePool:
    pool = healthy()
    pool.status.phase, item = phase, getattr(pool.status, part)[0]
    item.MergeFrom(type(item)(**fields))
    return pool


def _as_team(world: World, resource: str, name: str) -> Diagnosis:
    context = DiagnosisContext(world.cache, world.now, lambda _v, _r, space, _n: space == "default")
    return context.rules.examine(context, world.cache.get(resource, "default", name))


ALERTS = {
    "DiskDown": (failed("n1"), "holdfast repair"),
    "DiskLost": (failed("n1", state="Lost"), "storage replace disk-1"),
    "PoolUnavailable": (failed("n1", "n2"), "holdfast repair"),
    "Degraded": (healthy(degradedPercent=5), "3 nodes"),
    "PoolNearlyFull": (healthy(space="NearlyFull"), "storage usage"),
    "PoolFull": (healthy(space="Full", warnings=[{"code": "SLOW_OPS"}]), "storage reserve 8"),
    "RebuildNeedsSpace": (healthy(degradedPercent=5, rebuildNeedsSpace=True), "storage add"),
    "FileServerDown": (healthy(sharedVolumesAvailable=False), "journalctl"),
    "MonitorClockSkew": (healthy(warnings=[{"code": "MON_CLOCK_SKEW"}]), "timedatectl"),
    "EngineWarning": (healthy(warnings=[{"code": "NEW"}]), "health detail"),
    "MonitorDown": (_with("monitors", inQuorum=False), "3300"),
    "StorageDaemonFailing": (_with("nodes", problem="no Ceph"), "on n1"),
    "DiskRejected": (_with("disks", "Creating", state="Rejected"), "replace disk-1 NODE=DISK"),
    "DiskPreparing": (_with("disks", state="Preparing"), "on n1"),
    "DiskGrowthFailed": (_with("disks", growthBytes=1, growthError="I/O error"), "restart"),
    "PoolCreating": (_with("disks", "Creating", state="Preparing"), "3300"),
}


@pytest.mark.parametrize("reason", ALERTS)
async def test_each_fault_is_one_alert_with_a_step(reason: str) -> None:
    pool, step = ALERTS[reason]
    lab = SurveyLab(await world_with(pool), 700)
    assert [*(await lab.reasons()).values()] == [reason]
    assert step in " ".join(lab.last.problems[0].step)
    assert await lab.reasons("default") == {}


async def test_a_dead_node_is_one_alert_until_the_pool_needs_help() -> None:
    world = await world_with(healthy())
    await world.ready("n1", "Unknown")
    await store(world, failed("n1", at=world.now))
    lab = SurveyLab(world, 100)
    assert await lab.reasons() == {"nodes//n1": "Unreachable"}
    assert lab.last.problems[0].affected == ("storagepool/replicated",)
    world.now += 700
    assert (await lab.reasons())[f"{POOL}/copies"] == "DiskDown"
    await store(world, failed("n1", "n2"))
    assert await lab.reasons() == {"nodes//n1": "Unreachable", POOL: "PoolUnavailable"}


async def test_a_planned_reboot_and_its_rebuild_cause_no_alert() -> None:
    await store(fleet := await Fleet(*NODES).boot(), healthy())
    await fleet.ask("n2")
    await advance_to(fleet, "n2", "Rebooting")
    await fleet.ready("n2", "Unknown")
    await store(fleet, failed("n2", at=fleet.now))
    lab = SurveyLab(fleet, 300)
    assert await lab.reasons() == {}
    await advance_to(fleet, "n2", "Succeeded")
    assert await lab.reasons() == {}
    await store(fleet, healthy(degradedPercent=40, rebuilding=True))
    fleet.now += 3600
    assert await lab.reasons() == {}


@pytest.mark.parametrize("reason", ["PoolUnavailable", "PoolFull"])
async def test_an_outage_explains_claims_and_pods_and_tells_a_team_no_more(reason: str) -> None:
    world = await world_with(ALERTS[reason][0])
    for name in ("a", "b"):
        await add_volume(world, name)
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "a"}}]
    await world.create("pods", pod("db", nodeName="n3", volumes=volumes))
    await set_status(world, "pods", "db", CRASHING)
    lab = SurveyLab(world, 700)
    for namespace in ("", "default"):
        assert await lab.reasons(namespace) == {POOL: reason}
        assert lab.last.problems[0].affected_count == 3
    for seen in (lab.last, _as_team(world, "pods", "db"), _as_team(world, claims.CLAIMS, "b")):
        assert "wait, because the storage pool is" in repr(seen)
        assert "ask an administrator" in repr(seen) and "n1" not in repr(seen)


async def test_a_pod_without_a_controller_is_told_of_its_broken_mount() -> None:
    world = await world_with(healthy())
    uid = (await world.create("pods", pod("db", nodeName="n1"))).metadata.uid
    meta = {"name": "db", "namespace": "default"}
    about = {"kind": "Pod", "uid": uid, **meta}
    await world.create(
        "events", {"metadata": meta, "involvedObject": about, "reason": "VolumeBroken"}
    )
    assert "create it again" in _as_team(world, "pods", "db").hints[-1].text


async def test_a_claim_without_a_pool_says_how_to_get_one() -> None:
    world = await World().boot()
    await world.create(claims.CLAIMS, claim("data", storageClassName="replicated"))
    assert "storage enable" in _as_team(world, claims.CLAIMS, "data").hints[0].command


async def test_a_plan_names_the_disks_that_would_be_formatted() -> None:
    await add_nodes(world := await World().boot())
    write = creation(replicated.POOLS, codec.to_json(healthy()))
    write.create.namespace = ""
    reply = await plan(world, write)
    assert "formatted, unless they hold anything: disk-1 (/dev/sdb on n1)" in str(reply)


def test_the_metrics_name_each_disk() -> None:
    objects = [('storagepool="replicated"', failed("n2"))]
    text = "".join(lines(STORAGE_POOLS, family, objects) for family in STORAGE_POOLS.families)
    assert 'disk_up{storagepool="replicated",disk="disk-2",node="n2"} 0' in text
    assert 'phase="Degraded"} 1' in text
