"""A service that may not be restarted stays stopped, and releases still tell the truth (I22)."""

import pytest

from holdfast.api.objects import readiness, run_states
from holdfast.applications.compose import loader
from holdfast.applications.compose.description import DescribeOptions, describe_project
from tests.applications.watched import DATA, WatchedShop, service
from tests.support.releases import OneFile

HOOK = {"pre_start": [{"command": "migrate"}]}


def once(image="app:1", **more):
    return {"app": service(image, 5, restart="no", **more)}


async def up(shop, services):
    files = OneFile(services)
    project = loader.load(loader.LoadOptions("/shop", {}, ["compose.yaml"]), files, lambda _: None)
    description, _ = describe_project(project, files, DescribeOptions(leaves_stopped=True))
    await shop.deploy(description, unwatched=True)
    await shop.world.wait(2)


async def fail(shop, container="app", reason=""):
    def change(status):
        status.phase, status.reason = "Failed", reason
        del status.conditions[:]
        status.containerStatuses.add(name=container).state.terminated.exitCode = 3

    await shop.report(shop.pod("app"), change)
    await shop.world.wait(2)


def phases(shop):
    return sorted(pod.status.phase for pod in shop.pods("app"))


@pytest.mark.parametrize("replicas", [1, 2])
async def test_a_failed_service_stays_stopped_until_the_next_up(replicas):
    shop, described = await WatchedShop.create(), {"app": {"image": "app:1", "scale": replicas}}
    await up(shop, described)
    await fail(shop)
    assert phases(shop) == ["Failed", "Running"][:replicas]
    diagnosis = shop.diagnose("deployments.apps", "app")
    assert "exit code 3" in diagnosis.obstacle().cause and diagnosis.logs
    await up(shop, described)
    assert phases(shop) == ["Running"] * replicas and not shop.last.warnings
    assert not shop.diagnose("deployments.apps", "app").problems


async def test_an_evicted_pod_is_replaced_under_the_same_host_name():
    shop = await WatchedShop.running_well(once(scale=2))
    before = {pod.spec.hostname for pod in shop.pods("app")}
    await fail(shop, reason="Evicted")
    after = {pod.spec.hostname for pod in filter(readiness.pod_active, shop.pods("app"))}
    assert len(before) == 2 and after == before


async def test_up_and_deploy_change_the_policy_of_running_pods():
    app = {
        "image": "app:1",
        "depends_on": {"db": {"condition": "service_started", "restart": True}},
    }
    shop, described = await WatchedShop.create(), {"db": {"image": "db:1", **DATA}, "app": app}
    await up(shop, described)
    await shop.world.wait(10)
    pods = {pod.metadata.uid for pod in shop.pods()}
    assert len(pods) == 2 and shop.pod("db").spec.hostname == "db-1"
    await shop.deploy(described)
    assert (await shop.finish()).phase == "Succeeded"
    assert {pod.metadata.uid: run_states.max_restarts(pod) for pod in shop.pods()} == dict.fromkeys(
        pods
    )
    await up(shop, described)
    assert {pod.metadata.uid: run_states.max_restarts(pod) for pod in shop.pods()} == dict.fromkeys(
        pods, 0
    )


@pytest.mark.parametrize("more", [{}, DATA])
@pytest.mark.parametrize("changes_code", [True, False])
async def test_a_final_failure_rolls_its_release_back(more, changes_code):
    shop = await WatchedShop.running_well(once(environment={"COLOR": "red"}, **more))
    image = "app:2" if changes_code else "app:1"
    await shop.deploy(once(image, environment={"COLOR": "blue"}, **more))
    await shop.world.wait(2)
    await fail(shop)
    status = await shop.finish()
    assert status.phase == "Failed" and "exit code 3" in status.message
    assert shop.version_of(shop.pod("app").spec) == "app:1 red"


async def test_a_first_release_fails_and_its_service_runs_once():
    shop = await WatchedShop.create()
    await shop.deploy(once())
    await fail(shop)
    assert (await shop.finish()).phase == "Failed" and phases(shop) == ["Failed"]


async def test_only_a_release_that_changes_a_failed_service_starts_it():
    shop = await WatchedShop.running_well(once() | {"db": service("db:1", 5)})
    await fail(shop)
    for name, expected in (("db", "Failed"), ("app", "Running")):
        await shop.set({"COLOR": b"green"}, [name])
        assert (await shop.finish()).phase == "Succeeded" and phases(shop) == [expected]


async def test_a_hook_runs_in_the_first_replica_only():
    shop = await WatchedShop.running_well(once(scale=3, **HOOK))
    assert sorted(len(pod.spec.initContainers) for pod in shop.pods("app")) == [0, 0, 1]


async def test_a_failed_hook_starts_no_replica():
    shop = await WatchedShop.create()
    await up(shop, once("broken", scale=3, **HOOK))
    await fail(shop, "pre-start-0")
    assert phases(shop) == ["Failed"]
