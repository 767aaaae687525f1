"""Tests for HTTPRoutes, GRPCRoutes and TLSRoutes: attachment, translation and statuses."""

from __future__ import annotations

import re

import pytest
from google.protobuf import text_format

from holdfast.api.features.gateway.gateway import (
    GRPC_ROUTES,
    HTTP_ROUTES,
    REFERENCE_GRANTS,
    TLS_ROUTES,
)
from holdfast.api.rpc.v1.gateways_pb2 import BackendReference, RouteRule, ValueMatch
from holdfast.control.features.gateway.controllers.gateway_api import hostnames, matches
from holdfast.control.features.gateway.controllers.gateway_api.objects import SpecError, Tree
from holdfast.control.features.gateway.controllers.gateway_api.rules import timeout_ms
from tests.features.gateway.controllers.gateway_api.cluster import (
    WEB,
    GatewayWorld,
    definition,
    listener,
    summary,
    terminating,
)

PASSTHROUGH = listener("passthrough", 443, "TLS", tls={"mode": "Passthrough"})


def rule(prefix: str, **fields: object) -> Tree:
    return {"matches": [{"path": {"value": prefix}}], "backendRefs": [WEB], **fields}


def header_filter(**changes: object) -> Tree:
    return {"type": "RequestHeaderModifier", "requestHeaderModifier": changes}


async def rules_of(cluster: GatewayWorld, name: str, kind: str = "HTTPRoute") -> list[RouteRule]:
    await cluster.idle()
    route = cluster.served(name, kind)
    assert route is not None
    return list(route.rules)


@pytest.mark.parametrize(
    ("listener_hostname", "route_hostnames", "shared"),
    [
        ("", [], [""]),
        ("a.example", [], ["a.example"]),
        ("", ["b.example", "*.example"], ["*.example", "b.example"]),
        ("a.example", ["*.example", "a.example", "b.example"], ["a.example"]),
        ("*.example", ["example", "a.b.example", "*.c.example"], ["*.c.example", "a.b.example"]),
        ("*.a.example", ["*.example"], ["*.a.example"]),
        ("*.a.example", ["a.example", "ba.example"], []),
    ],
)
def test_hostname_intersection(
    listener_hostname: str, route_hostnames: list[str], shared: list[str]
) -> None:
    assert hostnames.intersection(listener_hostname, route_hostnames) == shared


@pytest.mark.parametrize(
    ("timeouts", "expected_ms"),
    [
        ({}, 0),
        ({"request": "0s"}, -1),
        ({"request": "1m30s5ms"}, 90_005),
        ({"request": "0s", "backendRequest": "500ms"}, 500),
        ({"request": "1h", "backendRequest": "2s"}, 2000),
    ],
)
def test_timeouts(timeouts: Tree, expected_ms: int) -> None:
    assert timeout_ms(timeouts, "timeouts") == expected_ms


@pytest.mark.parametrize("expression", ["(", "a)|(b", r"(a)\1", "(?=a)", "(a{99}){9}b{999}", "\n"])
def test_invalid_and_large_expressions_are_rejected(expression: str) -> None:
    with pytest.raises(SpecError, match=r"match\.path\.value"):
        matches.http_match(
            {"path": {"type": "RegularExpression", "value": expression}}, "", "match"
        )


@pytest.mark.parametrize(
    ("method", "expected"),
    [
        ({"service": "a.Shop"}, ["/a.Shop/Buy", "/a.Shop/BuyAll"]),
        ({"method": "Buy"}, ["/a.Shop/Buy", "/aXShop/Buy"]),
        ({"type": "RegularExpression", "method": "^Sell|BuyA.*$"}, ["/a.Shop/BuyAll"]),
    ],
)
def test_partial_grpc_methods(method: Tree, expected: list[str]) -> None:
    expression = matches.grpc_match({"method": method}, "", "match").path.value
    paths = ["/a.Shop/Buy", "/a.Shop/BuyAll", "/aXShop/Buy"]
    assert [path for path in paths if re.match(expression, path)] == expected


