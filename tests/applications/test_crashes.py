"""A crash of a new pod fails its release, and nothing else that ends a container does (I22)."""

import pytest

from holdfast.api.objects import readiness, terminations
from tests.applications.watched import DATA, PROBE, WatchedShop, service, site


def with_database(code="app:1", **more):
    return {"app": service(code, 5, **more), "db": service("db:1", 5, **DATA)}


async def test_one_crash_fails_a_release_however_short_its_watch():
    shop = await WatchedShop.running_well({"app": service("app:1", 2)})
    await shop.deploy({"app": service("app:2", 2)})
    await shop.world.wait(1)
    await shop.crash("app")
    assert (shop.last.phase, shop.last.failedService) == ("Failed", "app")
    assert shop.last.message.endswith('container "app" crashed (Error, exit code 1)')
    assert shop.images("app") == ["app:1"]


async def test_a_failed_release_names_the_run_whose_log_has_the_cause():
    shop = await WatchedShop.running_well({"app": service("app:1")})
    await shop.deploy({"app": service("app:2")})
    await shop.world.wait(1)
    (pod,), crashed_at = shop.pods("app"), shop.world.now
    await shop.crash("app")
    crash = shop.last.crash
    assert (crash.pod, crash.container) == (pod.metadata.name, "app")
    assert crashed_at < crash.before.seconds <= crashed_at + 1


@pytest.mark.parametrize("changes_leader", [False, True])
async def test_a_crash_after_25_s_fails_a_first_release(changes_leader):
    shop = await WatchedShop.create()
    await shop.deploy({"app": service("app:1")})
    await shop.world.wait(25)
    if changes_leader:
        shop.change_leader()
    await shop.crash("app")
    assert shop.last.phase == "Failed" and shop.images("app") == ["app:1"]

    await shop.world.wait(5)
    await shop.deploy({"app": service("app:1")})
    await shop.world.wait(20)
    await shop.crash("app")
    assert shop.phases == ["Failed", "Failed"], "the same pod is still unproven"


@pytest.mark.parametrize("probe", [{}, PROBE])
async def test_a_crash_counts_while_a_slower_service_starts(probe):
    shop = await WatchedShop.running_well({"web": site("app:1", 5), "app": service("app:1", 5)})
    await shop.deploy({"web": site("broken", 5), "app": service("app:2", 5, **probe)})
    await shop.start("app")
    await shop.world.wait(8)
    await shop.crash("app")
    assert (shop.last.phase, shop.last.failedService) == ("Failed", "app")


async def test_the_crashes_of_old_pods_neither_fail_nor_excuse_a_release():
    shop = await WatchedShop.running_well(with_database())
    await shop.crash("app")
    await shop.deploy(with_database("broken"))
    await shop.world.wait(1)
    (old,) = (pod for pod in shop.pods("app") if readiness.pod_ready(pod))
    await shop.crash("app", pod=old)
    assert shop.last.phase == "Releasing"

    await shop.set_ready("db", is_ready=False)
    await shop.deploy(with_database("app:2"))
    await shop.crash("db")
    assert shop.last.phase == "Watching"
    await shop.crash("app")
    assert (shop.last.phase, shop.last.failedService) == ("Failed", "app")


async def test_a_pod_that_a_release_only_adds_to_is_old():
    shop = await WatchedShop.running_well({"app": service("app:1")})
    old = shop.pod("app")
    await shop.deploy({"app": service("app:1", scale=2)})
    await shop.crash("app", pod=old)
    assert (await shop.finish()).phase == "Succeeded"


@pytest.mark.parametrize(
    "reason",
    [readiness.NODE_STOPPED, terminations.STATUS_UNKNOWN, terminations.RESTARTED_BY_OPERATION],
)
async def test_a_stop_is_no_crash(reason):
    shop = await WatchedShop.create()
    await shop.deploy({"app": service("app:1")})
    await shop.crash("app", 137, reason)
    assert (await shop.finish()).phase == "Succeeded"


async def test_a_lost_node_and_an_eviction_are_no_crashes():
    def evict(status):
        status.phase, status.reason = "Failed", "Evicted"

    shop = await WatchedShop.create()
    await shop.deploy({"app": service("app:1")})
    await shop.world.ready("n1", "Unknown")
    await shop.world.wait(5)
    await shop.crash("app", 137)
    await shop.world.wait(5)
    await shop.world.ready("n1", "True")
    await shop.world.wait(1)
    await shop.report(shop.pod("app"), evict)
    assert (await shop.finish()).phase == "Succeeded"


