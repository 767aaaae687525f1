"""Tests for what `holdfast why` and `holdfast plan` say about the gateway.

The cluster is in memory. It has one gateway node, a pool of addresses, and deployment/web with the
Services "web" and "next". The routing table is built from the real controllers' items.
"""

from __future__ import annotations

import copy
from dataclasses import replace
from typing import Any

import pytest
import yaml

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES, INGRESSES
from holdfast.api.objects import load_balancer_pool, network_policy
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.api.rpc.v1.overview_pb2 import TreeRequest
from holdfast.control.features.gateway.health import requests
from holdfast.control.features.gateway.health.entrances import GatewayEntrance, check_entrance
from holdfast.control.features.gateway.health.gateway_api import diagnose_gateway, diagnose_route
from holdfast.control.planning.diagnosis.context import DiagnosisContext, permit_all
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.planning.planner import Planner
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.store.commands import Key
from tests.features.gateway.controllers.gateway_api.cluster import (
    CA,
    listener,
    terminating,
)
from tests.features.gateway.explained import (
    ISSUER,
    REFUSAL,
    STATES,
    TLS,
    URL,
    ExplainedWorld,
    fail_order,
    routed,
    shop,
)
from tests.features.gateway.objects import CA_PEM, annotate, label_node
from tests.features.networkpolicy.model import GATEWAY_PEER
from tests.support.diagnosis import only_default, report
from tests.support.ingress_world import backend, ingress, ingress_class, key_pair, path, secret
from tests.support.objects import named
from tests.support.overview import OverviewLab
from tests.support.plans import creation, dependencies, plan
from tests.support.world import ADMIN

__all__ = ["routed", "shop"]


async def test_a_working_url_is_followed_to_its_pods(shop: ExplainedWorld) -> None:
    await shop.create("secrets", secret("tls", key_pair()))
    await shop.add(ingress("shop", path("/cart"), tls=TLS, nginx={"proxy-body-size": "1k"}))
    (pod,) = shop.all("pods")
    assert (await shop.ask("https://Shop.example/cart/1?a=b")).splitlines() == [
        "served by service/web:80",
        "  gateway: the gateway for Ingresses, on 192.0.2.240, port 443",
        "  certificate: for shop.example, expires on 2120-01-01 00:00 UTC (in 93y), "
        "issuer: self-signed",
        "  route: ingress/shop (default), /cart (prefix)",
        "  rule: responds with 413 to a body of more than 1024 bytes",
        f"  backend service/web:80: {pod.metadata.name} at {pod.status.podIP}:8080",
    ]
    by_address = await shop.ask("http://192.0.2.240/cart", headers=["Host: shop.example"])
    assert by_address.startswith("redirected with 308 to https://shop.example/cart")
    assert await shop.why(INGRESSES, "shop") == (
        "shop: no problems found; it is served at 192.0.2.240"
    )


async def test_a_miss_names_what_is_close(shop: ExplainedWorld) -> None:
    await shop.add(ingress("shop", path("/admin"), path("/cart", "Exact")))
    assert (await shop.ask(f"{URL}cart/")).splitlines()[:2] == [
        "fails: no rule matches the request",
        "  ingress/shop (default) has /cart (exact)",
    ]
    assert "similar hosts are shop.example" in await shop.ask("http://shops.example")
    assert "served at https://shop.example:443, http" in await shop.ask("http://shop.example:81")
    assert "rejects this path with 400" in await shop.ask(f"{URL}a/..;/b")


async def test_certificates_are_checked(shop: ExplainedWorld) -> None:
    url = "https://shop.example"
    await shop.add(ingress("shop", tls=TLS))
    assert 'The Secret "tls" does not exist' in await shop.ask(url)
    await shop.secret("tls", key_pair("blog.example"))
    mismatch = "the certificate is for blog.example, not for shop.example"
    assert (await shop.ask(url)).startswith(f"fails: {mismatch}")
    assert mismatch in await shop.why(INGRESSES, "shop")
    await shop.secret("tls", key_pair())
    shop.now += 100 * 365 * 86400
    assert (await shop.ask(url)).startswith("fails: the certificate for shop.example expired on")


PENDING = 'the certificate from letsencrypt for the Secret "tls" is pending'


