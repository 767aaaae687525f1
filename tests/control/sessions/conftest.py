"""The `control` fixture: a control node that serves node sessions over real gRPC listeners.

A session is the long-lived gRPC stream between a node agent and the leading control node. Tests act
as node agents or as the administrator through the gRPC stubs that the fixture provides.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import grpc
import pytest

from holdfast.api.client.endpoint import Endpoint
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, not_leader
from holdfast.api.identity import ADMINS, Identity, for_node
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1 import sessions_pb2_grpc
from holdfast.api.tls import keys
from holdfast.control.cache.hub import WatchHub
from holdfast.control.event_budget import EventBudget
from holdfast.control.features.networkpolicy.distributor import PolicyDistributor
from holdfast.control.features.networkpolicy.service import PoliciesService
from holdfast.control.registry import IdGenerator, Intent, IntentVerb, Registry, bootstrap
from holdfast.control.rpc.pods import PodsService
from holdfast.control.rpc.sessions import SessionsService
from holdfast.control.rpc.usage import UsageService
from holdfast.control.sessions.sessions import NodeSessions
from holdfast.control.sessions.streams import StreamBroker
from holdfast.control.taskgroup import run_together
from holdfast.control.verbs.streams import PodStreams
from holdfast.control.verbs.usage import UsageHandler
from holdfast.control.verbs.verbs import ApiVerbs
from tests.control.access.server import AccessServer, Clock, access_server, channel
from tests.support import grpcio

ADMIN = Identity("admin", (ADMINS,))


@dataclass
class Control:
    """A control node under test."""

    server: AccessServer
    """The node's store, cache, certificate authority and gRPC listeners."""
    registry: Registry
    sessions: NodeSessions
    policies: PolicyDistributor
    events: list[RecordedEvent] = field(default_factory=list)
    """The Events about denied connections."""
    running: asyncio.Task[None] | None = None
    """The task that serves sessions during a leadership term."""

    async def end_term(self) -> None:
        """Stop serving sessions, as when another control node becomes the leader."""
        assert self.running is not None
        self.running.cancel()
        await asyncio.gather(self.running, return_exceptions=True)

    def begin_term(self, term: int = 0) -> None:
        """Start serving sessions as the leader. A `term` of 0 means the store's current term."""

        async def lead() -> None:
            await run_together(self.sessions.run(term), self.policies.run(term, self.events.append))

        self.running = asyncio.create_task(lead())

    async def create(self, resource: str, message: Any) -> None:
        await self._write(Intent(IntentVerb.CREATE, resource, "", "", message))

    async def update(self, resource: str, message: Any, subresource: str = "") -> None:
        name = message.metadata.name
        await self._write(Intent(IntentVerb.UPDATE, resource, "", name, message, subresource))

    async def _write(self, intent: Intent) -> None:
        [outcome] = await self.registry.commit([intent], ADMIN)
        if isinstance(outcome, ApiError):
            raise outcome

    def node(self, name: str) -> core.Node:
        entry = self.server.cache.get("nodes", "", name)
        assert entry is not None
        message: core.Node = entry.message
        return message

    def node_credentials(self, name: str) -> Endpoint:
        """Return the credentials of a node that has joined the cluster."""
        ca = self.server.ca
        key = keys.new()
        pem = ca.issue_client(for_node(name), key.public_key(), 3600)
        return Endpoint((self.server.mtls_address,), ca.pem, pem, keys.to_pem(key))

    def connection(self, endpoint: Endpoint) -> grpc.aio.Channel:
        """Return a channel to the mutual-TLS listener."""
        return channel(self.server.mtls_address, endpoint)

    @asynccontextmanager
    async def agent(self, name: str) -> AsyncIterator[Any]:
        """Yield a Sessions stub that is authenticated as the node `name`."""
        async with self.connection(self.node_credentials(name)) as connection:
            yield sessions_pb2_grpc.SessionsStub(connection)

    @asynccontextmanager
    async def user(self) -> AsyncIterator[Any]:
        """Yield a Pods stub that is authenticated as the administrator."""
        async with self.connection(self.server.admin()) as connection:
            yield sessions_pb2_grpc.PodsStub(connection)


@pytest.fixture
async def control(tmp_path: Path) -> AsyncIterator[Control]:
    """Yield a bootstrapped control node that is the leader and serves sessions.

    `auth` is its `AccessServer`: the store, cache, certificate authority and gRPC listeners.
    """
    controls: list[Control] = []

    def build(auth: AccessServer) -> Control:
        ids = IdGenerator(random.Random(3), random.Random)
        registry = Registry(auth.engine, auth.cache, auth.clock, ids)
        sessions = NodeSessions(auth.cache, registry, auth.clock)
        auth.revocations.listen(sessions.revoked)
        policies = PolicyDistributor(
            auth.cache, registry, sessions, auth.clock, lambda: not_leader("the term is over")
        )
        controls.append(Control(auth, registry, sessions, policies))
        return controls[0]

    def session_handler(auth: AccessServer) -> Any:
        control = build(auth)
        control_streams.append(StreamBroker(control.sessions, random.Random(5).randbytes))
        authenticator = auth.authenticate
        event_budget = EventBudget(lambda: auth.engine.revision, auth.clock)
        verbs = ApiVerbs(
            auth.engine, auth.cache, WatchHub(auth.cache), control.registry, event_budget
        )
        return SessionsService(
            control.sessions,
            control_streams[0],
            authenticator,
            verbs.batch,
            check_policies=control.policies.check,
        ).handler()

    def policies_handler(auth: AccessServer) -> Any:
        return PoliciesService(controls[0].policies, auth.authenticate).handler()

    def pods_handler(auth: AccessServer) -> Any:
        authenticate = auth.authenticate
        return PodsService(PodStreams(auth.cache, control_streams[0]), authenticate).handler()

    def usage_handler(auth: AccessServer) -> Any:
        authenticator = auth.authenticate
        return UsageService(UsageHandler(auth.cache, controls[0].sessions), authenticator).handler()

    control_streams: list[StreamBroker] = []
    clock = Clock(time.time())
    handlers = (session_handler, pods_handler, usage_handler, policies_handler)
    async with access_server(tmp_path, clock, handlers=handlers) as auth:
        await bootstrap(controls[0].registry)
        controls[0].begin_term()
        yield controls[0]
        await controls[0].end_term()
        auth.cache.verify()


def hello(name: str) -> wire.NodeMessage:
    """Return the message with which the agent of node `name` opens a session."""
    return wire.NodeMessage(hello=wire.Hello(node_name=name, boot_id="b", agent_version="1"))


async def stream_error(call: Any) -> ApiError:
    """Read a stream to its end, and return the error that ends it."""
    try:
        while await call.read() is not grpc.aio.EOF:
            pass
    except grpc.aio.AioRpcError as error:
        return grpcio.api_error(error)
    raise AssertionError(f"the stream ended without an error: {await call.code()}")
