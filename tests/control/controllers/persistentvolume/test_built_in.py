"""Tests for the volumes of the built-in provisioner, which are directories on a node's disk.

They cover the annotation that records whether a volume's directory exists, and the condition that
reports a request which such a volume cannot honor.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.objects.storage import size_limits
from tests.support.volumes import CLAIMS, VOLUMES, provisioned_world, resize_disk
from tests.support.world import World

DIRECTORY, ACCEPT = "holdfast.dev/directory", "holdfast.dev/accept-data-loss"


def directory(world: World) -> str | None:
    """Return the directory annotation of the only volume, or None if it has none."""
    (volume,) = world.all(VOLUMES, "")
    return volume.metadata.annotations.get(DIRECTORY)


async def test_directory_is_marked_as_created_once_a_pod_is_ready() -> None:
    world = await provisioned_world()
    assert directory(world) == "Pending"
    # The simulated agent, like that of an older Holdfast release, does not set the annotation. The
    # controller infers from the ready pod that the directory exists.
    await world.settle()
    assert directory(world) == "Created"


@pytest.mark.parametrize(("waits", "state"), [(True, "Pending"), (False, "Created")])
async def test_a_volume_of_an_earlier_release_is_used_unless_its_first_pod_waits(
    waits: bool, state: str
) -> None:
    """Without the annotation, the directory is assumed to exist unless a pod waits to start."""
    world = await provisioned_world()
    if not waits:
        await world.delete("pods", "db", grace_period_s=0)
    name = world.get(CLAIMS, "data").spec.volumeName
    await world.change(VOLUMES, name, lambda pv: pv.metadata.annotations.pop(DIRECTORY))
    await world.settle(agents=False)
    assert directory(world) == state


@pytest.mark.parametrize(("running", "state"), [(False, "Pending"), (True, "Created")])
async def test_accepting_data_loss_applies_once_and_not_to_a_healthy_volume(
    running: bool, state: str
) -> None:
    world = await provisioned_world()
    await world.settle()
    if not running:
        await world.delete("pods", "db", grace_period_s=0)
    await world.change(CLAIMS, "data", lambda c: c.metadata.annotations.update({ACCEPT: "true"}))
    await world.settle(agents=False)
    assert directory(world) == state
    assert ACCEPT not in world.get(CLAIMS, "data").metadata.annotations
    assert [reason for reason, _ in world.events].count("DataLossAccepted") == 1


async def test_claim_larger_than_the_disk_has_a_condition_until_the_disk_grows() -> None:
    world = await provisioned_world(size="900Ti")
    (condition,) = world.get(CLAIMS, "data").status.conditions
    assert (condition.type, condition.status) == ("holdfast.dev/RequestNotHonored", "True")
    assert condition.message == (
        "the claim requests 900Ti, but its volume is a directory on node n1, whose whole disk holds"
        " 100.0Gi"
    )
    assert world.events.count(("DiskTooSmall", condition.message)) == 1
    await resize_disk(world, "1Pi")
    await world.settle(agents=False)
    assert not world.get(CLAIMS, "data").status.conditions


async def test_claim_that_outgrows_the_disk_gets_a_condition() -> None:
    world = await provisioned_world(size="100Gi")
    assert not world.get(CLAIMS, "data").status.conditions

    def grow(message: Any) -> None:
        message.spec.resources.requests["storage"].string = "101Gi"

    await world.change(CLAIMS, "data", grow)
    await world.settle(agents=False)
    assert [condition.reason for condition in world.get(CLAIMS, "data").status.conditions] == [
        "DiskTooSmall"
    ]


@pytest.mark.parametrize("mode", ["ReadWriteMany", "ReadOnlyMany"])
async def test_multi_node_claim_reports_that_its_volume_is_on_one_node(mode: str) -> None:
    world = await provisioned_world(accessModes=[mode])
    (condition,) = world.get(CLAIMS, "data").status.conditions
    assert f"requests {mode}, but its volume is a directory on node n1" in condition.message
    assert ("SingleNodeOnly", condition.message) in world.events


async def test_a_nominal_size_is_no_limit_unless_it_is_raised_or_a_quota_counts_it() -> None:
    world = await provisioned_world()

    async def is_nominal() -> bool:
        await world.settle(agents=False)
        return size_limits.is_nominal(*world.all(VOLUMES, ""))

    def request(size: str) -> Any:
        return lambda claim: setattr(claim.spec.resources.requests.get("storage"), "string", size)

    assert not await is_nominal()
    nominal = {size_limits.NOMINAL_SIZE: "1Gi"}
    await world.change(CLAIMS, "data", lambda claim: claim.metadata.annotations.update(nominal))
    assert await is_nominal()
    metadata = {"name": "team", "namespace": "default"}
    quota = {"metadata": metadata, "spec": {"hard": {"requests.storage": "50Gi"}}}
    await world.create("resourcequotas", quota)
    assert not await is_nominal()
    await world.delete("resourcequotas", "team")
    assert await is_nominal()
    await world.change(CLAIMS, "data", request("5Gi"))
    assert not await is_nominal()
