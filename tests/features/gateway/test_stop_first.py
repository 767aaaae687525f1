"""The gateway holds requests from before an old pod stops until its replacement is ready."""

import pytest

from holdfast.api.objects import readiness, rollouts
from tests.features.gateway.objects import route
from tests.features.gateway.tables import TableUnderTest
from tests.support.releases import Shop


def described(image, **more):
    served = {"hosts": ["shop.test"], "issuer": "none"}
    return {"web": {"image": image, "x-holdfast": served, "volumes": ["data:/data:nocopy"], **more}}


async def served_shop(**more):
    shop = await Shop.create()
    table = TableUnderTest(shop.world)
    table.table.put("source", [route("a", "web-http")])
    await shop.deploy(described("app:1", **more))
    await shop.finish()

    def holds():
        for key in filter(None, table.resolver.take_stale()):
            table.table.refresh(key)
        return table.table.items["backend/default/web-http/80/0"].backend.holds_requests

    return shop, holds


@pytest.mark.parametrize(("image", "unwatched"), [("app:2", True), ("broken", False)])
async def test_requests_are_held_at_every_step_of_a_replacement_and_a_rollback(image, unwatched):
    def check():
        assert holds()

    def abort(deployment):
        deployment.metadata.annotations[rollouts.ACTION] = "abort"

    shop, holds = await served_shop()
    await shop.deploy(described(image), settles=False, unwatched=unwatched)
    await shop.world.settle(check=check)
    if not unwatched:
        await shop.world.change("deployments.apps", "web", abort)
        await shop.world.settle(check=check)
    assert shop.phases[-1] == ("Succeeded" if unwatched else "Failed")


async def test_requests_fail_at_once_if_a_pod_fails_outside_a_rollout():
    def fail(pod):
        readiness.set_condition(pod.status.conditions, "Ready", "False", shop.world.now)

    shop, holds = await served_shop()
    await shop.world.change("pods", shop.pods()[0].metadata.name, fail, "status")
    await shop.world.settle()
    assert not holds()


async def test_pods_that_overlap_need_no_holding():
    _, holds = await served_shop(deploy={"update_config": {"order": "start-first"}})
    assert not holds()
