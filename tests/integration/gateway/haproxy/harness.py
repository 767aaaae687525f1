"""A real HAProxy on loopback, with backends that describe the requests they get."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import json
import ssl
from collections import deque
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import h11
from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from holdfast.api.features.gateway.routing.keys import backend_key
from holdfast.api.rpc.v1.gateways_pb2 import BackendReference, RoutingItem, RoutingUpdate
from holdfast.gateway.haproxy.plane import HaproxyDataPlane
from tests.support.ports import free_port


def reference(service: str, protocol: str = "HTTP1") -> BackendReference:
    return BackendReference(namespace="shop", service=service, port=80, protocol=protocol)


def to(service: str, protocol: str = "HTTP1", **fields: Any) -> dict[str, Any]:
    return {"reference": reference(service, protocol), "weight": 1, **fields}


def backend(service: str, *ports: int, protocol: str = "HTTP1", holds: bool = False) -> RoutingItem:
    endpoints = [{"address": "127.0.0.1", "port": port, "pod": f"pod-{port}"} for port in ports]
    target = reference(service, protocol)
    value = {"reference": target, "endpoints": endpoints, "holds_requests": holds}
    return RoutingItem(key=backend_key(target), backend=value)


def frontend(key: str, port: int, **fields: Any) -> list[RoutingItem]:
    """Return a frontend and its listener for all hosts, whose key is "KEY/all"."""
    public_port = 443 if fields.get("tls") else 80
    return [
        RoutingItem(key=key, frontend={"port": port, "public_port": public_port, **fields}),
        RoutingItem(key=f"{key}/all", listener={"frontend": key}),
    ]


def route(
    host: str, *rules: dict[str, Any], listeners: Sequence[str] = ("http/all",)
) -> RoutingItem:
    """Return a route whose rules by default send everything to the Service "echo"."""
    value = {
        "owner": {"kind": "HTTPRoute", "namespace": "shop", "name": host},
        "attachments": [{"listener": listener, "hostnames": [host]} for listener in listeners],
        "rules": [{"matches": [{}], "backends": [to("echo")], **rule} for rule in rules or [{}]],
    }
    return RoutingItem(key=f"route/{host}", route=value)


def certificate(common_name: str, *names: str, key: Any = None) -> dict[str, bytes]:
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)])
    start, end = (datetime.datetime(year, 1, 1, tzinfo=datetime.UTC) for year in (2020, 2090))
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1, start, end)
    if names:
        alternatives = x509.SubjectAlternativeName(map(x509.DNSName, names))
        builder = builder.add_extension(alternatives, critical=False)
    pem = serialization.Encoding.PEM
    return {
        "chain_pem": builder.sign(key, hashes.SHA256()).public_bytes(pem),
        "key_pem": key.private_bytes(
            pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ),
    }


def server_context(directory: Path, common_name: str) -> ssl.SSLContext:
    path = directory / "server.pem"
    path.write_bytes(b"".join(certificate(common_name).values()))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path)
    return context


class Reply(NamedTuple):
    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def seen(self) -> dict[str, Any]:
        """Return the request as the backend got it."""
        assert self.status == 200, self
        return json.loads(self.body)


class Client:
    """One connection, which sends requests exactly as they are given."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer

    @property
    def common_name(self) -> str:
        der = self._writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
        return x509.load_der_x509_certificate(der).subject.rfc4514_string().removeprefix("CN=")

    async def get(
        self,
        host: str,
        target: str = "/",
        headers: Any = (),
        method: str = "GET",
        body: bytes = b"",
        *,
        preamble: bytes = b"",
    ) -> Reply:
        parser = h11.Connection(h11.CLIENT)
        lines = [("host", host), *(headers.items() if isinstance(headers, dict) else headers)]
        # In one write, because HAProxy may reject the request and close before a second one.
        self._writer.write(
            preamble
            + parser.send(h11.Request(method=method, target=target, headers=lines))
            + (parser.send(h11.Data(body)) if body else b"")
            + parser.send(h11.EndOfMessage())
        )
        status, received, content = 0, {}, b""
        while not isinstance(event := parser.next_event(), h11.EndOfMessage):
            if event is h11.NEED_DATA:
                parser.receive_data(await self._reader.read(65536))
            elif isinstance(event, h11.Response):
                status, received = event.status_code, joined(event.headers)
            elif isinstance(event, h11.Data):
                content += event.data
        return Reply(status, received, content)


