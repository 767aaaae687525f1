"""Restarts, stops and scales, and what later releases make of them."""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.objects import readiness
from holdfast.api.objects.run_states import pod_state
from holdfast.api.rpc.v1.applications_pb2 import REPORT_STATES
from holdfast.applications.operations import lifecycle, stand_ins, status
from holdfast.applications.operations import services as deployed
from holdfast.applications.operations.lifecycle import LifecycleOptions
from tests.applications.world_client import application_of
from tests.support.releases import Shop, services


async def _deployed(described=None):
    shop = await Shop.create()
    await shop.deploy(described or services())
    await shop.finish()
    return shop, await application_of(shop)


def _replicas(shop, name):
    return shop.world.get("deployments.apps", name).spec.replicas


async def _states(application):
    report = await status.report(application, REPORT_STATES)
    return {each.name: each.status.state for each in report.services}


async def test_a_stop_outlasts_a_deploy_a_rollback_and_an_undo() -> None:
    shop, application = await _deployed()
    await lifecycle.scale(application, {"worker": 3})
    await lifecycle.stop(application, ["worker", "task"])
    await shop.deploy(services("app:2"))
    assert "worker stays stopped: holdfast app start worker" in " ".join(
        (await shop.finish()).warnings
    )
    await shop.deploy(services("broken"))
    await shop.finish()
    await shop.undo(1)
    await shop.finish()
    assert shop.phases == ["Succeeded", "Succeeded", "Failed", "Succeeded"]
    assert await _states(application) == {
        "db": "Running",
        "task": "Stopped",
        "web": "Running",
        "worker": "Stopped",
    }

    await lifecycle.start(application)
    await shop.world.settle()
    assert shop.running == ["app:1 red"] * 5
    assert (await _states(application))["task"] == "Scheduled"


async def test_a_stopped_service_gets_a_new_number_and_compose_up_starts_it() -> None:
    shop, application = await _deployed()
    await lifecycle.stop(application, ["worker"])
    described = services()
    described["worker"]["scale"] = 2
    await shop.deploy(described)
    await shop.finish()
    assert _replicas(shop, "worker") == 0
    await shop.deploy(described, unwatched=True)
    assert _replicas(shop, "worker") == 2


async def test_a_service_that_was_scaled_to_zero_starts_only_by_name() -> None:
    shop, application = await _deployed()
    await lifecycle.scale(application, {"worker": 0})
    await shop.deploy(services("app:2"))
    await shop.finish()
    await lifecycle.stop(application)
    await shop.world.wait(31)
    await lifecycle.start(application, ["web"])
    assert [_replicas(shop, name) for name in ("db", "web", "worker")] == [1, 1, 0]
    await lifecycle.start(application)
    assert _replicas(shop, "worker") == 0
    await lifecycle.start(application, ["worker"])
    assert _replicas(shop, "worker") == 1


async def test_nothing_waits_for_a_stopped_dependency() -> None:
    shop, application = await _deployed()
    await lifecycle.stop(application, ["db"])
    advice = "web needs db, which is stopped: holdfast app start db -a shop -n default"
    refused = shop.status(await shop.deploy(services("app:2")))
    assert (refused.phase, refused.message) == ("Refused", advice)
    for operation in (
        lifecycle.restart(application, ["web"]),
        lifecycle.scale(application, {"web": 2}),
    ):
        with pytest.raises(ApiError, match=advice):
            await operation


@pytest.mark.parametrize("strategy", ["Recreate", "RollingUpdate"])
async def test_a_volume_never_has_two_writers(strategy: str) -> None:
    shop, application = await _deployed()
    await shop.world.change(
        "deployments.apps", "db", lambda db: setattr(db.spec.strategy, "type", strategy)
    )
    (old,) = shop.pods("db")

    def check() -> None:
        assert sum(not readiness.pod_finished(pod) for pod in shop.pods("db")) <= 1

    await lifecycle.restart(application, ["db"])
    await shop.world.settle(check=check)
    (new,) = filter(readiness.pod_active, shop.pods("db"))
    assert pod_state(new).files_from == old.metadata.uid
    with pytest.raises(ApiError, match="a second pod of db would write to the volume shop-data"):
        await lifecycle.scale(application, {"db": 2})

    await lifecycle.stop(application, ["db"])
    await shop.world.settle(agents=False)
    with pytest.raises(ApiError, match="db has not stopped yet"):
        await lifecycle.start(application, ["db"])


