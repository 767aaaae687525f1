"""A control node's authentication stack for tests, with a real store, certificates and listeners.

One listener uses mutual TLS and the other server-only TLS. Both serve the Access gRPC service,
through which nodes join the cluster, and a test service "Who" that returns the caller's identity.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from secrets import randbelow
from typing import Any

import grpc

from holdfast.api.client.endpoint import Endpoint
from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import cluster_pb2_grpc
from holdfast.api.rpc.v1.resources_pb2 import KindsReply, KindsRequest
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access import Authenticator
from holdfast.control.access.ca import CertificateAuthority, CertificateLifetimes, open_ca
from holdfast.control.access.join_tokens import JoinTokens
from holdfast.control.access.listeners import ServerCertificate
from holdfast.control.access.node_certificates import NodeCertificateLedger
from holdfast.control.access.revocations import Revocations
from holdfast.control.access.service_accounts import ServiceAccountTokens
from holdfast.control.cache import Cache
from holdfast.control.rpc import access
from holdfast.control.rpc.access import AccessDependencies, AccessService
from holdfast.control.rpc.interceptors import (
    Authenticate,
    context_authenticator,
    credentials_from_context,
    streaming_handler,
    unary,
)
from holdfast.control.rpc.server import ControlGrpcServer, GrpcListener, serve
from holdfast.control.store.raft_engine import RaftEngine
from tests.support import grpcio


@dataclass
class Clock:
    """A clock in Unix seconds that a test can set.

    It starts at the machine's time, because TLS uses the real time to validate certificates.
    """

    now: float = field(default_factory=time.time)

    def __call__(self) -> float:
        return self.now


@dataclass
class AccessServer:
    """A running test server and the components that tests inspect."""

    clock: Clock
    engine: RaftEngine
    cache: Cache
    ca: CertificateAuthority
    tokens: JoinTokens
    revocations: Revocations
    authenticator: Authenticator
    certificate: ServerCertificate
    server: ControlGrpcServer | None = None
    connected: set[str] = field(default_factory=set)
    """The names of the nodes that the server treats as connected."""
    endpoints: list[str] = field(default_factory=list)
    node_labels: dict[str, dict[str, str]] = field(default_factory=dict)
    """The labels of the Nodes that exist, by node name."""

    @property
    def mtls_address(self) -> str:
        """Return the address of the listener that requires a client certificate."""
        assert self.server is not None
        return self.server.addresses[0]

    @property
    def token_address(self) -> str:
        """Return the address of the listener that asks for no client certificate."""
        assert self.server is not None
        return self.server.addresses[1]

    @property
    def authenticate(self) -> Authenticate:
        return context_authenticator(self.authenticator.authenticate)

    def admin(self) -> Endpoint:
        """Return the address and credentials with which an administrator connects."""
        return self.ca.admin([self.mtls_address])


async def _identity_reply(_request: Any, identity: Identity) -> KindsReply:
    """Return the caller's name and groups, in a message that happens to have a string list."""
    reply = KindsReply()
    reply.kinds.add(short_names=(identity.name, *identity.groups))
    return reply


async def _stream_identity(
    request: Any, identity: Identity, _reauthenticate: Any
) -> AsyncIterator[bytes]:
    """Stream the caller's identity, then stay open forever."""
    yield (await _identity_reply(request, identity)).SerializeToString()
    await asyncio.Event().wait()


def _whoami_handler(test_server: AccessServer) -> ServiceHandler:
    authenticate = test_server.authenticate
    unary_handler = unary("Who/Am", authenticate, KindsRequest, _identity_reply)
    stream_handler = streaming_handler("Who/Stays", authenticate, KindsRequest, _stream_identity)
    return ServiceHandler("Who", {"Am": unary_handler, "Stays": stream_handler})


@asynccontextmanager
async def access_server(
    folder: Path,
    clock: Clock,
    lifetimes: CertificateLifetimes = CertificateLifetimes(),  # noqa: B008
    handlers: Sequence[Any] = (),
) -> AsyncIterator[AccessServer]:
    """Run the server with its data in `folder`.

    Each of `handlers` builds an additional gRPC handler from the `AccessServer`.
    """
    rng = Random(7)
    ca = open_ca(folder, clock, rng, lifetimes)
    engine = RaftEngine(folder / "store", randbelow, cluster_id="test")
    cache = Cache(engine, verify=True)
    revocations = Revocations(engine, cache)
    accounts = ServiceAccountTokens(engine, cache, clock, rng)
    authenticator = Authenticator(ca.certificate, revocations, clock, accounts, cache)
    tokens = JoinTokens(engine, clock, rng, ca.pem)
    certificate = ServerCertificate(ca, ["control.test"])
    await engine.start()
    running_server = AccessServer(
        clock, engine, cache, ca, tokens, revocations, authenticator, certificate
    )
    access_dependencies = AccessDependencies(
        ca,
        tokens,
        revocations,
        running_server.authenticate,
        running_server.connected.__contains__,
        lambda: ("control.test:6444",),
        node_labels=lambda node: running_server.node_labels.get(node, {}),
        ledger=NodeCertificateLedger(engine, cache),
    )
    running_server.server = await serve(
        [
            GrpcListener("127.0.0.1:0", certificate.mutual_tls()),
            GrpcListener("127.0.0.1:0", certificate.server_tls()),
        ],
        [
            AccessService(access_dependencies, clock, rng).handler(),
            _whoami_handler(running_server),
            *(factory(running_server) for factory in handlers),
        ],
        [access.NAME],
    )
    server = running_server.server
    revocations.listen(
        lambda _: server.expel(lambda call: authenticator.revoked(credentials_from_context(call)))
    )
    try:
        yield running_server
    finally:
        await server.stop(0)
        await engine.stop()


def channel(address: str, endpoint: Endpoint) -> grpc.aio.Channel:
    """Open a TLS channel with the credentials of `endpoint`."""
    credentials = grpc.ssl_channel_credentials(
        endpoint.ca_pem, endpoint.key_pem, endpoint.certificate_pem
    )
    return grpc.aio.secure_channel(address, credentials, options=(("grpc.enable_http_proxy", 0),))


async def whoami(address: str, endpoint: Endpoint, header: str = "") -> str:
    """Return the caller's name and groups as the server sees them, or raise `ApiError`."""
    async with channel(address, endpoint) as connection:
        return await whoami_on(connection, header)


async def whoami_on(connection: grpc.aio.Channel, header: str = "") -> str:
    """Like `whoami`, but on an open channel. `header` is the Authorization header, if any."""
    metadata = (("authorization", header),) if header else None
    try:
        call: Any = connection.unary_unary("/Who/Am")
        reply: bytes = await call(b"", metadata=metadata, timeout=5)
    except grpc.aio.AioRpcError as error:
        raise grpcio.api_error(error) from None
    return " ".join(KindsReply.FromString(reply).kinds[0].short_names)


async def call(address: str, endpoint: Endpoint, method: str, request: Any) -> Any:
    """Call a method of the Access service. Raise `ApiError` on failure."""
    async with channel(address, endpoint) as connection:
        stub = cluster_pb2_grpc.AccessStub(connection)
        try:
            return await getattr(stub, method)(request, timeout=5)
        except grpc.aio.AioRpcError as error:
            raise grpcio.api_error(error) from None


async def expect_error(awaitable: Any) -> ApiError:
    """Await `awaitable` and return the `ApiError` that it must raise."""
    try:
        await awaitable
    except ApiError as error:
        return error
    raise AssertionError("expected an ApiError, but the call succeeded")
