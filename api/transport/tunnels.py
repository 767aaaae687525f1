"""Opens connections through the HTTP or SOCKS5 proxy of a `ServerRoute`.

The proxy resolves the host. Both functions raise OSError, whose text never has the password.
"""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator


async def connect(proxy_url: str, host: str, port: int) -> socket.socket:
    """Return a connection through a proxy."""
    from python_socks.async_.asyncio import Proxy

    with _explained(proxy_url):
        return await Proxy.from_url(proxy_url).connect(host, port)


def connect_blocking(proxy_url: str, host: str, port: int, timeout_s: float) -> socket.socket:
    """Return a connection through a proxy, or a direct one if `proxy_url` is empty."""
    if not proxy_url:
        return socket.create_connection((host, port), timeout_s)
    from python_socks.sync import Proxy

    with _explained(proxy_url):
        return Proxy.from_url(proxy_url).connect(host, port, timeout_s)


@contextlib.contextmanager
def _explained(proxy_url: str) -> Iterator[None]:
    from python_socks import ProxyError

    proxy = f"the proxy-url {proxy_url.rpartition('@')[2]}"
    try:
        yield
    except ProxyError as error:
        raise ConnectionAbortedError(f"{proxy} opened no tunnel: {error}") from None
    except OSError:
        raise ConnectionAbortedError(f"{proxy} does not answer") from None