async def test_a_service_that_may_finish_may_exit_with_0():
    shop = await WatchedShop.create()
    await shop.deploy({"app": service("app:1", restart="no")})
    await shop.crash("app", 0, "Completed")
    await shop.report(shop.pod("app"), lambda status: setattr(status, "phase", "Succeeded"))
    assert (await shop.finish()).phase == "Succeeded"


@pytest.mark.parametrize(
    ("runs_s", "phase"),
    [([1], "Watching"), ([12] * 7, "Succeeded"), ([1, 1], "Failed"), ([12, 2], "Failed")],
)
async def test_an_exit_with_0_is_a_crash_only_if_it_repeats_at_once(runs_s, phase):
    shop = await WatchedShop.create()
    await shop.deploy({"app": service("app:1")})
    await shop.start("app")
    for run_s in runs_s:
        await shop.world.wait(run_s)
        await shop.crash("app", 0, "Completed")
    await shop.world.wait(2)
    assert shop.last.phase == phase
    assert phase == "Failed" or not shop.diagnose("deployments.apps", "app").lasting()


@pytest.mark.parametrize("declared", [{}, {"depends_on": ["db"]}])
async def test_a_program_may_exit_until_its_database_is_up(declared):
    shop = await WatchedShop.create()
    await shop.deploy(with_database(**declared))
    for pause_s in (1, 1, 2, 4, 8, 16):
        await shop.world.wait(pause_s)
        await shop.crash("app")
    await shop.world.wait(30)
    assert "to keep running" in shop.last.message
    assert (await shop.finish()).phase == "Succeeded"


async def test_a_database_does_not_excuse_a_crash_every_25_s():
    shop = await WatchedShop.create()
    await shop.deploy({"app": service("app:1"), "db": service("db:1", **DATA)})
    for _ in range(4):
        assert shop.last.phase == "Watching"
        await shop.world.wait(25)
        await shop.crash("app")
    assert shop.last.phase == "Failed"


async def test_two_crashing_services_do_not_excuse_each_other():
    shop = await WatchedShop.create()
    await shop.deploy(with_database())
    await shop.crash("app")
    await shop.crash("db")
    assert (shop.last.phase, shop.last.failedService) == ("Failed", "db")


async def test_a_wait_for_a_dependency_that_the_release_does_not_change_ends():
    def described(code):
        healthy = {"db": {"condition": "service_healthy"}}
        return {"app": service(code, depends_on=healthy), "db": service("db:1", **PROBE)}

    shop = await WatchedShop.running_well(described("app:1"))
    await shop.set_ready("db", is_ready=False)
    await shop.deploy(described("app:2"))
    await shop.world.wait(301)
    assert shop.last.message.startswith("deployment/app failed: it is still waiting for")


async def test_a_database_that_the_last_release_has_started_excuses_no_crash():
    shop = await WatchedShop.create()
    await shop.deploy(with_database(depends_on=["db"]))
    for _ in range(20):
        await shop.world.wait(1)
    assert shop.last.phase == "Succeeded"
    described = with_database("app:2", depends_on=["db"])
    await shop.deploy(described | {"db": service("db:1", 9, **DATA)})
    for _ in range(4):
        await shop.world.wait(1)
    await shop.crash("app")
    assert (shop.last.phase, shop.last.failedService) == ("Failed", "app")


async def test_a_worker_with_its_own_image_excuses_no_crash_once_it_is_ready():
    def described(tag):
        code = {"x-holdfast": {"role": "code"}}
        return {name: service(f"{name}:{tag}", **code) for name in ("app", "worker")}

    shop = await WatchedShop.running_well(described(1))
    await shop.deploy(described(2))
    for _ in range(8):
        await shop.world.wait(1)
    await shop.crash("app")
    assert shop.last.phase == "Watching", "this run began before the worker was ready"
    await shop.crash("app")
    assert (shop.last.phase, shop.last.failedService) == ("Failed", "app")


async def test_a_recycling_worker_does_not_renew_its_excuse_in_a_first_release():
    shop, code = await WatchedShop.create(), {"x-holdfast": {"role": "code"}}
    await shop.deploy({name: service(f"{name}:1", 300, **code) for name in ("app", "worker")})
    for _ in range(3):
        for is_ready in False, True:
            await shop.set_ready("worker", is_ready)
        await shop.crash("app")
        await shop.world.wait(40)
    await shop.crash("app")
    assert (shop.last.phase, shop.last.failedService) == ("Failed", "app")
