"""Test the first request against real servers on loopback."""

from __future__ import annotations

import asyncio
import socket

import pytest

from holdfast.api.objects.first_request import FirstRequest
from holdfast.node.machine.probes import FirstRequestState
from holdfast.node.prober import first_request

Outcome = tuple[int, str]


async def send(port: int, timeout_s: int = 30) -> Outcome:
    request = FirstRequest("web", "https", "shop.example.com", port, "/a?token=b")
    probe = FirstRequestState(request, 0).probe
    probe.timeoutSeconds = timeout_s
    return await first_request.send(probe, "127.0.0.1")


async def exchange(response: str | None, timeout_s: int = 30) -> tuple[Outcome, list[str]]:
    """Return the result and the requests' heads. With the response None, the server is silent."""
    heads, done = [], asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append((await reader.readuntil(b"\r\n\r\n")).decode())
        if response != "":
            writer.write((response or "").encode())
            await reader.read()
        writer.close()
        done.set()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        result = await send(server.sockets[0].getsockname()[1], timeout_s)
        await done.wait()
    return result, heads


@pytest.mark.parametrize("code", [200, 302, 401, 404])
async def test_answers(code: int) -> None:
    result, (head,) = await exchange(
        f"HTTP/1.1 {code} X\r\nLocation: /b\r\nContent-Length: 0\r\n\r\n"
    )
    assert result == (code, "")
    assert head.startswith("GET /a?token=b HTTP/1.1\r\nHost: shop.example.com\r\n")
    assert "\r\nX-Forwarded-Proto: https\r\n" in head


async def test_a_body_need_not_end() -> None:
    assert (await exchange("HTTP/1.1 200 OK\r\n\r\nstreamed"))[0] == (200, "")


@pytest.mark.parametrize(
    ("response", "text"),
    [
        ("HTTP/1.1 400 X\r\nContent-Length: 0\r\n\r\n", "status 400; the application may not"),
        ("HTTP/1.1 503 X\r\nContent-Length: 0\r\n\r\n", "status 503"),
        ("", "the connection ended without an HTTP answer"),
        (None, "no answer within 1 s"),
    ],
)
async def test_failures(response: str | None, text: str) -> None:
    (ok, message), heads = await exchange(response, timeout_s=1 if response is None else 30)
    assert (ok, len(heads)) == (0, 1)
    assert message.startswith("GET /a for host shop.example.com on port ")
    assert text in message


async def test_a_refused_connection() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        ok, message = await send(closed.getsockname()[1])
    assert not ok
    assert message.endswith(": connection refused")