async def test_the_automatic_certificate_of_an_ingress_is_explained(shop: ExplainedWorld) -> None:
    await shop.add(ingress("shop", nginx=ISSUER, tls=TLS))
    for text in (await shop.ask("https://shop.example"), await shop.why(INGRESSES, "shop")):
        assert PENDING in text
        assert "put a certificate" not in text
    await fail_order(shop, INGRESSES, "shop")
    for text in (await shop.ask("https://shop.example"), await shop.why(INGRESSES, "shop")):
        assert f"{REFUSAL}. The next attempt is at" in text
        assert PENDING not in text


async def test_a_plan_shows_what_keeps_a_certificate_from_being_ordered(
    shop: ExplainedWorld,
) -> None:
    tls = [{"hosts": ["*.shop.example"], "secretName": "tls"}]
    wildcard = creation(INGRESSES, ingress("all", host="*.shop.example", nginx=ISSUER, tls=tls))
    assert "needs a DNS-01 challenge" in (await plan(shop, wildcard)).route_changes[-1]
    metadata = {"namespace": "kube-system", "name": "holdfast-certificate-issuers"}
    settings = creation(
        "configmaps", {"metadata": metadata, "data": {"letsencrypt": "dns01: [{}]"}}
    )
    settings.create.namespace = "kube-system"
    assert "needs a field dns01[0].zone" in (await plan(shop, settings)).remarks[-1]


async def test_the_automatic_certificate_of_a_gateway_is_explained(routed: ExplainedWorld) -> None:
    await routed.gateway(listener(), terminating("tls", hostname="shop.example"))
    await routed.route("shop", hostnames=["shop.example"])
    entry = routed.cache.get(gateway.GATEWAYS, "default", "main")
    assert entry is not None
    message = copy.deepcopy(entry.message)
    message.metadata.annotations.update(ISSUER)
    await routed.do(Intent(IntentVerb.UPDATE, *entry.key, message))
    url = "https://shop.example"
    for text in (await routed.ask(url), await routed.why(gateway.GATEWAYS, "main")):
        assert PENDING in text
        assert "put a certificate" not in text
    await fail_order(routed, gateway.GATEWAYS, "main")
    for text in (await routed.ask(url), await routed.why(gateway.GATEWAYS, "main")):
        assert text.count(REFUSAL) == 1
    assert REFUSAL not in await routed.ask(
        url, lambda _, resource, *__: resource != gateway.GATEWAYS
    )


async def test_the_way_in_is_checked(shop: ExplainedWorld) -> None:
    await annotate(shop, load_balancer_pool.ANNOTATION, "")
    await shop.add(ingress("shop"))
    answer = await shop.ask()
    assert answer.startswith("fails: the gateway has no address")
    assert "gateway-host-ports=80,443" in answer
    await label_node(shop, "n1", "false")
    for text in (await shop.ask(), await shop.why(INGRESSES, "shop")):
        assert "no gateway accepts connections" in text.splitlines()[0]
        assert "holdfast label --overwrite node n1" in text
    assert "holdfast-ingress" not in await shop.ask(permits=only_default)


async def test_a_warning_about_the_address_ends_when_there_is_one(shop: ExplainedWorld) -> None:
    await shop.add(ingress("shop"))
    await report(shop, shop.all(INGRESSES)[0], "NoAddress", "The Service has no address.")
    assert "no problems found" in await shop.why(INGRESSES, "shop")


async def test_a_wait_gets_no_advice_on_the_address_that_it_does_not_need(
    shop: ExplainedWorld,
) -> None:
    await annotate(shop, load_balancer_pool.ANNOTATION, "")
    await shop.add(ingress("shop"))
    await label_node(shop, "n1", "false")
    await shop.idle()
    context, diagnosis = DiagnosisContext(shop.cache, shop.now), Diagnosis()
    check_entrance(context, GatewayEntrance(), [80], diagnosis, needs_address=False)
    text = "; ".join(diagnosis.problems)
    assert GATEWAY_NODE_LABEL in text and "pool" not in text


