"""Test that an Ingress is never served without a protection that another controller gave it."""

from __future__ import annotations

import pytest

from holdfast.api.features.gateway.ingress.annotations import NGINX_PREFIX
from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES, INGRESSES
from holdfast.api.features.gateway.ingress.protections import (
    IGNORE_ANNOTATION,
    UNPROTECTED_ANNOTATION,
    unenforceable,
)
from holdfast.control.features.gateway.controllers.ingress import frontends
from holdfast.control.features.gateway.unprotected_ingresses import keep_serving
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.registry.intents import Intent
from tests.support.ingress_world import IngressWorld, ingress, ingress_class

TRAEFIK = "traefik.ingress.kubernetes.io/router."
MIDDLEWARES = f"{TRAEFIK}middlewares"
PASSWORD = {MIDDLEWARES: "default-password@kubernetescrd"}


@pytest.mark.parametrize(
    ("name", "protecting", "harmless"),
    [
        (MIDDLEWARES, "default-any@kubernetescrd", ""),
        (f"{TRAEFIK}tls.options", "default-clients@kubernetescrd", "default"),
        (f"{TRAEFIK}entrypoints", "vpn", "vpn, websecure"),
        ("traefik.frontend.auth.basic", "ann:hash", ""),
        ("ingress.kubernetes.io/auth-type", "basic", ""),
        ("ingress.kubernetes.io/whitelist-source-range", "10.0.0.0/8", "0.0.0.0/0, ::/0"),
        ("haproxy.org/allow-list", "10.0.0.0/8", ""),
        ("haproxy.org/deny-list", "0.0.0.0/0", ""),
        ("haproxy.org/backend-config-snippet", "http-request deny", "option forwardfor"),
        ("haproxy-ingress.github.io/auth-tls-secret", "clients", ""),
        ("nginx.org/basic-auth-secret", "users", ""),
        ("nginx.org/server-snippets", "auth_basic on;", "gzip on;"),
        ("nginx.com/jwt-key", "key", ""),
        ("konghq.com/plugins", "key-check", ""),
        ("k8s.apisix.apache.org/allowlist-source-range", "10.0.0.0/8", ""),
        ("alb.ingress.kubernetes.io/auth-type", "oidc", "none"),
        ("alb.ingress.kubernetes.io/inbound-cidrs", "10.0.0.0/8", "0.0.0.0/0"),
        ("alb.ingress.kubernetes.io/scheme", "internal", "internet-facing"),
        ("ingress.pomerium.io/policy", "[]", ""),
        ("zalando.org/skipper-filter", 'basicAuth("/users")', ""),
        (f"{NGINX_PREFIX}proxy-ssl-verify", "on", "off"),
        (f"{NGINX_PREFIX}modsecurity-snippet", "SecRuleEngine On", "SecRuleEngine DetectionOnly"),
    ],
)
def test_protections_are_recognized(name: str, protecting: str, harmless: str) -> None:
    assert unenforceable({name: protecting}) == [name]
    assert not unenforceable({name: harmless})


def test_other_annotations_are_no_protections() -> None:
    names = [f"{TRAEFIK}tls", f"{NGINX_PREFIX}auth-url", "haproxy.org/cors-allow-origin"]
    names += ["example.com/author", "alb.ingress.kubernetes.io/ssl-policy", "konghq.com/strip-path"]
    assert not unenforceable(dict.fromkeys(names, "true"))


def statuses(world: IngressWorld, name: str = "web") -> list[int]:
    return [rule.status for rule in world.rules(name)]


def why(world: IngressWorld) -> Diagnosis:
    context = DiagnosisContext(world.cache, world.now)
    return context.rules.examine(context, world.cache.get(INGRESSES, "default", "web"))


async def test_it_fails_closed_when_the_gateway_takes_its_class_over(world: IngressWorld) -> None:
    await world.apply(ingress("web", nginx=PASSWORD, ingressClassName="traefik"))
    await keep_serving(world.registry, world.cache)
    await world.apply(ingress_class("traefik"), resource=INGRESS_CLASSES)
    await keep_serving(world.registry, world.cache)  # A new leader changes nothing either.
    await world.settle(agents=False)
    assert (statuses(world), world.reasons("web")) == ([503], ["FailedClosed"])
    waiver = (
        f"holdfast annotate --overwrite ingress/web -n default {IGNORE_ANNOTATION}={MIDDLEWARES}"
    )
    assert waiver in [hint.command for hint in why(world).hints]

    waived = PASSWORD | {IGNORE_ANNOTATION: MIDDLEWARES}
    await world.apply(ingress("web", nginx=waived, ingressClassName="traefik"))
    assert (statuses(world), world.reasons("web")) == ([0], [])


async def test_an_upgrade_keeps_serving_it_and_reports_that(world: IngressWorld) -> None:
    await world.apply(ingress("web", nginx=PASSWORD))
    entry = world.cache.get(*frontends.SERVICE_KEY)
    service = entry.copy_message()
    service.metadata.ClearField("annotations")  # As the previous release has left it.
    await world.do(Intent.update_of(entry, service))
    await keep_serving(world.registry, world.cache)
    await world.settle(agents=False)
    assert statuses(world) == [0]
    (problem,) = (each for each in why(world).lasting() if each.reason == "ServedUnprotected")
    closing = f"holdfast annotate ingress/web -n default {UNPROTECTED_ANNOTATION}-"
    assert problem.step.command == closing

    added = {UNPROTECTED_ANNOTATION: MIDDLEWARES, "haproxy.org/allow-list": "10.0.0.0/8"}
    for values in (PASSWORD | added, PASSWORD):
        await world.apply(ingress("web", nginx=values))
        assert statuses(world) == [503]
