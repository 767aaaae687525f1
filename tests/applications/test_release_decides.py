"""Only a release decides about the Deployments that it changes, and its rollback is final (I22)."""

import pytest

from holdfast.api import kinds
from holdfast.api.features.gateway import gateway
from holdfast.api.objects import rollouts
from holdfast.api.rollout import history
from tests.applications.watched import DATA, ERROR, GOOD, WatchedShop, service, site

DEPLOYMENTS, INGRESSES = "deployments.apps", "ingresses.networking.k8s.io"
BACKEND = {"service": {"name": "web-http", "port": {"number": 80}}}
PATH = {"path": "/", "pathType": "Prefix", "backend": BACKEND}


def described(code, worker=""):
    return {"web": site(code, 5), "worker": service(worker or code, 5)}


async def set_image(shop, name, image):
    def change(deployment):
        deployment.spec.template.spec.containers[0].image = image

    await shop.world.change(DEPLOYMENTS, name, change)
    await shop.world.settle()


async def request(shop, name, action):
    """Do what `holdfast rollout ACTION` does."""
    deployment = shop.world.get(DEPLOYMENTS, name)
    history.action_patch(kinds.by_resource(DEPLOYMENTS), deployment, rollouts.RolloutAction(action))
    await shop.act(name, action)


@pytest.mark.parametrize("seed", [1, 2])
async def test_a_failed_release_stays_away_although_the_old_code_fails_too(seed):
    shop = await WatchedShop.running_well(described("app:1"), seed)
    await shop.deploy(described("app:2", "broken"))
    await shop.visit(10, GOOD, each=50)
    await request(shop, "worker", "abort")
    shop.change_leader()
    assert shop.last.message == "deployment/worker failed: aborted on request"
    await shop.visit(15, ERROR, each=50)
    await shop.world.wait(1000)
    assert (shop.images("web"), shop.images("worker")) == (["app:1"], ["app:1"])
    for deployment in shop.world.all(DEPLOYMENTS):
        assert rollouts.ACTION not in deployment.metadata.annotations
        assert not rollouts.release_condition(deployment)
    assert not [text for reason, text in shop.world.events if reason == "RolledBack"]


async def test_a_database_that_keeps_its_image_is_not_rolled_back_later():
    shop = await WatchedShop.running_well(described("app:1") | {"db": service("db:1", **DATA)})
    await shop.deploy(described("app:2") | {"db": service("db:2", **DATA)})
    await request(shop, "web", "abort")
    assert shop.last.phase == "Failed"
    await shop.set_ready("db", is_ready=False)
    await shop.world.wait(1000)
    assert shop.images("db") == ["db:2"]


async def test_a_first_release_can_be_aborted():
    shop = await WatchedShop.create()
    await shop.deploy(described("app:1"))
    await request(shop, "web", "abort")
    assert shop.last.phase == "Failed" and shop.images("web") == ["app:1"]
    await shop.deploy(described("app:2"))
    assert (await shop.finish()).phase == "Succeeded"


@pytest.mark.parametrize("has_failed", [False, True])
async def test_an_edit_after_a_release_has_its_own_rollback(has_failed):
    shop = await WatchedShop.running_well(described("app:1"))
    await shop.deploy(described("app:2"))
    if has_failed:
        await request(shop, "web", "abort")
    await shop.finish()
    await set_image(shop, "web", "broken")
    await shop.world.wait(301)
    assert rollouts.true_condition(shop.world.get(DEPLOYMENTS, "web"), rollouts.ROLLED_BACK)
    good = ["app:1" if has_failed else "app:2"]
    assert shop.images("web") == good

    await shop.deploy(described("app:3"))
    await request(shop, "web", "abort")
    assert shop.images("web") == good, "the rollback restores the edit, but not its pods"


async def test_a_superseded_revision_is_not_rolled_back_during_the_next_command():
    shop = await WatchedShop.running_well(described("app:1"))
    await shop.deploy(described("app:2"))
    following = described("app:3")
    following["web"]["x-holdfast"]["release"] = "migrate"
    await shop.deploy(following)
    await shop.set_ready("worker", is_ready=False)
    await shop.world.wait(400)
    assert shop.images("worker") == ["app:2"]
    await shop.end_command("Failed")
    assert (await shop.finish()).phase == "Failed" and shop.images("worker") == ["app:1"]


@pytest.mark.parametrize("action", ["promote", "promote-full"])
async def test_promote_ends_the_watch(action):
    shop = await WatchedShop.running_well(described("app:1"))
    await shop.deploy(described("app:2"))
    assert "release 2 watches the new pods" in shop.diagnose(DEPLOYMENTS, "web").summary
    await request(shop, "web", action)
    assert shop.last.phase == "Succeeded"


async def test_a_release_waits_for_canary_steps():
    def add_steps(deployment):
        deployment.metadata.annotations[rollouts.CANARY_STEPS] = "50%:manual"

    shop = await WatchedShop.running_well(described("app:1"))
    await shop.world.change(DEPLOYMENTS, "web", add_steps)
    for action, phase in (("abort", "Failed"), ("promote", "Watching")):
        await shop.deploy(described("app:2"))
        await shop.world.wait(100)
        assert shop.last.phase == "Releasing" and sorted(shop.images("web")) == ["app:1", "app:2"]
        await request(shop, "web", action)
        assert (shop.last.phase, len(shop.images("web"))) == (phase, 1)


async def with_gateway_class():
    shop = await WatchedShop.create()
    controller = {"controller": gateway.CONTROLLER_NAME}
    await shop.world.create(
        "ingressclasses.networking.k8s.io",
        {"metadata": {"name": gateway.CLASS_NAME}, "spec": controller},
    )
    return shop


async def test_a_release_needs_no_certificate_and_no_address():
    shop = await with_gateway_class()
    await shop.deploy({"web": service("app:1", **{"x-holdfast": {"hosts": ["shop.example.com"]}})})
    assert shop.diagnose(INGRESSES, "web").problems
    assert (await shop.finish()).phase == "Succeeded"


async def test_a_host_that_the_gateway_refuses_fails_the_release():
    shop = await with_gateway_class()
    rule = {"host": "other.test", "http": {"paths": [PATH]}}
    spec = {"ingressClassName": gateway.CLASS_NAME, "rules": [rule]}
    metadata = {"namespace": "default", "name": "older"}
    await shop.world.create(INGRESSES, {"metadata": metadata, "spec": spec})
    await shop.world.wait(5)
    await shop.deploy({"web": site("app:1")})
    await shop.finish()
    changed = {"web": site("app:2")}
    changed["web"]["x-holdfast"] |= {"hosts": ["shop.test", "new.test"], "release": "migrate"}
    await shop.deploy(changed)
    await shop.world.change(
        INGRESSES, "older", lambda older: setattr(older.spec.rules[0], "host", "new.test")
    )
    await shop.end_command("Succeeded")
    status = await shop.finish()
    assert status.message.startswith("ingress/web failed") and "new.test" in status.message
    assert [rule.host for rule in shop.world.get(INGRESSES, "web").spec.rules] == ["shop.test"]
