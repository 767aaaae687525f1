"""Test Ingresses from the API to the responses, with HAProxy and real containers.

The first tables follow the Ingress specification: its examples of path types and wildcards, and its
rules for default backends, classes and TLS. All Services except "web" lead to one pod, which
responds with the name of the Service, the request target and the Host header.
"""

from __future__ import annotations

import base64
import gzip
import hashlib
import http.client
import json
import socket
import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.machines.light import traffic
from tests.machines.namespaces import ROOT
from tests.support.cluster import Cluster, cluster, node_address
from tests.support.ingress_world import (
    Tree,
    backend,
    ingress,
    ingress_class,
    key_pair,
    path,
    secret,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

ADDRESS = "192.0.2.240"
WAIT_S = 120
IMAGE = "localhost/holdfast-demo:1"
PORT_OF_SERVICE = {"a": 8001, "b": 8002, "c": 8003, "fallback": 8004}
ECHO_SCRIPT = r"""
cat >/tmp/respond <<'END'
#!/bin/sh
read -r method target version
while read -r name value && [ -n "$value" ]; do
    case $name in [Hh]ost:) host=${value%?} ;; esac
done
body="$1 $target $host"
printf 'HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n'
printf 'Content-Length: %s\r\nConnection: close\r\n\r\n%s' "${#body}" "$body"
END
chmod +x /tmp/respond
for pair in "$@"; do nc -ll -p "${pair#*=}" -e /tmp/respond "${pair%=*}" & done
wait
"""
PASSWORD_HASH = b"{SHA}" + base64.b64encode(hashlib.sha1(b"secret").digest())


def exact(value: str, service: str) -> Tree:
    return path(value, "Exact", backend(service))


def prefix(value: str = "/", service: str = "a") -> Tree:
    return path(value, "Prefix", backend(service))


def on_own_host(name: str, *paths: Tree, nginx: Tree | None = None, **spec: object) -> Tree:
    """Return an Ingress for the host NAME.test, which by default sends everything to "a"."""
    return ingress(name, *(paths or [prefix()]), host=f"{name}.test", nginx=nginx, **spec)


INGRESSES = [
    on_own_host("root"),
    on_own_host("exact", exact("/foo", "a"), exact("/bar/", "b")),
    on_own_host("prefix", prefix("/foo", "a"), prefix("/aaa/bbb/", "b"), prefix("/aaa/bb", "c")),
    on_own_host("longest", prefix("/", "a"), prefix("/aaa", "b"), prefix("/aaa/bbb", "c")),
    on_own_host("mixed", prefix("/foo", "a"), exact("/foo", "b")),
    on_own_host("specific", path("/foo", "ImplementationSpecific", backend("a", "http"))),
    on_own_host("default", prefix("/foo"), defaultBackend=backend("b")),
    ingress("wildcard", prefix(), host="*.foo.test"),
    ingress("in-wildcard", prefix("/", "b"), host="exact.foo.test"),
    ingress("no-host", prefix("/anywhere", "c"), host=""),
    ingress("catch-all", rules=[], defaultBackend=backend("fallback")),
    on_own_host("foreign", ingressClassName="traefik"),
    on_own_host("migrated", nginx={"kubernetes.io/ingress.class": "nginx"}),
    on_own_host("no-service", prefix("/", "missing")),
    on_own_host("tls", tls=[{"hosts": ["tls.test"], "secretName": "cert"}]),
    on_own_host("no-secret", tls=[{"hosts": ["no-secret.test"], "secretName": "missing"}]),
    on_own_host(
        "rewrite",
        path("/api(/|$)(.*)", "ImplementationSpecific", backend("a")),
        nginx={"rewrite-target": "/$2", "upstream-vhost": "inner.test"},
    ),
    on_own_host("moved", nginx={"permanent-redirect": "https://new.test$request_uri"}),
    on_own_host("app", nginx={"app-root": "/app", "from-to-www-redirect": "true"}),
    on_own_host("basic", nginx={"auth-type": "basic", "auth-secret": "users"}),
    on_own_host("closed", nginx={"auth-type": "basic", "auth-secret": "missing"}),
    on_own_host("office", nginx={"allowlist-source-range": "198.51.100.0/24"}),
    on_own_host("canary"),
    ingress(
        "canary-b",
        prefix("/", "b"),
        host="canary.test",
        nginx={"canary": "true", "canary-by-header": "X-Canary"},
    ),
    ingress("other/intruder", prefix("/intruder"), host="root.test"),
    ingress("web", path("/", "Exact", backend("web")), host=""),
    on_own_host("last"),
]


class IngressResponse(NamedTuple):
    """A response, and the server's certificate in DER if TLS was used."""

    status: int
    body: str
    location: str
    certificate: bytes | None
    headers: http.client.HTTPMessage


@dataclass
class IngressLab:
    """A cluster that serves `INGRESSES` at `ADDRESS`."""

    cluster: Cluster

    def get(self, url: str, headers: dict[str, str] | None = None) -> IngressResponse:
        """Send a request to the gateway. The URL's scheme defaults to http."""
        host, slash, rest = url.removeprefix("https://").partition("/")
        is_tls = url.startswith("https://")
        with self.cluster.home.entered():
            sock = socket.create_connection((ADDRESS, 443 if is_tls else 80), traffic.ANSWER_S)
        connection = http.client.HTTPConnection(host)
        connection.sock, certificate = sock, None
        try:
            if is_tls:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
                connection.sock = tls_socket = context.wrap_socket(sock, server_hostname=host)
                certificate = tls_socket.getpeercert(binary_form=True)
            connection.request("GET", slash + rest, headers=headers or {})
            response = connection.getresponse()
            location = response.getheader("Location", "")
            body = response.read()
            if response.getheader("Content-Encoding") == "gzip":
                body = gzip.decompress(body)
            return IngressResponse(
                response.status, body.decode(), location, certificate, response.headers
            )
        finally:
            connection.close()

    def outcome(self, url: str, headers: dict[str, str] | None = None) -> str:
        """Return the first word of a successful response, or else the status or the error."""
        try:
            response = self.get(url, headers)
        except (OSError, http.client.HTTPException) as error:
            return repr(error)
        return response.body.split()[0] if response.status == 200 else str(response.status)

    def apply(self, api_version: str, kind: str, *trees: Tree) -> None:
        """Create objects."""
        documents = [json.dumps({"apiVersion": api_version, "kind": kind} | tree) for tree in trees]
        self.cluster.apply(*documents)

    def status(self, *arguments: str) -> list[Tree]:
        """Return the entries in an Ingress's status."""
        tree = self.cluster.get("ingress", *arguments)
        return list(tree.get("status", {}).get("loadBalancer", {}).get("ingress", []))


def create_backends(lab: IngressLab) -> None:
    pairs = [f"{name}={port}" for name, port in PORT_OF_SERVICE.items()]
    # Kubernetes' expansion of commands turns "$$" into "$".
    command = ["sh", "-c", ECHO_SCRIPT.replace("$", "$$"), "sh", *pairs]
    container = {"name": "echo", "image": IMAGE, "command": command}
    spec = {"terminationGracePeriodSeconds": 0, "containers": [container]}
    lab.apply("v1", "Pod", {"metadata": {"name": "echo", "labels": {"app": "echo"}}, "spec": spec})
    services = [
        {
            "metadata": {"name": name},
            "spec": {
                "selector": {"app": "echo"},
                "ports": [{"name": "http", "port": 80, "targetPort": port}],
            },
        }
        for name, port in PORT_OF_SERVICE.items()
    ]
    lab.apply("v1", "Service", *services)
    lab.cluster.holdfast("apply", "-f", str(ROOT / "examples/web.yaml"))
    lab.cluster.holdfast("rollout", "status", "deployment/web", f"--timeout={WAIT_S}s")


@pytest.fixture(scope="module")
def lab() -> Iterator[IngressLab]:
    with cluster() as local, node_address(local):
        local.holdfast("up", "--detach")
        pool = f"holdfast.dev/load-balancer-pool={ADDRESS}/32"
        local.holdfast("annotate", "namespace", "kube-system", pool, "--overwrite")
        # A socket needs a route before the packet rules can redirect it.
        local.run("ip", "address", "replace", "192.0.2.1/32", "dev", "lo")
        local.run("ip", "route", "replace", "192.0.2.0/24", "dev", "lo", "src", "192.0.2.1")
        local.holdfast("create", "namespace", "other")
        lab = IngressLab(local)
        create_backends(lab)
        users = secret("users", {"auth": b"ann:" + PASSWORD_HASH})
        lab.apply("v1", "Secret", secret("cert", key_pair("tls.test")), users)
        lab.apply("networking.k8s.io/v1", "IngressClass", ingress_class("nginx"))
        for tree in INGRESSES:  # one by one, because their age matters
            lab.apply("networking.k8s.io/v1", "Ingress", tree)
        until(lambda: lab.outcome("https://last.test/") == "a", "the last Ingress", WAIT_S)
        until(lambda: lab.outcome("last.test/") == "a", "the HTTP port", WAIT_S)
        yield lab
        local.run("ip", "route", "del", "192.0.2.0/24")


@pytest.mark.parametrize(
    ("url", "outcome"),
    [
        ("root.test/", "a"),
        ("root.test/any/path", "a"),
        ("ROOT.test:80/", "a"),
        ("exact.test/foo", "a"),
        ("exact.test/foo?query", "a"),
        ("exact.test/foo/", "fallback"),
        ("exact.test/FOO", "fallback"),
        ("exact.test/bar/", "b"),
        ("exact.test/bar", "fallback"),
        ("prefix.test/foo", "a"),
        ("prefix.test/foo/", "a"),
        ("prefix.test/FOO", "fallback"),
        ("prefix.test/aaa/bbb", "b"),
        ("prefix.test/aaa/bbb/", "b"),
        ("prefix.test/aaa/bbb/ccc", "b"),
        ("prefix.test/aaa/bb", "c"),
        ("prefix.test/aaa/bbbxyz", "fallback"),
        ("longest.test/ccc", "a"),
        ("longest.test/aaa/ccc", "b"),
        ("longest.test/aaa/bbb", "c"),
        ("mixed.test/foo", "b"),
        ("mixed.test/foo/bar", "a"),
        ("specific.test/foobar", "a"),
        ("default.test/foo", "a"),
        ("default.test/bar", "b"),
        ("bar.foo.test/", "a"),
        ("exact.foo.test/", "b"),
        ("baz.bar.foo.test/x", "fallback"),
        ("foo.test/x", "fallback"),
        ("unknown.test/anywhere", "c"),
        ("exact.test/anywhere", "fallback"),
        ("foreign.test/x", "fallback"),
        ("migrated.test/", "a"),
        ("no-service.test/", "503"),
        ("https://tls.test/", "a"),
        ("https://no-secret.test/", "a"),
        ("https://root.test/", "a"),
        ("root.test/intruder", "a"),
        ("basic.test/", "401"),
        ("closed.test/", "503"),
        ("office.test/", "403"),
        ("canary.test/", "a"),
    ],
)
def test_routing(lab: IngressLab, url: str, outcome: str) -> None:
    assert lab.outcome(url) == outcome


@pytest.mark.parametrize(
    ("url", "status", "location"),
    [
        ("tls.test/a?b", 308, "https://tls.test/a?b"),
        ("moved.test/a?b", 301, "https://new.test/a?b"),
        ("app.test/", 302, "http://app.test/app"),
        ("www.app.test/a", 308, "http://app.test/a"),
    ],
)
def test_redirects(lab: IngressLab, url: str, status: int, location: str) -> None:
    response = lab.get(url)
    assert (response.status, response.location) == (status, location)


def test_what_the_backend_receives(lab: IngressLab) -> None:
    assert lab.get("root.test/a/b?c=d").body == "a /a/b?c=d root.test"
    assert lab.get("rewrite.test/api/users?page=2").body == "a /users?page=2 inner.test"


def test_headers_select_the_canary_and_authenticate(lab: IngressLab) -> None:
    assert lab.outcome("canary.test/", {"X-Canary": "always"}) == "b"
    for password, outcome in ((b"secret", "a"), (b"wrong", "401")):
        credentials = base64.b64encode(b"ann:" + password).decode()
        assert lab.outcome("basic.test/", {"Authorization": f"Basic {credentials}"}) == outcome


def test_only_its_own_host_gets_a_certificate(lab: IngressLab) -> None:
    expected = ssl.PEM_cert_to_DER_cert(key_pair("tls.test")["tls.crt"].decode())
    assert lab.get("https://tls.test/").certificate == expected
    assert lab.get("https://no-secret.test/").certificate != expected


def test_statuses(lab: IngressLab) -> None:
    def errors(*arguments: str) -> list[str]:
        (entry,) = lab.status(*arguments)
        assert entry["ip"] == ADDRESS
        return [port.get("error", "") for port in entry["ports"]]

    assert errors("root") == ["", ""]
    assert errors("no-secret") == ["", "holdfast.dev/InvalidCertificate"]
    assert errors("intruder", "-n", "other") == ["holdfast.dev/HostRefused"] * 2
    assert lab.status("foreign") == []


def test_expose_serves_a_host_from_every_pod(lab: IngressLab) -> None:
    flags = ("--name=shop", "--host=shop.test")
    assert "http://shop.test/" in lab.cluster.holdfast("expose", "deployment/web", *flags)
    outcomes: set[str] = set()

    def has_seen_all_pods() -> bool:
        outcomes.add(lab.outcome("shop.test/"))
        return sum(outcome.startswith("web-") for outcome in outcomes) >= 3

    until(has_seen_all_pods, "responses from three pods", WAIT_S)


def test_an_editor_gets_compression_error_pages_and_maintenance(
    lab: IngressLab, tmp_path: Path
) -> None:
    def editor(*arguments: str) -> str:
        return lab.cluster.holdfast(*arguments, f"--kubeconfig={tmp_path}/ann")

    def visit(target: str = "site.test/") -> IngressResponse:
        return lab.get(target, {"Accept": "text/html", "Accept-Encoding": "gzip"})

    lab.cluster.holdfast("user", "add", "ann", "-ndefault", "--role=edit", f"--file={tmp_path}/ann")
    editor("expose", "pod/echo", "--name=site", "--port=8002", "--host=site.test")
    until(lambda: lab.outcome("site.test/") == "b", "the site", WAIT_S)
    long_path = "/" + "x" * 2000
    response = visit(f"site.test{long_path}")
    assert response.body == f"b {long_path} site.test"
    assert response.headers["Content-Encoding"] == "gzip"
    small = visit()  # HAProxy 3.0 has no minimum size.
    assert (small.body, small.headers["Content-Encoding"]) == ("b / site.test", "gzip")
    assert "Content-Encoding" not in visit(f"root.test{long_path}").headers

    (pages := tmp_path / "pages").mkdir()
    (pages / "error.html").write_text("<p>Désolé: {{status}}", "utf-16")
    (pages / "maintenance.html").write_text("<p>Back soon\r\n", "utf-8-sig")
    editor("create", "configmap", "holdfast-error-pages", f"--from-file={pages}")
    until(lambda: visit("no-service.test/").body == "<p>Désolé: 503\n", "the error page")
    assert "<" not in lab.get("no-service.test/").body

    editor("annotate", "ingress/site", "holdfast.dev/maintenance=true")
    until(lambda: visit().status == 503, "the maintenance")
    response = visit()
    assert response.body == "<p>Back soon  \n"  # Line breaks become spaces.
    assert response.headers["Retry-After"]
    until(lambda: visit() and " 503 " in editor("logs", "ingress/site"), "the log")
    answer = editor("why", "http://site.test/")
    assert "in maintenance" in answer and "failed" not in answer
    editor("annotate", "ingress/site", "holdfast.dev/maintenance-allow=0.0.0.0/0")
    until(lambda: visit().status == 200, "the exemption")
    editor("annotate", "ingress/site", "holdfast.dev/maintenance-allow=203.0.113.7", "--overwrite")
    until(lambda: visit().status == 503, "the exemption's end")
    editor(*next(line for line in answer.splitlines() if "holdfast annotate" in line).split()[1:])
    until(lambda: visit().status == 200, "the maintenance's end")
    assert "failed" not in editor("why", "http://site.test/")
    editor("delete", "configmap", "holdfast-error-pages")
    until(lambda: "Désolé" not in visit("no-service.test/").body, "the gateway's page")


def test_a_redirect_loop_is_explained_until_the_proxy_is_trusted(lab: IngressLab) -> None:
    def why() -> str:
        return lab.cluster.holdfast("why", "https://tls.test/")

    headers = {"X-Forwarded-For": "198.51.100.7", "X-Forwarded-Proto": "https"}
    assert [lab.outcome(url, headers) for url in ("tls.test/", "office.test/")] == ["308", "403"]
    until(lambda: "is not a trusted proxy" in why(), "the explanation", WAIT_S)
    proxy = why().partition(" is not a trusted proxy")[0].split()[-1]
    settings = ("holdfast.dev/gateway-trusted-proxies", "holdfast.dev/gateway-proxy-protocol")
    annotate = ("annotate", "namespace", "kube-system")
    lab.cluster.holdfast(*annotate, *(f"{name}={proxy}" for name in settings))
    try:
        until(lambda: lab.outcome("tls.test/", headers) == "a", "the loop's end", WAIT_S)
        assert lab.outcome("office.test/", headers) == lab.outcome("https://tls.test/") == "a"
        until(lambda: "198.51.100.7" in lab.cluster.holdfast("logs", "ingress/office"), "the log")
        until(lambda: "trusted proxy" not in why(), "the explanation's end", WAIT_S)
    finally:
        lab.cluster.holdfast(*annotate, *(f"{name}-" for name in settings))
    until(lambda: lab.outcome("office.test/", headers) == "403", "the end of trust", WAIT_S)


def test_a_rolling_update_loses_no_request(lab: IngressLab) -> None:
    with traffic.requests([lab.cluster.home], ADDRESS, 100) as outcomes:
        until(lambda: outcomes.answered or outcomes.failed, "the first response")
        lab.cluster.holdfast("rollout", "restart", "deployment/web")
        lab.cluster.holdfast("rollout", "status", "deployment/web", f"--timeout={WAIT_S}s")
        pods = ("get", "pods", "-l", "app=web", "-o", "name")
        until(lambda: len(lab.cluster.holdfast(*pods).split()) == 3, "the old pods' end", WAIT_S)
    assert outcomes.answered and not outcomes.failed
