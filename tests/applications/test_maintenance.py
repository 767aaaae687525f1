"""Maintenance and services to which the gateway passes connections on unopened."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES
from holdfast.api.rpc.v1.applications_pb2 import REPORT_HOSTS
from holdfast.applications.operations import maintenance, status
from tests.applications.world_client import application_of
from tests.support.releases import Shop, services


async def _shop():
    shop = await Shop.create()
    spec = {"controller": gateway.CONTROLLER_NAME}
    await shop.world.create(
        INGRESS_CLASSES, {"metadata": {"name": gateway.CLASS_NAME}, "spec": spec}
    )
    return shop


async def test_maintenance_is_refused_if_visitors_would_still_reach_a_service():
    shop = await _shop()
    described = services(passthrough=True, port=443)
    described["worker"]["x-holdfast"] = {"hosts": ["api.test"], "issuer": "none"}
    await shop.deploy(described)
    await shop.finish()
    application = await application_of(shop)
    for wanted in ([], ["web"]):
        with pytest.raises(ApiError, match=r"web serves HTTPS itself.* holdfast app stop web"):
            await maintenance.switch(application, wanted, is_on=True)
    assert not any(
        each.is_in_maintenance for each in (await status.report(application, REPORT_HOSTS)).hosts
    )
    (host,) = await maintenance.switch(application, ["worker"], is_on=True)
    assert host.is_in_maintenance


async def test_a_release_does_not_end_maintenance_by_passing_connections_on():
    shop = await _shop()
    await shop.deploy(services())
    await shop.finish()
    application = await application_of(shop)
    await maintenance.switch(application, is_on=True)
    await shop.deploy(services(passthrough=True, port=443))
    assert (await shop.finish()).phase == "Failed"
    assert all(
        each.is_in_maintenance for each in (await status.report(application, REPORT_HOSTS)).hosts
    )