async def test_backends_are_checked(shop: ExplainedWorld) -> None:
    await shop.put("services", "typo", {"selector": {"app": "wep"}, "ports": [{"port": 80}]})
    await shop.put("services", "port", {"selector": {"app": "web"}, "ports": [{"port": 80}]})
    paths = [path(f"/{name}", to=backend(name)) for name in ("gone", "typo", "port")]
    canary = {"canary": "true", "canary-weight": "10", "canary-by-header": "beta"}
    await shop.add(
        ingress("shop", path(), *paths), ingress("beta", path(to=backend("typo")), nginx=canary)
    )
    assert 'route: The Service "gone" does not exist' in await shop.ask(f"{URL}gone")
    assert "the closest match is pod" in await shop.ask(f"{URL}typo")
    assert "connections fail unless they also listen on 80" in await shop.ask(f"{URL}port")
    split = await shop.ask()
    assert split.startswith("partly fails: service/typo:80 has no ready endpoints")
    assert "backends: service/web:80 (90%), service/typo:80 (10%)" in split
    assert (await shop.ask(headers=["Beta: never"])).startswith("served by service/web:80\n")


async def test_other_namespaces_and_classes(shop: ExplainedWorld) -> None:
    unclaimed = await shop.ask(permits=only_default)
    await shop.add(ingress("other/secret-plan"))
    assert await shop.ask(permits=only_default) == unclaimed
    await shop.add(ingress("shop"))
    assert 'belongs to the namespace "other"' in await shop.ask()
    hidden = await shop.ask(permits=only_default)
    assert "belongs to another namespace" in hidden
    assert "secret-plan" not in hidden
    await shop.create(INGRESS_CLASSES, ingress_class("traefik", "traefik.io/ingress"))
    await shop.add(ingress("blog", host="blog.example", ingressClassName="traefik"))
    assert 'class "traefik" belongs to traefik.io/ingress' in await shop.ask("http://blog.example")


async def test_the_proposed_policy_allows_the_gateway(shop: ExplainedWorld) -> None:
    await shop.add(ingress("shop"))
    deny = named("deny")
    lost = (await plan(shop, creation(network_policy.RESOURCE, deny))).lost_connections
    assert "deployment/web (default) would no longer accept 8080/TCP from the gateway" in lost
    await shop.create(network_policy.RESOURCE, deny)
    answer = await shop.ask()
    assert answer.startswith("fails: NetworkPolicy keeps the gateway from service/web:80")
    assert "app.kubernetes.io/name: holdfast-gateway" in await shop.why(INGRESSES, "shop")
    policy = yaml.safe_load(answer.partition("---")[2])
    await shop.create(network_policy.RESOURCE, policy)
    assert (await shop.ask()).startswith("served by service/web:80\n")
    assert "no problems" in await shop.why(network_policy.RESOURCE, policy["metadata"]["name"])


async def test_a_node_port_beside_a_rule_for_the_gateway_is_reported(shop: ExplainedWorld) -> None:
    spec = {"type": "NodePort", "selector": {"app": "web"}, "ports": [{"port": 8080}]}
    await shop.put("services", "open", spec)
    await shop.create(network_policy.RESOURCE, named("web", ingress=[{"from": [GATEWAY_PEER]}]))
    assert "outside clients of service/open" in await shop.why(network_policy.RESOURCE, "web")


async def test_gateway_api_requests_and_objects(routed: ExplainedWorld) -> None:
    match = {"method": "POST", "path": {"value": "/api"}}
    backends = [{"name": "web", "port": 80, "weight": 3}, {"name": "gone", "port": 80}]
    await routed.route(
        "api", {"matches": [match], "backendRefs": backends}, hostnames=["a.example"]
    )
    await routed.route("other/lost", hostnames=["b.example"])
    await routed.route("orphan", hostnames=["c.example"], parentRefs=[{"name": "nobody"}])
    await routed.route("fine", hostnames=["shop.example"])
    assert "has /api (prefix, method POST)" in await routed.ask("http://a.example/api")
    answer = await routed.ask("http://a.example/api", method="post")
    assert answer.startswith("partly fails: the rule has an invalid backend")
    assert "gateway/main (default), on 192.0.2.240, port 80" in answer
    assert "BackendNotFound" in answer
    assert "NotAllowedByListeners" in await routed.ask("http://b.example")
    orphan = "gateway/nobody (default): it does not exist"
    assert orphan in await routed.ask("http://c.example")
    assert orphan in await routed.why(gateway.HTTP_ROUTES, "orphan")
    closed = await routed.ask("https://shop.example")
    assert "no listener has a certificate" in closed.splitlines()[0]
    for text in (closed, await routed.why(gateway.GATEWAYS, "main")):
        assert 'its listener "tls" has ResolvedRefs=False (InvalidCertificateRef)' in text
    await routed.secret("tls", key_pair())
    assert (await routed.ask("https://shop.example")).startswith("served by service/web:80\n")
    assert "no problems found" in await routed.why(gateway.GATEWAYS, "main")
    assert "it is accepted by gateway/main" in await routed.why(gateway.HTTP_ROUTES, "fine")


