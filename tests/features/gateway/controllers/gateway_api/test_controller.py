"""Tests that the Gateway API controller converges, and reconciles only what a change affects."""

from __future__ import annotations

import random

import pytest

from holdfast.api.features.gateway import gateway as api
from holdfast.control.features.gateway.controllers.gateway_api.controller import (
    COUNT_INTERVAL_S,
    COUNTED_ROUTES_MAX,
)
from holdfast.control.features.gateway.controllers.gateway_api.objects import KIND_NAMES
from tests.features.gateway.controllers.gateway_api.cluster import (
    WEB,
    GatewayWorld,
    listener,
    terminating,
)

SELECTED = {"namespaces": {"from": "Selector", "selector": {"matchLabels": {"team": "a"}}}}
LISTENERS = (
    listener(),
    listener("selected", hostname="a.example", allowedRoutes=SELECTED),
    listener("passthrough", 443, "TLS", tls={"mode": "Passthrough"}),
    terminating("shop", "TLS", "a.example", namespace="other"),
    listener("tcp", 53, "TCP"),
    listener("udp", 53, "UDP"),
)
PARENTS = (
    {"name": "main", "namespace": "default"},
    {"name": "second", "namespace": "default"},
    {"name": "set", "namespace": "default", "kind": "ListenerSet"},
)


async def disturb(cluster: GatewayWorld, rng: random.Random) -> None:
    """Make one random change."""
    listeners = rng.sample(LISTENERS, rng.randint(1, 3))
    namespace = rng.choice(("default", "other"))
    match rng.randrange(14):
        case 0 | 1:
            allowed = rng.choice(({"namespaces": {"from": "All"}}, SELECTED))
            name = rng.choice(("main", "second"))
            await cluster.gateway(*listeners, name=name, allowedListeners=allowed)
        case 2:
            await cluster.listener_set(rng.choice(("set", "other/set")), *listeners)
        case 3 | 4 | 5:
            await cluster.route(
                f"{namespace}/shop",
                {"backendRefs": [WEB | {"namespace": "other"}]},
                resource=rng.choice((api.HTTP_ROUTES, api.GRPC_ROUTES, api.TLS_ROUTES)),
                parentRefs=rng.sample(PARENTS, rng.randint(1, 3)),
                hostnames=[rng.choice(("a.example", "*.example"))],
            )
        case 6:
            await cluster.label(namespace, team=rng.choice("ab"))
        case 7:
            await cluster.grant(*rng.choice((("Gateway", "Secret"), ("HTTPRoute", "Service"))))
        case 8:
            await cluster.secret("other/shop")
        case 9 | 10:
            await cluster.route(
                rng.choice(("one", "two")),
                {"backendRefs": [WEB | {"weight": rng.randrange(9)}]},
                resource=rng.choice((api.TCP_ROUTES, api.UDP_ROUTES)),
                parentRefs=rng.sample(PARENTS, rng.randint(1, 3)),
            )
        case 11:
            await cluster.tls_policy(f"{namespace}/{rng.choice('ab')}")
        case 12:
            await cluster.ca(f"{namespace}/ca")
        case _:
            resources = [*KIND_NAMES, "secrets", "services", "configmaps"][1:]
            if entries := [entry for name in resources for entry in cluster.cache.list(name)]:
                key = rng.choice(entries).key
                await cluster.remove(key.resource, f"{key.namespace}/{key.name}")


@pytest.mark.parametrize("seed", range(4))
async def test_any_order_of_events_gives_what_a_new_leader_computes(seed: int) -> None:
    cluster, rng = await GatewayWorld(seed).install(), random.Random(seed)
    for _ in range(8):
        for _ in range(4):
            await disturb(cluster, rng)
            for _ in range(rng.randrange(5)):
                await cluster.step()
        await cluster.idle()
        items, revision = cluster.routing_items, cluster.engine.revision
        cluster.restart()
        await cluster.idle()
        assert cluster.routing_items == items
        assert cluster.engine.revision == revision


async def reconciles(cluster: GatewayWorld) -> int:
    """Run the controllers without advancing the clock, and return the number of reconciles."""
    count = 0
    while await cluster.step():
        count += 1
    return count