async def test_only_a_stop_gets_in_between_the_steps_of_a_release() -> None:
    shop, application = await _deployed()
    await shop.deploy(services("app:2", release="migrate"))
    with pytest.raises(ApiError, match="release 2 has not finished"):
        await lifecycle.restart(application, ["db"])
    await lifecycle.stop(application, ["worker"])
    await shop.end_command("Succeeded")
    assert (await shop.finish()).phase == "Succeeded"
    assert _replicas(shop, "worker") == 0


async def test_a_restart_while_a_release_is_watched_does_not_fail_it() -> None:
    shop, application = await _deployed()
    name = await shop.deploy(services("app:2"))
    await shop.world.wait(15)
    assert shop.status(name).phase == "Watching"
    await lifecycle.restart(application)
    assert (await shop.finish()).phase == "Succeeded"
    pods = {pod.metadata.uid for pod in shop.pods()}
    assert shop.status(await shop.deploy(services("app:2"))).phase == "Unchanged"
    assert {pod.metadata.uid for pod in shop.pods()} == pods


async def test_the_services_of_a_site_are_its_process_types() -> None:
    shop = await Shop.create()
    procfile = {"web": ["serve"], "worker": ["work"]}
    await shop.deploy_site("app:1", host="shop.test", issuer="none", processes=procfile)
    await shop.finish()
    application = await application_of(shop)
    await lifecycle.scale(application, {"worker": 2})
    await lifecycle.stop(application, ["web"])
    await shop.deploy_site("app:2", processes=procfile)
    assert "web stays stopped: holdfast app start web" in " ".join((await shop.finish()).warnings)
    assert await _states(application) == {"web": "Stopped", "worker": "Running"}
    with pytest.raises(ApiError, match='has no service "db", only web, worker'):
        await lifecycle.restart(application, ["db"])


async def test_a_service_has_its_files_again_after_a_stop() -> None:
    shop, application = await _deployed()
    (old,) = shop.pods("worker")
    await lifecycle.stop(application)
    await shop.world.wait(31)
    assert (await _states(application))["worker"] == "Stopped"
    await lifecycle.start(application)
    await shop.world.settle()
    (new,) = filter(readiness.pod_active, shop.pods("worker"))
    assert pod_state(new).files_from == old.metadata.uid


@pytest.mark.parametrize("wanted", [[], ["migrate"]])
async def test_a_finished_service_runs_in_the_deploy_after_a_stop_and_a_start(wanted) -> None:
    def described(image):
        return services() | {"migrate": {"image": image, "restart": "no"}}

    shop, application = await _deployed(described("app:1"))
    (pod,) = shop.pods("migrate")
    await shop.world.do(
        shop.world.finished(shop.world.cache.get("pods", "default", pod.metadata.name))
    )
    await shop.world.wait(31)
    assert _replicas(shop, "migrate") == 0
    await lifecycle.stop(application, wanted)
    await shop.world.wait(31)
    await lifecycle.start(application)
    assert _replicas(shop, "migrate") == len(wanted)
    await shop.world.settle()
    await shop.deploy(described("app:2"))
    await shop.finish()
    (pod,) = filter(readiness.pod_active, shop.pods("migrate"))
    assert pod.spec.containers[0].image == "app:2"


async def test_a_stand_in_leaves_although_its_host_name_is_the_first() -> None:
    shop, application = await _deployed()
    await lifecycle.scale(application, {"worker": 2})
    await shop.world.settle()
    first, original = sorted(shop.pods("worker"), key=lambda pod: pod.spec.hostname)
    await shop.world.delete("pods", first.metadata.name)
    await lifecycle.scale(application, {"worker": 1})
    await shop.world.settle()
    async with stand_ins.added(application, [await deployed.find(application, "worker")]):
        await shop.world.settle()
        assert len(shop.pods("worker")) == 2
    await shop.world.settle()
    assert [pod.metadata.uid for pod in shop.pods("worker")] == [original.metadata.uid]


async def test_a_restart_that_discards_files_hands_none_on() -> None:
    shop, application = await _deployed()
    (old,) = shop.pods("db")
    await lifecycle.restart(application, ["db"], options=LifecycleOptions(discards_files=True))
    await shop.world.settle()
    (new,) = filter(readiness.pod_active, shop.pods("db"))
    assert new.metadata.uid != old.metadata.uid and not pod_state(new).files_from
