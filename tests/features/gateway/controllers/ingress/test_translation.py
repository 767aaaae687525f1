"""Tests for the routing items of Ingresses: paths, backends, TLS and annotations."""

from __future__ import annotations

import pytest

from holdfast.api.rpc.v1.gateways_pb2 import BackendReference, RouteRule, ValueMatch
from tests.support.ingress_world import (
    HOST,
    IngressWorld,
    Tree,
    backend,
    ingress,
    key_pair,
    path,
    secret,
    service,
)

REGEX = ValueMatch.REGULAR_EXPRESSION
TLS = [{"hosts": [HOST], "secretName": "cert"}]
BASIC = {"auth-type": "basic", "auth-secret": "users"}
CHALLENGES = {"holdfast.dev/challenge-service": "next"}


def path_match(rule: RouteRule) -> tuple[int, str]:
    return rule.matches[0].path.type, rule.matches[0].path.value


def weights(rule: RouteRule) -> list[tuple[str, int]]:
    return [(weighted.reference.service, weighted.weight) for weighted in rule.backends]


@pytest.mark.parametrize(
    ("value", "path_type", "nginx", "expected"),
    [
        ("/", "Prefix", {}, (ValueMatch.PREFIX, "")),
        ("/a/b/", "Prefix", {}, (ValueMatch.PREFIX, "/a/b")),
        ("/a/", "Exact", {}, (ValueMatch.EXACT, "/a/")),
        ("/a", "ImplementationSpecific", {}, (ValueMatch.CHARACTER_PREFIX, "/a")),
        ("", "ImplementationSpecific", {}, (ValueMatch.PREFIX, "")),
        ("/a.*", "Prefix", {"use-regex": "true"}, (REGEX, "/a.*")),
        ("/a|/b", "Exact", {"use-regex": "true"}, (REGEX, "(?:/a|/b)$")),
        ("/a/(.*)", "Prefix", {"rewrite-target": "/$1"}, (REGEX, "/a/(.*)")),
        ("/", "Prefix", {"rewrite-target": "/"}, (ValueMatch.PREFIX, "")),
    ],
)
async def test_paths(
    world: IngressWorld, value: str, path_type: str, nginx: Tree, expected: tuple[int, str]
) -> None:
    await world.apply(ingress("a", path(value, path_type), nginx=nginx))
    (rule,) = world.rules("a")
    assert path_match(rule) == expected
    assert rule.HasField("rewrite") == (nginx.get("rewrite-target") == "/$1")
    assert weights(rule) == [("web", 1)]


async def test_a_regular_expression_does_not_shadow_a_longer_prefix(world: IngressWorld) -> None:
    await world.apply(ingress("admin", path("/admin.v1"), path("/api")))
    await world.apply(ingress("all", path("/(.*)"), nginx={"rewrite-target": "/$1"}))
    (admin, api), (everything,) = world.rules("admin"), world.rules("all")
    assert path_match(admin) == (REGEX, r"/admin\x2ev1(?:/|$)")
    assert (
        admin.matches[0].precedence < api.matches[0].precedence < everything.matches[0].precedence
    )
    await world.remove("all")
    assert path_match(world.rules("admin")[0]) == (ValueMatch.PREFIX, "/admin.v1")


async def test_an_invalid_path_is_skipped_unless_it_is_protected(world: IngressWorld) -> None:
    paths, nginx = (path("/admin/(?!public)"), path("/ok")), {"use-regex": "true"}
    await world.apply(ingress("a", *paths, nginx=nginx))
    assert [path_match(rule) for rule in world.rules("a")] == [(REGEX, "/ok")]
    assert world.reasons("a") == ["InvalidPath"]
    await world.apply(ingress("a", *paths, nginx=nginx | {"allowlist-source-range": "10.0.0.0/8"}))
    closed = world.rules("a")[0]
    assert (path_match(closed), closed.status) == ((REGEX, "/admin/"), 503)


async def test_the_older_of_two_equal_paths_wins(world: IngressWorld) -> None:
    await world.apply(ingress("z", path("/a")), ingress("a", path("/a/")))
    assert world.rules("z")[0].matches[0].precedence < world.rules("a")[0].matches[0].precedence
    assert (world.reasons("z"), world.reasons("a")) == ([], ["PathConflict"])


async def test_default_backends(world: IngressWorld) -> None:
    await world.apply(
        ingress("host", path("/a"), defaultBackend=backend("next")),
        ingress("all", rules=[], defaultBackend=backend()),
    )
    assert [weights(rule) for rule in world.rules("host")] == [[("web", 1)], [("next", 1)]]
    routes = [item.route for item in world.routing_items.values() if item.HasField("route")]
    assert {route.owner.name: route.fallback for route in routes} == {"host": False, "all": True}


