"""A release that would lose data, a value or a host is refused, and changes nothing."""

import pytest

from holdfast.api.applications.v1.applications_pb2 import ApplicationReleaseSpec
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.applications.model import records
from holdfast.applications.model.records import ReleasePhase
from tests.support.releases import Shop, describe, services

SUCCEEDED = ReleasePhase.SUCCEEDED


@pytest.fixture
async def shop():
    return await Shop.create()


async def refusal(shop, requesting):
    before = shop.live
    status = shop.status(await requesting)
    assert (status.phase, status.number) == (ReleasePhase.REFUSED, 0) and shop.live == before
    return status.message


async def succeed(shop, requesting):
    await requesting
    assert (await shop.finish()).phase == SUCCEEDED


async def test_one_error_has_the_detached_volume_and_the_dropped_host(shop):
    await succeed(shop, shop.deploy(services()))
    described = services(hosts=["blog.test"])
    del described["db"]["volumes"]
    heading, volume, host = (await refusal(shop, shop.deploy(described))).splitlines()
    assert heading.startswith("2 things")
    assert "deployment/db would no longer mount the volume shop-data" in volume
    assert "no longer serve shop.test" in host and "--allow-host-removal" in host
    await succeed(shop, shop.deploy(described, allowDetach=True, allowHostRemoval=True))
    assert shop.world.get("persistentvolumeclaims", "shop-data") is not None


async def test_a_second_site_of_the_same_name_does_not_replace_the_first(shop):
    await succeed(shop, shop.deploy_site("shop:1", host="shop.test", issuer="none"))
    assert "shop.test" in await refusal(shop, shop.deploy_site("blog:1", host="blog.test"))


async def test_a_removed_site_mounts_its_volume_again(shop):
    flags = {"host": "shop.test", "issuer": "none", "volumes": ["/media"]}
    await succeed(shop, shop.deploy_site("shop:1", **flags))
    before = shop.live["Deployment", "shop"]["spec"]
    await shop.world.delete("deployments.apps", "shop")
    await succeed(shop, shop.deploy_site("shop:1"))
    assert shop.live["Deployment", "shop"]["spec"] == before


async def test_a_site_that_was_scaled_to_0_stays_so_until_it_gets_replicas(shop):
    def stop(deployment):
        deployment.spec.replicas = 0

    await succeed(shop, shop.deploy_site("shop:1", host="shop.test", issuer="none"))
    await shop.world.change("deployments.apps", "shop", stop)
    status = shop.status(await shop.deploy_site("shop:2"))
    assert not shop.pods() and "give --replicas" in "".join(status.warnings)
    await succeed(shop, shop.deploy_site("shop:2", {"forceReplicas": True}, replicas=1))
    assert len(shop.pods()) == 1


@pytest.mark.parametrize(
    ("labels", "advice"),
    [({}, "choose another with -n"), ({"compose.holdfast.dev/project": "old"}, "--name old")],
)
async def test_a_name_that_is_taken_is_not_taken_over(shop, labels, advice):
    metadata = {"name": "web-env", "namespace": "default", "labels": labels}
    await shop.world.create("secrets", {"metadata": metadata})
    assert advice in await refusal(shop, shop.deploy(services()))
    assert shop.application is None


async def test_nothing_is_released_while_the_data_is_restored(shop):
    await succeed(shop, shop.deploy(services()))
    await succeed(shop, shop.deploy(services("app:2")))
    metadata = {"name": records.data_restore_name("shop"), "namespace": "default"}
    await shop.world.create("secrets", {"metadata": metadata, "type": records.DATA_RESTORE_TYPE})
    assert "--restore-data -a shop" in await refusal(shop, shop.set({"COLOR": b"blue"}))
    await succeed(shop, shop.undo(restoresData=True))
    assert not shop.pods() and shop.live["CronJob", "task"]["spec"]["suspend"]


@pytest.mark.parametrize(
    "settings",
    [
        {"environment": {"ADMIN": "${TOKEN}"}},
        {"environment": ["URL=redis://:$TOKEN@cache"]},
        {"environment": {"ADMIN": "${TOKEN:-changeme}"}},
        {"environment": ["TOKEN"]},
        {"command": "serve --requirepass ${TOKEN}"},
    ],
)
async def test_a_clone_without_its_env_file_is_refused(shop, settings):
    def described(image, **environment):
        return describe({"web": {"image": image, "restart": "always"} | settings}, environment)

    await shop.deploy(described("web:1"), unwatched=True)
    await succeed(shop, shop.deploy(described("web:2"), unwatched=True))
    await succeed(shop, shop.deploy(described("web:2", TOKEN="hidden"), unwatched=True))
    message = await refusal(shop, shop.deploy(described("web:3")))
    assert message.startswith("services.web.") and "TOKEN is not set here" in message
    assert b"hidden" not in b"".join(each.SerializeToString() for each in shop.releases)
    await succeed(shop, shop.deploy(described("web:3", TOKEN=""), unwatched=True))


