"""Tests for the class "nginx", and for annotations that fail closed."""

from __future__ import annotations

import pytest

from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES, INGRESSES
from tests.control.controllers.writes import create
from tests.support.ingress_world import (
    IngressWorld,
    Tree,
    ingress,
    ingress_class,
    key_pair,
    path,
    secret,
)
from tests.support.world import ADMIN

CLASS = "kubernetes.io/ingress.class"


async def warnings(world: IngressWorld, tree: Tree) -> str:
    (result,) = await world.registry.commit([create(INGRESSES, tree)], ADMIN)
    await world.settle(agents=False)
    return "\n".join(result.warnings)


@pytest.mark.parametrize("name", ["nginx", "internal"])
@pytest.mark.parametrize("fields", [{"nginx": {CLASS: "nginx"}}, {"ingressClassName": "nginx"}])
async def test_the_gateway_stands_in_until_ingress_nginx_is_installed(
    world: IngressWorld, name: str, fields: Tree
) -> None:
    assert not await warnings(world, ingress("chart", **fields))
    await world.assign_address()
    assert world.rules("chart")
    assert world.status("chart")
    await world.apply(ingress_class(name, "k8s.io/ingress-nginx"), resource=INGRESS_CLASSES)
    assert not world.rules("chart")
    assert not world.status("chart")


async def test_another_unknown_class_gets_a_warning(world: IngressWorld) -> None:
    assert "'traefik'" in await warnings(world, ingress("chart", nginx={CLASS: "traefik"}))
    assert not world.rules("chart")


async def test_a_denial_for_one_host_of_a_wildcard_fails_closed(world: IngressWorld) -> None:
    snippet = {"configuration-snippet": "if ($host = a.b.test) { return 403; }"}
    await world.apply(ingress("shop", host="*.b.test", nginx=snippet))
    assert world.reasons("shop") == ["FailedClosed"]
    assert world.rules("shop", "*.b.test")[0].path_responses[0].status == 503


@pytest.mark.parametrize("mistake", ["no Secret", "ca.crt", "ca.crl", "no TLS", "annotation"])
async def test_a_host_fails_closed_if_clients_cannot_be_verified(
    world: IngressWorld, mistake: str
) -> None:
    pair = key_pair()
    data = pair | {"ca.crt": pair["tls.crt"]} | ({mistake: b"junk"} if "." in mistake else {})
    await world.create("secrets", secret("tls", data))
    nginx = {
        "auth-tls-secret": "missing" if mistake == "no Secret" else "tls",
        "auth-tls-match-cn": "(" if mistake == "annotation" else "CN=",
    }
    tls = [] if mistake == "no TLS" else [{"secretName": "tls"}]
    await world.apply(ingress("rest", tls=tls), ingress("admin", path("/admin"), nginx=nginx))
    for name in ("rest", "admin"):
        assert (world.reasons(name), world.rules(name)[0].status) == (["FailedClosed"], 503)


async def test_passthrough_does_not_bypass_client_certificates(world: IngressWorld) -> None:
    await world.create("secrets", secret("tls", key_pair() | {"ca.crt": key_pair()["tls.crt"]}))
    await world.apply(
        ingress("older", nginx={"ssl-passthrough": "true"}),
        ingress(
            "admin", path("/admin"), tls=[{"secretName": "tls"}], nginx={"auth-tls-secret": "tls"}
        ),
    )
    (host,) = (item.tls_host for item in world.routing_items.values() if item.HasField("tls_host"))
    assert host.HasField("client_validation")
    assert (world.reasons("older"), world.rules("older")[0].status) == (["FailedClosed"], 503)