async def test_the_gateway_of_another_team_does_not_answer_for_a_host(
    routed: ExplainedWorld,
) -> None:
    await routed.route("anything")
    await routed.add(ingress("other/shop", path("/cart")))
    assert (await routed.ask()).startswith("fails: no rule matches the request")
    (address,) = (
        GatewayEntrance(Key(gateway.GATEWAYS, "default", "main"))
        .exposure(DiagnosisContext(routed.cache, routed.now))
        .addresses
    )
    assert (await routed.ask(f"http://{address}", headers=["Host: shop.example"])).startswith(
        "served"
    )
    await routed.route("other/lost", hostnames=["lost.example"])
    assert (await routed.ask("http://lost.example")).startswith("fails: an object with this host")
    assert (await routed.ask("http://new.example", namespace="other")).startswith("unknown: no")
    assert (await routed.ask("http://new.example", namespace="default")).startswith("served")


async def test_a_host_on_two_gateways_belongs_to_the_caller_or_the_older_route(
    routed: ExplainedWorld,
) -> None:
    await routed.add(ingress("other/shop"))
    await routed.route("twin", hostnames=["shop.example"])
    assert "route: ingress/shop (other)" in await routed.ask()
    assert "route: httproute/twin (default)" in await routed.ask(namespace="default")


async def test_a_tls_route_is_followed_and_planned(routed: ExplainedWorld) -> None:
    await routed.gateway(listener("tls", 8443, "TLS", tls={"mode": "Passthrough"}))
    await routed.route("db", resource=gateway.TLS_ROUTES, hostnames=["db.example"])
    answer = await routed.ask("https://db.example:8443")
    assert answer.startswith("served by service/web:80\n")
    assert "TLS is passed through" in answer
    assert (await plan(routed, deletion(gateway.GATEWAYS, "main"))).route_changes == [
        "db.example (TLS) on port 8443 of gateway/main (default) would no longer go to "
        "service/web:80 of tlsroute/db (default)"
    ]


@pytest.mark.parametrize(
    ("protocol", "resource"), [("TCP", gateway.TCP_ROUTES), ("UDP", gateway.UDP_ROUTES)]
)
async def test_routes_for_a_whole_port_are_explained_and_planned(
    routed: ExplainedWorld, protocol: str, resource: str
) -> None:
    kind, ports = f"{protocol.lower()}route", [{"port": 53, "protocol": protocol}]
    await routed.put("services", "dns", {"selector": {"app": "web"}, "ports": ports})
    await routed.gateway(listener("dns", 53, protocol))
    for name in ("first", "second"):
        await routed.route(name, {"backendRefs": [{"name": "dns", "port": 53}]}, resource=resource)
    assert "with 2 attached routes" in await routed.why(gateway.GATEWAYS, "main")
    assert "is older" not in await routed.why(resource, "first")
    assert f"because {kind}/first (default) is older" in await routed.why(resource, "second")
    assert (await plan(routed, deletion(resource, "first"))).route_changes == [
        f"{protocol} on port 53 of gateway/main (default) would go to service/dns:53 of "
        f"{kind}/second (default) instead of service/dns:53 of {kind}/first (default)"
    ]
    context = DiagnosisContext(routed.cache, routed.now, permit_all)
    context.gateways_revision = 0
    for proxies_revision, waits in ((0, True), (routed.cache.revision, protocol == "TCP")):
        context.proxies_revision = proxies_revision
        for rule, plural in ((diagnose_gateway, gateway.GATEWAYS), (diagnose_route, resource)):
            assert bool(rule(context, routed.cache.list(plural)[0], ()).progress) == waits
    request = TreeRequest(resource="deployments.apps", namespace="default", name="web")
    tree = await OverviewLab(routed).first("tree", request)
    shown = [item.object for item in tree.items if item.object.kind == f"{protocol}Route"]
    assert {item.name: item.health == "Healthy" for item in shown} == {
        "first": True,
        "second": False,
    }
    for rules in ([], [{"ports": ports}]):
        await routed.put(network_policy.RESOURCE, "dns", {"podSelector": {}, "ingress": rules})
        assert ("NetworkPolicy" in await routed.why(resource, "first")) == (not rules)


