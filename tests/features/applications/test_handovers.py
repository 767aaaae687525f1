"""A volume never has a second writer because its service was renamed, or because it moved."""

import pytest
from tests.features.releases.applications import LABEL, Shop, services

from holdfast.api.errors import ApiError
from holdfast.api.features.compose import drafts, names
from holdfast.api.features.releases import changes, planner
from holdfast.api.features.releases.records import ReleasePhase, undo_range
from holdfast.control.controllers.garbagecollector import GarbageCollector
from holdfast.control.planning.diagnosis.context import DiagnosisContext

SUCCEEDED, FAILED = ReleasePhase.SUCCEEDED, ReleasePhase.FAILED


class SlowShop(Shop):
    """Between `hold_pods` and `release_pods`, its node neither starts nor stops a pod."""

    def controllers(self):
        return [*super().controllers(), GarbageCollector()]

    @property
    def writers(self):
        return [
            pod.metadata.labels[names.SERVICE_LABEL]
            for pod in self.world.all("pods")
            if any(each.volumeSource.persistentVolumeClaim.claimName for each in pod.spec.volumes)
        ]

    async def hold_pods(self):
        def taint(node):
            node.spec.taints.add(key="busy", effect="NoSchedule")

        await self.world.change("nodes", "n1", taint)

    async def release_pods(self):
        await self.world.change("nodes", "n1", lambda node: node.spec.ClearField("taints"))
        await self.world.wait(2)
        await self.world.wait(2)


def renamed(**options):
    described = services(**options)
    described["postgres"] = described.pop("db")
    described["web"]["depends_on"] = ["postgres"]
    return described


@pytest.fixture
async def shop():
    shop = await SlowShop.create()
    await shop.deploy(services())
    assert (await shop.finish()).phase is SUCCEEDED
    await shop.hold_pods()
    return shop


@pytest.mark.parametrize("settings", [{}, {"release": "migrate"}])
async def test_a_renamed_service_starts_after_the_old_one_has_stopped(shop, settings):
    await shop.deploy(renamed(**settings))
    shop.change_leader()
    await shop.world.wait(30)
    assert shop.writers == ["db"] and ("Deployment", "db") not in shop.live
    context = DiagnosisContext(shop.world.cache, shop.world.now)
    diagnosis = context.rules.examine(context, context.get("services", "default", "db"))
    assert diagnosis.obstacle().startswith("release 2 waits for pod/db-")
    await shop.release_pods()
    assert shop.writers == ["postgres"]
    if settings:
        await shop.end_command("Succeeded")
    assert (await shop.finish()).phase is SUCCEEDED


@pytest.mark.parametrize("is_undone", [False, True])
async def test_the_old_name_returns_after_the_new_one_has_stopped(shop, is_undone):
    await shop.deploy(renamed(release="migrate"))
    await shop.release_pods()
    await shop.hold_pods()
    await shop.end_command("Succeeded" if is_undone else "Failed")
    if is_undone:
        await shop.finish()
        undone = (release.plan() for release in undo_range(shop.history)[1])
        await shop.store(planner.ReleaseDraft("undo", changes.undo(undone, shop.live), shop.live))
    await shop.world.wait(30)
    assert shop.writers == ["postgres"]
    await shop.release_pods()
    assert (await shop.finish()).phase is (SUCCEEDED if is_undone else FAILED)
    assert shop.writers == ["db"]


async def test_a_pod_that_never_stops_gets_no_rival(shop):
    await shop.deploy(renamed())
    state = await shop.finish()
    assert state.phase is FAILED and shop.writers == ["db"]
    assert "holdfast scale deployment/db --replicas=1 -n default" in state.message
    assert shop.live["Deployment", "db"]["spec"]["replicas"] == 0


async def test_a_failed_first_release_keeps_only_the_new_name():
    shop = await SlowShop.create()
    for described in (services(worker="broken"), renamed(color="blue", worker="broken")):
        await shop.deploy(described)
        assert (await shop.finish()).phase is FAILED
    assert shop.writers == ["postgres"]


async def test_a_volume_moves_between_two_services_in_two_releases(shop):
    detached, moved = services(), services()
    del detached["db"]["volumes"]
    moved["worker"]["volumes"] = moved["db"].pop("volumes")
    with pytest.raises(ApiError, match="shop-data would move from db to worker"):
        shop.draft(moved)
    await shop.store(shop.draft(detached, allows_detach=True))
    with pytest.raises(ApiError, match="when that release has succeeded"):
        planner.plan_release(LABEL, shop.draft(moved), shop.history)
    await shop.release_pods()
    await shop.finish()
    await shop.deploy(moved)
    assert (await shop.finish()).phase is SUCCEEDED and shop.writers == ["worker"]


async def test_an_orphan_of_compose_up_does_not_share_its_volume(shop):
    draft = shop.draft(renamed())
    drafts.check_orphans(draft, ["web", "worker", "task", "postgres"])
    kept = draft._replace(changes=[each for each in draft.changes if each.after])
    drafts.check_orphans(kept, ["web", "worker", "task", "postgres", "db"])
    with pytest.raises(ApiError, match=r"db has left the files .* Add --remove-orphans"):
        drafts.check_orphans(kept, ["web", "worker", "task", "postgres"])
