"""What the leader does about rejected keys, damaged, unknown and lost volumes, and rotations."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import restores
from holdfast.api.features.storagepool import faults, keys, pools
from holdfast.api.objects.storage import claims, csi, replicated
from holdfast.api.objects.storage.replicated import POOL_NAME, POOLS
from holdfast.api.rpc.v1.storage_reports_pb2 import (
    MountResult,
    PoolInventory,
    PoolKeyState,
    StorageReport,
)
from holdfast.control.controllers.persistentvolume import binder
from holdfast.control.features.storagepool import assignments, loss, monitors, mounts, rotation
from holdfast.control.features.storagepool.inventory import FOLLOW_UP_S, InventoryTracker
from holdfast.control.features.storagepool.reports import StorageReports
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry import Intent, IntentVerb
from tests.features.storagepool.pools import leader_of
from tests.features.storagepool.samples import (
    NODES,
    add_volume,
    failed,
    healthy,
    send,
    store,
    world_with,
)
from tests.support.objects import claim
from tests.support.world import ADMIN

DATA = "block-data"
CLAIM = (claims.CLAIMS, "default", DATA)


async def commit(world, intents):
    for intent in list(intents):
        await send(world, intent)
    await world.settle()


async def attach(world):
    """Bind a claim, and attach its volume to n1. Return the attachment's user."""
    world.start(binder.REGISTRATION.create(None))
    await add_volume(world, DATA)
    await world.settle()
    name = csi.attachment_name(world.get(claims.VOLUMES, DATA), "n1")
    spec = {
        "attacher": replicated.DRIVER,
        "nodeName": "n1",
        "source": {"persistentVolumeName": DATA},
    }
    metadata = {"name": name, "finalizers": [csi.ON_NODE]}
    await world.create(csi.ATTACHMENTS, {"metadata": metadata, "spec": spec})
    return keys.attachment_user(DATA, world.get(csi.ATTACHMENTS, name).metadata.uid)


def problems(world, key=replicated.POOL_KEY):
    context = DiagnosisContext(world.cache, world.now)
    return context.rules.examine(context, world.cache.get(*key)).lasting()


def reporting(nodes=NODES, **fields):
    reports = StorageReports(0)
    for node in nodes:
        usual = {"cluster_id": "pool", "keys": {}, "keys_applied": True, "observation": {}}
        reports.add(node, StorageReport(**usual | fields), 2, 0)
    return reports


async def test_only_the_attachment_whose_key_was_rejected_is_replaced():
    user = await attach(world := await world_with(healthy()))
    for node, named, left in (("n2", user, 1), ("n1", f"{DATA}.earlier", 1), ("n1", user, 0)):
        result = MountResult(volume_id=DATA, user=named, outcome="KEY_REJECTED")
        await commit(world, mounts.writes(world.cache, node, result, world.now))
        assert world.cache.count(csi.ATTACHMENTS) == left


async def test_a_damaged_volume_is_neither_mounted_nor_repaired_without_a_snapshot():
    world, keeper = await leader_of("original")
    result = MountResult(volume_id=DATA, user=await attach(world), outcome="DAMAGED", message="bad")
    await commit(world, mounts.writes(world.cache, "n1", result, world.now))
    request = {faults.REPAIR_AFTER: "absent"}
    await world.change(claims.CLAIMS, DATA, lambda each: each.metadata.annotations.update(request))
    key = keeper.volume_key("n1", DATA, world.get(POOLS, POOL_NAME))
    assert (key.damage, key.repair) == ("bad", "")
    (problem,) = problems(world, CLAIM)
    assert problem.steps[0].commands == (f"holdfast storage repair {DATA} -n default",)


