"""A minimal PostgreSQL client, for sockets that a test opens in another network namespace."""

from __future__ import annotations

import socket
import struct


class PostgresSession:
    """A session of the user `postgres`, who needs no password. Every failure is an OSError."""

    def __init__(self, server: socket.socket) -> None:
        self._server = server
        self._send(b"", struct.pack("!HH", 3, 0) + b"user\0postgres\0\0")
        self.result()

    def query(self, statement: str) -> list[bytes]:
        """Run a statement, and return its single column."""
        self.submit(statement)
        return self.result()

    def submit(self, statement: str) -> None:
        """Send a statement without waiting for its result."""
        self._send(b"Q", f"{statement}\0".encode())

    def result(self) -> list[bytes]:
        """Wait until the submitted statement has been committed, and return its single column."""
        rows, reply = [], b""
        while reply != b"Z":  # ReadyForQuery
            reply, size = struct.unpack("!cI", self._read(5))
            content = self._read(size - 4)
            if reply == b"E":
                fields = {field[:1]: field[1:].decode() for field in content.split(b"\0")}
                raise OSError(f"{fields[b'S']}: {fields[b'M']}")
            rows += [content[6:]] if reply == b"D" else []
        return rows

    def _send(self, kind: bytes, body: bytes) -> None:
        self._server.sendall(kind + struct.pack("!I", len(body) + 4) + body)

    def _read(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            if not (part := self._server.recv(size - len(data))):
                raise ConnectionError("PostgreSQL closed the connection")
            data += part
        return data
