"""An admission webhook for tests: an HTTPS server on loopback with a self-signed certificate."""

from __future__ import annotations

import asyncio
import base64
import datetime
import json
import ssl
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    asynccontextmanager,
    contextmanager,
)
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web
from aiohttp.typedefs import Handler
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from holdfast.api.transport import tls_contexts

Tree = dict[str, Any]
"""A decoded JSON object."""
Answer = Callable[[Tree], Tree | Awaitable[Tree]]
"""A function from the request of an AdmissionReview to its response, without the UID."""


def certificate(*names: str) -> tuple[bytes, bytes]:
    """Return a self-signed certificate for the DNS names `names`, and its key, both as PEM."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "webhook")])
    now = datetime.datetime.now(datetime.UTC)
    cert = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(n) for n in names]), False)
        .sign(key, hashes.SHA256())
    )
    private = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
    return cert.public_bytes(serialization.Encoding.PEM), private


def patched(*operations: Tree) -> Tree:
    """Return a response that mutates the object with a JSON patch."""
    patch = base64.b64encode(json.dumps(operations).encode()).decode()
    return {"allowed": True, "patchType": "JSONPatch", "patch": patch}


@dataclass
class Server:
    """A webhook server that records the reviews that it receives."""

    answers: dict[str, Answer]
    """The handler for each URL path."""
    port: int = 0
    ca_pem: bytes = b""
    requests: list[Tree] = field(default_factory=list)
    """The request of every review, each with its URL path added as "path"."""
    called: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the first review arrives."""
    connections: set[Any] = field(default_factory=set)
    """The distinct connections on which reviews have arrived."""
    versions: set[str] = field(default_factory=set)
    """The `apiVersion` values of the reviews."""

    async def handle(self, http: web.Request) -> web.Response:
        review = await http.json()
        request = review["request"]
        self.connections.add(http.transport)
        self.requests.append({"path": http.path, **request})
        self.versions.add(review["apiVersion"])
        self.called.set()
        response = self.answers[http.path](request)
        if isinstance(response, Awaitable):
            response = await response
        # A v1beta1 response may omit the UID, apiVersion, kind and patchType.
        if review["apiVersion"].endswith("/v1beta1"):
            return web.json_response({"response": {**response, "patchType": None}})
        review = {key: review[key] for key in ("apiVersion", "kind")}
        return web.json_response({**review, "response": {"uid": request["uid"], **response}})

    def client(self, path: str) -> Tree:
        """Return a `clientConfig` that points at `path` on this server."""
        ca_bundle = base64.b64encode(self.ca_pem).decode()
        return {"url": f"https://localhost:{self.port}{path}", "caBundle": ca_bundle}


@asynccontextmanager
async def serving(answers: dict[str, Answer], *names: str) -> AsyncIterator[Server]:
    """Run a webhook server whose certificate is valid for localhost and `names`.

    `answers` maps each URL path to its handler.
    """
    server = Server(answers)
    server.ca_pem, key = certificate("localhost", *names)
    async with listening(server.handle, server_tls_context(server.ca_pem, key)) as server.port:
        yield server


def server_tls_context(certificate_pem: bytes, key_pem: bytes) -> ssl.SSLContext:
    """Return a server-side TLS context that presents the certificate."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls_contexts.load(tls, certificate_pem, key_pem)
    return tls


@asynccontextmanager
async def listening(handle: Handler, tls: ssl.SSLContext | None) -> AsyncIterator[int]:
    """Serve all paths with `handle` on loopback, and yield the port."""
    application = web.Application()
    application.router.add_route("*", "/{path:.*}", handle)
    runner = web.AppRunner(application, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    try:
        yield runner.addresses[0][1]
    finally:
        assert runner.server is not None
        # Abort, because a graceful TLS shutdown may outlast the event loop.
        for connection in runner.server.connections:
            if connection.transport is not None:
                connection.transport.abort()
        await runner.cleanup()


def serving_in_thread(answers: dict[str, Answer]) -> AbstractContextManager[Server]:
    """Run a webhook server in a thread, for synchronous tests."""
    return in_thread(serving(answers))


@contextmanager
def in_thread(server_context: AbstractAsyncContextManager[Any]) -> Iterator[Any]:
    """Run a server's async context manager on its own event loop, in a thread."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield asyncio.run_coroutine_threadsafe(server_context.__aenter__(), loop).result()
    finally:
        asyncio.run_coroutine_threadsafe(server_context.__aexit__(None, None, None), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


async def never(_request: Tree) -> Tree:
    """Never respond, like a webhook that hangs."""
    await asyncio.get_running_loop().create_future()
    return {}