async def test_an_inventory_leaves_out_what_has_changed_since():
    user = await attach(world := await world_with(pool := healthy()))
    tracker = InventoryTracker(0)
    tracker.distrust()
    tracker.sync(world.cache, reporting(), 0)
    assert tracker.request_for("n3", PoolInventory()).handles == [DATA]
    await add_volume(world, "block-new")
    await world.create(claims.CLAIMS, claim("unbound"))
    tracker.note_erased("block-gone")
    pending = claims.volume_name_for(world.get(claims.CLAIMS, "unbound"))
    unknown = [{"handle": f"block-{name}"} for name in ("new", "gone", pending, "newer")]
    answer = PoolInventory(
        id=1, complete=True, unknown=unknown, missing=[DATA], unknown_users=[user, "block-newer.1"]
    )
    tracker.sync(world.cache, reporting(inventory=answer), 10)
    tracker.describe(pool.status)
    assert [item.handle for item in pool.status.unknownVolumes] == ["block-newer"]
    assert not pool.status.inventoryMessage
    await commit(world, tracker.claim_writes(world.cache, world.now))
    assert problems(world, CLAIM)[0].reason == "VolumeMissing"
    tracker.sync(world.cache, reporting(), 10 + FOLLOW_UP_S)
    assert tracker.request_for("n3", PoolInventory()).revoked_users == ["block-newer.1"]


async def test_a_volume_whose_object_is_removed_is_listed_and_stays_attached():
    user = await attach(world := await world_with(pool := healthy()))
    (tracker := InventoryTracker(0)).sync(world.cache, reporting(), 0)
    await world.delete(claims.VOLUMES, DATA, drop_finalizer=claims.VOLUME_PROTECTION)
    tracker.sync(world.cache, reporting(), 10)
    answer = PoolInventory(id=2, complete=True, unknown=[{"handle": DATA}], unknown_users=[user])
    for at in (20, 20 + FOLLOW_UP_S):
        tracker.sync(world.cache, reporting(inventory=answer), at)
    tracker.describe(pool.status)
    assert pool.status.unknownVolumes[0].handle == DATA
    assert tracker.request_for("n3", answer) is None


@pytest.mark.parametrize(
    "fields", [{"unknownVolumes": [{"handle": DATA}]}, {"inventoryMessage": "it does not know"}]
)
async def test_a_working_pool_is_kept_while_it_may_hold_unknown_volumes(fields):
    (pool := healthy()).status.MergeFrom(type(pool.status)(**fields))
    await declare_lost(world := await world_with(pool))
    with pytest.raises(ApiError, match="does not know"):
        await world.delete(POOLS, POOL_NAME)


async def declare_lost(world):
    marks = {pools.DECLARED_LOST: world.get(POOLS, POOL_NAME).metadata.uid}
    await world.change(POOLS, POOL_NAME, lambda pool: pool.metadata.annotations.update(marks))


@pytest.mark.parametrize(
    ("nodes", "state", "erases"),
    [(NODES, "Down", False), (NODES[1:], "Lost", False), (NODES, "Lost", True)],
)
async def test_giving_up_is_proposed_only_when_no_copy_is_left(nodes, state, erases):
    found = problems(await world_with(failed(*nodes, state=state)))
    assert any(step.erases for problem in found for step in problem.steps) == erases


async def test_a_claim_outlives_its_pool_and_gets_only_a_filled_volume():
    await attach(world := await world_with(failed(*NODES, state="Lost")))
    with pytest.raises(ApiError, match="--lost"):
        await world.delete(POOLS, POOL_NAME)
    await declare_lost(world)
    await world.delete(POOLS, POOL_NAME)
    for _ in range(3):
        await commit(world, loss.abandonment(world.cache, world.now))
    assert not world.cache.count(claims.VOLUMES)
    assert [problem.reason for problem in problems(world, CLAIM)] == ["VolumeLost"]

    name = faults.successor_name(world.get(claims.CLAIMS, DATA))
    successor, source = claim(name, volumeName="new"), {restores.SOURCE_CLAIM: f"default/{DATA}"}
    successor["metadata"] |= {"namespace": "kube-system", "annotations": source}
    await world.create(claims.CLAIMS, successor)
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"]}
    spec["csi"] = {"driver": replicated.DRIVER, "volumeHandle": "block-new"}
    await world.create(claims.VOLUMES, {"metadata": {"name": "new"}, "spec": spec})
    await world.settle()
    assert not any(loss.handovers(world.cache))
    filled = (entry := world.cache.get(claims.CLAIMS, "kube-system", name)).copy_message()
    filled.status.conditions.add(type=restores.CONDITION, status="True", reason="Restored")
    await send(world, Intent.update_of(entry, filled, "status"))
    for _ in range(2):
        await commit(world, next(loss.handovers(world.cache)))
    assert world.get(claims.CLAIMS, DATA).spec.volumeName == "new"
    assert not problems(world, CLAIM) and world.cache.count(claims.CLAIMS) == 1


