"""The server's end of a TLS connection whose bytes a node relays over a gRPC stream."""

from __future__ import annotations

import asyncio
import contextlib
import ssl

from holdfast.api.metrics.kubelet import CHUNK_BYTES_MAX
from holdfast.api.rpc.v1.node_metrics_pb2 import RelayedBytes
from holdfast.control.sessions.session import DuplexStream

REQUEST_BYTES_MAX = 64 << 10
"""The most that a client may send for the handshake, and then for each request."""


class RelayedTlsConnection:
    """A TLS connection. Its methods raise OSError once it has failed or the client has left."""

    def __init__(self, stream: DuplexStream, context: ssl.SSLContext, first_data: bytes) -> None:
        self._stream = stream
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._allowed_bytes = REQUEST_BYTES_MAX
        self._feed(first_data)

    async def handshake(self, pacing: asyncio.Lock) -> bytes | None:
        """Complete the handshake, and return the client's verified certificate as PEM, if any.

        Connections that share `pacing` take one step of their handshakes per loop iteration.
        """
        while True:
            try:
                async with pacing:
                    await asyncio.sleep(0)
                    self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._receive()
                continue
            except ssl.SSLError:
                await self._flush()  # The alert tells the client what was wrong.
                raise
            der = self._tls.getpeercert(binary_form=True)
            return ssl.DER_cert_to_PEM_cert(der).encode() if der else None

    def begin_request(self) -> None:
        """Allow the client to send another request."""
        self._allowed_bytes = REQUEST_BYTES_MAX

    async def read(self) -> bytes:
        """Return the client's next bytes, or b"" if it has closed the connection."""
        while True:
            try:
                return self._tls.read(CHUNK_BYTES_MAX)
            except ssl.SSLWantReadError:
                await self._receive()

    async def write(self, data: bytes) -> None:
        """Send bytes, waiting while the client is not reading."""
        for start in range(0, len(data), CHUNK_BYTES_MAX):
            self._tls.write(data[start : start + CHUNK_BYTES_MAX])
            await self._flush()

    async def close(self) -> None:
        """Send TLS' closing alert, without waiting for the client's."""
        with contextlib.suppress(ssl.SSLError):
            self._tls.unwrap()
        await self._flush()

    async def _flush(self) -> None:
        while data := self._outgoing.read(CHUNK_BYTES_MAX):
            await self._stream.write(RelayedBytes(data=data))

    async def _receive(self) -> None:
        await self._flush()
        message = await self._stream.read()
        self._feed(message.data if isinstance(message, RelayedBytes) else b"")

    def _feed(self, data: bytes) -> None:
        self._allowed_bytes -= len(data)
        if not data or self._allowed_bytes < 0:
            raise ConnectionResetError
        self._incoming.write(data)
