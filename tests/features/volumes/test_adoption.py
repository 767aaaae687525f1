"""Test the reports of forgotten and rewound volumes, and the adoption of a volume by a claim."""

from __future__ import annotations

import pytest

from holdfast.api import identity
from holdfast.api.objects.storage import claims, directories, forgotten
from holdfast.api.objects.storage.forgotten import RememberedVolume
from holdfast.control.controllers.persistentvolume import ClaimBinder, VolumeLifecycleController
from holdfast.control.features.volumes.adoption import RECHECK_S, VolumeAdopter
from holdfast.control.features.volumes.history_health import diagnose_forgotten
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from tests.support.objects import claim
from tests.support.volumes import provisioned_world, volume
from tests.support.world import World

FOUND = "pvc-found"


async def adopting_world() -> World:
    world = await provisioned_world()
    world.writer = identity.for_controller(VolumeAdopter.name)
    world.start(ClaimBinder(), VolumeLifecycleController(), VolumeAdopter())
    return world


async def offer(world: World, name: str = "data") -> None:
    """Create the volume as `holdfast volume adopt` does."""
    tree = volume(FOUND, node="n1", local={"path": FOUND}, storageClassName="standard")
    tree["spec"]["claimRef"] = {"namespace": "default", "name": name}
    tree["metadata"]["annotations"] = {
        claims.PROVISIONED_BY: claims.LOCAL,
        directories.ANNOTATION: "Created",
        forgotten.ADOPT_FOR: f"default/{name}",
    }
    await world.create(claims.VOLUMES, tree)
    await world.settle(agents=False)


async def test_a_claim_with_another_volume_is_rebound_and_that_volume_is_kept() -> None:
    world = await adopting_world()
    empty = world.get(claims.CLAIMS, "data").spec.volumeName
    await offer(world)
    assert world.get(claims.CLAIMS, "data").spec.volumeName == empty, "a bare pod uses it"
    await world.delete("pods", "db", grace_period_s=0)
    await world.wait(RECHECK_S)
    adopter = world.get(claims.CLAIMS, "data")
    assert (adopter.spec.volumeName, adopter.status.phase) == (FOUND, "Bound")
    volumes = {item.metadata.name: item for item in world.all(claims.VOLUMES, "")}
    assert (volumes[FOUND].status.phase, volumes[empty].status.phase) == ("Bound", "Released")
    assert volumes[empty].spec.persistentVolumeReclaimPolicy == "Retain"
    assert forgotten.ADOPT_FOR not in volumes[FOUND].metadata.annotations


async def test_a_claim_that_is_created_later_gets_the_reserved_volume() -> None:
    world = await adopting_world()
    await offer(world, "later")
    await world.create(claims.CLAIMS, claim("later"))
    await world.settle()
    assert world.get(claims.CLAIMS, "later").spec.volumeName == FOUND


async def list_on_node(world: World, text: str) -> None:
    await world.change(
        "nodes", "n1", lambda node: node.metadata.annotations.update({forgotten.ANNOTATION: text})
    )


async def test_a_forgotten_volume_is_a_problem_until_it_has_an_object() -> None:
    world = await provisioned_world()
    await list_on_node(world, forgotten.encode([RememberedVolume(FOUND, "default", "data")]))
    (diagnosis,) = diagnose_forgotten(DiagnosisContext(world.cache, world.now)).values()
    (problem,) = diagnosis.lasting()
    assert [(step.commands, step.erases) for step in problem.steps] == [
        ((f"holdfast volume adopt {FOUND} --node n1",), ""),
        ((f"holdfast volume discard {FOUND} --node n1 --yes",), "its data"),
    ]
    await offer(world)
    assert not diagnose_forgotten(DiagnosisContext(world.cache, world.now))


@pytest.mark.parametrize(
    "text", ["[", "{}", "[1]", '[["../etc","","","","",0]]', '[["pvc-a","a\\nb","c","","",0]]']
)
async def test_an_invalid_list_is_ignored(text: str) -> None:
    world = await provisioned_world()
    await list_on_node(world, text)
    assert not diagnose_forgotten(DiagnosisContext(world.cache, world.now))


async def test_a_claim_says_how_far_its_volume_has_gone_back() -> None:
    world = await provisioned_world()
    name, period = world.get(claims.CLAIMS, "data").spec.volumeName, "1800000000,1800010800"
    await world.change(
        claims.VOLUMES,
        name,
        lambda pv: pv.metadata.annotations.update({directories.REWOUND: period}),
    )
    context = DiagnosisContext(world.cache, world.now)
    entry = world.cache.get(claims.CLAIMS, "default", "data")
    (problem,) = context.rules.examine(context, entry).lasting()
    assert (problem.reason, problem.blocks) == ("VolumeRewound", False)
    assert "by about 3h" in problem.cause
    assert problem.steps[0].commands == (f"holdfast annotate pv/{name} holdfast.dev/rewound-",)
