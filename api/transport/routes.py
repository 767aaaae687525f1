"""How a client reaches a server that it cannot dial or verify by its address alone.

These are a kubeconfig's `proxy-url` and `tls-server-name`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from dataclasses import dataclass, field
from urllib.parse import urlsplit

_PROXY_PORTS = {"http": 80, "socks5": 1080}


@dataclass(frozen=True, slots=True)
class ServerRoute:
    """A proxy and a name in a certificate. By default, there is neither."""

    proxy_url: str = field(default="", repr=False)
    """The result of `parse_proxy_url`, or "". It can contain a password."""
    server_host: str = ""
    tls_server_name: str = ""
    """The name that the certificate of `server_host` must have instead. Both or neither are set."""

    def tls_name(self, host: str) -> str:
        """Return the name that a host's certificate must have."""
        return self.tls_server_name if host == self.server_host else host


DIRECT = ServerRoute()


def parse_proxy_url(text: str) -> str | None:
    """Return the URL of an HTTP or SOCKS5 proxy with its port, or None if `text` is not one."""
    with contextlib.suppress(ValueError):
        url = urlsplit(text)
        if url.scheme in _PROXY_PORTS and url.hostname:
            port = "" if url.port else f":{_PROXY_PORTS[url.scheme]}"
            return f"{url.scheme}://{url.netloc.rstrip(':')}{port}"
    return None