def joined(lines: Any) -> dict[str, str]:
    headers: dict[str, list[str]] = {}
    for name, value in lines:
        headers.setdefault(name.decode().lower(), []).append(value.decode())
    return {name: ",".join(values) for name, values in headers.items()}


@contextlib.asynccontextmanager
async def connect(
    port: int,
    server_name: str | None = None,
    address: str = "127.0.0.1",
    *,
    source: str = "",
    preamble: bytes = b"",
    identity: Path | None = None,
) -> AsyncIterator[Client]:
    """Connect from `source`, send `preamble`, and begin TLS with the certificate `identity`."""
    context = None
    if server_name is not None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if identity:
            context.load_cert_chain(identity)
    local = (source, 0) if source else None
    reader, writer = await asyncio.open_connection(address, port, local_addr=local)
    try:
        writer.write(preamble)
        if context:
            await writer.start_tls(context, server_hostname=server_name)
        yield Client(reader, writer)
    finally:
        writer.transport.abort()


async def get(port: int, host: str, *arguments: Any, **options: Any) -> Reply:
    async with connect(port) as client:
        return await client.get(host, *arguments, **options)


async def curl(url: str, *flags: str | Path) -> tuple[int | None, bytes]:
    """Return curl's exit code and output. It connects to loopback, whatever the URL's host."""
    process = await asyncio.create_subprocess_exec(
        *("curl", "-skm50", "--noproxy", "*", "--connect-to", "::127.0.0.1:", *flags, url),
        stdout=asyncio.subprocess.PIPE,
    )
    output, _ = await process.communicate()
    return process.returncode, output


class EchoServer:
    """Describes each request. "/wait" waits for `release`, and "/auth" authenticates."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.release = asyncio.Event()
        self.waiting = 0
        self.requests: deque[dict[str, Any]] = deque(maxlen=500)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        if request.path == "/socket":
            websocket = web.WebSocketResponse()
            await websocket.prepare(request)
            async for message in websocket:
                await websocket.send_str(message.data.upper())
            return websocket
        if request.path == "/auth":
            user = f"ann {request.headers['x-original-url']} {request.host}"
            headers = [("X-User", user), ("Set-Cookie", "a=1"), ("Set-Cookie", "b=2")]
            return web.Response(status=int(request.headers["answer"]), headers=headers)
        if request.path == "/wait":
            self.waiting += 1
            await self.release.wait()
        seen = {"port": self.port, "target": request.raw_path, "bytes": len(await request.read())}
        seen |= joined(request.raw_headers)
        self.requests.append(seen | {"body": await request.read()})
        status = int(request.headers.get("echo-status", 200))
        return web.json_response(seen, status=status, headers={"x-echo": "1"})


@contextlib.asynccontextmanager
async def echo_server(
    port: int = 0, tls: ssl.SSLContext | None = None
) -> AsyncIterator[EchoServer]:
    server = EchoServer(port or free_port())
    runner = web.ServerRunner(web.Server(server.handle), shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", server.port, ssl_context=tls).start()
        yield server
    finally:
        server.release.set()
        await runner.cleanup()


class RunningPlane(HaproxyDataPlane):
    async def put(self, *items: RoutingItem, removed: Sequence[str] = ()) -> None:
        await self.apply(RoutingUpdate(items=items, removed=removed))


@contextlib.asynccontextmanager
async def agent(directory: Path, executable: str = "haproxy") -> AsyncIterator[RunningPlane]:
    """Run a data plane. HAProxy keeps running afterwards."""
    plane = RunningPlane(directory, executable)
    task = asyncio.create_task(plane.run())
    try:
        yield plane
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
