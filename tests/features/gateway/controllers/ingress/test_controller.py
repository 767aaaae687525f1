"""Tests for classes, statuses and the shared Service, and for the cost and order of updates."""

from __future__ import annotations

import contextlib
import random

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.ingress.annotations import SHARE_ANNOTATION
from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES, INGRESSES
from holdfast.api.features.gateway.rules import CLASS_ANNOTATION
from holdfast.api.networking.v1.networking_pb2 import Ingress
from holdfast.api.objects.host_ports import HOST_PORTS_ANNOTATION
from holdfast.api.objects.load_balancer_pool import SET_POOL_COMMAND
from holdfast.control.controllers.loadbalancer import LoadBalancerController
from holdfast.control.features.gateway.controllers.addresses import HostPortsController
from holdfast.control.features.gateway.controllers.endpoints import GatewayEndpointsController
from holdfast.control.features.gateway.controllers.ingress import frontends
from holdfast.control.features.gateway.controllers.ingress.controller import IngressController
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.ingress_world import (
    ADDRESS,
    HOST,
    NAMESPACES,
    IngressWorld,
    Tree,
    backend,
    ingress,
    ingress_class,
    key_pair,
    path,
    secret,
    service,
)


async def test_the_service_exists_only_while_an_ingress_does(world: IngressWorld) -> None:
    await world.apply(ingress("foreign", ingressClassName="traefik"))
    assert world.cache.get(*frontends.SERVICE_KEY) is None and not world.routing_items
    await world.apply(ingress("a"))
    entry = world.cache.get(*frontends.SERVICE_KEY)
    assert entry is not None
    for port in entry.message.spec.ports:
        frontend = world.routing_items[frontends.frontend_key(port.port)].frontend
        assert (frontend.port, frontend.tls) == (port.nodePort, port.port == 443)
    assert world.rules("a") and world.status("a") == []
    await world.assign_address()
    assert (world.status("a"), world.status("foreign")) == ([(ADDRESS, "", "")], [])
    await world.remove("a")
    assert world.cache.get(*frontends.SERVICE_KEY) is None and not world.routing_items


async def test_each_ingress_is_told_why_clients_cannot_reach_it(world: IngressWorld) -> None:
    def messages(reason: str) -> list[str]:
        return [message for event_reason, message in world.events if event_reason == reason]

    addresses = LoadBalancerController(), HostPortsController()
    world.start(IngressController(), *addresses, GatewayEndpointsController({}))
    await world.apply(ingress("a"))
    await world.apply(ingress("b", path("/b")))
    assert len(messages("NoAddress")) == len(messages("NotServed")) == 2
    assert SET_POOL_COMMAND in messages("NoAddress")[0]
    assert f"{HOST_PORTS_ANNOTATION}=80,443" in messages("NoAddress")[0]
    assert "holdfast label node" in messages("NotServed")[0]


async def test_a_rejected_service_is_reported_on_the_ingress(world: IngressWorld) -> None:
    metadata = {"name": "quota", "namespace": "kube-system"}
    quota = {"metadata": metadata, "spec": {"hard": {"services.loadbalancers": "0"}}}
    await world.apply(quota, resource="resourcequotas")
    await world.put(ingress("a"))
    for _ in range(20):
        await world.step()
    [(reason, message)] = set(world.events)
    assert reason == "NoAddress" and "quota" in message


async def test_classes(world: IngressWorld) -> None:
    def served() -> list[bool]:
        return [bool(world.rules(name)) for name in ("field", "legacy", "none")]

    await world.apply(ingress_class("holdfast"), resource=INGRESS_CLASSES)
    await world.apply(
        ingress("field", ingressClassName="nginx"),
        ingress("legacy", nginx={CLASS_ANNOTATION: "nginx"}),
        ingress("none"),
    )
    assert served() == [False, False, False]
    await world.apply(ingress_class("nginx"), resource=INGRESS_CLASSES)
    assert served() == [True, True, False]
    await world.apply(ingress_class("holdfast", default=True), resource=INGRESS_CLASSES)
    assert served() == [True, True, True]
    traefik = ingress_class("traefik", "traefik.io/controller", default=True)
    await world.apply(traefik, resource=INGRESS_CLASSES)
    assert served() == [True, True, False]