async def test_a_missing_env_file_removes_no_password(shop):
    described = {"web": {"image": "web:1", "environment": {"TOKEN": "hidden"}}}
    await shop.deploy(described, unwatched=True)
    description = describe({"web": {"image": "web:1"}})
    description.values.services.add(name="web", unset={"env_file": ".env"})
    del description.values.services[:-1]
    assert "the deployed TOKEN would be removed" in await refusal(shop, shop.deploy(description))


async def test_an_ordinary_default_may_change(shop):
    for level in ("info", "debug"):
        web = {"image": "web:1", "environment": {"LEVEL": f"${{LEVEL:-{level}}}"}}
        await succeed(shop, shop.deploy({"web": web}, unwatched=True))


@pytest.mark.parametrize(("choice", "expected"), [("Keep", "new"), ("Restore", "old")])
async def test_an_undo_does_not_restore_a_rotated_password_unasked(shop, choice, expected):
    for image, password in (("web:1", "old"), ("web:2", "new")):
        variables = {"URL": "postgres://shop:${SECRET}@db/shop", "API_KEY": password}
        web = {"image": image, "restart": "always", "environment": variables}
        await succeed(shop, shop.deploy(describe({"web": web}, {"SECRET": password})))
    assert "API_KEY, SECRET changed after release 1" in await refusal(shop, shop.undo())
    await succeed(shop, shop.undo(variables=choice))
    (pod,) = shop.pods()
    assert pod.spec.containers[0].image == "web:1"
    url = f"postgres://shop:{expected}@db/shop"
    assert shop.environment_of(pod.spec) == {"URL": url, "API_KEY": expected}


async def test_an_undo_of_one_set_takes_it_back_but_a_password_only_if_asked(shop):
    await succeed(shop, shop.deploy({"web": {"image": "web:1", "environment": {"KEY": "old"}}}))
    await succeed(shop, shop.set({"COLOR": b"mistyped"}))
    await succeed(shop, shop.undo())
    assert shop.variable("web", "COLOR") is None and not shop.stored
    await succeed(shop, shop.set({"KEY": b"new"}))
    assert "an undo keeps them: KEY" in await refusal(shop, shop.undo())
    await succeed(shop, shop.undo(variables="Restore"))
    assert shop.variable("web", "KEY") == "old" and not shop.stored


async def test_an_undo_does_not_replace_a_deleted_volume_by_an_empty_one(shop):
    detached = services()
    del detached["db"]["volumes"]
    await succeed(shop, shop.deploy(services()))
    await succeed(shop, shop.deploy(detached, allowDetach=True))
    await shop.world.change(
        "persistentvolumeclaims", "shop-data", lambda c: c.metadata.ClearField("finalizers")
    )
    await shop.world.delete("persistentvolumeclaims", "shop-data")
    assert "the volume shop-data is gone" in await refusal(shop, shop.undo())


@pytest.mark.parametrize("has_run_alone", [False, True])
async def test_replicas_need_a_mount_at_the_volume_of_their_image(shop, has_run_alone):
    shop.world.images.known["db:1"] = PulledImage(volumes=["/rows", "/var/cache"])
    store = {"image": "db:1", "restart": "always"}
    if has_run_alone:
        await shop.deploy({"db": store})
        await shop.finish()
    status = shop.status(await shop.deploy({"db": store | {"scale": 2}}))
    assert status.phase == ReleasePhase.REFUSED
    assert "/rows" in status.message and "/var/cache" in status.message
    mounts = {"volumes": ["data:/rows"], "tmpfs": "/var/cache"}
    await shop.deploy({"db": store | mounts | {"scale": 2}}, allowDetach=True)
    assert (await shop.finish()).phase == ReleasePhase.SUCCEEDED


async def test_damaged_values_and_records_end_only_their_release(shop):
    spec = ApplicationReleaseSpec(description=describe(services()).spec, valueSecrets=["none"])
    assert 'no Secret "none"' in await refusal(shop, shop.request(spec))
    await succeed(shop, shop.deploy(services()))
    await shop.world.delete("secrets", shop.history[-1].status.recordSecrets[0])
    undo = ApplicationReleaseSpec(undo={"target": 1})
    assert "deploy the application again" in await refusal(shop, shop.request(undo))
    await succeed(shop, shop.deploy(services("app:2", color="blue")))
    assert shop.running == ["app:2 blue"] * 3
