"""What `holdfast app` changes reaches the right services, and outlasts later deploys."""

import pytest

from holdfast.api.applications.v1.applications_pb2 import ApplicationReleaseSpec
from holdfast.api.errors import ApiError
from holdfast.applications.model import objects, overrides
from holdfast.applications.model.records import ReleasePhase
from tests.support.releases import Shop, describe, services

PROXY = {"image": "nginx", "x-holdfast": {"hosts": ["shop.test"]}}
STORE = {"image": "db", "volumes": ["data:/data"]}


@pytest.fixture
async def shop():
    shop = await Shop.create()
    await shop.deploy(services())
    return shop


@pytest.mark.parametrize(
    ("described", "built", "chosen"),
    [
        (services(), [], ["task", "web", "worker"]),
        ({"proxy": PROXY, "api": {"image": "api"}, "db": STORE}, ["api"], ["api"]),
        ({"proxy": PROXY, "api": {"image": "api", "x-holdfast": {"release": "x"}}}, [], ["api"]),
        ({"blog": STORE | PROXY, "db": STORE}, [], ["blog"]),
        ({"db": STORE}, [], ["db"]),
        ({"proxy": PROXY, "api": {"image": "api"}}, [], None),
        ({"proxy": PROXY, "api": {"image": "api"}}, ["proxy", "api"], None),
    ],
)
def test_set_reaches_the_code_or_asks_for_a_service(described, built, chosen):
    spec = describe(described).spec
    for service in spec.services:
        if service.name in built:
            service.build.code = service.name
    if chosen is None:
        with pytest.raises(ApiError, match="give --service with one of api, proxy"):
            overrides.code_services(spec)
    else:
        assert sorted(each.name for each in overrides.code_services(spec)) == chosen


async def test_a_variable_that_was_set_outlives_deploys_unless_they_are_forced(shop):
    await shop.set({"COLOR": b"green"})
    for color in ("red", "blue"):
        status = shop.status(await shop.deploy(services("app:2", color=color)))
        assert status.keptVariables == ["COLOR"] and shop.running == ["app:2 green"] * 3
    await shop.deploy(services("app:2"), forceConflicts=True)
    assert shop.running == ["app:2 red"] * 3 and not shop.stored


@pytest.mark.parametrize("other", ["a", "z"])
async def test_a_service_that_gets_its_name_back_keeps_its_newer_values(other):
    shop, web = await Shop.create(), services()["web"] | {"depends_on": []}
    for name, value in (("web", b"stale"), (other, b"new")):
        await shop.deploy({name: web})
        await shop.set({"KEY": value}, [name])
    await shop.deploy({"web": web})
    assert shop.variable("web", "KEY") == "new"


async def test_a_service_that_returns_gets_its_variables_again(shop):
    await shop.set({"KEY": b"1"}, ["worker"])
    await shop.deploy({name: each for name, each in services().items() if name != "worker"})
    await shop.deploy(services())
    assert shop.environment_of(shop.pods("worker")[0].spec) == {"COLOR": "red", "KEY": "1"}


async def test_set_and_unset_replace_edits_by_hand(shop):
    def set_inline(deployment):
        deployment.spec.template.spec.containers[0].env.add(name="COLOR", value="grey")

    await shop.world.change("deployments.apps", "worker", set_inline)
    await shop.world.change("secrets", "worker-env", lambda secret: secret.data.update(OLD=b"1"))
    assert "sets COLOR itself" in "".join(shop.status(await shop.deploy(services())).warnings)
    await shop.set({"COLOR": b"green", "OLD": None})
    (pod,) = shop.pods("worker")
    assert shop.environment_of(pod.spec) == {"COLOR": "green"} and not pod.spec.containers[0].env
    assert shop.status(await shop.set({"OLD": None})).message == "the variable OLD is not set"


@pytest.mark.parametrize("is_site", [False, True])
async def test_hosts_are_added_with_the_edited_paths_and_outlive_a_deploy(is_site):
    async def deploy(image):
        if is_site:
            return await shop.deploy_site(image, host="shop.test", issuer="none")
        return await shop.deploy(services(image))

    async def change(changed):
        return shop.status(await shop.request(ApplicationReleaseSpec(overrides=changed)))

    async def remove(host):
        spec, _, current = shop.record.description
        return await change(overrides.removing_host(spec, current, host))

    def add_path(ingress):
        paths = ingress.spec.rules[0].ingressRuleValue.http.paths
        paths.add(path="/static", pathType="Prefix", backend=paths[0].backend)

    shop, name = await Shop.create(), "shop" if is_site else "web"
    await deploy("app:1")
    await shop.world.change("ingresses.networking.k8s.io", name, add_path)
    assert "only host" in (await remove("shop.test")).message
    for host, redirects in (("new.test", False), ("www.test", True)):
        await change(overrides.adding_host(shop.record.description.spec, host, redirects=redirects))
    again = overrides.adding_host(shop.record.description.spec, "new.test", redirects=False)
    assert (await change(again)).phase == ReleasePhase.UNCHANGED
    await deploy("app:2")
    rules = shop.live["Ingress", name]["spec"]["rules"]
    assert {rule["host"]: len(rule["http"]["paths"]) for rule in rules} == {
        "shop.test": 2,
        "new.test": 2,
    }
    assert shop.application.status.hosts == ["new.test", "shop.test", "www.test"]
    await remove("www.test")
    await remove("shop.test")
    assert (await shop.finish()).phase == ReleasePhase.SUCCEEDED
    ingresses = (tree for key, tree in shop.live.items() if key[0] == "Ingress")
    assert [*map(objects.hosts_of, ingresses)] == [["new.test"]]
