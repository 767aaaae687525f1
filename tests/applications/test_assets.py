"""When a release updates a volume's assets, from which image, and when it asks."""

import pytest

from holdfast.api.objects import readiness
from holdfast.api.objects.pods import volume_fills
from holdfast.api.objects.pods.runtime_options import FILL_VOLUMES
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledFolder, PulledImage
from holdfast.applications.model import records
from tests.support.releases import Shop, describe

MOUNT = "data:/public"


def project(image: str, use: str = "", **settings):
    code = {"image": image, "restart": "always", "volumes": [MOUNT]}
    served = {"hosts": ["shop.test"], "issuer": "none"}
    services = {
        "app": code | {"x-holdfast": {"role": "code", **settings}},
        "worker": code,
        "proxy": {"image": "nginx:1", "volumes": [f"{MOUNT}:ro"], "x-holdfast": served},
    }
    return describe(services, volumes={"data": {"x-holdfast": {"use": use}} if use else {}})


async def shop_with(**folder) -> Shop:
    """Return a shop whose images have other files each, unless `folder` has a digest."""
    shop = await Shop.create()
    for image in ("app:1", "app:2", "app:3", "broken"):
        fields = {"path": "/public", "digest": image, "has_web_files": True} | folder
        shop.world.images.known[image] = PulledImage(folders=[PulledFolder(**fields)])
    return shop


async def running(use: str = "", **folder) -> Shop:
    shop = await shop_with(**folder)
    await shop.deploy(project("app:1", use))
    assert (await shop.finish()).phase == "Succeeded"
    return shop


def updates(shop: Shop) -> list[tuple[str, ...]]:
    """Return the image of each unfinished update, followed by those whose files stay."""
    return [
        (pod.spec.volumes[1].volumeSource.image.reference, *fill.assets.kept)
        for pod in filter(readiness.pod_active, shop.pods())
        for container in pod.spec.containers
        for text in [pod.metadata.annotations.get(FILL_VOLUMES + container.name, "")]
        for fill in volume_fills.parse(pod.spec, container, text)
        if fill.assets
    ]


def images(shop: Shop) -> set[str]:
    return {pod.spec.containers[0].image for pod in (*shop.pods("app"), *shop.pods("worker"))}


async def complete(shop: Shop, *expected: str) -> None:
    assert updates(shop) == [expected]
    await shop.end_command("Succeeded")


async def test_assets_come_after_the_migration_and_before_the_code():
    shop = await running()
    assert shop.history[0].status.spec.volumes[0].resolvedUse == "Assets"
    await shop.deploy(project("app:2", release="migrate"))
    assert not updates(shop)
    await shop.end_command("Succeeded")
    assert images(shop) == {"app:1"}
    await complete(shop, "app:2", "app:1")
    assert ((await shop.finish()).phase, images(shop)) == ("Succeeded", {"app:2"})
    assert not shop.world.all("jobs.batch")


async def test_a_new_volume_gets_them_before_a_proxy_can_fill_it_with_its_own_page():
    shop = await shop_with()
    shop.world.images.known["nginx:1"] = shop.world.images.known["app:3"]
    await shop.deploy(project("app:1"))
    assert not shop.pods("proxy")
    await complete(shop, "app:1")
    assert ((await shop.finish()).phase, images(shop)) == ("Succeeded", {"app:1"})


async def test_a_failed_migration_leaves_them_alone():
    shop = await running()
    await shop.deploy(project("app:2", release="migrate"))
    await shop.end_command("Failed")
    assert (updates(shop), shop.phases) == ([], ["Succeeded", "Failed"])


async def test_a_command_that_runs_from_the_volume_gets_the_new_files():
    shop = await running("assets", has_program=True)
    await shop.deploy(project("app:2", "assets", release="migrate"))
    await complete(shop, "app:2", "app:1")
    assert len([*filter(readiness.pod_active, shop.command_pods())]) == 1


async def test_an_undo_takes_them_back_and_a_variable_changes_nothing():
    shop = await running()
    await shop.deploy(project("app:2"))
    await complete(shop, "app:2", "app:1")
    await shop.finish()
    await shop.set({"COLOR": b"blue"})
    assert (updates(shop), (await shop.finish()).phase) == ([], "Succeeded")
    await shop.undo(1)
    await complete(shop, "app:1", "app:2")
    assert ((await shop.finish()).phase, images(shop)) == ("Succeeded", {"app:1"})


async def until_rollback(shop: Shop) -> None:
    for _ in range(100):
        if shop.phases[-1] != "RollingBack":
            await shop.world.wait(10)
    await shop.world.wait(2)


@pytest.mark.parametrize("changes_leader", [False, True])
async def test_a_rollback_takes_them_back_before_the_next_release_begins(changes_leader: bool):
    shop = await running()
    await shop.deploy(project("broken"))
    await complete(shop, "broken", "app:1")
    await until_rollback(shop)
    await shop.set({"COLOR": b"blue"})
    if changes_leader:
        shop.change_leader()
    await shop.world.wait(5)
    assert shop.phases == ["Succeeded", "RollingBack"]
    await complete(shop, "app:1", "broken")
    await shop.finish()
    assert shop.phases == ["Succeeded", "Failed", "Succeeded"]
    assert not shop.world.all("jobs.batch")


