"""An Application that is applied like any other object gets its releases, and can be deleted."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.kinds import by_kind
from holdfast.api.objects import conditions
from holdfast.applications.controller.application_status import OPTIONS
from holdfast.applications.model import kinds
from holdfast.applications.model.names import API_VERSIONS, RESOURCES
from holdfast.applications.model.records import ReleasePhase
from holdfast.control.planning.diagnosis.result import ProblemState
from holdfast.control.registry.intents import Propagation
from tests.support.releases import Shop, services

WEB = {
    "name": "web",
    "image": "app:1",
    "variables": [{"name": "COLOR"}],
    "mounts": [{"path": "/data", "volume": "data", "noCopy": True}],
}
SPEC = {"valuesFrom": "values", "services": [WEB], "volumes": [{"name": "data"}]}


@pytest.fixture
async def shop():
    shop = await Shop.create()
    values = {
        "metadata": {"name": "values", "namespace": "default"},
        "stringData": {"COLOR": "a$b"},
    }
    await shop.world.create("secrets", values)
    await create(shop, "shop", SPEC)
    assert "release 1 is live" in shop.diagnose().obstacle()
    assert (await shop.finish()).phase == ReleasePhase.SUCCEEDED
    return shop


async def create(shop, name, spec):
    metadata = {"name": name, "namespace": "default"}
    await shop.world.create(kinds.APPLICATIONS, {"metadata": metadata, "spec": spec})
    await shop.world.settle()


async def edit(shop, change):
    await shop.world.change(kinds.APPLICATIONS, "shop", change)
    assert shop.diagnose().obstacle() is not None
    await shop.world.settle()
    return await shop.finish()


def ready(shop):
    found = conditions.condition(shop.application.status.conditions, "Ready")
    return found.status, found.reason


async def test_its_spec_is_released_with_the_values_of_its_secret(shop):
    assert shop.running == ["app:1 a$b"] and ready(shop) == ("True", "Released")
    assert shop.diagnose().obstacle() is None and len(shop.releases) == 1
    status = shop.application.status
    assert (status.release, status.readyReplicas, status.replicas) == (1, 1, 1)


async def test_a_spec_whose_release_fails_stays_as_it_was_written(shop):
    def break_image(application):
        application.spec.services[0].image = "broken"

    assert (await edit(shop, break_image)).phase == ReleasePhase.FAILED
    await shop.world.wait(7200)
    assert shop.running == ["app:1 a$b"] and shop.application.spec.services[0].image == "broken"
    assert ready(shop) == ("False", "ReleaseFailed") and len(shop.releases) == 2
    assert shop.diagnose().obstacle().state is ProblemState.FAILED


async def test_an_annotation_gives_the_flag_that_a_refusal_names(shop):
    status = await edit(shop, lambda each: each.spec.services[0].ClearField("mounts"))
    await shop.world.wait(7200)
    assert "--allow-detach" in status.message and ready(shop) == ("False", "ReleaseRefused")
    assert OPTIONS in shop.diagnose().hints[0].text
    with pytest.raises(ApiError, match="release-options"):
        await edit(shop, lambda each: each.metadata.annotations.update({OPTIONS: "detach"}))
    await edit(shop, lambda each: each.metadata.annotations.update({OPTIONS: "allow-detach"}))
    assert ready(shop) == ("True", "Released")


async def test_its_spec_follows_a_deploy_and_keeps_the_values_in_an_edit(shop):
    def change_image(application):
        for service in application.spec.services:
            service.image = service.image.replace("app:2", "app:3")

    await shop.deploy(services("app:2"), allowDetach=True)
    await shop.finish()
    assert len(shop.application.spec.services) == 4 and len(shop.releases) == 2
    assert not any(each.HasField("resolvedImage") for each in shop.application.spec.services)
    assert (await edit(shop, change_image)).phase == ReleasePhase.SUCCEEDED
    assert shop.running == ["app:3 red"] * 3


async def test_two_applications_cannot_own_the_same_objects(shop):
    with pytest.raises(ApiError, match='the Application "shop" has this layout and name'):
        await create(shop, "other", SPEC | {"name": "shop"})


async def test_its_deletion_removes_all_but_its_data(shop):
    await shop.world.delete(kinds.APPLICATIONS, "shop")
    with pytest.raises(ApiError, match="is being deleted"):
        await shop.deploy(services(), settles=False)
    await shop.world.settle()
    assert shop.application is None and not shop.releases and not shop.pods()
    assert sorted(shop.live) == [("PersistentVolumeClaim", "data"), ("Secret", "web-env")]
    assert {each.metadata.name for each in shop.world.all("secrets")} == {"values", "web-env"}


async def test_a_deletion_without_cascade_leaves_it_running(shop):
    await shop.world.delete(kinds.APPLICATIONS, "shop", propagation=Propagation.ORPHAN)
    await shop.world.settle()
    assert shop.application is None and shop.running == ["app:1 a$b"]


def test_the_table_of_resources_agrees_with_the_kinds() -> None:
    declared = {kind: by_kind(api, kind).resource for kind, api in API_VERSIONS.items()}
    assert declared == RESOURCES
