"""Run the REST API handler in this process, and send it requests directly or over HTTP."""

from __future__ import annotations

import asyncio
import contextlib
import random
import secrets
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

import aiohttp
from multidict import CIMultiDict

from holdfast.api.identity import Identity, with_authenticated_group
from holdfast.control.access import RequestCredentials
from holdfast.control.access.ca import open_ca
from holdfast.control.access.long_running import AccessMonitor
from holdfast.control.access.service_accounts import ServiceAccountTokens
from holdfast.control.aggregation.backends import ExtensionServerClient
from holdfast.control.aggregation.catalog import DiscoveryCatalog
from holdfast.control.aggregation.frontproxy import FrontProxy
from holdfast.control.cache.hub import WatchHub
from holdfast.control.event_budget import EventBudget
from holdfast.control.rest.aggregated.proxy import AggregatorProxy
from holdfast.control.rest.handler import ApiServerHandler, HandlerDependencies
from holdfast.control.rest.messages import RestRequest, RestResponse
from holdfast.control.rest.server import RestServer
from holdfast.control.rest.streams.proxy import ProxyTargets
from holdfast.control.sessions.sessions import NodeSessions
from holdfast.control.sessions.streams import StreamBroker
from holdfast.control.verbs.streams import PodStreams
from holdfast.control.verbs.usage import UsageHandler
from holdfast.control.verbs.verbs import ApiVerbs, TokenIssuers
from tests.kubernetes.rest.exchanges import HttpRequest, HttpResponse
from tests.support.registry import ADMIN, RegistryLab, registry_lab

QUIET_S = 0.05
"""A watch that is silent for this long is assumed to have sent all its events."""


async def _authenticate(credentials: RequestCredentials) -> Identity:
    """Authenticate the bearer token as the user of that name, or as the admin if there is none."""
    name = (credentials.authorization or ADMIN.name).removeprefix("Bearer ")
    if name == ADMIN.name:
        return ADMIN
    return with_authenticated_group(Identity(name))


@contextlib.asynccontextmanager
async def gateway(
    path: Path, nodes: Any = None, *, calls_webhooks: bool = False
) -> AsyncIterator[tuple[ApiServerHandler, RegistryLab]]:
    """Yield the REST handler of a new cluster, and its registry and store (`RegistryLab`).

    Callers without a token are admins. `nodes` replaces the broker that opens streams to nodes.
    """
    async with registry_lab(path, now=time.time(), calls_webhooks=calls_webhooks) as env:
        with gateway_of(env, path, nodes) as (rest, _):
            yield rest, env


@contextlib.contextmanager
def gateway_of(
    env: RegistryLab, path: Path, nodes: Any
) -> Iterator[tuple[ApiServerHandler, DiscoveryCatalog]]:
    """Yield a REST handler for the cluster `env`, and its discovery catalog, not yet started."""
    engine, cache = env.engine, env.cache
    hub = WatchHub(cache)
    accounts = ServiceAccountTokens(engine, cache, time.time, random.Random(1))
    event_budget = EventBudget(lambda: engine.revision, time.monotonic)
    verbs = ApiVerbs(engine, cache, hub, env.registry, event_budget, tokens=TokenIssuers(accounts))
    sessions = NodeSessions(cache, env.registry, time.time)
    nodes = nodes or StreamBroker(sessions, secrets.token_bytes)
    targets, usage = ProxyTargets(cache, random.Random(1)), UsageHandler(cache, sessions)
    front = FrontProxy(open_ca(path, time.time, random.Random(1)))
    catalog = DiscoveryCatalog(cache, ExtensionServerClient(cache, nodes, front, random.Random(1)))
    leader: Any = None  # No link to a leader is needed, because this control node is the leader.
    dependencies = HandlerDependencies(
        verbs, PodStreams(cache, nodes), targets, usage, leader, _authenticate,
        lambda: None, time.time,
        AggregatorProxy(cache, catalog, verbs.flow_control), lambda: True,
    )  # fmt: skip
    yield ApiServerHandler(dependencies), catalog
    hub.close()


@contextlib.asynccontextmanager
async def over_http(
    gateway: ApiServerHandler, access: AccessMonitor | None = None
) -> AsyncIterator[aiohttp.ClientSession]:
    """Serve the handler without TLS, and yield an HTTP client for it."""
    server = RestServer(gateway, access=access)
    await server.listen([("127.0.0.1", 0)], None)
    try:
        url, unlimited = f"http://127.0.0.1:{server.ports[0]}", aiohttp.TCPConnector(limit=0)
        async with aiohttp.ClientSession(url, connector=unlimited) as session:
            yield session
    finally:
        await server.stop()


async def answer_of(gateway: ApiServerHandler, http_request: HttpRequest) -> HttpResponse:
    """Return the handler's response. For a watch, collect events until it is silent."""
    url = urlsplit(http_request.path)
    request = RestRequest(
        http_request.method,
        unquote(url.path),
        parse_qs(url.query, keep_blank_values=True),
        CIMultiDict(http_request.headers),
        RequestCredentials(None, None, ""),
        http_request.body or b"",
    )
    response = await gateway.handle(request)
    assert isinstance(response, RestResponse), http_request
    body = b"".join(response.body) if isinstance(response.body, list) else response.body
    if not isinstance(body, bytes):
        chunks, body = body, b""
        async with contextlib.aclosing(chunks):
            with contextlib.suppress(TimeoutError, StopAsyncIteration):
                while True:
                    body += await asyncio.wait_for(anext(chunks), QUIET_S)
    return HttpResponse(response.status, response.content_type, body)
