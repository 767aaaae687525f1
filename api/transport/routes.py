"""How a client reaches a server that it cannot dial or verify by its address alone.

These are a kubeconfig's `proxy-url` and `tls-server-name`.
"""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator
from dataclasses import dataclass, field
from urllib.parse import urlsplit

_PROXY_PORTS = {"http": 80, "socks5": 1080}


@dataclass(frozen=True, slots=True)
class ServerRoute:
    """A proxy and a name in a certificate. By default, there is neither."""

    proxy_url: str = field(default="", repr=False)
    """The result of `parse_proxy_url`, or "". It can contain a password."""
    tls_names: tuple[tuple[str, str], ...] = ()
    """Hosts, each with the name that its certificate must have instead."""

    def tls_name(self, host: str) -> str:
        """Return the name that a host's certificate must have."""
        return dict(self.tls_names).get(host, host)

    async def tunnel(self, host: str, port: int) -> socket.socket:
        """Return a connection through the proxy, which resolves the host. Raises OSError."""
        from python_socks.async_.asyncio import Proxy

        with self._proxy_errors():
            return await Proxy.from_url(self.proxy_url).connect(host, port)

    def connect_blocking(self, host: str, port: int, timeout_s: float) -> socket.socket:
        """Return a connection, through the proxy if there is one. Raises OSError."""
        if not self.proxy_url:
            return socket.create_connection((host, port), timeout_s)
        from python_socks.sync import Proxy

        with self._proxy_errors():
            return Proxy.from_url(self.proxy_url).connect(host, port, timeout_s)

    @contextlib.contextmanager
    def _proxy_errors(self) -> Iterator[None]:
        from python_socks import ProxyError

        proxy = f"the proxy-url {self.proxy_url.rpartition('@')[2]}"
        try:
            yield
        except ProxyError as error:
            raise ConnectionAbortedError(f"{proxy} opened no tunnel: {error}") from None
        except OSError:
            raise ConnectionAbortedError(f"{proxy} does not answer") from None


DIRECT = ServerRoute()


def parse_proxy_url(text: str) -> str | None:
    """Return the URL of an HTTP or SOCKS5 proxy with its port, or None if `text` is not one."""
    with contextlib.suppress(ValueError):
        url = urlsplit(text)
        if url.scheme in _PROXY_PORTS and url.hostname:
            port = "" if url.port else f":{_PROXY_PORTS[url.scheme]}"
            return f"{url.scheme}://{url.netloc.rstrip(':')}{port}"
    return None
