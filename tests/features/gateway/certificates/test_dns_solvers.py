"""Test which hosts may use an issuer's DNS zones, and how wrong settings are explained."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.features.gateway.gateway import GATEWAYS, HTTP_ROUTES
from holdfast.control.features.gateway.certificates import orders
from holdfast.control.features.gateway.certificates.dns01 import providers
from holdfast.control.features.gateway.certificates.dns01.protocol import ZoneChange, parse_server
from holdfast.control.features.gateway.certificates.dns01.solvers import parse_solvers
from holdfast.control.features.gateway.certificates.fulfillment import ACCOUNT_PREFIX
from tests.features.gateway.certificates.cluster import (
    ACME,
    CertificateWorld,
    certificate_world,
    problem_of,
)
from tests.features.gateway.controllers.gateway_api.cluster import listener, terminating
from tests.support.ingress_world import ingress, secret

DIRECTORY = "https://acme.test/"
WIKI = "wiki.apps.test"
GRANTS = {"default": ["*.shop.test"], "other": ["bank.apps.test"], "*": ["*.apps.test"]}
SOLVER = {"zone": "test", "provider": "rfc2136", "secret": "dns", "namespaces": GRANTS}


async def configure(world: CertificateWorld, **fields: Any) -> None:
    issuer = {"directory": DIRECTORY, "dns01": [SOLVER | fields]}
    await world.configure(test=json.dumps(issuer))


@pytest.fixture
async def world(tmp_path: Path) -> CertificateWorld:
    world = await certificate_world(tmp_path)
    await world.put(secret("dns", {}, "kube-system"), "secrets")
    await configure(world)
    return world


@pytest.mark.parametrize(
    ("host", "listed", "ordered", "uses_dns"),
    [
        ("www.shop.test", "*.shop.test", "*.shop.test", True),
        ("a.b.shop.test", "a.b.shop.test", "a.b.shop.test", True),
        ("shop.test", "shop.test", "shop.test", False),
        ("www.myshop.test", "*.myshop.test", "www.myshop.test", False),
        ("wiki.apps.test", "*.apps.test", "wiki.apps.test", True),
        ("bank.apps.test", "bank.apps.test", "bank.apps.test", False),
    ],
)
async def test_only_given_hosts_use_the_zone(
    world: CertificateWorld, host: str, listed: str, ordered: str, uses_dns: bool
) -> None:
    tls = [{"hosts": [listed], "secretName": "tls"}]
    await world.put(ingress("shop", host=host, nginx=ACME, tls=tls))
    order = world.statuses()[0].order
    assert (list(order.hosts), bool(order.solvers)) == ([ordered], uses_dns)


async def test_a_host_under_an_ordered_wildcard_is_left_out(world: CertificateWorld) -> None:
    await world.request(ACME, "*.shop.test")
    await world.request(ACME, "www.shop.test", "www")
    assert list(world.statuses("www")[0].order.hosts) == ["*.shop.test"]


async def test_a_wildcard_never_covers_another_team_unless_given(world: CertificateWorld) -> None:
    await world.request(ACME, "*.apps.test")
    assert "needs a DNS-01 challenge" in problem_of(world.statuses())
    await world.remove("shop")
    await world.put(ingress("other/older", host="www.eu.apps.test"))
    await world.request(ACME, "*.eu.apps.test")
    assert "is used by another namespace" in problem_of(world.statuses())
    await configure(world, namespaces={"default": ["*.apps.test"]})
    assert not world.statuses()[0].problems


async def put_history(world: CertificateWorld, namespace: str, **fields: Any) -> None:
    data = {orders.DATA_KEY: json.dumps(json.loads(orders.OrderHistory().to_json()) | fields)}
    metadata = {"namespace": "kube-system", "name": orders.NAME_PREFIX + namespace}
    await world.put({"metadata": metadata, "data": data}, "configmaps")


async def hold(world: CertificateWorld, host: str) -> None:
    await put_history(world, "default", held={orders.digest(DIRECTORY, host): world.now + 60})


async def keep_account(world: CertificateWorld, _host: str) -> None:
    uid = world.cache.get("namespaces", "", "default").message.metadata.uid
    name = f"{ACCOUNT_PREFIX}default.{orders.digest(uid, DIRECTORY)}"
    await world.put(secret(name, {}, "kube-system"), "secrets")


async def test_a_taken_host_uses_http_unless_it_is_held(world: CertificateWorld) -> None:
    await world.install_gateway_api()
    await world.add_gateway("other", {}, terminating("tls", hostname="*.test"))
    await world.request(ACME, WIKI)
    await hold(world, WIKI)
    assert not world.statuses()[0].problems
    assert list(world.statuses()[0].order.solvers) == [WIKI]
    world.now += 61
    order = world.statuses()[0].order
    assert (list(order.hosts), order.solvers) == ([WIKI], {})


@pytest.mark.parametrize("parent", ["other", "default"])
async def test_a_route_leaves_its_host_only_to_its_gateway(
    world: CertificateWorld, parent: str
) -> None:
    await world.install_gateway_api(HTTP_ROUTES)
    await world.add_route("other", WIKI, parent)
    await world.add_gateway("default", ACME, listener(), terminating("tls", hostname=WIKI))
    (status,) = world.statuses("main", resource=GATEWAYS)
    assert bool(status.order.solvers) == (parent == "default")


async def test_the_common_wildcard_is_given_only_by_name(world: CertificateWorld) -> None:
    await configure(world, namespaces={"*": ["*.apps.test"]})
    await world.request(ACME, "*.apps.test")
    assert "have an administrator give it" in problem_of(world.statuses())
    await world.request(ACME, "*.eu.apps.test")
    assert not world.statuses()[0].problems


@pytest.mark.parametrize("exempt", [hold, keep_account])
async def test_a_gateway_gets_no_host_of_a_foreign_ingress(
    world: CertificateWorld, exempt: Any
) -> None:
    await world.install_gateway_api()
    await world.put(ingress("other/older", host="blog.test"))
    await world.add_gateway("default", ACME, listener(), terminating("tls", hostname="blog.test"))
    assert "is used by another namespace" in problem_of(world.statuses("main", resource=GATEWAYS))
    await exempt(world, "blog.test")
    assert not world.statuses("main", resource=GATEWAYS)[0].problems


@pytest.mark.parametrize(
    ("issuer", "count", "exempt", "waits"),
    [
        ("test", 199, None, False),
        ("test", 200, None, True),
        ("test", 274, hold, False),
        ("test", 275, hold, True),
        ("test", 275, keep_account, False),
        ("another", 275, None, False),
    ],
)
async def test_the_shared_account_has_a_reserve_for_renewals(
    world: CertificateWorld, issuer: str, count: int, exempt: Any, waits: bool
) -> None:
    now = int(world.now)
    await put_history(world, "one", shared=[(issuer, now)] * 100)
    await put_history(world, "two", shared=[(issuer, now)] * (count - 100))
    await world.request(ACME, WIKI)
    if exempt:
        await exempt(world, WIKI)
    assert world.statuses()[0].due_at == (now + orders.ORDERS_WINDOW_S if waits else None)
    world.now += orders.ORDERS_WINDOW_S
    assert not world.statuses()[0].problems


async def test_a_missing_secret_blocks_only_its_own_hosts(world: CertificateWorld) -> None:
    await configure(world, secret="absent")
    await world.request(ACME, "*.shop.test")
    assert "needs the Secret kube-system/absent" in problem_of(world.statuses())
    await world.request(ACME)
    assert not world.statuses()[0].problems


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("zone", "Example.com."),
        ("provider", None),
        ("token", "x"),
        ("namespaces", ["shop"]),
        ("namespaces", {"shop": "a.test"}),
        ("namespaces", {"shop": [""]}),
        ("namespaces", {"team-*": []}),
        ("nameservers", ["ns.test"]),
        ("resolvers", [1]),
        ("ttlSeconds", True),
        ("propagationTimeoutSeconds", 0),
    ],
)
def test_an_invalid_field_is_named(field: str, value: object) -> None:
    with pytest.raises(ValueError, match=rf"dns01\[1\]\.{field}"):
        parse_solvers([SOLVER, SOLVER | {field: value}])


@pytest.mark.parametrize(
    ("text", "server"),
    [
        ("ns.test", ("ns.test", 53)),
        ("192.0.2.1:5353", ("192.0.2.1", 5353)),
        ("2001:db8::1", ("2001:db8::1", 53)),
        ("[::1]:54", ("::1", 54)),
        ("ns.test:70000", None),
        ("", None),
    ],
)
def test_servers(text: str, server: tuple[str, int] | None) -> None:
    assert parse_server(text) == server


def create(provider: str, **options: str) -> object:
    """Create a provider, which contacts nothing until it authenticates."""
    change = ZoneChange(zone="shop.test", provider=provider, options=options, records=[])
    return providers.create_provider(change)


@pytest.mark.parametrize(
    ("provider", "options", "text"),
    [
        ("cloudfare", {}, "did you mean cloudflare"),
        ("auto", {}, "no such provider"),
        ("cloudflare", {"token": "x"}, "an unknown key; use auth_username, auth_token, zone_id"),
        ("powerdns", {"pdns_server": "pdns.sock"}, "must be an http:// or https:// URL"),
        ("namecheap", {"auth_sandbox": "no"}, "must be true or false"),
    ],
)
def test_invalid_options(provider: str, options: dict[str, str], text: str) -> None:
    with pytest.raises(Exception, match=text):
        create(provider, **options)


def test_a_key_is_content_and_never_a_path(tmp_path: Path) -> None:
    account = json.dumps({"client_email": "a", "private_key": "b", "project_id": "c"})
    assert create("googleclouddns", auth_service_account_info=account)
    (path := tmp_path / "account.json").write_text(account)
    with pytest.raises(json.JSONDecodeError):
        create("googleclouddns", auth_service_account_info=f"file::{path}")


def test_an_error_shows_no_credentials() -> None:
    error = ValueError(f"login a&b (a%26b) at https://dns.test/?k=1 in session {'f' * 32} failed")
    text = "ValueError: login … (…) at … in session … failed"
    assert providers.describe_error(error, ["a&b"]) == text


def test_a_slow_provider_gets_more_time_by_default() -> None:
    slow = SOLVER | {"provider": "netcup"}
    solvers = parse_solvers([SOLVER, slow, slow | {"propagationTimeoutSeconds": 60}])
    assert [solver.propagation_timeout_s for solver in solvers] == [300, 1200, 60]