async def rotate_once(world, reports=None):
    pool, state = world.get(POOLS, POOL_NAME), assignments.key_state(world.cache)
    reports = reports or reporting((*NODES, "n4"), keys=keys.without_secrets(state))
    step = rotation.next_step(world.cache, pool, reports, lambda: b"new")
    await commit(world, rotation.secret_writes(world.cache, pool, step.state))
    return step


async def test_a_rotation_switches_one_node_at_a_time():
    world, keeper = await leader_of("original")
    await world.change(POOLS, POOL_NAME, lambda pool: setattr(pool.spec, "keyGeneration", 1))
    assert "upgraded" in (await rotate_once(world, reporting((*NODES, "n4"), keys=None))).wait
    for count in range(5):
        state = (await rotate_once(world)).state
        assert keys.progress(state) == (0, 1, count)
        for behind in ({}, {"keys": state, "keys_applied": False}):
            assert (await rotate_once(world, reporting((*NODES, "n4"), **behind))).state == state
    assignment = keeper.receive("n4", StorageReport(), world.get(POOLS, POOL_NAME))
    assert not (assignment.keys.root or assignment.keys.next_root)
    assert [*assignment.disk_keys.values()] == [keys.derive(b"new", "")]
    await store(world, failed("n1"))
    assert (await rotate_once(world)).state == state
    await store(world, healthy())
    for _ in range(3):
        await rotate_once(world)
        assert assignments.root_secret(world.cache) == b"new"
    assert world.cache.get(*assignments.SECRET_KEY).message.data == {"root": b"new"}


@pytest.mark.parametrize(("running", "cipher"), [("19.2.6", "aes256k"), ("19.2.3", "aes")])
async def test_a_rotation_takes_the_cipher_that_all_servers_run(running, cipher):
    world, _ = await leader_of("original")
    await world.change(POOLS, POOL_NAME, lambda pool: setattr(pool.spec, "keyGeneration", 1))
    versions = {"installed_version": "19.2.6", "running_version": running, "has_aes256k": True}
    reports = reporting((*NODES, "n4"), keys={}, keys_applied=True, **versions)
    next_root = (await rotate_once(world, reports)).state.next_root
    assert next_root == {"aes": b"new", "aes256k": keys.with_aes256k(b"new")}[cipher]
    assert assignments.root_secret(world.cache) == b"s"


async def test_a_short_pause_after_a_step_of_a_rotation_is_no_problem():
    await attach(world := await world_with(pool := failed("n1", "n2")))
    pool.status.keys.stepTime.seconds = pool.status.phaseTime.seconds = int(world.now)
    await store(world, pool)
    assert not problems(world) + problems(world, CLAIM)
    world.now += 60
    assert problems(world)[0].reason == "PoolUnavailable"


async def test_a_restored_cluster_takes_newer_keys_only_from_most_monitors():
    world, _ = await leader_of("original")
    with pytest.raises(ApiError, match="must stay"):
        await send(world, Intent(IntentVerb.CREATE, *assignments.STATE_KEY, Secret()), ADMIN)
    for nodes, root in ((("n1", "n4"), b"s"), (("n1", "n2"), b"newer")):
        await rotate_once(world, reporting(nodes, keys=PoolKeyState(generation=1, root=b"newer")))
        assert assignments.root_secret(world.cache) == root


@pytest.mark.parametrize(
    ("present", "addresses", "expected"),
    [(3, "abC", "abc"), (3, "aBC", "aBC"), (2, "Abc", "Abc"), (1, "ABC", "abc"), (2, "cBc", "abc")],
)
def test_monitors_move_with_their_stores_only_to_regain_a_quorum(present, addresses, expected):
    status, reports = healthy().status, reporting(NODES[:present], observation=None)
    for monitor, address in zip(status.monitors, "abc", strict=True):
        monitor.address = address
    monitors.update(status, reports, dict(zip(NODES, addresses, strict=True)), 0)
    assert "".join(monitor.address for monitor in status.monitors) == expected


def test_a_restored_cluster_follows_a_monitor_that_was_replaced():
    names, status = ["new", "n2", "n3"], healthy().status
    observation = {"monitors": names, "quorum": names}
    monitors.update(
        status, reporting(observation=observation, unknown_monitor={"name": "new"}), {}, 0
    )
    assert [monitor.name for monitor in status.monitors] == names
