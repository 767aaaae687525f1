"""Tables of ingress-nginx's annotations, and of the rules and problems that they become."""

from __future__ import annotations

from typing import Any

import pytest
from google.protobuf.json_format import ParseDict

from holdfast.api.features.gateway.ingress.annotations import (
    NGINX_PREFIX,
    IngressOptions,
    parse_options,
)
from holdfast.api.networking.v1.networking_pb2 import Ingress
from holdfast.api.rpc.v1.gateways_pb2 import RouteRule, ValueMatch

AUTH_URL = {"auth-url": "https://$host/oauth2/auth"}


def parse(annotations: dict[str, str]) -> IngressOptions:
    ingress = Ingress()
    ingress.metadata.namespace = "shop"
    ingress.metadata.annotations.update(
        {NGINX_PREFIX + name: value for name, value in annotations.items()}
    )
    return parse_options(ingress)


@pytest.mark.parametrize(
    ("annotations", "rule"),
    [
        ({"force-ssl-redirect": "True"}, {"redirect_to_https": True}),
        (
            {"permanent-redirect": "https://a.example/b"},
            {"redirect": {"status": 301, "location": "https://a.example/b"}},
        ),
        (
            {"permanent-redirect": "https://a.test$request_uri", "permanent-redirect-code": "308"},
            {"redirect": {"status": 308, "scheme": "https", "hostname": "a.test"}},
        ),
        (
            {"permanent-redirect": "http://a.test", "temporal-redirect": "http://b.test"},
            {"redirect": {"status": 302, "location": "http://b.test"}},
        ),
        (
            {"rewrite-target": "/$2", "upstream-vhost": "a.test:81"},
            {"rewrite": {"hostname": "a.test:81", "path": {"template": "/$2"}}},
        ),
        (
            {"x-forwarded-prefix": "/a"},
            {"request_headers": {"set": [{"name": "x-forwarded-prefix", "value": "/a"}]}},
        ),
        ({"proxy-body-size": "8M"}, {"body_bytes_max": 8 << 20}),
        ({"proxy-body-size": "0"}, {}),
        ({"proxy-read-timeout": "5"}, {"timeout_ms": 5000}),
        ({"proxy-send-timeout": "5"}, {"timeout_ms": 60_000}),
        ({"proxy-read-timeout": "5s", "proxy-send-timeout": "90"}, {"timeout_ms": 90_000}),
        (
            {"whitelist-source-range": "10.1.2.3/8, ::1", "denylist-source-range": "10.0.0.1"},
            {"allowed_sources": ["10.0.0.0/8", "::1/128"], "denied_sources": ["10.0.0.1/32"]},
        ),
        (
            {"limit-rps": "10", "limit-rpm": "120", "limit-whitelist": "10.0.0.0/8"},
            {
                "rate_limit": {
                    "requests_per_second": 2,
                    "burst": 600,
                    "exempt_sources": ["10.0.0.0/8"],
                }
            },
        ),
        (
            {"affinity": "cookie", "session-cookie-expires": "60"},
            {"affinity": {"name": "INGRESSCOOKIE", "max_age_s": 60}},
        ),
        (
            {"auth-type": "basic", "auth-secret": "shop/users", "auth-realm": "Staff only"},
            {
                "basic_authentication": {"realm": "Staff only"},
                "request_headers": {"remove": ["authorization"]},
            },
        ),
        (
            AUTH_URL | {"auth-signin": "https://$http_host/in", "auth-response-headers": "X-A, b"},
            {
                "external_authentication": {
                    "path": "/oauth2/auth",
                    "sign_in_url": "https://$host/in?rd=$scheme://$host$escaped_request_uri",
                    "response_headers": ["x-a", "b"],
                }
            },
        ),
        ({"cors-allow-origin": "https://a.test"}, {}),
        ({"proxy-buffer-size": "8k", "proxy-buffers-number": "4", "proxy-buffering": "off"}, {}),
        (
            {"configuration-snippet": "deny 10.0.0.1; allow 10.0.0.0/8; deny all;"},
            {"allowed_sources": ["10.0.0.0/8"], "denied_sources": ["10.0.0.1/32"]},
        ),
        ({"configuration-snippet": "proxy_set_header Upgrade $http_upgrade;"}, {}),
    ],
)
def test_valid_values(annotations: dict[str, str], rule: dict[str, Any]) -> None:
    options = parse(annotations)
    assert (options.rule, options.problems) == (ParseDict(rule, RouteRule()), [])


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("configuration-snippet", "add_header $name deny;", "UnsupportedAnnotation"),
        ("configuration-snippet", 'more_set_headers "A: $b; allow c";', "UnsupportedAnnotation"),
        ("server-snippet", "# a; deny all;\nreturn 200 /403;", "UnsupportedAnnotation"),
        ("configuration-snippet", "add_header A b; gzip on;", "UnsupportedAnnotation"),
        ("configuration-snippet", 'add_header A "b\r\nC: d";', "UnsupportedAnnotation"),
        ("configuration-snippet", "proxy_set_header Content-Length 0;", "UnsupportedAnnotation"),
        ("configuration-snippet", 'more_set_headers -s 404 "A: b";', "UnsupportedAnnotation"),
        ("configuration-snippet", "rewrite ^/a /b break;", "UnsupportedAnnotation"),
        ("configuration-snippet", "a {" * 2000 + "}" * 2000, "UnsupportedAnnotation"),
        ("configuration-snippet", "deny all", "FailedClosed"),
        ("configuration-snippet", "gzip on; deny all;", "FailedClosed"),
        ("configuration-snippet", "allow ::1; deny ::/64; deny all;", "FailedClosed"),
        ("configuration-snippet", "if ($request_uri ~ debug=1) { return 404; }", "FailedClosed"),
        ("server-snippet", "if ($request_uri ~ //) { return 404; }", "FailedClosed"),
        ("server-snippet", "if ($request_uri ~ ^/$) { return 302 /?a; }", "UnsupportedAnnotation"),
        ("server-snippet", "location ~ ^/(?!public) { deny all; }", "FailedClosed"),
        ("server-snippet", "location /a { allow 10.0.0.0/8; deny all; }", "FailedClosed"),
        ("proxy-buffer-size", "1m", "UnsupportedAnnotation"),
        ("rewrite-target", "https://$1.test/", "InvalidAnnotation"),
        ("configuration-snippet", "# Don't remove\nallow 10.0.0.0/8;", "FailedClosed"),
        ("configuration-snippet", "set $a b#c; satisfy any;", "FailedClosed"),
        ("configuration-snippet", 'if ($a ~ "#") { return "401"; }', "FailedClosed"),
        ("configuration-snippet", "access_by_lua_block { check() }", "FailedClosed"),
        ("server-snippet", "location @admin {return\n403;}", "FailedClosed"),
        ("server-snippet", "location /a { internal; root /b; }", "FailedClosed"),
        ("server-snippet", "gzip on;" * 5000, "FailedClosed"),
        ("auth-snippet", "auth_request /check;", "FailedClosed"),
        ("proxy-connect-timeout", "5", "UnsupportedAnnotation"),
        ("ssl-redirect", "yes", "InvalidAnnotation"),
        ("proxy-body-size", "8 MB", "InvalidAnnotation"),
        ("proxy-read-timeout", "9" * 5000, "InvalidAnnotation"),
        ("backend-protocol", "FCGI", "InvalidAnnotation"),
        ("app-root", "/", "InvalidAnnotation"),
        ("rewrite-target", "/$host", "InvalidAnnotation"),
        ("upstream-vhost", "a\r\nX-Admin: 1", "InvalidAnnotation"),
        ("permanent-redirect", "https://a.test/$uri", "InvalidAnnotation"),
        ("temporal-redirect-code", "200", "InvalidAnnotation"),
        ("canary-weight", "101", "InvalidAnnotation"),
        ("canary-by-header-pattern", "(", "InvalidAnnotation"),
        ("allowlist-source-range", "", "FailedClosed"),
        ("whitelist-source-range", "10.0.0.0/8,office", "FailedClosed"),
        ("denylist-source-range", "fe80::1%eth0", "FailedClosed"),
        ("auth-type", "basic", "FailedClosed"),
        ("auth-secret", "other/users", "FailedClosed"),
        ("auth-url", "https://sso.example/auth", "FailedClosed"),
        ("auth-url", "https://$host/auth?rd=$request_uri", "FailedClosed"),
        ("auth-signin", "https://a.test/?rd=$cookie_id", "FailedClosed"),
        ("auth-response-headers", "X-User X-Role", "FailedClosed"),
        ("auth-tls-secret", "elsewhere/ca", "FailedClosed"),
        ("auth-tls-verify-client", "on", "FailedClosed"),
        ("auth-tls-verify-depth", "deep", "FailedClosed"),
        ("auth-tls-match-cn", "CN=ann", "FailedClosed"),
    ],
    ids=lambda value: value[:30],
)
def test_problems_name_the_annotation(name: str, value: str, reason: str) -> None:
    options = parse({name: value})
    assert {problem.reason for problem in options.problems} == {reason}
    assert f" {NGINX_PREFIX}{name} " in options.problems[0].message
    assert options.rule == RouteRule()


