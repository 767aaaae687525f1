"""How long a command waits for the release that it has requested."""

from holdfast.api.features.applications.records import ReleasePhase
from holdfast.cli.features.applications.following import patience_s
from tests.support.releases import Shop, services


async def test_a_timeout_as_short_as_the_watch_does_not_end_it():
    shop = await Shop.create()
    await shop.deploy(services())
    await shop.world.wait(1)
    (release,) = shop.releases
    assert release.status.phase == ReleasePhase.WATCHING

    await shop.world.wait(patience_s(release, timeout_s=5))

    assert shop.phases == [ReleasePhase.SUCCEEDED]