async def test_certificate_validation_is_explained_and_planned(routed: ExplainedWorld) -> None:
    policies = gateway.BACKEND_TLS_POLICIES
    await routed.tls_policy("tls")
    assert "no route of a Gateway leads to service/web" in await routed.why(policies, "tls")
    await routed.route("shop")
    await routed.secret("tls")
    frontend = {"default": {"validation": {"caCertificateRefs": [CA]}}}
    await routed.gateway(terminating("tls"), tls={"frontend": frontend})
    for key in ((policies, "tls"), (gateway.HTTP_ROUTES, "shop"), (gateway.GATEWAYS, "main")):
        assert "The ConfigMap default/ca does not exist" in await routed.why(*key)
    ca = {"metadata": {"name": "ca", "namespace": "default"}, "data": {"ca.crt": CA_PEM.decode()}}
    assert (await plan(routed, creation("configmaps", ca))).route_changes == [
        "*/ (prefix) on port 443 of gateway/main (default) would go to service/web:80 of "
        "httproute/shop (default) with TLS to service/web:80 as tls",
        "port 443 of gateway/main (default) would require client certificates",
    ]
    await routed.ca("ca")
    assert "it is accepted by gateway/main" in await routed.why(policies, "tls")
    await routed.gateway(tls={"backend": {"clientCertificateRef": {"name": "client"}}})
    assert "Secret default/client does not exist" in await routed.why(gateway.GATEWAYS, "main")
    assert "client certificate" in await routed.why(gateway.HTTP_ROUTES, "shop")


def deletion(resource: str, name: str) -> wire.PlannedWrite:
    return wire.PlannedWrite(delete={"resource": resource, "namespace": "default", "name": name})


async def test_a_plan_lists_only_the_routes_that_change(shop: ExplainedWorld) -> None:
    await shop.add(ingress("shop"), ingress("other/broken", host="blog.example"))
    unrelated = await plan(shop, creation("services", named("db", ports=[{"port": 1}])))
    assert not unrelated.route_changes
    writes = [
        creation(INGRESSES, ingress("new", path(to=backend("next")), path("/api"))),
        creation(INGRESSES, ingress("blog", host="blog.example")),
        deletion(INGRESSES, "shop"),
    ]
    request, planner = wire.PlanRequest(writes=writes), Planner(shop.cache, dependencies(shop))
    assert (await planner.plan(request, ADMIN, bool, only_default)).route_changes == [
        "shop.example/ (prefix) would go to service/next:80 of ingress/new (default) "
        "instead of service/web:80 of ingress/shop (default)",
        "shop.example/api (prefix) would go to service/web:80 of ingress/new (default)",
        'ingress/blog (default) would have a problem: The host "blog.example" belongs to another '
        "namespace, which can share it with the annotation holdfast.dev/share-hosts-with",
    ]
    broken = (await plan(shop, deletion("services", "web"))).route_changes
    assert broken[0].startswith("shop.example/ (prefix) would go to a 503 response")


@pytest.mark.parametrize(
    "fields",
    [
        {"url": "ftp://a.example"},
        {"url": "http://"},
        {"url": "http://a:port"},
        {"url": "http://[::1"},
        {"url": "http://a..b"},
        {"url": "http://a b"},
        {"url": URL + "a" * 9000},
        {"url": URL, "method": "GET IT"},
        {"url": URL, "headers": ["no colon"]},
    ],
)
def test_an_invalid_request_is_rejected(fields: dict[str, Any]) -> None:
    with pytest.raises(ApiError) as error:
        requests.parse(wire.UrlRequest(**fields))
    assert error.value.reason is Reason.BAD_REQUEST


async def test_a_redirect_loop_names_the_proxy_and_the_setting(shop: ExplainedWorld) -> None:
    await shop.create("secrets", secret("tls", key_pair()))
    await shop.add(ingress("shop", tls=TLS))
    assert "this redirect loops unless" in await shop.ask()
    loops = frozenset({("ingress/route/default/shop/shop.example", "198.51.100.7")})
    shop.states = {"n1": replace(STATES["n1"], redirect_loops=loops)}
    answer = await shop.ask("https://shop.example")
    assert answer.splitlines()[0].endswith("because 198.51.100.7 is not a trusted proxy")
    assert "holdfast.dev/gateway-trusted-proxies=" in answer
    answer = await shop.ask("https://shop.example", only_default)
    assert "their sender is not a trusted proxy" in answer