@pytest.mark.parametrize(
    ("annotations", "origins", "credentials"),
    [
        ({}, ["*"], False),
        ({"cors-allow-origin": "https://*.a.test, null"}, ["https://*.a.test", "null"], True),
        ({"cors-allow-origin": "null", "cors-allow-credentials": "no"}, ["null"], False),
        ({"cors-allow-origin": "a.test"}, [], False),
    ],
)
def test_cors(annotations: dict[str, str], origins: list[str], credentials: bool) -> None:
    cors = parse({"enable-cors": "true"} | annotations).rule.cors
    assert (list(cors.allow_origins), cors.allow_credentials) == (origins, credentials)


@pytest.mark.parametrize(
    ("annotations", "overrides"),
    [
        ({}, [(ValueMatch.EXACT, "always", 1), (ValueMatch.EXACT, "never", 0)]),
        ({"canary-by-header-pattern": "a+"}, [(ValueMatch.REGULAR_EXPRESSION, "a+", 1)]),
        (
            {"canary-by-header-pattern": "a+", "canary-by-header-value": "b"},
            [(ValueMatch.EXACT, "b", 1)],
        ),
    ],
)
def test_canary_headers(annotations: dict[str, str], overrides: list[tuple[int, str, int]]) -> None:
    canary = parse({"canary": "true", "canary-by-header": "X-Beta"} | annotations).canary
    assert canary is not None
    assert [
        (header.type, header.value, override.backend)
        for override in canary.overrides
        for header in override.match.headers
    ] == overrides
