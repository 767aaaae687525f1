"""Test snapshots of a volume that a VolumeMove holds."""

from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims
from holdfast.control.features.volumes.snapshots.binder import SnapshotBinder
from tests.features.volumes.snapshots.cluster import SnapshotWorld
from tests.support.objects import claim


async def test_a_snapshot_begins_after_the_switch() -> None:
    world = SnapshotWorld()
    await world.install()
    await world.node()
    tree = claim()
    tree["metadata"]["annotations"] = {claims.SELECTED_NODE: "n1"}
    await world.create(claims.CLAIMS, tree)
    await world.settle()
    name = world.get(claims.CLAIMS, "data").spec.volumeName
    world.start(SnapshotBinder())
    await world.change(
        claims.VOLUMES,
        name,
        lambda item: item.metadata.annotations.update({claims.HELD_BY_MOVE: "m"}),
    )
    await world.take()
    await world.settle()
    assert snapshots.CLAIM_FINALIZER not in world.get(claims.CLAIMS, "data").metadata.finalizers
    assert (world.contents(), world.status()) == ([], {})
    await world.change(
        claims.VOLUMES, name, lambda item: item.metadata.annotations.pop(claims.HELD_BY_MOVE)
    )
    await world.wait(10)
    assert len(world.contents()) == 1
