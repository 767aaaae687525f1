"""A readiness check of a control node's REST API server, like a load balancer's health check.

The leading control node uses it to choose the endpoints of the Service "kubernetes", and the
`failover` proxy uses it to choose a server.
"""

from __future__ import annotations

import asyncio
import ssl

from holdfast.api.transport import tls_contexts
from holdfast.system.process import concurrency

_REQUEST = b"GET /readyz HTTP/1.1\r\nHost: kubernetes\r\nConnection: close\r\n\r\n"


class ReadinessCheck:
    """Checks the REST API servers of one cluster.

    `timeout_s` is the limit for connecting and receiving the response, together.
    """

    def __init__(self, ca_pem: bytes, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self.trust(ca_pem)

    def trust(self, ca_pem: bytes) -> None:
        """Verify the servers with these CA certificates from now on."""
        self._tls: ssl.SSLContext = tls_contexts.client_context(ca_pem)
        self._tls.set_alpn_protocols([tls_contexts.HTTP_1])

    async def is_ready(self, host: str, port: int) -> bool:
        """Return whether `/readyz` answers 200 in time.

        An open port is not enough, because the kernel accepts connections for a frozen process.
        """
        try:
            async with concurrency.timeout(self._timeout_s):
                reader, writer = await asyncio.open_connection(host, port, ssl=self._tls)
                try:
                    writer.write(_REQUEST)
                    return (await reader.readline()).startswith(b"HTTP/1.1 200 ")
                finally:
                    writer.transport.abort()
        except (OSError, TimeoutError, ValueError):
            return False
