"""Test the health rules about a federation as a whole."""

from __future__ import annotations

from holdfast.api.features.federation import federation, placements
from holdfast.api.placements.v1.placements_pb2 import PlacementReport
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from tests.features.federation.clusters import stored
from tests.support.survey import SurveyLab
from tests.support.world import World


async def test_orphans_and_a_coordinator_without_a_successor_are_alerts() -> None:
    world = await World().boot()
    state = {"resource": "configmaps", "namespace": "shop", "name": "a", "phase": "Orphaned"}
    objects = [(federation.RESOURCE, member) for member in stored("eu", names=("eu", "edge"))]
    objects.append((placements.REPORTS, PlacementReport(metadata={"name": "a"}, report=state)))
    for resource, item in objects:
        write = StoreWrite(Key(resource, "", item.metadata.name), item.SerializeToString(), ANY)
        await world.engine.commit(Commit(b"", (write,)))
    assert await SurveyLab(world).reasons() == {
        "cluster//federation": "NoSuccessor",
        "cluster//placements": "PlacedObjectsOrphaned",
    }
