"""Tests for generic ephemeral volumes, whose claims are created and deleted with their pod.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

from holdfast.api.errors import ApiError
from holdfast.api.objects.storage import claims
from holdfast.control.controllers.garbagecollector import GarbageCollector
from holdfast.control.controllers.persistentvolume import (
    ClaimBinder,
    EphemeralVolumeController,
    VolumeLifecycleController,
)
from tests.support.objects import claim, pod
from tests.support.world import World

TEMPLATE = {"metadata": {"labels": {"for": "scratch"}}, "spec": claim(size="2Gi")["spec"]}
VOLUMES = [{"name": "scratch", "ephemeral": {"volumeClaimTemplate": TEMPLATE}}]


async def _world() -> World:
    world = await World().boot()
    await world.node()
    world.start(
        ClaimBinder(), EphemeralVolumeController(), VolumeLifecycleController(), GarbageCollector()
    )
    return world


async def test_claim_is_created_and_deleted_with_the_pod() -> None:
    world = await _world()
    await world.create("pods", pod("web", volumes=VOLUMES, nodeName="n1"))
    await world.settle()
    pvc = world.get(claims.CLAIMS, "web-scratch")
    assert pvc.metadata.labels.get("for") == "scratch"
    assert pvc.status.phase == "Bound"
    await world.delete("pods", "web", grace_period_s=0)
    await world.settle()
    assert world.get(claims.CLAIMS, "web-scratch") is None


async def test_existing_claim_that_the_pod_does_not_own_is_not_used() -> None:
    world = await _world()
    await world.create(claims.CLAIMS, claim("web-scratch"))
    await world.create("pods", pod("web", volumes=VOLUMES))
    await world.settle(agents=False)
    text = "PVC default/web-scratch was not created for pod web"
    assert ("FailedBinding", text) in world.events


async def test_claim_template_is_validated_like_a_claim() -> None:
    world = await _world()
    invalid = {"metadata": {"name": "x"}, "spec": {**TEMPLATE["spec"], "accessModes": []}}
    volumes = [{"name": "scratch", "ephemeral": {"volumeClaimTemplate": invalid}}]
    try:
        await world.create("pods", pod("web", volumes=volumes))
    except ApiError as error:
        field_path = "spec.volumes[0].ephemeral.volumeClaimTemplate"
        assert {cause.field for cause in error.causes} == {
            f"{field_path}.metadata.name", f"{field_path}.spec.accessModes",
        }  # fmt: skip
    else:
        raise AssertionError("the invalid claim template was accepted")
