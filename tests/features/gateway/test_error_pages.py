"""Test how a namespace's ConfigMap becomes its error pages."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1.core_pb2 import ConfigMap
from holdfast.api.features.gateway.error_pages import CONFIG_MAP, PAGE_BYTES_MAX, parse
from holdfast.api.rpc.v1.gateways_pb2 import ErrorPages, RoutingUpdate
from holdfast.control.features.gateway.controllers.error_pages import ErrorPagesController
from holdfast.control.registry import Intent, IntentVerb
from holdfast.gateway.updates import UpdateBacklog
from tests.support.world import ADMIN, World

PAGE = "<p>\r\nDésolé: {{status}}"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_encodings(encoding: str) -> None:
    page = PAGE + "." * (PAGE_BYTES_MAX - len(PAGE.encode()))
    config_map = ConfigMap(binaryData={"error.html": page.encode(encoding)})
    assert parse(config_map) == (ErrorPages(error_html=page), [])


@pytest.mark.parametrize(
    ("key", "data", "complaint"),
    [
        ("error.html", PAGE.encode("latin-1"), "line 2: this is not UTF-8"),
        ("error.html", PAGE.encode("utf-32"), "UTF-8"),
        ("error.html", b"." * (PAGE_BYTES_MAX + 1), "has 12289 bytes"),
        ("503.html", b"", "neither error.html nor maintenance.html"),
    ],
    ids=["latin-1", "utf-32", "large", "unknown"],
)
def test_a_bad_key_is_named_and_spares_the_other(key: str, data: bytes, complaint: str) -> None:
    config_map = ConfigMap(data={"maintenance.html": "\ufeff" + PAGE}, binaryData={key: data})
    pages, (problem,) = parse(config_map)
    assert pages == ErrorPages(maintenance_html=PAGE)
    assert f'"{key}"' in problem and complaint in problem


async def test_the_item_follows_the_config_map_and_keeps_no_gateway_running() -> None:
    world, warnings = await World().boot(), []
    world.start(ErrorPagesController())
    for name in ("other", CONFIG_MAP):
        message = ConfigMap(metadata={"name": name}, data={"error.html": PAGE, "logo.svg": ""})
        intent = Intent(IntentVerb.CREATE, "configmaps", "default", name, message)
        (result,) = await world.registry.commit([intent], ADMIN)
        warnings += result.warnings
    await world.settle(agents=False)
    assert world.events == [("InvalidErrorPage", *warnings)]
    (item,) = world.routing_items.values()
    assert item.error_pages == ErrorPages(namespace="default", error_html=PAGE)
    backlog = UpdateBacklog()
    backlog.add(RoutingUpdate(items=[item]))
    assert not (backlog.frontends or backlog.is_on_standby)
    await world.do(Intent(IntentVerb.DELETE, "configmaps", "default", CONFIG_MAP))
    await world.settle(agents=False)
    assert not world.routing_items
