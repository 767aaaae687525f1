"""Test the VolumeMove controller and the choice of a node, with the steps' results made up."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups
from holdfast.api.features.volumes import moves, snapshots
from holdfast.api.identity import Identity
from holdfast.api.objects import eviction
from holdfast.api.objects.storage import claims, size_limits
from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove
from holdfast.control.features.volumes import plan
from holdfast.control.features.volumes.moves.move_rules import UnmovableError
from holdfast.control.features.volumes.snapshots.populator import VolumePopulator
from holdfast.control.planning.diagnosis.context import DiagnosisContext, permit_all
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.scheduler import volumebinding
from holdfast.control.scheduler.placement import create_view
from tests.features.volumes.move_scenario import STEPS, MoveScenario
from tests.support.backup_objects import write
from tests.support.world import World


@pytest.fixture
async def scenario() -> MoveScenario:
    instance = MoveScenario(await World().boot())
    await instance.set_up()
    return instance


async def test_a_move_goes_on_under_a_new_leader_at_each_step(scenario: MoveScenario) -> None:
    await scenario.create(ttlSecondsAfterFinished=60)
    for step in STEPS:
        await scenario.new_leader()
        is_held = STEPS.index(step) >= STEPS.index("Stopping")
        assert scenario.places() == {("n1", "move" if is_held else "")}
        await scenario.finish(step)
    assert (scenario.status.phase, scenario.places()) == ("Succeeded", {("n2", "")})
    assert scenario.status.message == "moved data, wal from node n1 to node n2"
    for step in ("CleanTarget", "CleanSource"):
        await scenario.new_leader()
        await scenario.finish(step)
    await scenario.world.wait(61)
    assert scenario.world.get(moves.RESOURCE, "move") is None


@pytest.mark.parametrize("step", STEPS)
async def test_a_deleted_move_leaves_the_data_and_cleans_up(
    scenario: MoveScenario, step: str
) -> None:
    await scenario.advance_to(step)
    await scenario.world.delete(moves.RESOURCE, "move")
    await scenario.settle()
    assert scenario.places() == {("n1", "")}
    if step != "Place":
        assert scenario.status.phase == "Cancelled"
        await scenario.finish("CleanTarget")
    assert scenario.world.get(moves.RESOURCE, "move") is None


@pytest.mark.parametrize("step", ["Copy", "FinalCopy", "Install"])
async def test_a_failed_step_leaves_the_data(scenario: MoveScenario, step: str) -> None:
    await scenario.advance_to(step)
    await scenario.report(problem="the disk is full")
    assert (scenario.status.phase, scenario.places()) == ("Failed", {("n1", "")})
    await scenario.finish("CleanTarget")
    assert not scenario.status.step
    context = DiagnosisContext(scenario.world.cache, scenario.world.now)
    (entry,) = context.list(moves.RESOURCE)
    assert context.rules.examine(context, entry).lasting()[0].detail == "the disk is full"


async def test_slow_copies_are_repeated_up_to_a_limit(scenario: MoveScenario) -> None:
    await scenario.advance_to("Copy")
    for _ in range(5):
        assert scenario.status.phase == "Copying"
        await scenario.report(duration_s=100)
    assert scenario.status.phase == "Stopping"


async def test_a_budget_delays_the_hold_while_copies_go_on(scenario: MoveScenario) -> None:
    await scenario.add_budget(0)
    await scenario.advance_to("Stopping")
    assert "disruption budget db" in scenario.status.message
    assert scenario.places() == {("n1", "")}
    await scenario.world.wait(61, agents=False)
    await scenario.finish("Copy")
    await scenario.allow(1)
    await scenario.settle()
    assert scenario.world.get("pods", "db").metadata.HasField("deletionTimestamp")
    assert scenario.world.get(eviction.RESOURCE, "db").status.disruptionsAllowed == 0


async def test_no_pod_is_scheduled_with_a_held_volume(scenario: MoveScenario) -> None:
    cache = scenario.world.cache
    shape = create_view(cache).shapes.of(scenario.world.get("pods", "db"), "")
    await scenario.advance_to("FinalCopy")
    assert "is being moved" in volumebinding.compute_constraints(cache, shape, {}).obstacle


async def test_a_pod_that_bypasses_the_scheduler_voids_the_copy(scenario: MoveScenario) -> None:
    await scenario.advance_to("FinalCopy")
    number = scenario.status.stepNumber
    await scenario.add_pod("intruder")
    await scenario.settle()
    await scenario.finish("Stopping")
    await scenario.report(number=number)
    assert scenario.status.step == "FinalCopy"


async def test_the_downtime_is_limited(scenario: MoveScenario) -> None:
    await scenario.advance_to("FinalCopy", downtimeLimitSeconds=30)
    await scenario.world.wait(32)
    assert "downtime limit of 30 s passed" in scenario.status.message
    assert scenario.places() == {("n1", "")}


async def test_a_lost_target_releases_the_volumes(scenario: MoveScenario) -> None:
    await scenario.advance_to("FinalCopy")
    await scenario.world.ready("n2", "Unknown")
    await scenario.settle()
    assert scenario.status.phase == "Switching"
    await scenario.world.wait(21)
    assert (scenario.status.message, scenario.places()) == ('node "n2" is not ready', {("n1", "")})


async def test_the_old_data_stays_if_the_target_is_deleted(scenario: MoveScenario) -> None:
    await scenario.advance_to("Install")
    await scenario.finish("Install")
    await scenario.world.delete("nodes", "n2")
    await scenario.settle()
    assert not scenario.status.step


async def test_a_volume_is_released_if_its_move_vanishes(scenario: MoveScenario) -> None:
    await scenario.advance_to("FinalCopy")
    world = scenario.world
    await world.change(moves.RESOURCE, "move", lambda move: move.metadata.ClearField("finalizers"))
    await world.delete(moves.RESOURCE, "move")
    await scenario.new_leader()
    assert scenario.places() == {("n1", "")}


async def test_moves_of_one_volume_take_turns(scenario: MoveScenario) -> None:
    await scenario.advance_to("Install")
    await scenario.create("second", claimName="wal")
    assert 'the move "move"' in scenario.world.get(moves.RESOURCE, "second").status.message
    await scenario.finish("Install")
    assert scenario.world.get(moves.RESOURCE, "second").status.sourceNode == "n2"


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"claimName": "other"}, 'claim "other" does not exist'),
        ({"force": False}, 'pod "db" has no controller'),
        ({"targetNode": "n1"}, 'already on node "n1"'),
        ({"targetNode": "n9"}, 'node "n9" does not exist'),
        ({"targetNode": "old"}, "its agent needs an upgrade"),
    ],
)
async def test_an_impossible_move_fails(scenario: MoveScenario, spec: Any, message: str) -> None:
    await scenario.world.node("old")
    await scenario.create(**spec)
    assert scenario.status.phase == "Failed"
    assert message in scenario.status.message


async def test_the_target_must_suit_the_pods(scenario: MoveScenario) -> None:
    await scenario.advance_to("Place")
    assert await scenario.choose() == "n2"
    await scenario.world.change(
        "nodes", "n2", lambda node: node.spec.taints.add(key="gpu", effect="NoSchedule")
    )
    with pytest.raises(UnmovableError, match=r"no other node.*taint"):
        await scenario.choose()
    await scenario.finish("Place")
    with pytest.raises(UnmovableError, match=r'pod "db" cannot run on node "n2".*taint'):
        await scenario.choose()
    await scenario.world.ready("n2", "Unknown")
    with pytest.raises(ApiError, match="is not ready"):
        await scenario.choose()


async def test_a_plan_names_the_claims_and_pods(scenario: MoveScenario) -> None:
    await scenario.create()
    context = DiagnosisContext(scenario.world.cache, scenario.world.now, permit_all)
    (remark,) = plan.plan_remarks(context, [(moves.RESOURCE, "default", "move")])
    assert remark.endswith("from node n1 to another node, and evict db")


async def test_a_move_needs_permissions_and_is_immutable(scenario: MoveScenario) -> None:
    move = VolumeMove(metadata={"name": "mine", "namespace": "default"}, spec={"claimName": "data"})
    intent = Intent(IntentVerb.CREATE, moves.RESOURCE, "default", "mine", move)
    (result,) = await scenario.world.registry.commit([intent], Identity("jane", ()))
    assert isinstance(result, ApiError)
    assert "permission to evict pods" in result.message
    await scenario.create()
    with pytest.raises(ApiError, match=r"spec\.targetNode"):
        await scenario.world.change(
            moves.RESOURCE, "move", lambda item: setattr(item.spec, "targetNode", "n2")
        )


async def test_the_new_node_reports_the_size_limit_anew(scenario: MoveScenario) -> None:
    def annotate(volume: Any) -> None:
        volume.metadata.annotations[size_limits.ANNOTATION] = "Enforced"

    await scenario.world.change(claims.VOLUMES, scenario.volumes[0].metadata.name, annotate)
    await scenario.advance_to("Install")
    await scenario.finish("Install")
    assert size_limits.state(scenario.volumes[0]) is size_limits.SizeLimitState.UNSUPPORTED


async def test_a_move_waits_for_a_snapshot(scenario: MoveScenario) -> None:
    await scenario.set_finalizers(snapshots.CLAIM_FINALIZER)
    await scenario.advance_to("Copy")
    await scenario.finish("Copy")
    assert scenario.status.message == 'waiting for a snapshot of claim "wal"'
    await scenario.set_finalizers()
    assert scenario.status.phase == "Stopping"


@pytest.mark.parametrize("step", ["Stopping", "FinalCopy"])
async def test_a_move_yields_to_a_snapshot_that_raced_with_the_hold(
    scenario: MoveScenario, step: str
) -> None:
    await scenario.advance_to(step)
    await scenario.set_finalizers(snapshots.CLAIM_FINALIZER)
    assert (scenario.status.phase, scenario.status.step) == ("Copying", "")
    assert scenario.places() == {("n1", "")}


async def test_a_move_waits_for_a_clone_that_has_begun(scenario: MoveScenario) -> None:
    await scenario.add_clone("too-small", "1Mi")
    await scenario.add_clone()
    await scenario.advance_to("Copy")
    await scenario.finish("Copy")
    assert scenario.status.message == 'waiting for the clone "copy" of claim "wal"'
    await scenario.fill_clone()
    assert scenario.status.phase == "Stopping"


async def test_a_clone_of_a_held_volume_is_made_on_the_new_node(scenario: MoveScenario) -> None:
    await scenario.advance_to("Install")
    await scenario.add_clone()
    await scenario.finish("Install")
    assert (len(scenario.volumes), scenario.places()) == (3, {("n2", "")})


async def test_a_clone_that_cannot_begin_does_not_keep_its_source(scenario: MoveScenario) -> None:
    await scenario.add_clone("too-small", "1Mi")
    scenario.world.start(VolumePopulator())
    await scenario.set_finalizers(claims.CLONE_SOURCE)
    assert claims.CLONE_SOURCE not in scenario.world.get(claims.CLAIMS, "wal").metadata.finalizers


async def test_a_move_waits_for_a_backup_and_its_after_command(scenario: MoveScenario) -> None:
    world = scenario.world
    hook = {"name": "lock", "selector": {"matchLabels": {"app": "web"}}, "after": ["unlock"]}
    spec = {"repository": "main", "namespaces": ["default"], "hooks": [hook]}
    await write(world, backups.BACKUPS, spec)

    async def record(snapshot: str, hook_state: str) -> None:
        def change(backup: Any) -> None:
            del backup.status.volumes[:], backup.status.hooks[:]
            backup.status.volumes.add(namespace="default", claim="wal", snapshot=snapshot)
            backup.status.hooks.add(name="lock", pods=["db"], state=hook_state)

        await world.change(backups.BACKUPS, "main", change, "status")
        await scenario.settle()

    await record("", "Finished")
    await scenario.advance_to("Copy")
    await scenario.finish("Copy")
    assert scenario.status.message == 'waiting for a backup of claim "wal"'
    await record("abc", "Prepared")
    assert scenario.status.message == 'waiting for the after command of a backup in pod "db"'
    await record("abc", "Finished")
    assert scenario.status.phase == "Stopping"
