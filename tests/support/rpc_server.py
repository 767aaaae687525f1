"""A real gRPC server on a Unix socket, backed by a real store, cache, watch hub and registry."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity, for_node
from holdfast.control.access import RequestCredentials
from holdfast.control.cache.hub import WatchHub
from holdfast.control.event_budget import EventBudget
from holdfast.control.rpc import cluster, resources
from holdfast.control.rpc.interceptors import context_authenticator
from holdfast.control.rpc.server import ControlGrpcServer, GrpcListener, serve
from holdfast.control.store.replicated.members import RaftMember
from holdfast.control.verbs.verbs import ApiVerbs
from tests.support.registry import ADMIN, RegistryLab, registry_lab


async def identify(credentials: RequestCredentials) -> Identity:
    """Identify the caller by bearer token.

    "node:x" is the node x, "nobody" is rejected, and a caller without a token is an administrator.
    """
    if credentials.authorization is None:
        return ADMIN
    name = credentials.authorization.removeprefix("Bearer ")
    if name == "nobody":
        raise ApiError(Reason.UNAUTHORIZED, "nobody knows you")
    return for_node(name.removeprefix("node:"))


authenticate = context_authenticator(identify)


@dataclass
class Site:
    """A control node's running gRPC server, with its components and a client."""

    world: RegistryLab
    """The store, cache and registry behind the server."""
    hub: WatchHub
    """The component that delivers the cache's events to watchers."""
    server: ControlGrpcServer
    client: Client
    """A client that is authenticated as an administrator."""

    @property
    def address(self) -> str:
        return self.server.addresses[0]

    @property
    def share(self) -> EventBudget:
        """Return a new `EventBudget`, which limits the share of writes that Events may use."""
        return EventBudget(lambda: self.world.engine.revision, time.monotonic)

    def connect(self, name: str) -> Client:
        """Return a client that sends `name` as its bearer token. See `identify`."""
        return Client.connect(Endpoint((self.address,), token=name))


async def start_server(env: RegistryLab, hub: WatchHub, address: str) -> ControlGrpcServer:
    """Serve the Resources and Cluster gRPC services at `address`, on the store of `env`."""
    engine, cache = env.engine, env.cache
    event_budget = EventBudget(lambda: engine.revision, time.monotonic)
    await engine.announce(RaftMember(engine.member, "control-1", "127.0.0.1:1", (address,)))
    services = (
        resources.ResourcesService(
            ApiVerbs(engine, cache, hub, env.registry, event_budget), authenticate
        ),
        cluster.ClusterService(engine, cache, authenticate, engine, time.time),
    )
    return await serve(
        [GrpcListener(address)],
        [service.handler() for service in services],
        [resources.NAME, cluster.NAME],
    )


@asynccontextmanager
async def site(path: Path, address: str = "") -> AsyncIterator[Site]:
    """Run a server with its data below `path`. By default it listens on a Unix socket there."""
    async with registry_lab(path / "data") as env:
        hub = WatchHub(env.cache)
        server = await start_server(env, hub, address or f"unix:{path}/api.sock")
        client = Client.connect(Endpoint(tuple(server.addresses)))
        test_site = Site(env, hub, server, client)
        try:
            yield test_site
        finally:
            await client.close()
            test_site.hub.close()
            await test_site.server.stop(0)
