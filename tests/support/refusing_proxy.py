"""An HTTP proxy on loopback that records each request, and rejects its password."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import os
from collections.abc import AsyncIterator

import pytest

PASSWORD = "open@sesame"
AUTHORIZATION = (
    f"Proxy-Authorization: Basic {base64.b64encode(f'ops:{PASSWORD}'.encode()).decode()}"
)


def set_proxy(monkeypatch: pytest.MonkeyPatch, url: str) -> None:
    """Make a URL the only proxy of this process and its children. With "", there is none."""
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    for name in ("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy") if url else ():
        monkeypatch.setenv(name, url)


@contextlib.asynccontextmanager
async def refusing_proxy(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[list[str]]:
    """Name the proxy in the environment, and yield the heads of the requests that it gets."""
    heads: list[str] = []

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append((await reader.readuntil(b"\r\n\r\n")).decode())
        writer.write(f"HTTP/1.0 407 {PASSWORD} is wrong\r\n\r\n".encode())
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        set_proxy(monkeypatch, f"http://ops:open%40sesame@127.0.0.1:{port}")
        yield heads
