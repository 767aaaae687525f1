"""Maintenance across releases, and hosts that were added by hand."""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES, INGRESSES
from holdfast.api.rpc.v1.applications_pb2 import REPORT_HOSTS
from holdfast.applications.operations import maintenance, operations, status
from tests.applications.world_client import application_of
from tests.support.releases import Shop, services


async def _deployed(controller=gateway.CONTROLLER_NAME):
    shop = await Shop.create()
    served = {"metadata": {"name": gateway.CLASS_NAME}, "spec": {"controller": controller}}
    await shop.world.create(INGRESS_CLASSES, served)
    await shop.deploy(services())
    await shop.finish()
    return shop, await application_of(shop)


async def _closed(application):
    hosts = (await status.report(application, REPORT_HOSTS)).hosts
    return {each.host: each.allowed for each in hosts if each.is_in_maintenance}


async def test_maintenance_covers_the_hosts_of_later_releases_until_it_ends() -> None:
    shop, application = await _deployed()
    await maintenance.switch(application, is_on=True, allowed=["192.0.2.0/24"])
    described = services("app:2", redirects=["www.shop.test"])
    described["worker"]["x-holdfast"] = {"hosts": ["api.test"], "issuer": "none"}
    await shop.deploy(described)
    assert (await shop.finish()).phase == "Succeeded"
    everything = {host: ["192.0.2.0/24"] for host in ("shop.test", "www.shop.test", "api.test")}
    assert await _closed(application) == everything

    await maintenance.switch(application, ["web"], is_on=False)
    await shop.undo(1)
    await shop.finish()
    await shop.undo(2)
    await shop.finish()
    assert [*await _closed(application)] == ["api.test"]
    await maintenance.switch(application, is_on=False)
    assert not await _closed(application)
    assert not any("maintenance" in key for key in shop.application.metadata.annotations)


async def test_maintenance_that_would_have_no_effect_is_refused() -> None:
    _, application = await _deployed("example.com/other")
    for wanted, allowed, error in (
        (["db"], [], "db has no hosts"),
        ([], ["office"], '"office" is not an address'),
        ([], [], "the built-in gateway does not serve ingress/web"),
    ):
        with pytest.raises(ApiError, match=error):
            await maintenance.switch(application, wanted, is_on=True, allowed=allowed)


async def test_a_host_that_was_added_by_hand_can_be_removed() -> None:
    shop, application = await _deployed()

    def add(ingress):
        ingress.spec.rules.append(ingress.spec.rules[0])
        ingress.spec.rules[1].host = "old.test"
        ingress.spec.tls.add(hosts=["old.test"], secretName="old-tls")

    await shop.world.change(INGRESSES, "web", add)
    await shop.request((await operations.removing_host(application, "old.test")).spec)
    assert (await shop.finish()).phase == "Succeeded"
    spec = shop.world.get(INGRESSES, "web").spec
    assert ([rule.host for rule in spec.rules], [*spec.tls]) == (["shop.test"], [])
    with pytest.raises(ApiError, match=r"has no host old\.test"):
        await operations.removing_host(application, "old.test")
