"""Short sequences of releases that the generated histories in `model` have found to go wrong."""

from __future__ import annotations

from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.applications.watched import DATA, WatchedShop, service, site
from tests.support.releases import Shop, services


async def test_a_release_that_takes_over_from_a_first_one_awaits_all_workloads() -> None:
    shop = await Shop.create()
    await shop.deploy({"web": site("broken"), "db": service("db:1")})
    await shop.deploy({"web": site("broken"), "db": service("db:2")})
    await shop.finish()
    assert shop.phases == ["Superseded", "Failed"]


async def test_a_set_after_a_failed_first_release_does_not_hide_the_failure() -> None:
    shop = await Shop.create()
    await shop.deploy({"web": site("app:1"), "db": service("broken", **DATA)})
    await shop.finish()
    await shop.set({"DEBUG": b"1"})
    await shop.finish()
    assert shop.phases == ["Failed", "Failed"]


async def test_the_services_of_a_served_image_return_from_it_together() -> None:
    def described(image: str, other: str) -> dict[str, object]:
        return {"web": site(image, **DATA), "worker": service(image), "other": service(other)}

    shop = await WatchedShop.running_well(described("app:1", "other:1"))
    await shop.deploy(described("app:2", "broken"))
    assert (await shop.finish()).keptServices == []
    assert shop.images("web") == shop.images("worker") == ["app:1"]


async def test_the_services_of_a_served_image_with_data_keep_it_together() -> None:
    def described(image: str, other: str) -> dict[str, object]:
        return {"web": site(image, **DATA), "cron": service(image, **DATA), "other": service(other)}

    shop = await WatchedShop.create()
    for image in "cloud:1", "cloud:2":
        shop.world.images.known[image] = PulledImage(volumes=["/data"])
    await shop.deploy(described("cloud:1", "other:1"))
    await shop.finish()
    await shop.deploy(described("cloud:2", "broken"))
    assert (await shop.finish()).phase == "Failed"
    assert shop.images("web") == shop.images("cron") == ["cloud:2"]


async def test_a_new_service_does_not_take_the_variables_of_one_that_is_renamed() -> None:
    shop = await WatchedShop.running_well({"web": site("app:1")})
    await shop.set({"DEBUG": b"1"})
    await shop.deploy({"api": service("app:1", command="api"), "www": site("app:1")})
    await shop.finish()
    assert shop.variable("www", "DEBUG") == "1"


async def test_a_set_goes_on_with_a_first_release_whose_command_has_failed() -> None:
    shop = await Shop.create()
    await shop.deploy(services(release="migrate"))
    await shop.end_command("Failed")
    assert (await shop.finish()).phase == "Failed"
    await shop.set({"COLOR": b"blue"})
    await shop.end_command("Succeeded")
    assert (await shop.finish()).phase == "Succeeded"
    assert shop.running == ["app:1 blue"] * 3


async def test_a_release_does_not_interrupt_the_start_of_a_new_database() -> None:
    shop = await Shop.create()
    await shop.deploy(services())
    await shop.finish()
    await shop.deploy(services(db="broken"))
    waiting = await shop.deploy(services("app:2"))
    assert shop.status(waiting).phase == "Queued"
    await shop.finish()
    assert shop.phases == ["Succeeded", "Failed", "Succeeded"]


async def test_no_pod_is_replaced_whose_volume_is_being_deleted() -> None:
    shop = await Shop.create()
    await shop.deploy(services())
    await shop.finish()
    await shop.world.do(Intent(IntentVerb.DELETE, "persistentvolumeclaims", "default", "shop-data"))
    refused = shop.status(await shop.deploy(services(db="db:2")))
    assert (refused.phase, "shop-data is being deleted" in refused.message) == ("Refused", True)
    await shop.deploy(services("app:2"))
    assert (await shop.finish()).phase == "Succeeded"


async def test_the_second_deploy_of_a_site_without_variables_changes_nothing() -> None:
    shop = await Shop.create()
    await shop.deploy_site("app:1", host="shop.test", issuer="none")
    await shop.finish()
    await shop.deploy_site("app:1")
    assert (await shop.finish()).phase == "Unchanged"


async def test_a_served_service_may_share_its_network() -> None:
    shop = await Shop.create()
    await shop.deploy({"web": site("app:1"), "side": service("x:1", network_mode="service:web")})
    assert (await shop.finish()).phase == "Succeeded"
