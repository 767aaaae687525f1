"""Test how the ACME client reports a server that gives it no certificate.

Successful orders are tested against Pebble, in tests/integration/gateway/test_certificates.py.
"""

from __future__ import annotations

import asyncio
import threading
from functools import partial

import pytest

from holdfast.api.tls import keys
from holdfast.control.features.gateway.certificates.acme_client import order_certificate
from holdfast.control.features.gateway.certificates.issuers import CertificateIssuer
from holdfast.control.features.gateway.certificates.orders import CertificateOrder, OrderFailedError

RATE_LIMITED = (
    b"HTTP/1.0 429 Too Many Requests\r\nRetry-After: Fri, 15 Jan 2027 08:00:00 GMT\r\n\r\n"
    b'{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many orders"}'
)


@pytest.mark.parametrize(
    ("response", "message", "retry_at"),
    [
        (RATE_LIMITED, "too many orders (rateLimited)", 1_800_000_000),
        (b"HTTP/1.0 200 OK\r\n\r\n<html>", "The exchange with the issuer failed", 0),
        (b"HTTP/1.0 200 OK\r\n\r\n[]", "The exchange with the issuer failed", 0),
        (b"HTTP/1.0 200 OK\r\n\r\n1", "The exchange with the issuer failed", 0),
        (b"", "The issuer cannot be reached: Remote end closed", 0),
    ],
)
async def test_a_failure_has_a_message(response: bytes, message: str, retry_at: int) -> None:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(response)
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        issuer = CertificateIssuer("test", f"http://127.0.0.1:{port}/directory")
        exchange = partial(
            order_certificate,
            CertificateOrder("default", "tls", issuer, {"shop.test": []}),
            keys.to_pem(keys.new()),
            account_key=keys.new(),
            external_account=None,
            publish=lambda _challenges: pytest.fail("no order was placed"),
            abandoned=threading.Event(),
            clock=lambda: 0.0,
        )
        with pytest.raises(OrderFailedError) as failure:
            await asyncio.to_thread(exchange)
    assert str(failure.value).startswith(message)
    assert failure.value.retry_at == retry_at