async def test_changes_do_not_reconcile_unrelated_routes(cluster: GatewayWorld) -> None:
    routes = COUNTED_ROUTES_MAX + 8
    await cluster.gateway()
    for number in range(routes):
        await cluster.route(f"route-{number}")
    await cluster.idle()
    revision = cluster.engine.revision
    cluster.restart()
    await cluster.idle()
    assert cluster.engine.revision == revision, "no partial count is written"

    await cluster.secret("unrelated")
    await cluster.label("other", team="a")
    await cluster.change("services", "web", lambda copy: copy.metadata.labels.update(a="b"))
    assert await reconciles(cluster) == 0
    await cluster.assign_address()
    assert await reconciles(cluster) == 2  # the Gateway, and again after its status write

    for name in ("one", "two"):
        await cluster.route(name)
        assert await reconciles(cluster) == 3  # the route twice, and the Gateway
        assert cluster.served(name) is not None
    assert cluster.listeners()["http"]["attachedRoutes"] == routes
    await cluster.wait(COUNT_INTERVAL_S)
    assert cluster.listeners()["http"]["attachedRoutes"] == routes + 2


async def test_a_valid_route_is_served_throughout_changes_to_its_gateway(
    cluster: GatewayWorld,
) -> None:
    await cluster.gateway()
    await cluster.route("shop", parentRefs=[{"name": "main", "sectionName": "http"}])
    await cluster.idle()
    items = cluster.routing_items

    def check() -> None:
        assert {key: cluster.routing_items.get(key) for key in items} == items

    await cluster.gateway(listener("first", 8080), listener(), allowedListeners=SELECTED)
    await cluster.listener_set("set", listener())
    await cluster.label("default", team="a")
    spec = {"controllerName": api.CONTROLLER_NAME, "description": "changed"}
    await cluster.put(api.GATEWAY_CLASSES, "/holdfast", spec)
    await cluster.settle(check=check)


async def test_a_new_listener_reconciles_only_the_routes_that_it_may_take(
    cluster: GatewayWorld,
) -> None:
    await cluster.gateway()
    for number in range(10):
        await cluster.route(f"host-{number}", hostnames=[f"{number}.example"])
        await cluster.route(f"named-{number}", parentRefs=[{"name": "main", "sectionName": "http"}])
    await cluster.route("shop", hostnames=["a.shop.example"])
    await cluster.route("wildcard", hostnames=["*.example"])
    await cluster.route("waiting", parentRefs=[{"name": "main", "sectionName": "shop"}])
    await cluster.idle()
    await cluster.gateway(listener(), listener("shop", hostname="*.shop.example"))
    assert await reconciles(cluster) < 10
    await cluster.idle()
    counts = {name: item["attachedRoutes"] for name, item in cluster.listeners().items()}
    assert counts == {"http": 22, "shop": 3}


async def test_changes_of_listeners_give_what_a_new_leader_computes(cluster: GatewayWorld) -> None:
    rng = random.Random(1)
    hosts = ("a.example", "b.a.example", "*.example", "*.a.example")
    for number, host in enumerate(hosts):
        for index, fields in enumerate(({}, {"port": 81}, {"sectionName": "one"})):
            references = [{"name": "main", **fields}]
            await cluster.route(f"route-{number}-{index}", parentRefs=references, hostnames=[host])
    listeners = {"fixed": listener("fixed", 82, hostname="a.example")}
    for _ in range(12):
        name, host = rng.choice(("one", "two")), rng.choice((*hosts, ""))
        if listeners.pop(name, None) is None or rng.random() < 0.7:
            fields = {"hostname": host} if host else {}
            listeners[name] = listener(name, rng.choice((80, 81)), **fields)
        await cluster.gateway(*sorted(listeners.values(), key=lambda _: rng.random() < 0.1))
        await cluster.idle()
        items, revision = cluster.routing_items, cluster.engine.revision
        cluster.restart()
        await cluster.idle()
        assert (cluster.routing_items, cluster.engine.revision) == (items, revision)
