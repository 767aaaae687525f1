"""Test that moves and standbys keep colocated claims together, although no pod uses both."""

from __future__ import annotations

from holdfast.api.bulk.batching import BulkKey
from holdfast.api.objects.storage import claims
from holdfast.control.features.backups.standby import placement
from tests.features.volumes.move_scenario import MoveScenario
from tests.support import volumes
from tests.support.world import World

PEERS = {"holdfast.dev/colocate-with": "data, wal,absent"}


async def test_a_move_takes_the_peers_along() -> None:
    world = await World().boot()
    scenario = MoveScenario(world)
    await scenario.set_up()
    await world.delete("pods", "db", grace_period_s=0)
    await world.change(claims.CLAIMS, "data", lambda copy: copy.metadata.annotations.update(PEERS))
    await scenario.create()
    assert [volume.claimName for volume in scenario.status.volumes] == ["data", "wal"]


def test_a_standby_places_the_peers_with_the_first_pod() -> None:
    wanted = [BulkKey(claims.CLAIMS, "shop", name) for name in ("data", "wal")]
    objects = {
        wanted[0]: {"metadata": {"annotations": PEERS}},
        BulkKey("pods", "shop", "db"): {"spec": volumes.mounting("data")},
    }
    assert [keys for _, keys in placement.future_pods(objects, wanted)] == [wanted]
