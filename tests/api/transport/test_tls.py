"""Test mutual TLS, including with grpcio, and the error message for each failed handshake."""

from __future__ import annotations

import datetime
import ipaddress
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from holdfast.api.client.channels import explain
from holdfast.api.errors import ApiError, Reason
from holdfast.api.transport import link, tls_contexts
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.server import GrpcServer
from holdfast.api.transport.status import RpcError, StatusCode
from tests.api.transport.servers import OPTIONS, Handlers
from tests.support import grpcio


class FakeCa:
    """A CA that issues certificates for tests."""

    def __init__(self, name: str = "ca") -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        self.pem = self._sign_certificate(self._key.public_key(), self._name, 1, ca=True)

    def issue(self, address: str = "127.0.0.1", days: int = 1) -> tuple[bytes, bytes]:
        """Return a certificate and its key. It expires in `days` days, which may be negative."""
        key = ec.generate_private_key(ec.SECP256R1())
        name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, address)])
        key_pem = key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        return self._sign_certificate(key.public_key(), name, days, address), key_pem

    def _sign_certificate(
        self, key: Any, name: x509.Name, days: int, address: str = "", ca: bool = False
    ) -> bytes:
        now = datetime.datetime.now(datetime.UTC)
        builder = (
            x509.CertificateBuilder()
            .subject_name(name)
            .issuer_name(self._name)
            .public_key(key)
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(days=10))
            .not_valid_after(now + datetime.timedelta(days=days))
            .add_extension(x509.BasicConstraints(ca=ca, path_length=None), critical=True)
        )
        if address:
            names = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(address))])
            builder = builder.add_extension(names, critical=False)
        return builder.sign(self._key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


@pytest.fixture(scope="module")
def ca() -> FakeCa:
    return FakeCa()


@pytest.fixture(autouse=True)
def short_close_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the close timeout: a peer that rejects a certificate never finishes TLS shutdown."""
    monkeypatch.setattr(link, "CLOSE_TIMEOUT_S", 0.05)


@asynccontextmanager
async def tls_server(
    ca: FakeCa, current: Callable[[], ssl.SSLContext] | None = None
) -> AsyncIterator[str]:
    """Run Holdfast's gRPC server with mutual TLS and yield its address.

    `current` returns the TLS context, and so the certificate, for each new connection.
    """
    context = tls_contexts.certificate_context(ca.pem, *ca.issue())
    handlers, server = Handlers(), GrpcServer()
    server.add_services([handlers.service()])
    tls = tls_contexts.server_context(ca.pem, current or (lambda: context), client_certificate=True)
    try:
        yield await server.listen("127.0.0.1:0", tls)
    finally:
        await server.stop()


async def call_echo(address: str, tls: ssl.SSLContext | None) -> bytes:
    async with GrpcChannel(address, tls) as channel:
        reply: bytes = await channel.unary_unary("/t.T/Echo")(b"x", timeout=5)
        return reply


async def failure_message(address: str, tls: ssl.SSLContext | None) -> str:
    """Return the explanation that the user sees for a failed connection."""
    with pytest.raises(RpcError) as excinfo:
        await call_echo(address, tls)
    assert excinfo.value.code() is StatusCode.UNAVAILABLE
    error = ApiError(Reason.UNAVAILABLE, excinfo.value.details() or "")
    return explain(address, error).message.partition(f"{address}: ")[2]


async def test_mutual_tls(ca: FakeCa) -> None:
    async with tls_server(ca) as address:
        assert await call_echo(address, tls_contexts.client_context(ca.pem, *ca.issue())) == b"x"


async def test_grpcios_client_and_its_certificate(ca: FakeCa) -> None:
    certificate, key = ca.issue()
    credentials = grpc.ssl_channel_credentials(ca.pem, key, certificate)
    async with (
        tls_server(ca) as address,
        grpc.aio.secure_channel(address, credentials, options=OPTIONS) as channel,
    ):
        assert await channel.unary_unary("/t.T/Echo")(b"x", timeout=5) == b"x"


async def test_grpcios_server_and_our_client(ca: FakeCa) -> None:
    certificate, key = ca.issue()
    server = grpc.aio.server(options=OPTIONS)
    server.add_generic_rpc_handlers((grpcio.generic_handler(Handlers("grpcio").service()),))
    credentials = grpc.ssl_server_credentials([(key, certificate)], ca.pem, True)
    port = server.add_secure_port("127.0.0.1:0", credentials)
    await server.start()
    assert (
        await call_echo(f"127.0.0.1:{port}", tls_contexts.client_context(ca.pem, *ca.issue()))
        == b"x"
    )
    await server.stop(0)


async def test_a_server_of_another_ca(ca: FakeCa) -> None:
    async with tls_server(ca) as address:
        message = await failure_message(
            address, tls_contexts.client_context(FakeCa("other").pem, *ca.issue())
        )
        assert message.startswith("its certificate is signed by an unknown authority")


async def test_invalid_client_certificates_are_rejected(ca: FakeCa) -> None:
    refused = "it refused this client's certificate"
    async with tls_server(ca) as address:
        # The server's TLS alert is lost if it arrives after the connection has closed.
        generic_hint = "it may not accept this client"
        for tls, wanted in (
            (tls_contexts.client_context(ca.pem), refused),
            (tls_contexts.client_context(ca.pem, *FakeCa("other").issue()), refused),
            (tls_contexts.client_context(ca.pem, *ca.issue(days=-1)), "a certificate has expired"),
        ):
            message = await failure_message(address, tls)
            assert message == wanted or generic_hint in message


async def test_invalid_server_certificates_are_rejected(ca: FakeCa) -> None:
    expired = tls_contexts.certificate_context(ca.pem, *ca.issue(days=-1))
    tls = tls_contexts.client_context(ca.pem, *ca.issue())
    async with tls_server(ca, lambda: expired) as address:
        assert await failure_message(address, tls) == "a certificate has expired"
    wrong_host = tls_contexts.certificate_context(ca.pem, *ca.issue("10.1.2.3"))
    async with tls_server(ca, lambda: wrong_host) as address:
        assert "the server's certificate is for another address" in await failure_message(
            address, tls
        )


async def test_one_side_without_tls(ca: FakeCa) -> None:
    async with tls_server(ca) as address:
        assert await failure_message(address, None)
    server = GrpcServer()
    address = await server.listen("127.0.0.1:0")
    tls = tls_contexts.client_context(ca.pem, *ca.issue())
    assert await failure_message(address, tls) == "that port does not speak TLS"
    await server.stop()


async def test_a_server_that_does_not_offer_http_2(ca: FakeCa) -> None:
    tls = tls_contexts.certificate_context(ca.pem, *ca.issue())
    tls.set_alpn_protocols(["http/1.1"])
    server = GrpcServer()
    address = await server.listen("127.0.0.1:0", tls)
    message = await failure_message(address, tls_contexts.client_context(ca.pem))
    assert "does not speak HTTP/2" in message
    await server.stop()


async def test_certificate_rotation_keeps_existing_connections(ca: FakeCa) -> None:
    certificates = [ca.issue(), ca.issue()]
    contexts = [tls_contexts.certificate_context(ca.pem, *cert) for cert in certificates]
    tls, seen = tls_contexts.client_context(ca.pem, *ca.issue()), []
    async with tls_server(ca, lambda: contexts[len(seen)]) as address:
        channels = []
        for _ in range(2):
            channel = GrpcChannel(address, tls)
            channels.append(channel)
            await channel.unary_unary("/t.T/Echo")(b"x")
            assert channel._link is not None
            seen.append(channel._link.transport_info("ssl_object").getpeercert(True))
        assert [ssl.DER_cert_to_PEM_cert(cert).encode() for cert in seen] == [
            pem for pem, _ in certificates
        ]
        for channel in channels:
            assert await channel.unary_unary("/t.T/Echo")(b"x") == b"x"
            await channel.close()
