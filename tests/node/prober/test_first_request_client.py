"""Test the first request against real servers on loopback."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest

from holdfast.api.objects import probe_failures
from holdfast.api.objects.first_request import FirstRequest, parse
from holdfast.node.machine.probes import FirstRequestState
from holdfast.node.prober import first_request
from tests.support.ingress_world import key_pair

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


async def visit(url: str, respond: Callable[[str], str]) -> Outcome:
    """Request `url`, without its port, from a server that gives a status and headers for a head."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = (await reader.read(4096)).decode("latin-1")
        writer.write(f"HTTP/1.1 {respond(head)}\r\nContent-Length: 0\r\n\r\n".encode())
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        request = parse(f"web={url}:{server.sockets[0].getsockname()[1]}/")
        assert request is not None
        return await first_request.send(FirstRequestState(request, 0).probe, "127.0.0.1")


@pytest.mark.parametrize(
    ("url", "location", "unless", "loops"),
    [
        ("https://shop.test", "https://shop.test/", "never", True),
        ("https://shop.test", "https://SHOP.test:443", "never", True),
        ("https://shop.test", "/", "never", True),
        ("http://shop.test", "https://shop.test/", "never", True),
        ("http://shop.test", "https://shop.test/", "X-Forwarded-Proto: https", False),
        ("https://shop.test", "https://shop.test/", "X-Forwarded-Port: 443", False),
        ("https://shop.test", "/\r\nSet-Cookie: seen=1; Path=/", "Cookie: seen=1\r", False),
        ("https://shop.test", "/login", "never", False),
        ("https://shop.test", "https://other.test/", "never", False),
        ("https://shop.test", "https://[", "never", False),
    ],
)
async def test_only_an_endless_redirect_is_no_answer(
    url: str, location: str, unless: str, loops: bool
) -> None:
    redirect = f"301 X\r\nLocation: {location}"
    code, message = await visit(url, lambda head: "200 X" if unless in head else redirect)
    assert (code, message.endswith(probe_failures.REDIRECT_LOOP)) == (0 if loops else 301, loops)


@pytest.mark.parametrize(
    ("host", "code", "failure"),
    [("shop.test", 200, ""), ("waits.test", 0, ""), ("other.test", 0, probe_failures.NO_HANDSHAKE)],
)
async def test_tls_with_a_server_name(tmp_path: Path, host: str, code: int, failure: str) -> None:
    (pem := tmp_path / "pem").write_bytes(b"".join(key_pair().values()))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pem)
    alerts = {"shop.test": None, "waits.test": ssl.ALERT_DESCRIPTION_INTERNAL_ERROR}
    tls.sni_callback = lambda _, name, __: alerts.get(name, ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME)

    def serve(listener: socket.socket) -> None:  # asyncio's own server would not send the alert.
        with (
            listener.accept()[0] as plain,
            contextlib.suppress(ssl.SSLError),
            tls.wrap_socket(plain, server_side=True) as connection,
        ):
            connection.recv(4096)
            connection.sendall(b"HTTP/1.1 200 X\r\nContent-Length: 0\r\n\r\n")

    with socket.create_server(("127.0.0.1", 0)) as listener:
        served = asyncio.create_task(asyncio.to_thread(serve, listener))
        request = parse(f"web=https+tls://{host}:{listener.getsockname()[1]}/")
        assert request is not None
        result = await first_request.send(FirstRequestState(request, 0).probe, "127.0.0.1")
        await served
    assert (result[0], result[1].partition(": ")[2]) == (code, failure)


async def test_tls_to_a_plain_port_names_the_remedy() -> None:
    _, message = await visit("https+tls://shop.test", lambda _: "400 X")
    assert message.endswith(probe_failures.NO_HANDSHAKE)


async def test_a_refused_connection() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        ok, message = await send(closed.getsockname()[1])
    assert not ok
    assert message.endswith(": connection refused")
