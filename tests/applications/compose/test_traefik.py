"""Test the Ingresses that Traefik's labels become."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.gateway import COMPRESSION_ANNOTATION
from holdfast.api.features.gateway.ingress.annotations import NGINX_PREFIX, parse_options
from holdfast.api.objects.dependencies import DEPENDS_ON
from holdfast.applications.compiler import CompileFacts
from holdfast.applications.compose.description import DescribeOptions
from tests.applications.compose import compiling
from tests.applications.compose.compiling import Compiled
from tests.support.world import World

TRAEFIK = {
    "image": "traefik:v3.1",
    "volumes": ["/var/run/docker.sock:/var/run/docker.sock:ro"],
    "ports": ["80:80", "127.0.0.1:8000:8000", "443:443"],
    "command": [
        "--providers.docker.exposedByDefault=false",
        "--entryPoints.web.address=:80",
        "--entryPoints.http.address=:8000",
        "--entryPoints.tls.address=:443",
        "--certificatesResolvers.acme.acme.tlsChallenge",
    ],
    "labels": {
        "traefik.http.middlewares.login.basicauth.users": "ann:$$apr1$$a$$b",
        "traefik.http.middlewares.office.ipAllowList.sourceRange": "192.0.2.7, 10.0.0.0/8",
        "traefik.http.middlewares.both.chain.middlewares": "login@docker,office",
        "traefik.http.middlewares.loop.chain.middlewares": "loop",
        "traefik.http.middlewares.sso.forwardauth.address": "http://sso",
        "traefik.http.middlewares.secure.redirectscheme.scheme": "https",
    },
}
ROUTER = "http.routers.a.rule=Host(`a.test`)"


async def _convert(directory: Path, *labels: str, **others: Any) -> tuple[Compiled, list[Any]]:
    """Return the conversion and its Ingresses, which the API server and the gateway accept."""
    app = {"image": "app", "expose": [9000, 8000], "depends_on": ["proxy"]}
    app["labels"] = [f"traefik.{label}" for label in ("enable=true", *labels)]
    (directory / "compose.yaml").write_text(
        json.dumps({"services": {"proxy": TRAEFIK, "app": app, **others}})
    )
    converted, world = compiling.project(directory), await World().boot()
    for tree in converted.objects.values():
        await world.create(codec.decode_object(tree)[0].resource, tree)
    ingresses = world.all("ingresses.networking.k8s.io")
    assert not [problem for ingress in ingresses for problem in parse_options(ingress).problems]
    return converted, ingresses


def _path(ingress: Any) -> Any:
    return ingress.spec.rules[0].ingressRuleValue.http.paths[0]


async def test_the_gateway_replaces_traefik_and_reaches_the_service(tmp_path: Path) -> None:
    converted, (ingress,) = await _convert(tmp_path, ROUTER)
    (warning,) = converted.warnings
    assert warning.startswith("services.proxy: not started")
    assert ("Deployment", "proxy") not in converted.objects
    assert DEPENDS_ON not in converted.objects["Deployment", "app"]["metadata"]["annotations"]
    backend = _path(ingress).backend.service
    (rule,) = converted.objects["NetworkPolicy", backend.name]["spec"]["ingress"]
    assert backend.port.number == rule["ports"][0]["port"] == 8000


@pytest.mark.parametrize(
    ("label", "expected"),
    [
        ('http.routers.a.rule=Host(`A.test`, "b.test")', "a.test/ b.test/"),
        ("http.routers.a.rule=Host(`a`) || Host(`b`) && Path(`/c`)", "a/ b/c"),
        ("http.routers.a.rule=(Host(`a`) || Host(`b`)) && PathPrefix(`/c`)", "a/c b/c"),
        ("http.routers.a.rule=HostRegexp(`.+`) && PathPrefix(`/c`) && Path(`/cd`)", "/cd"),
        ("frontend.rule=Host:a, b;PathPrefix:/c", "a/c b/c"),
    ],
)
async def test_rules(tmp_path: Path, label: str, expected: str) -> None:
    _, ingresses = await _convert(tmp_path, label)
    assert sorted(i.spec.rules[0].host + _path(i).path for i in ingresses) == expected.split()
    assert not (await _convert(tmp_path, label, "enable=false"))[1]


async def test_a_redirecting_and_a_secure_router_become_one_ingress(tmp_path: Path) -> None:
    _, (ingress,) = await _convert(
        tmp_path,
        ROUTER,
        "http.routers.a.middlewares=secure",
        "http.routers.b.rule=Host(`a.test`)",
        "http.routers.b.tls.certResolver=acme",
        "http.routers.b.middlewares=both",
        "http.services.s.loadbalancer.server.port=81",
        "http.services.s.loadbalancer.sticky.cookie=true",
    )
    options = parse_options(ingress)
    assert options.rule.redirect_to_https
    assert options.auth_secret
    assert options.rule.allowed_sources == ["192.0.2.7/32", "10.0.0.0/8"]
    assert ingress.metadata.annotations["holdfast.dev/certificate-issuer"] == "letsencrypt"
    assert _path(ingress).backend.service.port.number == 81


@pytest.mark.parametrize(
    ("sent", "received"),
    [("/api", "/"), ("/api/", "/"), ("/api/x/y", "/x/y"), ("/api/v2/x", "/api/v2/x"), ("/x", "/x")],
)
async def test_prefixes_are_stripped(tmp_path: Path, sent: str, received: str) -> None:
    _, ingresses = await _convert(
        tmp_path,
        ROUTER,
        "http.routers.a.middlewares=strip",
        "http.middlewares.strip.stripprefix.prefixes=/api",
        "http.routers.b.rule=Host(`a.test`) && PathPrefix(`/api/v2`)",
    )
    matching = [ingress for ingress in ingresses if re.match(_path(ingress).path, sent)]
    chosen = max(matching, key=lambda ingress: len(_path(ingress).path))
    target = chosen.metadata.annotations.get(NGINX_PREFIX + "rewrite-target", sent)
    assert re.sub(_path(chosen).path, target.replace("$", "\\"), sent) == received


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ("middlewares=sso", "forwardauth.address"),
        ("middlewares=login@file", 'defines the middleware "login@file"'),
        ("middlewares=loop", "more than 64 middlewares"),
        ("middlewares=login priority=9", "the order of its routers"),
        ("middlewares=login rule=Host(`a.test`)", "the same host and path differently"),
        ("entrypoints=http", 'the entry point "http"'),
        ("entrypoints=vpn", 'the entry point "vpn"'),
        ("tls.options=mutual@file", "client certificates"),
        ("service=other@file", "must name one of the services"),
        ("rule=Host(`a`)&&!Path(`/b`)", '"!"'),
        ("rule=ClientIP(`192.0.2.1`)", "ClientIP"),
        ("rule=Host(``)", "not a host name"),
        ("rule=Path(`/{id}`)", "not a plain path"),
        ("rule=(Host(`a`)", "closing parenthesis"),
        ("rule=" + "(" * 30, '"("'),
    ],
)
async def test_no_route_bypasses_a_router_that_cannot_be_served(
    tmp_path: Path, options: str, reason: str
) -> None:
    admin = ("rule=Host(`a.test`) && PathPrefix(`/admin`)", *options.split())
    converted, ingresses = await _convert(tmp_path, ROUTER, *(f"http.routers.b.{o}" for o in admin))
    assert not ingresses
    assert reason in converted.warnings[-1]


async def test_only_a_new_service_gets_compression(tmp_path: Path) -> None:
    first, (ingress,) = await _convert(tmp_path, ROUTER)
    assert ingress.metadata.annotations.pop(COMPRESSION_ANNOTATION) == "true"
    name = ingress.metadata.name
    for live_name, value in ((name, None), (name, "true"), (name, "false"), ("moved", "false")):
        ingress.metadata.name = live_name
        ingress.metadata.annotations.update({COMPRESSION_ANNOTATION: value} if value else {})
        live = CompileFacts("default").with_live({("Ingress", live_name): ingress}).compression
        again = compiling.compiled(first.description, compression=live)
        annotations = again.objects["Ingress", name]["metadata"]["annotations"]
        assert annotations.get(COMPRESSION_ANNOTATION) == value


def _with_files(directory: Path, files: dict[str, str], **keys: Any) -> dict[str, Any]:
    """Return a Traefik whose configuration is in the directory /etc/traefik."""
    (directory / "conf").mkdir()
    for name, text in files.items():
        (directory / "conf" / name).write_text(text)
    return TRAEFIK | {"volumes": [*TRAEFIK["volumes"], "./conf:/etc/traefik:ro"]} | keys


STATIC = """
entryPoints: {web: {address: ":80", http: {middlewares: [MIDDLEWARE]}}}
providers: {docker: {}, file: {filename: /etc/traefik/dynamic.toml}}
"""
PLAIN = STATIC.replace("MIDDLEWARE", "")
DYNAMIC = """
http.middlewares.all.chain.middlewares = ["staff"]
http.middlewares.staff.basicAuth.users = ["ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="]
http.routers.nas = {rule = "Host(`nas.test`)", service = "nas", middlewares = ["all"]}
"""


@pytest.mark.parametrize("middleware", ["login@docker", "all@file"])
async def test_a_password_in_traefiks_files_stays(tmp_path: Path, middleware: str) -> None:
    files = {"traefik.yml": STATIC.replace("MIDDLEWARE", middleware), "dynamic.toml": DYNAMIC}
    _, (ingress,) = await _convert(tmp_path, ROUTER, proxy=_with_files(tmp_path, files))
    assert parse_options(ingress).auth_secret


@pytest.mark.parametrize(
    ("files", "keys", "reason"),
    [
        ({"traefik.yml": PLAIN, "dynamic.toml": ""}, {"ports": ["127.0.0.1:80:80"]}, "public"),
        ({"a": ""}, {"ports": ["127.0.0.1:80:80"], "command": ["--providers.docker"]}, "public"),
        ({}, {}, "cannot be read here"),
        ({"traefik.yml": PLAIN}, {}, "dynamic.toml is not mounted"),
        ({"traefik.yml": PLAIN, "dynamic.toml": "{{ env }}"}, {}, "not plain"),
        ({"traefik.yml": PLAIN, "dynamic.toml": DYNAMIC.replace("nas.", "a.")}, {}, '"nas"'),
        (
            {"traefik.yml": PLAIN, "dynamic.toml": "tls.options.default.clientAuth.caFiles = 'a'"},
            {},
            "client certificates",
        ),
        ({"traefik.toml": "entryPoints.http.auth.basic.users = ['a']"}, {}, "auth.basic.users"),
        ({"a": ""}, {"command": ["--configFile=/own.yml"]}, "/own.yml is not mounted"),
        ({"a": ""}, {"command": ["--providers.docker.constraints=Label(`a`,`b`)"]}, "constraints"),
        ({"a": ""}, {"command": ["--providers.redis.endpoints=redis"]}, "providers.redis"),
        ({"a": ""}, {"build": "."}, "its own image"),
    ],
)
async def test_unknown_protection_means_no_route(
    tmp_path: Path, files: dict[str, str], keys: Any, reason: str
) -> None:
    proxy = _with_files(tmp_path, files, **keys)
    converted, ingresses = await _convert(tmp_path, ROUTER, proxy=proxy)
    assert not ingresses and reason in converted.warnings[-1]
    served = ApplicationSpec(services=[{"name": "app", "routes": [{"name": "app-1"}]}])
    with pytest.raises(ApiError, match=r"app\.labels: .*traefik\.enable=false"):
        compiling.project(tmp_path, DescribeOptions(previous=served))


async def test_no_route_bypasses_a_router_of_another_service(tmp_path: Path) -> None:
    options = ("rule=Host(`a.test`) && PathPrefix(`/admin`)", "service=app", "middlewares=sso")
    other = {"image": "sso", "labels": [f"traefik.http.routers.b.{each}" for each in options]}
    assert not (await _convert(tmp_path, ROUTER, other=other))[1]
    assert not (await _convert(tmp_path, ROUTER, other=TRAEFIK))[1], "which one serves it?"


async def test_limits_and_security_headers_stay(tmp_path: Path) -> None:
    middlewares = (
        "slow.rateLimit.average=10",
        "slow.rateLimit.period=1m",
        "slow.rateLimit.burst=20",
        "small.buffering.maxRequestBodyBytes=2000",
        "safe.headers.frameDeny=true",
        "safe.headers.contentSecurityPolicy=default-src 'self'; img-src \"a\"",
        "safe.headers.customResponseHeaders.Server=",
    )
    labels = [f"http.middlewares.{each}" for each in middlewares]
    used = "http.routers.a.middlewares=slow,small,safe"
    converted, (ingress,) = await _convert(tmp_path, ROUTER, used, *labels)
    rule = parse_options(ingress).rule
    assert (round(rule.rate_limit.requests_per_second * 60), rule.rate_limit.burst) == (10, 20)
    assert (rule.body_bytes_max, rule.response_headers.remove) == (2000, ["server"])
    assert {header.name: header.value for header in rule.response_headers.set} == {
        "x-frame-options": "DENY",
        "content-security-policy": "default-src 'self'; img-src \"a\"",
    }
    assert len(converted.warnings) == 1


@pytest.mark.parametrize(
    ("label", "advice"),
    [
        ("http.middlewares.m.headers.accessControlAllowOriginList=https://b.test", "CORS"),
        ("http.middlewares.m.headers.allowedHosts=a.test", "the router's rule"),
        ("http.middlewares.m.inFlightReq.amount=5", "rateLimit"),
        ("tcp.routers.ssh.rule=HostSNI(`*`)", "publish them with ports"),
    ],
)
async def test_a_label_that_a_site_needs_is_refused(
    tmp_path: Path, label: str, advice: str
) -> None:
    used = "http.routers.a.middlewares=m", "http.middlewares.m.headers.accessControlMaxAge=9"
    assert (await _convert(tmp_path, ROUTER, *used))[1]
    with pytest.raises(ApiError, match=rf"app\.labels: .*{advice}"):
        await _convert(tmp_path, ROUTER, *used, label)


async def test_a_deploy_does_not_replace_a_resolver_by_a_self_signed_certificate(
    tmp_path: Path,
) -> None:
    converted, _ = await _convert(tmp_path, ROUTER, "http.routers.a.tls.certresolver=other")
    assert "self-signed" in converted.warnings[-1]
    with pytest.raises(ApiError, match="write certresolver=letsencrypt"):
        compiling.project(tmp_path, DescribeOptions(rolls_back=True))