async def test_a_release_that_takes_over_keeps_what_may_still_serve():
    shop = await running()
    await shop.deploy(project("broken"))
    await complete(shop, "broken", "app:1")
    await shop.deploy(project("app:3"))
    await complete(shop, "app:3", "broken", "app:1")


async def test_a_rollback_also_takes_back_the_update_of_a_superseded_release():
    shop = await running()
    await shop.deploy(project("broken"))
    await complete(shop, "broken", "app:1")
    await shop.set({"COLOR": b"blue"})
    await until_rollback(shop)
    await complete(shop, "app:1", "broken")


async def test_a_failed_update_starts_no_new_code_and_a_failed_return_is_reported():
    shop = await running()
    await shop.deploy(project("app:2"))
    await shop.end_command("Failed")
    await until_rollback(shop)
    assert (updates(shop), images(shop)) == ([("app:1", "app:2")], {"app:1"})
    await shop.end_command("Failed")
    status = await shop.finish()
    assert status.message.startswith("the update of the assets failed: ")
    assert "the assets may still be this release's" in status.warnings[-1]


@pytest.mark.parametrize("folder", [{}, {"has_web_files": False}])
async def test_compose_up_neither_updates_nor_asks(folder):
    shop = await running(**folder)
    await shop.deploy(project("app:2"), unwatched=True)
    assert (updates(shop), (await shop.finish()).phase) == ([], "Succeeded")


@pytest.mark.parametrize("folder", [{"has_web_files": False}, {"has_program": True}])
@pytest.mark.parametrize("use", ["assets", "files"])
async def test_an_unclear_use_is_asked_for_when_the_files_change(folder, use: str):
    shop = await running(**folder)
    await shop.deploy(project("app:2"))
    status = await shop.finish()
    assert (status.phase, images(shop)) == ("Refused", {"app:1"})
    assert 'the volume "shop-data"' in status.message
    assert f"`x-holdfast: {{use: {use}}}`" in status.message
    await shop.deploy(project("app:2", use))
    assert updates(shop) == [("app:2", "app:1")] * (use == "assets")
    assert shop.releases[-1].status.number == 2


@pytest.mark.parametrize("digest", ["", "the same"])
async def test_uploads_raise_no_question(digest: str):
    shop = await running(digest=digest, has_web_files=False)
    await shop.deploy(project("app:2"))
    assert (updates(shop), (await shop.finish()).phase) == ([], "Succeeded")


async def test_a_volume_from_before_the_examination_follows_from_the_next_image_on():
    shop = await shop_with()
    del shop.world.images.known["app:1"]
    await shop.deploy(project("app:1"))
    await shop.finish()
    await shop.deploy(project("app:1"))
    assert (await shop.finish()).phase == "Unchanged"
    await shop.deploy(project("app:2"))
    await complete(shop, "app:2", "app:1")
    await shop.finish()
    await shop.undo()
    await complete(shop, "app:1", "app:2")


async def test_assets_that_no_image_could_fill_are_refused():
    shop = await Shop.create()
    services = {"app": {"image": "app:1", "volumes": [f"{MOUNT}:nocopy"]}}
    await shop.deploy(describe(services, volumes={"data": {"x-holdfast": {"use": "assets"}}}))
    assert "needs a volume of the cluster" in (await shop.finish()).message


def with_job(image: str, *, app_mounts: bool):
    """Return a project whose Job, which comes first by its name, mounts the assets."""
    code = {"image": image, "x-holdfast": {"role": "code"}}
    job = code | {"volumes": [MOUNT], "deploy": {"mode": "replicated-job"}}
    app = code | {"restart": "always", "volumes": [MOUNT] * app_mounts}
    proxy = {"image": "nginx:1", "volumes": [f"{MOUNT}:ro"]}
    return describe({"a-job": job, "app": app, "proxy": proxy}, volumes={"data": {}})


@pytest.mark.parametrize("app_mounts", [False, True])
@pytest.mark.parametrize("image", ["app:2", "broken"])
async def test_they_go_back_although_a_job_keeps_its_new_image(app_mounts, image):
    async def updates_until_the_end() -> list[tuple[str, ...]]:
        seen = []
        for _ in range(60):
            while any(map(readiness.pod_active, shop.command_pods())):
                seen += updates(shop)
                await shop.end_command("Succeeded")
            if records.is_finished(shop.releases[-1]):
                return seen
            await shop.world.wait(31)
        raise AssertionError(shop.releases[-1].status)

    shop, seen = await shop_with(), []
    for each in ("app:1", image):
        await shop.deploy(with_job(each, app_mounts=app_mounts))
        seen += await updates_until_the_end()
    if image != "broken":
        await shop.undo()
        seen += await updates_until_the_end()
    assert seen == [(image, "app:1"), ("app:1", image)]
