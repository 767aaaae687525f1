"""Configure wireguard-go over its control socket (https://www.wireguard.com/xplatform/).

`wg` speaks this protocol too, but Ubuntu's AppArmor profile does not let it open the socket. Keys
are in base64 for the callers, and in hexadecimal on the socket.
"""

from __future__ import annotations

import asyncio
import base64
import os
from collections.abc import Iterable, Iterator
from contextlib import closing
from pathlib import Path

from holdfast.netproxy.wireguard.links import DevicePeer
from holdfast.system.process import concurrency

TIMEOUT_S = 10.0
RESPONSE_BYTES_MAX = 16 << 20


async def read(socket: Path) -> tuple[str, int, dict[str, DevicePeer]]:
    """Return the private key or "", the port and the peers. Raises OSError."""
    own, *sections = f"\n{await _request(socket, ['get=1'])}".split("\npublic_key=")
    peers = {}
    for section in sections:
        pairs = _pairs(section)
        fields = dict(pairs)
        peers[_to_base64(section.partition("\n")[0])] = DevicePeer(
            frozenset(value for name, value in pairs if name == "allowed_ip"),
            fields.get("endpoint", ""),
            int(fields.get("persistent_keepalive_interval", 0)),
            int(fields.get("rx_bytes", 0)),
        )
    fields = dict(_pairs(own))
    return _to_base64(fields.get("private_key", "")), int(fields.get("listen_port", 0)), peers


async def set_key(socket: Path, private_key: str) -> None:
    """Replace the private key. Raises OSError."""
    await _request(socket, ["set=1", f"private_key={_to_hex(private_key)}"])


async def listen(socket: Path, port: int) -> None:
    """Bind the device to a port. Raises OSError."""
    await _request(socket, ["set=1", f"listen_port={port}"])


async def change_peers(socket: Path, changes: Iterable[tuple[str, DevicePeer | None]]) -> None:
    """Add, change or remove peers, in the order given. Raises OSError."""
    if lines := [line for key, peer in changes for line in _peer_lines(key, peer)]:
        await _request(socket, ["set=1", *lines])


def _peer_lines(key: str, peer: DevicePeer | None) -> Iterator[str]:
    yield f"public_key={_to_hex(key)}"
    if peer is None:
        yield "remove=true"
        return
    if peer.endpoint:
        yield f"endpoint={peer.endpoint}"
    yield f"persistent_keepalive_interval={peer.keepalive_s}"
    yield "replace_allowed_ips=true"
    yield from (f"allowed_ip={cidr}" for cidr in sorted(peer.allowed))


async def _request(socket: Path, lines: list[str]) -> str:
    if any("\n" in line for line in lines):  # Endpoints come from other nodes.
        raise OSError("a peer's address contains a line break")
    try:
        async with concurrency.timeout(TIMEOUT_S):
            reader, writer = await asyncio.open_unix_connection(socket, limit=RESPONSE_BYTES_MAX)
            with closing(writer):
                writer.write("\n".join([*lines, "\n"]).encode())
                response = (await reader.readuntil(b"\n\n")).decode()
    except TimeoutError:
        raise TimeoutError(f"wireguard-go did not answer in {TIMEOUT_S:.0f} s") from None
    except (asyncio.IncompleteReadError, asyncio.LimitOverrunError):
        raise OSError("wireguard-go sent an incomplete answer") from None
    body, _, code = response.rpartition("errno=")
    if int(code):
        raise OSError(f"wireguard-go rejected a request: {os.strerror(abs(int(code)))}")
    return body


def _pairs(text: str) -> list[tuple[str, str]]:
    return [line.partition("=")[::2] for line in text.splitlines()]


def _to_base64(key: str) -> str:
    return base64.b64encode(bytes.fromhex(key)).decode()


def _to_hex(key: str) -> str:
    try:
        return base64.b64decode(key, validate=True).hex()
    except ValueError:
        raise OSError("a WireGuard key is not in base64") from None
