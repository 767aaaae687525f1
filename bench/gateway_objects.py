"""The API objects of the `gateway` benchmark, as JSON trees.

A route, its Service and its EndpointSlice share one name, and the route's host is "NAME.test".
"""

from __future__ import annotations

import base64
from typing import Any

from bench.gateway_servers import BACKEND_PORT, BACKENDS
from holdfast.api.features.gateway.gateway import CLASS_NAME
from tests.support.ingress_world import key_pair

GATEWAY = "main"
"""The name of the Gateway and of its Secret."""

Tree = dict[str, Any]


def host(name: str) -> str:
    return f"{name}.test"


def gateway(*http_ports: int) -> Tree:
    """Return the Gateway, with HTTPS on port 443 and HTTP on these ports."""
    tls = {"certificateRefs": [{"name": GATEWAY}]}
    listeners: list[Tree] = [{"name": "https", "port": 443, "protocol": "HTTPS", "tls": tls}]
    listeners += [{"name": f"http{port}", "port": port, "protocol": "HTTP"} for port in http_ports]
    spec = {"gatewayClassName": CLASS_NAME, "listeners": listeners}
    return {"metadata": {"name": GATEWAY}, "spec": spec}


def secret(serial: int) -> Tree:
    """Return the Gateway's Secret, with a different certificate for each `serial`."""
    pair = key_pair(f"certificate{serial}.test")
    data = {key: base64.b64encode(pem).decode() for key, pem in pair.items()}
    return {"metadata": {"name": GATEWAY}, "type": "kubernetes.io/tls", "data": data}


def service(name: str) -> Tree:
    return {"metadata": {"name": name}, "spec": {"ports": [{"name": "http", "port": 80}]}}


def endpoint_slice(name: str, address: str = BACKENDS[0]) -> Tree:
    return {
        "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv4",
        "ports": [{"name": "http", "port": BACKEND_PORT}],
        "endpoints": [{"addresses": [address], "conditions": {"ready": True}}],
    }


def http_route(name: str, *aliases: str) -> Tree:
    """Return an HTTPRoute, which also serves the hosts `aliases`."""
    spec = {
        "parentRefs": [{"name": GATEWAY}],
        "hostnames": [host(name), *aliases],
        "rules": [{"backendRefs": [{"name": name, "port": 80}]}],
    }
    return {"metadata": {"name": name}, "spec": spec}


def ingress(name: str) -> Tree:
    backend = {"service": {"name": name, "port": {"number": 80}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    rules = [{"host": host(name), "http": {"paths": paths}}]
    return {"metadata": {"name": name}, "spec": {"ingressClassName": CLASS_NAME, "rules": rules}}
