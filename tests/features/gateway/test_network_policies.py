"""Tests that the routing table, the nodes' rules, warnings, `why` and `plan` agree on policies."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.objects.network_policy import RESOURCE
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.control.features.networkpolicy.connections.explanation import explain_connection
from holdfast.control.planning.diagnosis.context import DiagnosisContext, permit_all
from holdfast.control.registry import Intent, IntentVerb
from tests.control.controllers.writes import create
from tests.features.gateway.explained import ExplainedWorld, routed, shop
from tests.features.gateway.objects import route
from tests.features.gateway.tables import TableUnderTest
from tests.features.networkpolicy import model
from tests.support.ingress_world import ingress
from tests.support.objects import named
from tests.support.plans import creation, plan
from tests.support.world import ADMIN

__all__ = ["routed", "shop"]

APP, NAME = "app.kubernetes.io/name", "kubernetes.io/metadata.name"
NOT_OURS = {"matchExpressions": [{"key": APP, "operator": "NotIn", "values": ["holdfast-gateway"]}]}


def peer(namespaces: dict[str, str], pods: dict[str, str] | None = None) -> dict[str, Any]:
    return {
        "namespaceSelector": {"matchLabels": namespaces},
        "podSelector": {"matchLabels": pods or {}},
    }


def allowing(source: dict[str, Any], port: int = 8080) -> dict[str, Any]:
    return named("allow", ingress=[{"from": [source], "ports": [{"port": port}]}])


async def warns(world: ExplainedWorld, *intents: Intent, dry_run: bool = False) -> bool:
    results = await world.registry.commit(intents, ADMIN, dry_run=dry_run)
    return any("gateway service/web:80" in text for result in results for text in result.warnings)


def routed_table(world: ExplainedWorld) -> TableUnderTest:
    subject = TableUnderTest(world)
    subject.table.put("source", [route("a", "web")])
    return subject


@pytest.mark.parametrize(
    ("policy", "source"),
    [
        (allowing(peer({})), "bridge"),
        (allowing(peer({NAME: "kube-system"})), "bridge"),
        (allowing(peer({NAME: "ingress-nginx"})), "bridge"),
        (allowing(peer({"name": "ingress-nginx"}, {APP: "ingress-nginx"})), "bridge"),
        (allowing(peer({NAME: "kube-system"}, {APP: "ingress-nginx"})), "bridge"),
        (allowing(model.GATEWAY_PEER), "node"),
        (allowing({"ipBlock": {"cidr": "192.0.2.0/24"}}), "node"),
        (named("open", ingress=[{}]), "node"),
        (named("deny"), None),
        (allowing(peer({}), port=9090), None),
        (allowing({"podSelector": {}}), None),
        (allowing({"podSelector": {"matchLabels": {APP: "ingress-nginx"}}}), None),
        (allowing(peer({NAME: "monitoring"})), None),
        (allowing(peer({}, {"app.kubernetes.io/component": "controller"})), None),
        (allowing({"namespaceSelector": {}, "podSelector": NOT_OURS}), None),
    ],
)
async def test_everything_agrees(
    shop: ExplainedWorld, policy: dict[str, Any], source: str | None
) -> None:
    await shop.add(ingress("shop"))
    table, is_denied = routed_table(shop), source is None
    lost = (await plan(shop, creation(RESOURCE, policy))).lost_connections
    assert any("from the gateway" in text for text in lost) == is_denied
    assert await warns(shop, create(RESOURCE, policy)) == is_denied
    sources = ["bridge" if item.from_bridge else "node" for item in table.backend().endpoints]
    assert sources == ([] if is_denied else [source])
    assert len(table.events) == is_denied
    assert (await shop.ask()).startswith("fails: NetworkPolicy" if is_denied else "served")
    request = wire.ConnectionRequest(
        source={"namespace": "default", "name": "gateway"},
        destination={"namespace": "default", "name": "web"},
        port="80",
        protocol="TCP",
    )
    reply = await explain_connection(
        DiagnosisContext(shop.cache, shop.now, permit_all), request, ""
    )
    assert reply.summary == ("denied by NetworkPolicy" if is_denied else "allowed")
    assert len(reply.manifests) == is_denied


def test_a_wide_peer_admits_no_address_that_other_traffic_has() -> None:
    cluster = model.IncrementalCluster("n1")
    cluster.put(model.pod("web", "n1", "10.244.1.2"))
    cluster.put(model.gateway_node("n2", "192.0.2.2", "10.244.2.0/24"))
    cluster.put(model.policy("web", ingress=[{"from": [peer({NAME: "ingress-nginx"})]}]))
    cluster.update("n1")
    groups = cluster.proxies["n1"].groups.values()
    assert {member[0] for group in groups for member in group} == {"10.244.2.1"}


async def test_the_table_follows_labels_and_policies(shop: ExplainedWorld) -> None:
    table, (pod,) = routed_table(shop), shop.all("pods")
    policy = allowing(peer({"edge": "yes"}))
    policy["spec"]["podSelector"] = {"matchLabels": {"edge": "yes"}}
    await shop.create(RESOURCE, policy)
    assert table.addresses()
    await shop.change("pods", pod.metadata.name, lambda p: p.metadata.labels.update(edge="yes"))
    assert not table.addresses()
    await shop.change("namespaces", "kube-system", lambda n: n.metadata.labels.update(edge="yes"))
    assert table.backend().HasField("bridge")
    await shop.delete(RESOURCE, "allow")
    assert table.addresses()
    assert not table.backend().HasField("bridge")


async def test_the_warning_is_about_the_whole_request(shop: ExplainedWorld) -> None:
    deny, allow = create(RESOURCE, named("deny")), create(RESOURCE, allowing(peer({})))
    exposed = create(INGRESSES, ingress("shop"))
    assert not await warns(shop, deny, dry_run=True)
    assert await warns(shop, deny, exposed, dry_run=True)
    assert not await warns(shop, exposed, deny, allow)
    assert await warns(shop, Intent(IntentVerb.DELETE, RESOURCE, "default", "allow"))
    assert not await warns(shop, create(RESOURCE, named("another")))


async def test_an_httproute_counts_as_a_route(routed: ExplainedWorld) -> None:
    await routed.route("fine", hostnames=["shop.example"])
    assert await warns(routed, create(RESOURCE, named("deny")))
