"""When the old and the new pod of a service run together, and what a plan says if they do not."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.objects import lone_pods, readiness, rollouts
from holdfast.applications.commands.releases.release_text import plan_lines
from tests.applications.observed import ObservedShop
from tests.applications.watched import DATA, service, site
from tests.support.releases import Shop, describe

READS = {"volumes": ["data:/data:ro"]}
START_FIRST = {"deploy": {"update_config": {"order": "start-first"}}}
CODE = service("team/app:3f2a9c1", **DATA)


@pytest.mark.parametrize(
    ("described", "use", "overlapping"),
    [
        ({"app": CODE}, "", []),
        ({"app": CODE, "worker": CODE}, "", ["app", "worker"]),
        ({"app": CODE, "worker": CODE}, "data", []),
        ({"app": CODE}, "files", ["app"]),
        ({"app": CODE | {"deploy": {"replicas": 2}}}, "", ["app"]),
        ({"app": CODE | START_FIRST}, "data", ["app"]),
        ({"app": CODE, "proxy": service("nginx", **READS)}, "", ["proxy"]),
        ({"app": site("app:1", **DATA), "backup": service("backup:1", **DATA)}, "", []),
        ({"db": service("postgres", **DATA), "dump": service("postgres", **DATA)}, "", []),
    ],
)
async def test_pods_overlap_on_a_volume_that_the_same_code_already_shares(
    described, use, overlapping
):
    shop = await Shop.create()
    await shop.deploy(
        describe(described, volumes={"data": {"x-holdfast": {"use": use}} if use else {}})
    )
    found = {d.metadata.name: d.spec.strategy.type for d in shop.world.all("deployments.apps")}
    assert found.keys() == described.keys()
    assert sorted(name for name in found if found[name] == "RollingUpdate") == overlapping


async def test_compose_up_stops_a_service_with_a_volume_first_as_docker_does():
    shop = await Shop.create()
    await shop.deploy({"app": CODE, "worker": CODE}, unwatched=True)
    assert {each.spec.strategy.type for each in shop.world.all("deployments.apps")} == {"Recreate"}


async def test_a_plan_says_where_a_gap_remains():
    def described(tag: int) -> dict[str, Any]:
        return {
            "web": site(f"app:{tag}", volumes=["files:/files"]),
            "db": service(f"db:{tag}", **DATA),
            "mail": service(f"mail:{tag}", ports=["127.0.0.1:25:25"]),
            "imap": service(f"mail:{tag}", ports=["143:143"]),
            "api": service(f"app:{tag}"),
            "store": service("db:0", volumes=["store:/data"]),
        }

    shop, gaps = await Shop.create(), []
    for tag in 1, 2:
        await shop.deploy(
            describe(described(tag), volumes=dict.fromkeys(("data", "files", "store")))
        )
        await shop.finish()
        gaps.append([line for line in plan_lines(shop.releases[-1]) if "Gap" in line])
    assert gaps[0] == []
    assert gaps[1] == [
        "  Gap: db stops first, because it has data. New connections wait for up to 30 s.",
        "  Gap: mail stops first, because it has port 25 of its machine, which is closed"
        " meanwhile. Two pods cannot share that port, as it is only for 127.0.0.1.",
        "  Gap: web stops first, because it needs /files for itself. New connections wait for up"
        " to 30 s, and fail if the new code does not start. If two pods can share those files, give"
        " it `deploy: {update_config: {order: start-first}}`.",
    ]


class SlowShop(ObservedShop):
    """A shop whose pods take their time to stop."""

    async def replace(self, settings: dict[str, Any], listened: str = "") -> None:
        await self.deploy({"app": {"image": "app:1", "restart": "always", **settings}})
        await self.finish()
        if listened:
            await self.listen(listened)
        self.hold_pods()
        await self.deploy({"app": {"image": "app:2", "restart": "always", **settings}})

    def hold_pods(self) -> None:
        self.held = {pod.metadata.name for pod in self.pods()}
        self.world.slow_pods |= self.held

    async def let_go(self) -> None:
        self.world.slow_pods.clear()
        await self.world.settle()

    @property
    def has_new_pod(self) -> bool:
        return any(pod.metadata.name not in self.held for pod in self.pods())


@pytest.mark.parametrize(
    ("settings", "listened", "overlaps"),
    [
        ({}, "", False),
        ({}, "9000", True),
        (START_FIRST, "", True),
        ({"deploy": {"replicas": 2}}, "", True),
    ],
)
async def test_a_service_that_listens_on_no_port_stops_first(settings, listened, overlaps):
    shop = await SlowShop.create()
    await shop.replace(settings, listened)
    await shop.world.wait(12)
    assert shop.has_new_pod == overlaps
    await shop.let_go()
    assert shop.has_new_pod and (await shop.finish()).phase == "Succeeded"


async def test_the_successor_of_a_long_job_starts_after_ten_seconds():
    shop = await SlowShop.create()
    await shop.replace({"stop_grace_period": "15m"})
    await shop.world.wait(8)
    assert not shop.has_new_pod
    await shop.world.wait(3)
    assert shop.has_new_pod and (await shop.finish()).phase == "Succeeded"


async def test_a_release_waits_out_a_long_job_on_a_volume_and_says_so():
    shop = await SlowShop.create()
    await shop.replace({"stop_grace_period": "2h", **DATA})
    for _ in range(10):
        await shop.world.wait(600)
    obstacle = shop.diagnose("deployments.apps", "app").obstacle()
    assert obstacle.cause == "it waits for its old pod to finish, for at most 2h"
    assert not shop.has_new_pod and shop.releases[-1].status.phase == "Releasing"
    await shop.let_go()
    assert (await shop.finish()).phase == "Succeeded"


async def test_a_quick_rollback_waits_for_the_pod_that_is_still_stopping():
    shop = await SlowShop.create()
    await shop.replace({})
    await shop.world.change(
        "deployments.apps",
        "app",
        lambda d: d.metadata.annotations.update({rollouts.ACTION: "abort"}),
    )
    await shop.world.wait(2)
    assert shop.releases[-1].status.phase == "RollingBack" and not shop.has_new_pod
    await shop.let_go()
    assert (await shop.finish()).phase == "Failed"
    assert shop.pod.spec.containers[0].image == "app:1"


async def test_the_further_processes_of_a_site_stop_first():
    shop = await SlowShop.create()
    flags = {"host": "shop.test", "issuer": "none", "processes": {"web": ["a"], "clock": ["b"]}}
    await shop.deploy_site("app:1", **flags)
    await shop.finish()
    shop.hold_pods()
    await shop.deploy_site("app:2", **flags)
    await shop.world.wait(12)
    assert [pod.spec.containers[0].name for pod in filter(readiness.pod_active, shop.pods())] == [
        "shop"
    ]


@pytest.mark.parametrize(("ports", "count"), [("", 1), ("80", 2)])
async def test_a_deleted_pod_without_a_port_ends_before_its_replacement_starts(ports, count):
    shop = await ObservedShop.create()
    await shop.release("app:1", {})
    await shop.listen(ports)
    deployment, old = shop.world.get("deployments.apps", "app"), shop.pod
    assert lone_pods.runs_alone(deployment, old) == (not ports)
    shop.world.slow_pods.add(old.metadata.name)
    await shop.world.delete("pods", old.metadata.name)
    await shop.world.wait(5)
    assert len(shop.pods()) == count
    shop.world.slow_pods.clear()
    await shop.world.wait(1)
    assert shop.pod.metadata.name != old.metadata.name