async def test_backends_follow_their_services(world: IngressWorld) -> None:
    bucket = {"resource": {"apiGroup": "example.com", "kind": "Bucket", "name": "files"}}
    backends = (backend("late", "grpc"), backend("web", "none"), bucket, backend("web", "http"))
    await world.apply(ingress("a", *(path(f"/{n}", to=to) for n, to in enumerate(backends))))
    assert [rule.status for rule in world.rules("a")] == [503, 503, 503, 0]
    assert world.reasons("a") == ["BackendNotFound", "BackendNotFound", "UnsupportedBackend"]
    await world.apply(service("late"), resource="services")
    assert world.rules("a")[0].backends[0].reference == BackendReference(
        namespace="default", service="late", port=90, protocol=BackendReference.H2C
    )


async def test_a_bad_secret_affects_only_its_host(world: IngressWorld) -> None:
    await world.apply(secret("good", key_pair()), resource="secrets")
    await world.apply(ingress("a", tls=[*TLS, {"hosts": ["b.example"], "secretName": "good"}]))
    for data in (None, key_pair() | {"tls.key": b"broken"}):
        if data:
            await world.apply(secret("cert", data), resource="secrets")
        assert world.tls_hosts() == {"b.example": "a"}
        assert world.status("a") == [("", "", "InvalidCertificate")]
        assert weights(world.rules("a")[0]) == [("web", 1)]
    await world.apply(secret("cert", key_pair()), resource="secrets")
    assert world.tls_hosts() == {"b.example": "a", HOST: "a"}
    assert world.status("a") == []
    assert [reason for reason, _ in world.events] == ["InvalidCertificate"] * 2


async def test_tls_redirects_the_whole_host_except_challenges(world: IngressWorld) -> None:
    challenge = path("/.well-known/acme-challenge/x_Y-1", "ImplementationSpecific")
    await world.apply(ingress("plain", path("/plain")))
    assert not world.rules("plain")[0].redirect_to_https
    await world.apply(
        ingress("main", path("/(.*)"), tls=TLS, nginx={"use-regex": "true"}),
        ingress("off", path("/off"), nginx={"ssl-redirect": "false"}),
        ingress("solver", challenge, nginx=BASIC | {"force-ssl-redirect": "true"}),
    )
    redirects = [world.rules(name)[0].redirect_to_https for name in ("plain", "main", "off")]
    assert redirects == [True, True, False]
    (solver,) = world.rules("solver")
    assert [field.name for field, _ in solver.ListFields()] == ["matches", "backends"]
    assert path_match(solver) == (ValueMatch.EXACT, challenge["path"])


async def test_passthrough(world: IngressWorld) -> None:
    nginx = {"ssl-passthrough": "true"}
    await world.apply(ingress("a", nginx=nginx), ingress("b", host="*.example", nginx=nginx))
    tls_host = world.routing_items[f"ingress/tls/default/a/{HOST}"].tls_host
    assert tls_host.backends[0].reference.protocol == BackendReference.TCP
    assert world.tls_hosts() == {HOST: "a"}
    await world.apply(ingress("a", nginx=nginx | {"denylist-source-range": "10.0.0.1"}))
    assert (world.tls_hosts(), world.rules("a")[0].status) == ({}, 503)


async def test_https_backends_get_the_server_name_on_request(world: IngressWorld) -> None:
    secure, named = {"backend-protocol": "HTTPS"}, {"holdfast.dev/send-server-name": "true"}
    for host, nginx, expected in (
        (HOST, secure, ""),
        (HOST, named, ""),
        (HOST, secure | named, HOST),
        ("*.example", secure | named, "www.example"),
    ):
        await world.apply(ingress("a", host=host, nginx=nginx))
        assert world.rules("a", host)[0].backends[0].reference.server_name == expected


@pytest.mark.parametrize(
    "nginx",
    [
        {"backend-protocol": "HTTPS", "holdfast.dev/maintenance": "true"},
        {"ssl-passthrough": "true"},
        {"permanent-redirect": "https://other.example$request_uri"},
    ],
)
async def test_plain_challenges_go_to_their_service(world: IngressWorld, nginx: Tree) -> None:
    await world.apply(ingress("a", tls=TLS, nginx=nginx | CHALLENGES))
    route = world.routing_items[f"ingress/challenges/default/a/{HOST}"].route
    assert [each.listener for each in route.attachments] == ["ingress/listener/80"]
    (rule,) = route.rules
    assert [field.name for field, _ in rule.ListFields()] == ["matches", "backends"]
    assert path_match(rule) == (ValueMatch.PREFIX, "/.well-known/acme-challenge")
    assert weights(rule) == [("next", 1)]
    assert rule.backends[0].reference.protocol == BackendReference.HTTP1


async def test_the_challenge_service_bypasses_no_protection(world: IngressWorld) -> None:
    key = f"ingress/challenges/default/a/{HOST}"
    await world.apply(ingress("a", nginx=CHALLENGES | {"allowlist-source-range": "192.0.2.0/24"}))
    assert world.routing_items[key].route.rules[0].allowed_sources == ["192.0.2.0/24"]
    await world.apply(ingress("a", nginx=CHALLENGES | BASIC))
    assert key not in world.routing_items


