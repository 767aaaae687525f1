"""Make an HTTP GET request as the kubelet's probes and hooks do (Kubernetes' pkg/probe/http).

Redirects are followed while they stay on the same host. Up to 10 KiB of the body is read by
default, so that the server can finish its response and does not log a broken connection. Unlike the
kubelet, it sends a custom Host as the server name too, without which some servers refuse TLS.
"""

from __future__ import annotations

import errno
import ssl
from collections import defaultdict
from collections.abc import Iterable
from functools import cache
from urllib.parse import urljoin, urlsplit

from holdfast.api.values import names
from holdfast.system.http import client
from holdfast.system.http.connection import get_header

BODY_BYTES_MAX = 10 << 10
REDIRECTS_MAX = 10
USER_AGENT = "kube-probe/1.0 (holdfast)"
_NOT_PASSED_ON = ("host", "user-agent", "accept", "content-length", "transfer-encoding", "trailer")
"""The user's headers that are not copied as given. The first three are set separately."""

Header = tuple[str, str]


class ProbeRequest:
    """The HTTP requests of one probe or hook, including redirects.

    `agent` is the default User-Agent. `code` is the status of the last response whose headers
    arrived, or 0. `body` is the part of its body that was read.
    """

    def __init__(
        self,
        url: str,
        headers: Iterable[Header],
        agent: str = USER_AGENT,
        body_bytes_max: int = BODY_BYTES_MAX,
        connector: client.Connector | None = None,
    ) -> None:
        self._connector = connector
        self.url = url
        self.code = 0
        self.body = bytearray()
        self._body_bytes_max = body_bytes_max
        self._custom_headers = list(headers)
        self._agent = agent

    async def run(self) -> None:
        """Send the request, and follow the redirects that stay on the same host.

        Raises OSError, ValueError or h11.ProtocolError. If `code` is not 0 after an error, the
        response headers arrived and only reading the body failed.
        """
        host = urlsplit(self.url).hostname
        for _ in range(REDIRECTS_MAX):
            self.code = 0
            location = await self._get()
            if self.code not in client.REDIRECTS or not location:
                return
            redirect_url = urljoin(self.url, location)
            if urlsplit(redirect_url).hostname != host:
                return
            if urlsplit(location).netloc:  # A custom Host applies only to the original server.
                self._custom_headers = [
                    item for item in self._custom_headers if item[0].lower() != "host"
                ]
            self.url = redirect_url
        self.code = 0
        raise ValueError(f"stopped after {REDIRECTS_MAX} redirects")

    async def _get(self) -> str:
        """Send one request, set `code` and `body`, and return the Location header or ""."""
        headers = request_headers(urlsplit(self.url).netloc, self._custom_headers, self._agent)
        async with get(self.url, headers, self._connector) as (head, connection):
            self.code = head.status_code
            self.body.clear()
            if self.code == 101:  # the server has switched to another protocol
                return ""
            while len(self.body) < self._body_bytes_max and (chunk := await connection.read()):
                self.body += chunk
            return get_header(head, "location")


def get(
    url: str, headers: list[Header], connector: client.Connector | None = None
) -> client.Exchange:
    """Send one request with the result of `request_headers`, and verify no certificate."""
    host = dict(headers)["Host"].partition(":")[0]
    return client.get(
        url,
        headers,
        insecure_context(),
        race_addresses=False,
        connector=connector,
        server_name="" if names.subdomain(host) else host,
    )


def request_headers(
    host_port: str, custom_headers: Iterable[Header], agent: str = USER_AGENT
) -> list[Header]:
    """Return the request headers: the given ones, with repeats, and those that Go's client adds.

    `host_port` and `agent` are the defaults for the Host and User-Agent headers.
    """
    values: defaultdict[str, list[str]] = defaultdict(list)
    for name, value in custom_headers:
        values[name.lower()].append(value)
    merged = [("Host", (values["host"] or [""])[0] or host_port)]
    merged += [("User-Agent", value) for value in (values["user-agent"] or [agent])[:1] if value]
    accepted = values["accept"] or ["*/*"]
    merged += [("Accept", value) for value in accepted if accepted[0]]
    merged += [
        (name, value) for name, value in custom_headers if name.lower() not in _NOT_PASSED_ON
    ]
    connection_options = ",".join(values["connection"]).lower()
    if "close" not in connection_options and not (
        "upgrade" in connection_options and values["upgrade"]
    ):
        merged.append(("Connection", "close"))
    return merged


def describe_error(error: OSError) -> str:
    """Return the kubelet's wording for a connection error."""
    if error.errno == errno.ECONNREFUSED:
        return "connection refused"
    # asyncio's error has no text if the peer closes the connection during the TLS handshake.
    return (error.strerror or str(error)).lower() or "EOF"


@cache
def insecure_context() -> ssl.SSLContext:
    """Return a TLS context that accepts any certificate and old ciphers, as the kubelet does."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    return context
