"""Compare the CPU cost of Holdfast's gRPC transport with grpc.aio: `bin/bench transport`.

A server process and a client process of each implementation use 8 mutual TLS connections. The loads
are unary calls (1,000-byte request, 80-byte response, 64 in flight) and round trips on 400 streams.
Each result is one process's CPU time per call in µs. A ratio is grpc.aio's cost divided by
Holdfast's.

The implementations are named "ours" and "grpcio". Results that end in `grpc_client` are for
Holdfast's server with a grpcio client.
"""

from __future__ import annotations

import asyncio
import datetime
import ipaddress
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import grpc
import uvloop
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from bench.results import emit
from holdfast.api.transport import tls_contexts
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.server import GrpcServer

RUNS = 3
CALLS = 4_000
CHANNELS, IN_FLIGHT, STREAMS = 8, 64, 400
"""The numbers of connections, of unary calls in flight, and of streams."""


def certify(folder: Path) -> None:
    """Write a self-signed certificate and its key, used by both client and server."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "bench")])
    now = datetime.datetime.now(datetime.UTC)
    address = x509.IPAddress(ipaddress.ip_address("127.0.0.1"))
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([address]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    (folder / "cert.pem").write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    private = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
    (folder / "key.pem").write_bytes(private)


def pems(folder: Path) -> tuple[bytes, bytes]:
    """Return the certificate and its key."""
    return (folder / "cert.pem").read_bytes(), (folder / "key.pem").read_bytes()


async def unary(data: bytes, _context: Any) -> bytes:
    """Reply with 80 bytes, or to "cpu" with this process's CPU time in seconds."""
    return str(time.process_time()).encode() if data == b"cpu" else bytes(80)


async def reply_to_stream(_requests: Any, context: Any) -> None:
    """Send a short reply to each message."""
    while await context.read():  # Both end-of-stream markers are false, and no request is empty.
        await context.write(bytes(40))


async def serve(implementation: str, folder: Path) -> None:
    """Print the server's address and serve until the process is terminated."""
    certificate, key = pems(folder)
    if implementation == "ours":
        server: Any = GrpcServer()
        ours = {
            "U": MethodHandler.unary_unary(unary),
            "B": MethodHandler.stream_stream(reply_to_stream),
        }
        server.add_services([ServiceHandler("S", ours)])
        tls_context = tls_contexts.certificate_context(certificate, certificate, key)
        tls = tls_contexts.server_context(certificate, lambda: tls_context, client_certificate=True)
        address = await server.listen("127.0.0.1:0", tls)
    else:
        theirs: dict[str, Any] = {
            "U": grpc.unary_unary_rpc_method_handler(unary),
            "B": grpc.stream_stream_rpc_method_handler(reply_to_stream),
        }
        server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("S", theirs)])
        credentials = grpc.ssl_server_credentials([(key, certificate)], certificate, True)
        address = f"127.0.0.1:{server.add_secure_port('127.0.0.1:0', credentials)}"
        await server.start()
    print(address, flush=True)
    await server.wait_for_termination()


def channel(implementation: str, address: str, folder: Path) -> Any:
    """Return a channel that does not share its connection."""
    certificate, key = pems(folder)
    if implementation == "ours":
        return GrpcChannel(address, tls_contexts.client_context(certificate, certificate, key))
    credentials = grpc.ssl_channel_credentials(certificate, key, certificate)
    channel_options = [("grpc.use_local_subchannel_pool", 1)]
    return grpc.aio.secure_channel(address, credentials, options=channel_options)


async def load(implementation: str, address: str, folder: Path) -> None:
    """Print the server's and the client's µs per unary call, then per streamed message."""
    channels = [channel(implementation, address, folder) for _ in range(CHANNELS)]
    methods = [connection.unary_unary("/S/U") for connection in channels]

    async def unary_worker(number: int) -> None:
        for _ in range(CALLS // IN_FLIGHT):
            await methods[number % CHANNELS](bytes(1000))

    async def stream_worker(number: int) -> None:
        call = channels[number % CHANNELS].stream_stream("/S/B")()
        for _ in range(CALLS // STREAMS):
            await call.write(bytes(60))
            await call.read()
        call.cancel()

    async def cost(work: Any, count: int) -> tuple[float, float]:
        """Return the CPU µs per call of the server and of this client."""
        server_cpu_s, client_cpu_s = float(await methods[0](b"cpu")), time.process_time()
        await asyncio.gather(*(work(number) for number in range(count)))
        client_cpu_s = time.process_time() - client_cpu_s
        server_cpu_s = float(await methods[0](b"cpu")) - server_cpu_s
        return server_cpu_s * 1e6 / CALLS, client_cpu_s * 1e6 / CALLS

    await asyncio.gather(*(method(b"") for method in methods))
    print(*await cost(unary_worker, IN_FLIGHT), *await cost(stream_worker, STREAMS))
    await asyncio.gather(*(connection.close() for connection in channels))


def measure_pair(
    server_implementation: str, client_implementation: str, folder: Path
) -> list[float]:
    """Run a server and a client process, and return the four values that `load` prints.

    Each implementation is "ours" or "grpcio".
    """
    module = [sys.executable, "-m", "bench.transport"]
    command = [*module, "serve", server_implementation, str(folder)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None
        try:
            address = server.stdout.readline().strip()
            command = [*module, "load", client_implementation, str(folder), address]
            result = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True)
        finally:
            server.terminate()
    return [float(word) for word in result.stdout.split()]


def compare(folder: Path) -> None:
    """Measure both implementations alternately, and print the results and ratios."""
    pairings = [("ours", "ours"), ("grpcio", "grpcio"), ("ours", "grpcio")]
    runs = [
        [measure_pair(server, client, folder) for server, client in pairings] for _ in range(RUNS)
    ]
    names = ["unary.server", "unary.client", "message.server", "message.client"]
    for index, name in enumerate(names):
        ours, theirs, mixed = ([run[variant][index] for run in runs] for variant in range(3))
        emit(f"transport.{name}_us", ours, "us")
        emit(f"transport.{name}_us.grpc_aio", theirs, "us")
        ratios = [their / our for our, their in zip(ours, theirs, strict=True)]
        emit(f"transport.{name}_ratio", ratios, "grpc.aio / ours")
        if name.endswith("server"):
            emit(f"transport.{name}_us.grpc_client", mixed, "us")


def main() -> None:
    """Run the benchmark, or with arguments, one of its child processes."""
    if len(sys.argv) == 1:
        with tempfile.TemporaryDirectory() as name:
            certify(Path(name))
            compare(Path(name))
        return
    mode, implementation, folder = sys.argv[1], sys.argv[2], Path(sys.argv[3])
    if mode == "serve":
        uvloop.run(serve(implementation, folder))
    else:
        uvloop.run(load(implementation, sys.argv[4], folder))


if __name__ == "__main__":
    main()