async def test_app_root_and_www_redirect(world: IngressWorld) -> None:
    await world.apply(ingress("a", nginx={"app-root": "/app", "from-to-www-redirect": "true"}))
    root, (www,) = world.rules("a")[1], world.rules("a", f"www.{HOST}")
    assert path_match(root) == (ValueMatch.EXACT, "/")
    assert (root.redirect.status, root.redirect.path.full_path) == (302, "/app")
    assert (www.redirect.status, www.redirect.hostname) == (308, HOST)


async def test_the_affinity_cookie_defaults_to_the_path(world: IngressWorld) -> None:
    await world.apply(ingress("a", path("/a/"), path("/a;b"), nginx={"affinity": "cookie"}))
    assert [rule.affinity.path for rule in world.rules("a")] == ["/a", "/"]


@pytest.mark.parametrize(
    ("layout", "data", "users"),
    [
        ("auth-file", {"auth": b"# team\nann:$apr1$x$y:note\r\n\n"}, {"ann": "$apr1$x$y"}),
        ("auth-map", {"ann": b"{SHA}abc=\n"}, {"ann": "{SHA}abc="}),
        ("auth-file", {"ann": b"{SHA}abc="}, {}),
        ("auth-file", {"auth": b"ann:\n"}, {}),
    ],
)
async def test_basic_authentication(
    world: IngressWorld, layout: str, data: dict[str, bytes], users: dict[str, str]
) -> None:
    await world.apply(ingress("a", nginx=BASIC | {"auth-secret-type": layout}))
    assert (world.rules("a")[0].status, world.reasons("a")) == (503, ["FailedClosed"])
    await world.apply(secret("users", data), resource="secrets")
    (rule,) = world.rules("a")
    assert dict(rule.basic_authentication.users) == users
    assert (rule.status, bool(rule.backends)) == ((0, True) if users else (503, False))


async def test_external_authentication_by_a_service(world: IngressWorld) -> None:
    await world.apply(ingress("a", nginx={"auth-url": "http://sso.other.svc.cluster.local:90/a?b"}))
    assert world.rules("a")[0].status == 503
    await world.apply(service("sso", "other"), resource="services")
    authentication = world.rules("a")[0].external_authentication
    assert authentication.backend == BackendReference(namespace="other", service="sso", port=90)
    assert (authentication.host, authentication.path) == ("sso.other.svc.cluster.local", "/a?b")


async def test_external_authentication_on_the_same_host(world: IngressWorld) -> None:
    nginx = {"auth-url": "https://$host/oauth2/auth"}
    proxy = path("/oauth2", to=backend("next"))
    await world.apply(ingress("site"), ingress("a", path("/private"), nginx=nginx))
    assert world.rules("a")[0].status == 503, "the site itself must not authenticate"
    await world.apply(ingress("other/proxy", proxy))
    assert world.rules("a")[0].status == 503, "nor a namespace that may not use the host"
    await world.apply(ingress("proxy", proxy))
    authentication = world.rules("a")[0].external_authentication
    assert (authentication.backend.service, authentication.host) == ("next", HOST)
    await world.apply(ingress("proxy", proxy, nginx={"rewrite-target": "/"}))
    assert world.rules("a")[0].status == 503


async def test_a_canary_is_merged_into_its_primary(world: IngressWorld) -> None:
    def canary(name: str, weight: int) -> Tree:
        nginx = {"canary": "true", "canary-weight": str(weight), "canary-by-cookie": "beta"}
        return ingress(name, path(to=backend("next")), nginx=nginx)

    await world.apply(canary("canary", 10))
    assert (world.rules("canary"), world.reasons("canary")) == ([], ["UnusedCanary"])
    await world.apply(ingress("main"), canary("second", 50))
    assert weights(world.rules("main")[0]) == [("web", 90), ("next", 10)]
    assert [override.backend for override in world.rules("main")[0].overrides] == [1, 0]
    assert (world.status("canary"), world.reasons("second")) == ([], ["UnusedCanary"])
    await world.apply(canary("canary", 100))
    assert weights(world.rules("main")[0]) == [("web", 0), ("next", 100)]
    await world.remove("next", "services")
    assert weights(world.rules("main")[0]) == [("web", 1)]


async def test_maintenance_spares_challenges_and_grpc_is_streamed(world: IngressWorld) -> None:
    paths = path(), path("/.well-known/acme-challenge/"), path("/rpc", to=backend(port="grpc"))
    switches = {"holdfast.dev/maintenance": "true", "holdfast.dev/compression": "true"}
    await world.apply(ingress("a", *paths, nginx=switches))
    assert [
        (rule.compresses, rule.HasField("maintenance"), rule.streams_requests)
        for rule in world.rules("a")
    ] == [(True, True, False), (True, False, False), (True, True, True)]
    await world.apply(ingress("a", nginx={"proxy-request-buffering": "off"}))
    assert [rule.streams_requests for rule in world.rules("a")] == [True]
    await world.apply(ingress("a", nginx=switches | {"ssl-passthrough": "true"}))
    assert [rule.status for rule in world.rules("a")] == [503]
    assert world.reasons("a") == ["FailedClosed"]