async def test_a_rule_is_translated_completely(cluster: GatewayWorld) -> None:
    await cluster.gateway()
    h2c = {"port": 81, "appProtocol": "kubernetes.io/h2c"}
    await cluster.put("services", "h2c", {"ports": [h2c]})
    headers = [{"name": "X-A", "value": "1"}, {"name": "x-a", "value": "2"}]
    query = [{"type": "RegularExpression", "name": "Q", "value": "a|b"}]
    path = {"type": "ReplacePrefixMatch", "replacePrefixMatch": ""}
    await cluster.route(
        "shop",
        {
            "name": "named",
            "matches": [{"path": {"value": "/a/"}, "headers": headers, "queryParams": query}],
            "filters": [
                header_filter(set=headers),
                {"type": "URLRewrite", "urlRewrite": {"hostname": "b.example", "path": path}},
                {"type": "CORS", "cors": {"allowOrigins": ["*"]}},
            ],
            "timeouts": {"request": "2s"},
            "backendRefs": [
                {"name": "h2c", "port": 81, "weight": 3, "filters": [header_filter(remove=["B"])]}
            ],
        },
        {"filters": [{"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}}]},
    )
    forwarding, redirecting = await rules_of(cluster, "shop")
    forwarding.matches[0].ClearField("precedence")
    expected = """
        matches {
          path { value: "/a" }
          headers { type: EXACT name: "x-a" value: "1" }
          query_parameters { type: REGULAR_EXPRESSION name: "Q" value: "^(?:a|b)$" }
        }
        cors { allow_origins: "*" max_age_s: 5 }
        rewrite { hostname: "b.example" path { prefix: "/" } }
        request_headers { set { name: "X-A" value: "1" } }
        backends {
          reference { namespace: "default" service: "h2c" port: 81 protocol: H2C }
          weight: 3
          request_headers { remove: "B" }
        }
        timeout_ms: 2000
        streams_requests: true
    """
    assert forwarding == text_format.Parse(expected, RouteRule())
    assert (redirecting.redirect.status, redirecting.redirect.scheme) == (302, "https")
    assert cluster.parent("shop") == {
        "Accepted": "True/Accepted",
        "ResolvedRefs": "True/ResolvedRefs",
    }


async def test_precedence_across_routes(cluster: GatewayWorld) -> None:
    await cluster.gateway()
    condition = [{"name": "a", "value": "1"}]
    await cluster.route("old", rule("/"), rule("/"))
    cluster.now += 1
    await cluster.route("new-b", rule("/"))
    await cluster.route("new", rule("/"))
    await cluster.route("query", {"matches": [{"queryParams": condition}]})
    await cluster.route("header", {"matches": [{"headers": condition}]})
    await cluster.route("method", {"matches": [{"method": "GET"}]})
    precedences = [
        translated.matches[0].precedence
        for name in ("method", "header", "query", "old", "new", "new-b")
        for translated in await rules_of(cluster, name)
    ]
    assert precedences == sorted(set(precedences))


@pytest.mark.parametrize(
    ("name", "spec", "reason"),
    [
        ("shop", {"parentRefs": [{"name": "main", "sectionName": "x"}]}, "NoMatchingParent"),
        ("shop", {"parentRefs": [{"name": "main", "port": 81}]}, "NoMatchingParent"),
        ("shop", {"parentRefs": [{"name": "main", "port": 443}]}, "NotAllowedByListeners"),
        ("other/shop", {}, "NotAllowedByListeners"),
        ("shop", {"hostnames": ["example"]}, "NoMatchingListenerHostname"),
    ],
)
async def test_a_route_that_does_not_attach_says_why(
    cluster: GatewayWorld, name: str, spec: Tree, reason: str
) -> None:
    await cluster.gateway(listener(hostname="*.example"), PASSTHROUGH)
    await cluster.route(name, **spec)
    await cluster.idle()
    assert cluster.parent(name) == {
        "Accepted": f"False/{reason}",
        "ResolvedRefs": "True/ResolvedRefs",
    }
    assert cluster.served(name) is None
    assert [status["attachedRoutes"] for status in cluster.listeners().values()] == [0, 0]


@pytest.mark.parametrize(
    ("backend", "reason"),
    [
        ({"name": "missing"}, "BackendNotFound"),
        ({"port": 81}, "BackendNotFound"),
        ({"kind": "Bucket"}, "InvalidKind"),
        ({"namespace": "other"}, "RefNotPermitted"),
        ({"namespace": "other", "name": "missing"}, "RefNotPermitted"),
        ({"name": "secure"}, "UnsupportedProtocol"),
    ],
)
async def test_an_invalid_backend_keeps_its_share(
    cluster: GatewayWorld, backend: Tree, reason: str
) -> None:
    await cluster.gateway()
    await cluster.put("services", "secure", {"ports": [{"port": 80, "appProtocol": "https"}]})
    await cluster.route("shop", {"backendRefs": [WEB, WEB | backend]})
    [translated] = await rules_of(cluster, "shop")
    shares = [(item.HasField("reference"), item.weight) for item in translated.backends]
    assert shares == [(True, 1), (False, 1)]
    assert cluster.parent("shop") == {
        "Accepted": "True/Accepted",
        "ResolvedRefs": f"False/{reason}",
    }


async def test_a_backend_follows_its_grant_and_service(cluster: GatewayWorld) -> None:
    async def is_valid() -> bool:
        return (await rules_of(cluster, "shop"))[0].backends[0].HasField("reference")

    await cluster.gateway()
    await cluster.route("shop", {"backendRefs": [WEB | {"namespace": "other"}]})
    await cluster.grant("GRPCRoute", "Service")
    assert not await is_valid()
    await cluster.grant("HTTPRoute", "Service")
    assert await is_valid()
    await cluster.remove("services", "other/web")
    assert not await is_valid()
    await cluster.put("services", "other/web", {"ports": [{"port": 80}]})
    assert await is_valid()
    await cluster.remove(REFERENCE_GRANTS, "other/grant")
    assert not await is_valid()


@pytest.mark.parametrize(
    "unsupported",
    [
        {"type": "ExtensionRef", "extensionRef": {"group": "a.io", "kind": "Auth", "name": "a"}},
        {"type": "RequestMirror"},
        header_filter(set=[{"name": "A", "value": "1\r\nB: 2"}]),
        header_filter(remove=["not a name"]),
        header_filter(remove=["Content-Length"]),
        {
            "type": "URLRewrite",
            "urlRewrite": {"path": {"type": "ReplaceFullPath", "replaceFullPath": "/a b"}},
        },
    ],
)
async def test_a_rule_with_an_unsupported_filter_responds_with_500(
    cluster: GatewayWorld, unsupported: Tree
) -> None:
    await cluster.gateway()
    await cluster.route("partly", rule("/"), rule("/admin", filters=[unsupported]))
    await cluster.route("wholly", {"backendRefs": [WEB | {"filters": [unsupported]}]})
    rules = [*await rules_of(cluster, "partly"), *await rules_of(cluster, "wholly")]
    assert [(item.status, len(item.backends)) for item in rules] == [(0, 1), (500, 0), (500, 0)]
    assert cluster.parent("partly")["PartiallyInvalid"] == "True/UnsupportedValue"
    message = cluster.status(HTTP_ROUTES, "partly")["parents"][0]["conditions"][2]["message"]
    assert message.startswith("Dropped Rule")
    assert "spec.rules[1].filters[0]" in message
    assert cluster.parent("wholly")["Accepted"] == "False/UnsupportedValue"
    assert cluster.listeners()["http"]["attachedRoutes"] == 1


async def test_the_fields_of_a_newer_crd_fail_closed() -> None:
    crd = definition(HTTP_ROUTES)
    for version in crd["spec"]["versions"]:
        schema = version["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
        fields = schema["rules"]["items"]["properties"]
        fields["retry"] = fields["matches"]["items"]["properties"]["client"] = {"type": "string"}
    cluster = await GatewayWorld().install(crd)
    await cluster.gateway()
    await cluster.route("shop", rule("/a", retry="x"), {"matches": [{"client": "x"}]}, rule("/"))
    rules = await rules_of(cluster, "shop")
    assert [(item.matches[0].path.value, item.status) for item in rules] == [("/a", 500), ("", 0)]
    assert cluster.parent("shop")["PartiallyInvalid"] == "True/UnsupportedValue"


async def test_only_our_entries_of_the_status_are_changed(cluster: GatewayWorld) -> None:
    await cluster.gateway()
    await cluster.route("shop")
    await cluster.idle()
    [ours] = cluster.status(HTTP_ROUTES, "shop")["parents"]
    foreign = ours | {"controllerName": "example.com/other"}
    await cluster.put(HTTP_ROUTES, "shop", {}, {"parents": [foreign]})
    await cluster.idle()
    parents = cluster.status(HTTP_ROUTES, "shop")["parents"]
    assert [parents[0], summary(parents[1])] == [foreign, summary(ours)]
    await cluster.route("shop", parentRefs=[{"name": "elsewhere"}])
    await cluster.idle()
    assert cluster.status(HTTP_ROUTES, "shop")["parents"] == [foreign]
    assert cluster.listeners()["http"]["attachedRoutes"] == 0
    assert cluster.served("shop") is None


async def test_a_grpc_route_uses_http2(cluster: GatewayWorld) -> None:
    await cluster.gateway()
    match = {"method": {"service": "a.Shop", "method": "Buy"}}
    await cluster.route("shop", {"matches": [match], "backendRefs": [WEB]}, resource=GRPC_ROUTES)
    [translated] = await rules_of(cluster, "shop", "GRPCRoute")
    assert translated.matches[0].path == ValueMatch(type=ValueMatch.EXACT, value="/a.Shop/Buy")
    assert translated.backends[0].reference.protocol == BackendReference.H2C


async def test_tls_routes_get_only_the_hostnames_of_their_own_listeners(
    cluster: GatewayWorld,
) -> None:
    def routed() -> list[tuple[str, int, bool]]:
        hosts = [host for host in cluster.tls_hosts() if host.backends]
        return [(host.hostname, len(host.certificates), host.forwards_tcp) for host in hosts]

    await cluster.gateway(
        PASSTHROUGH, terminating("web", hostname="*.web.example"), terminating("db", "TLS", "db.io")
    )
    await cluster.secret("web")
    await cluster.secret("db")
    await cluster.route("all", resource=TLS_ROUTES, hostnames=["a.io", "a.web.example", "db.io"])
    await cluster.idle()
    assert routed() == [("a.io", 0, False), ("db.io", 1, True)]
    assert [status["attachedRoutes"] for status in cluster.listeners().values()] == [1, 0, 1]
    # Without its certificate, the listener must not pass the encrypted bytes through.
    await cluster.remove("secrets", "db")
    await cluster.idle()
    assert routed() == [("a.io", 0, False)]
    assert "db.io" in [host.hostname for host in cluster.tls_hosts()]


async def test_mirrors_have_shares_and_need_grants(cluster: GatewayWorld) -> None:
    async def mirrors() -> list[tuple[str, float]]:
        await cluster.idle()
        route = cluster.served("shop")
        assert route is not None
        assert route.rules[0].backends[0].HasField("reference")
        return [(item.backend.namespace, item.fraction) for item in route.rules[0].mirrors]

    trees = [
        {"backendRef": WEB, "percent": 0},
        {"backendRef": WEB, "fraction": {"numerator": 1, "denominator": 8}},
        {"backendRef": WEB | {"namespace": "other"}},
    ]
    filters = [{"type": "RequestMirror", "requestMirror": tree} for tree in trees]
    await cluster.gateway()
    await cluster.route("shop", {"backendRefs": [WEB], "filters": filters})
    assert await mirrors() == [("default", 0), ("default", 0.125)]
    assert cluster.parent("shop")["ResolvedRefs"] == "False/RefNotPermitted"
    await cluster.grant("HTTPRoute", "Service")
    assert (await mirrors())[2:] == [("other", 1)]
