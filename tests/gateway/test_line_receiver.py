"""Test the reader of the proxy's log socket, with a socket in the place of a worker."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.gateway.haproxy.directory import socket_address
from holdfast.gateway.metrics.receiver import receive_lines


@pytest.fixture
def worker() -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as connection:
        yield connection


async def test_a_worker_gets_a_reset_when_the_agent_stops(
    worker: socket.socket, tmp_path: Path
) -> None:
    lines: list[bytes] = []
    path = tmp_path / "log"
    with receive_lines(path, lines.extend) as receiver, socket_address(path) as address:
        worker.connect(address)
        worker.send(b"one\n")
        assert receiver.drain() and not receiver.drain()
    with pytest.raises(ConnectionResetError):
        worker.recv(1)


async def test_each_line_arrives_once_however_it_is_cut(
    worker: socket.socket, tmp_path: Path
) -> None:
    lines: list[bytes] = []
    path, chunks = tmp_path / "log", (b"o", b"ne\nt", b"", b"wo", b"\n", b"many\n" * 9000, b"la")
    with receive_lines(path, lines.extend) as receiver, socket_address(path) as address:
        worker.connect(address)
        for chunk in chunks:
            worker.sendall(chunk)
            receiver.drain()
        worker.send(b"st\n")
        worker.shutdown(socket.SHUT_WR)
        assert receiver.drain() and not receiver.drain()
        assert worker.recv(1) == b"", "the receiver has closed its end"
    assert lines == [b"one", b"two", *[b"many"] * 9000, b"last"]
