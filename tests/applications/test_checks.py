"""`x-holdfast.check`, the command that runs once the new code is live."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects import readiness
from tests.applications.watched import WatchedShop, service
from tests.support.releases import describe


def checked(image: str, **settings: Any) -> dict[str, Any]:
    return {"web": service(image, **{"x-holdfast": {"check": "smoke --all", **settings}})}


async def second_release() -> WatchedShop:
    shop = await WatchedShop.running_well({"web": service("app:1")})
    await shop.deploy(checked("app:2"))
    return shop


async def test_it_runs_in_the_new_image_when_that_is_live_and_the_watch_follows():
    shop = await second_release()
    (pod,) = shop.command_pods()
    container = pod.spec.containers[0]
    assert (container.image, [*container.args]) == ("app:2", ["smoke", "--all"])
    assert shop.images("web") == ["app:2"] and shop.last.phase == "Releasing"
    assert "runs its check" in shop.last.services[0].details
    await shop.end_command("Succeeded")
    await shop.world.wait(50)
    assert shop.last.phase == "Watching"
    assert (await shop.finish(changes_leader=True)).phase == "Succeeded"
    assert not shop.world.all("jobs.batch")


async def test_its_failure_takes_the_release_back():
    shop = await second_release()
    await shop.end_command("Failed")
    status = await shop.finish()
    assert status.phase == "Failed" and status.message.startswith("the check failed: ")
    assert shop.images("web") == ["app:1"]


async def test_a_check_that_hangs_fails_after_five_minutes():
    shop = await second_release()
    await shop.world.wait(290)
    assert shop.last.phase == "Releasing"
    await shop.world.wait(20)
    assert (await shop.finish()).message.startswith("the check failed: ")


async def test_a_crash_after_it_is_not_put_down_to_the_check():
    shop = await second_release()
    await shop.end_command("Succeeded")
    await shop.crash("web")
    assert (await shop.finish()).message.startswith("deployment/web failed: ")
    assert shop.images("web") == ["app:1"]


async def test_it_follows_the_release_command_and_an_undo_runs_neither():
    shop = await WatchedShop.create()
    for image in "app:1", "app:2":
        await shop.deploy(checked(image, release="migrate"))
        for command in "migrate", "smoke":
            (pod,) = filter(readiness.pod_active, shop.command_pods())
            assert pod.spec.containers[0].args[0] == command
            await shop.end_command("Succeeded")
        await shop.finish()
    await shop.undo()
    assert [step.purpose for step in (await shop.finish()).steps] == ["Rollout"]


def test_a_scheduled_task_can_have_none():
    with pytest.raises(ApiError, match=r"x-holdfast\.check: a service with a schedule is never"):
        describe(checked("app:1", schedule="0 3 * * *"))
