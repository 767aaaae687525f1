"""A minimal extension API server for the tests of the aggregation layer.

It serves the made-up API group shop.example with one resource, "carts". Requests for other paths
are echoed back, so that tests can see what the aggregator forwarded.
"""

from __future__ import annotations

import asyncio
import base64
import ssl
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web

from tests.support.webhook_servers import certificate, server_tls_context

NAME = "v1.shop.example"
"""The name of the server's APIService."""
ROOT = "/apis/shop.example/v1"
CARTS = {"name": "carts", "kind": "Cart", "namespaced": True, "verbs": ["list", "delete"]}
"""The discovery entry of the "carts" resource."""
CA_PEM, _KEY = certificate("hook.default.svc")


def registration(port: int = 443, **spec: Any) -> dict[str, Any]:
    """Return the server's APIService, which points at the Service default/hook.

    `tests.support.webhook_pods.expose_as_service` creates that Service.
    """
    return {
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": NAME},
        "spec": {
            "group": "shop.example",
            "version": "v1",
            "groupPriorityMinimum": 19000,
            "versionPriority": 1,
            "service": {"namespace": "default", "name": "hook", "port": port},
            "caBundle": base64.b64encode(CA_PEM).decode(),
            **spec,
        },
    }


def tls(front_proxy_pem: str) -> ssl.SSLContext:
    """Return a TLS context that accepts only the front proxy's client certificate."""
    context = server_tls_context(CA_PEM, _KEY)
    context.load_verify_locations(cadata=front_proxy_pem)
    context.verify_mode = ssl.CERT_REQUIRED
    return context


@dataclass
class Shop:
    """The state and request handler of the extension API server."""

    resources: list[Any] = field(default_factory=lambda: [CARTS])
    carts: set[str] = field(default_factory=set)
    """The URL paths of the existing carts."""
    events: asyncio.Queue[bytes] = field(default_factory=asyncio.Queue)
    """The chunks that a watch sends. An empty chunk ends the watch."""
    hanging: asyncio.Queue[asyncio.Event] = field(default_factory=asyncio.Queue)
    """One event for each blocked request to a path that ends in /hangs.

    Setting the event resumes the request.
    """

    async def handle(self, http: web.Request) -> web.StreamResponse:
        """Serve a watch, a redirect (/moved), a blocked request (/hangs) or a JSON response."""
        if "watch" in http.query:
            response = web.StreamResponse()
            await response.prepare(http)
            while event := await self.events.get():
                await response.write(event)
            return response
        if http.path.endswith("/moved"):
            return web.Response(status=302, headers={"Location": "/api/v1/secrets"})
        if http.path.endswith("/hangs"):
            self.hanging.put_nowait(resume := asyncio.Event())
            await resume.wait()
        if http.method == "DELETE":
            self.carts.discard(http.path)
        return web.json_response(await self._json_body(http))

    async def _json_body(self, http: web.Request) -> Any:
        """Return the JSON body: discovery, the OpenAPI index, carts, or an echo of the request."""
        if http.path == ROOT:
            return {"groupVersion": "shop.example/v1", "resources": self.resources}
        if http.path == "/openapi/v3":
            address = {"serverRelativeURL": f"/openapi/v3{ROOT}?hash=AB"}
            return {"paths": {ROOT[1:]: address, "apis/apps/v1": address}}
        if http.path.endswith("/carts") and http.method == "GET":
            names = [path.rpartition("/")[2] for path in self.carts if path.startswith(http.path)]
            items = [{"metadata": {"name": name}} for name in names]
            return {"apiVersion": "shop.example/v1", "kind": "CartList", "items": items}
        headers = [f"{name}: {value}" for name, value in http.headers.items()]
        return {"target": http.path_qs, "headers": headers, "body": await http.text()}
