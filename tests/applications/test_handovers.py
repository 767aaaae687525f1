"""A volume never has a second writer because its service was renamed, or because it moved."""

import pytest

from holdfast.applications.model import names
from holdfast.applications.model.records import ReleasePhase
from tests.support.releases import Shop, services
from tests.support.world import World

SUCCEEDED, FAILED = ReleasePhase.SUCCEEDED, ReleasePhase.FAILED


class SlowWorld(World):
    """While `holds_pods` is set, its node neither starts nor stops a pod."""

    holds_pods = False

    @property
    def writers(self):
        return [
            pod.metadata.labels[names.SERVICE_LABEL]
            for pod in self.all("pods")
            if any(each.volumeSource.persistentVolumeClaim.claimName for each in pod.spec.volumes)
        ]

    async def agents(self):
        assert len(self.writers) <= 1
        return not self.holds_pods and await super().agents()

    async def release_pods(self):
        self.holds_pods = False
        await self.wait(2)


def renamed(**options):
    described = services(**options)
    described["postgres"] = described.pop("db")
    described["web"]["depends_on"] = ["postgres"]
    return described


@pytest.fixture
async def new_shop():
    shop = Shop(await SlowWorld().boot())
    await shop.world.node("n1")
    shop.change_leader()
    return shop


@pytest.fixture
async def shop(new_shop):
    await new_shop.deploy(services())
    assert (await new_shop.finish()).phase == SUCCEEDED
    new_shop.world.holds_pods = True
    return new_shop


@pytest.mark.parametrize("settings", [{}, {"release": "migrate"}])
async def test_a_renamed_service_starts_after_the_old_one_has_stopped(shop, settings):
    name = await shop.deploy(renamed(**settings))
    shop.change_leader()
    await shop.world.wait(30)
    assert shop.world.writers == ["db"] and ("Deployment", "postgres") not in shop.live
    assert shop.status(name).message.startswith("waiting for pod/db-")
    assert shop.diagnose("services", "db").obstacle() == (
        "release 2 waits for the pods of deployment/db to stop, because postgres takes over the"
        " volume shop-data"
    )
    await shop.world.release_pods()
    assert shop.world.writers == ["postgres"]
    if settings:
        await shop.end_command("Succeeded")
    assert (await shop.finish()).phase == SUCCEEDED and ("Deployment", "db") not in shop.live


@pytest.mark.parametrize("is_undone", [False, True])
async def test_the_old_name_returns_after_the_new_one_has_stopped(shop, is_undone):
    await shop.deploy(renamed(release="migrate"))
    await shop.world.release_pods()
    if is_undone:
        await shop.end_command("Succeeded")
        await shop.finish()
    shop.world.holds_pods = True
    await (shop.undo() if is_undone else shop.end_command("Failed"))
    shop.change_leader()
    await shop.world.wait(30)
    assert shop.world.writers == ["postgres"]
    await shop.world.release_pods()
    assert (await shop.finish()).phase == (SUCCEEDED if is_undone else FAILED)
    assert shop.world.writers == ["db"] and ("Deployment", "postgres") not in shop.live


async def test_a_pod_that_never_stops_gets_no_rival(shop):
    await shop.deploy(renamed())
    status = await shop.finish()
    assert status.phase == FAILED and shop.world.writers == ["db"]
    assert "holdfast scale deployment/db --replicas=1 -n default" in status.message
    assert shop.live["Deployment", "db"]["spec"]["replicas"] == 0


async def test_a_start_waits_for_the_pod_that_down_has_left(shop):
    await shop.world.delete("deployments.apps", "db")
    await shop.deploy(services(), unwatched=True)
    assert ("Deployment", "db") not in shop.live
    await shop.world.release_pods()
    assert (await shop.finish()).phase == SUCCEEDED and shop.world.writers == ["db"]


async def test_a_failed_first_release_keeps_only_the_new_name(new_shop):
    for described in (services(worker="broken"), renamed(color="blue", worker="broken")):
        await new_shop.deploy(described)
        assert (await new_shop.finish()).phase == FAILED
    assert new_shop.world.writers == ["postgres"]


@pytest.mark.parametrize("fails", [False, True])
async def test_a_volume_moves_between_two_services_that_stay(shop, fails):
    moved = services("broken" if fails else "app:2", worker="app:2")
    moved["worker"]["volumes"] = moved["db"].pop("volumes")
    assert "--allow-detach" in shop.status(await shop.deploy(moved)).message
    await shop.deploy(moved, allowDetach=True)
    await shop.world.release_pods()
    assert shop.world.writers == ["worker"]
    shop.world.holds_pods = fails
    while fails and shop.phases[-1] != ReleasePhase.ROLLING_BACK:
        await shop.world.wait(31)
    shop.change_leader()
    await shop.world.release_pods()
    assert (await shop.finish()).phase == (FAILED if fails else SUCCEEDED)
    assert shop.world.writers == ["db" if fails else "worker"]
    assert len(shop.pods("db")) == len(shop.pods("worker")) == 1


async def test_an_orphan_of_compose_up_does_not_share_its_volume(shop):
    message = shop.status(await shop.deploy(renamed(), unwatched=True, keepOrphans=True)).message
    assert "db has left the files" in message and "Add --remove-orphans" in message