@pytest.mark.parametrize("is_overwritten", [False, True])
@pytest.mark.parametrize("leader_changes", [False, True])
async def test_only_our_own_status_is_cleared(
    world: IngressWorld, is_overwritten: bool, leader_changes: bool
) -> None:
    def publish(message: Ingress) -> None:
        del message.status.loadBalancer.ingress[:]
        message.status.loadBalancer.ingress.add(ip=ADDRESS)

    await world.apply(ingress("a"))
    await world.assign_address()
    await world.put(ingress("a", ingressClassName="traefik"))
    if is_overwritten:
        await world.change(INGRESSES, "a", publish, "status")
    if leader_changes:
        world.start(IngressController())
    await world.apply()
    assert world.status("a") == ([(ADDRESS,)] if is_overwritten else [])
    await world.change(INGRESSES, "a", publish, "status")
    await world.apply()
    assert world.status("a") == [(ADDRESS,)]
    await world.apply(ingress("a", ingressClassName="holdfast"))
    await world.assign_address()
    await world.apply(ingress("a", ingressClassName="traefik"))
    assert world.status("a") == []


async def test_another_controllers_status_stays_without_a_class(world: IngressWorld) -> None:
    def publish(message: Ingress) -> None:
        message.status.loadBalancer.ingress.add(ip="192.0.2.99")

    await world.apply(ingress_class("holdfast"), resource=INGRESS_CLASSES)
    await world.apply(ingress("a"))
    await world.change(INGRESSES, "a", publish, "status")
    await world.apply(ingress_class("holdfast", default=True), resource=INGRESS_CLASSES)
    await world.assign_address()
    assert world.status("a") == [("192.0.2.99",)]
    await world.apply(ingress("a", ingressClassName="holdfast"))
    assert world.status("a") == [(ADDRESS, "", "")]


async def count_reconciles(world: IngressWorld) -> int:
    count = 0
    while await world.step():
        count += 1
    return count


async def test_a_change_reconciles_only_what_depends_on_it(world: IngressWorld) -> None:
    tls = [{"hosts": [HOST], "secretName": "cert"}]
    await world.apply(secret("cert", key_pair()), resource="secrets")
    await world.apply(*(ingress(f"i{n}", path(f"/{n}"), tls=tls) for n in range(20)))
    for tree in (
        ingress("new", path("/new"), tls=tls),
        ingress("elsewhere", host="b.example"),
        ingress("i0", path("/changed"), tls=tls),
    ):
        await world.put(tree)
        assert await count_reconciles(world) == 1
    await world.put(service("unrelated"), "services")
    await world.put(secret("unrelated", {}), "secrets")
    assert await count_reconciles(world) == 0


def random_ingress(rng: random.Random, name: str) -> Tree:
    choices = (
        ("canary", "true"),
        ("canary-weight", str(rng.randrange(100))),
        ("use-regex", "true"),
        ("from-to-www-redirect", "true"),
        ("auth-url", "https://$host/a/auth"),
        (SHARE_ANNOTATION, rng.choice(NAMESPACES)),
    )
    to = backend(rng.choice(("web", "next")))
    specs = (
        {},
        {"tls": [{"secretName": "cert"}]},
        {"defaultBackend": to},
        {"defaultBackend": to, "rules": []},
        {"ingressClassName": "nginx"},
    )
    return ingress(
        name,
        path(rng.choice(("/", "/a")), to=to),
        host=rng.choice((HOST, HOST, f"www.{HOST}", "*.example", "")),
        nginx=dict(rng.sample(choices, rng.randrange(3))),
        **rng.choice(specs),
    )


async def random_change(world: IngressWorld, rng: random.Random) -> None:
    namespace = rng.choice(NAMESPACES)
    any_ingress = (INGRESSES, random_ingress(rng, f"{namespace}/i{rng.randrange(4)}"))
    resource, tree = rng.choice(
        (
            *[any_ingress] * 6,
            ("services", service("next", namespace)),
            ("secrets", secret("cert", key_pair(), namespace)),
            (INGRESS_CLASSES, ingress_class("nginx")),
        )
    )
    key = (resource, tree["metadata"].get("namespace", ""), tree["metadata"]["name"])
    if world.cache.get(*key) and (resource != INGRESSES or rng.random() < 0.3):
        await world.do(Intent(IntentVerb.DELETE, *key))
    else:
        with contextlib.suppress(ApiError):  # it would take over a host
            await world.put(tree, resource)


@pytest.mark.parametrize("seed", range(5))
async def test_a_new_leader_computes_the_same_after_any_history(seed: int) -> None:
    world, rng = await IngressWorld(seed).boot(), random.Random(seed)
    for _ in range(4):
        for _ in range(15):
            await random_change(world, rng)
            for _ in range(rng.randrange(8)):
                await world.step()
        await world.apply()
        items, revision = world.routing_items, world.engine.revision
        world.start(IngressController())
        await world.apply()
        assert (world.routing_items, world.engine.revision) == (items, revision)
        for entry in world.cache.list(INGRESSES):
            name = "/".join(entry.key[1:])
            errors = [https_error for _, _, https_error in world.status(name)]
            assert errors == world.reasons(name)[:1]
