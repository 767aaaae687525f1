"""A program that copies assets into their volume runs again when its code goes back."""

import pytest

from holdfast.api.objects import readiness
from holdfast.api.objects.run_states import RunEvent, StateLayout
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledFolder, PulledImage
from holdfast.applications.commands.releases.release_text import plan_lines
from holdfast.applications.model import stops
from tests.applications.watched import service, site
from tests.support.releases import Shop, describe

DONE = {"condition": "service_completed_successfully"}


def project(web: str, path="/static", mode=":ro", task="", image="", *, is_awaited=False, **more):
    """Return a server behind nginx, and a `task` that has the same mount and finishes."""
    mount = {"volumes": [f"data:{path}"]}
    services = {
        "web": service(web, **mount, **{"x-holdfast": {"role": "code"}}) | more,
        "nginx": site("nginx:1", volumes=[f"data:/srv{mode}"]),
    }
    if task:
        services[task] = {"image": image, "x-holdfast": {"role": "code"}, **mount}
        services["nginx"]["depends_on"] = {task: DONE} if is_awaited else {}
    return describe(services)


async def shop_with(path="/static") -> Shop:
    shop = await Shop.create()
    for image in ("app:1", "app:2", "broken", "front:1", "front:2"):
        shop.world.images.known[image] = PulledImage(folders=[PulledFolder(path=path)])
    return shop


def active(shop: Shop, name: str):
    return [pod for pod in shop.pods(name) if readiness.pod_active(pod)]


def images(shop: Shop, name: str) -> list[str]:
    return [pod.spec.containers[0].image for pod in active(shop, name)]


async def let_finish(shop: Shop, name: str) -> None:
    if ("Job", name) in shop.live:
        await shop.end_command("Succeeded")
        return
    ended = stops.after(shop.live["Deployment", name], RunEvent.COMPLETE, StateLayout.ONE_KEY)

    def end(deployment) -> None:
        deployment.spec.replicas = 0
        deployment.metadata.annotations.update(ended["metadata"]["annotations"])

    await shop.world.change("deployments.apps", name, end)
    await shop.world.settle()


async def until_rollback(shop: Shop) -> None:
    for _ in range(100):
        if shop.phases[-1] == "Releasing":
            await shop.world.wait(10)
    await shop.world.wait(2)


@pytest.mark.parametrize("mode", [":ro", ""])
@pytest.mark.parametrize(
    ("path", "use", "strategy"),
    [("/app/staticfiles", "Assets", "RollingUpdate"), ("/app/media", "Files", "Recreate")],
)
async def test_assets_stop_no_server_first_and_uploads_no_proxy(mode, path, use, strategy):
    shop = await shop_with(path)
    await shop.deploy(project("app:1", path, mode))
    assert (await shop.finish()).spec.volumes[0].resolvedUse == use
    found = {d.metadata.name: d.spec.strategy.type for d in shop.world.all("deployments.apps")}
    assert found == {"web": strategy, "nginx": "RollingUpdate"}


@pytest.mark.parametrize("is_undone", [False, True])
async def test_an_old_pod_that_has_outlived_the_new_code_is_replaced(is_undone):
    shop = await shop_with()
    await shop.deploy(project("app:1"))
    await shop.finish()
    (old,) = active(shop, "web")
    await shop.deploy(project("broken"))
    if is_undone:
        await shop.undo(1)
    await shop.finish()
    (new,) = active(shop, "web")
    assert (new.spec.containers[0].image, new.metadata.uid != old.metadata.uid) == ("app:1", True)
    await shop.deploy(project("app:1"))
    await shop.finish()
    assert [pod.metadata.uid for pod in active(shop, "web")] == [new.metadata.uid]


@pytest.mark.parametrize("is_awaited", [False, True])
@pytest.mark.parametrize("is_undone", [False, True])
@pytest.mark.parametrize(
    ("task", "image", "repeats"),
    [("ui", "front", True), ("collectstatic", "app", True), ("migrate", "app", False)],
)
async def test_a_copy_runs_again_and_a_migration_does_not(
    task, image, repeats, is_undone, is_awaited
):
    shop = await shop_with()
    for tag, web in (1, "app:1"), (2, "app:2" if is_undone else "broken"):
        await shop.deploy(project(web, task=task, image=f"{image}:{tag}", is_awaited=is_awaited))
        await let_finish(shop, task)
        await (shop.finish() if web != "broken" else until_rollback(shop))
    if is_undone:
        gaps = [line for line in plan_lines(shop.releases[-1]) if "Gap" in line]
        assert [f"{task} may copy assets to /static" in e for e in gaps] == [True] * (not repeats)
        await shop.undo(1)
    assert images(shop, task) == [f"{image}:1"] * repeats
    if repeats:
        await let_finish(shop, task)
    status = await shop.finish()
    assert (status.phase, [*status.warnings]) == ("Succeeded" if is_undone else "Failed", [])
    await shop.set({"COLOR": b"blue"}, ["web"])
    assert images(shop, task) == []


@pytest.mark.parametrize(
    ("settings", "gap"),
    [
        ({"command": "sh -c 'manage.py collectstatic && gunicorn -c x'"}, "keeps the newer files"),
        ({"command": "sh -c 'manage.py collectstatic --noinput --clear && gunicorn'"}, ""),
        ({"x-holdfast": {"release": "manage.py collectstatic"}}, "does not repeat"),
        ({"x-holdfast": {"release": "manage.py migrate"}}, ""),
    ],
)
async def test_a_plan_says_which_assets_would_not_go_back(settings, gap):
    shop = await shop_with()
    await shop.deploy(project("app:1"))
    await shop.finish()
    await shop.deploy(project("app:2", **settings))
    gaps = [line for line in plan_lines(shop.releases[-1]) if "Gap" in line]
    assert [gap in line for line in gaps] == [True] * bool(gap)
