"""Exchange requests and replies with the proxies of other nodes, and measure a path with them.

Unlike the probes that a peer's kernel answers, these are not limited by ICMP's rate, and the peer
learns that they arrive. They are never fragmented, whatever MTU the route has.

    type (1 byte: "?" or "!")   ID (8 bytes)   body
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import time
from collections.abc import Callable, Iterable
from typing import NamedTuple

from holdfast.netproxy.routes.desired import is_ipv6
from holdfast.netproxy.routes.paths import ECHO_PORT
from holdfast.netproxy.routes.probes import bound_socket
from holdfast.system.process import concurrency

MTU_MIN = 576
TIMEOUT_S = 1.0
SERVICE_PROBE = b"holdfast service probe"
"""The only request that may come from any port. It has no header."""
_REQUEST, _REPLY = b"?", b"!"
_ID_BYTES = 8
_HEADER_BYTES = 1 + _ID_BYTES
_DATAGRAM_BYTES_MAX = 2048
"""Anything beyond this is padding."""
_READS_MAX = 64
_SIZES_PER_STEP = 10
_COPIES = 3
"""How often a size must be lost, beside one that arrives, before it counts as too large."""
_IP_MTU_DISCOVER, _IPV6_MTU_DISCOVER, _PMTUDISC_PROBE = 10, 23, 3

Responder = Callable[[str, bytes], bytes | None]
"""Returns the body of the reply for a sender's address and request, or None to ignore it."""


class EchoReply(NamedTuple):
    """An answer, and its round-trip time."""

    body: bytes
    delay_s: float


class EchoSocket:
    """A socket that both asks and answers. It is closed until `listen` gets an address."""

    def __init__(
        self, respond: Responder, is_peer: Callable[[str], bool] = lambda _: False
    ) -> None:
        """`is_peer` returns whether an address gets an answer to `SERVICE_PROBE`."""
        self.address = ""
        """Where it listens, or "" if it is closed."""
        self._respond = respond
        self._is_peer = is_peer
        self._socket: socket.socket | None = None
        self._waiting: dict[tuple[str, bytes], asyncio.Future[bytes]] = {}

    def listen(self, address: str) -> None:
        """Listen at an address, or stop if it is "". Calling again retries a failure."""
        if address == self.address:
            return
        loop = asyncio.get_running_loop()
        if self._socket:
            loop.remove_reader(self._socket)
            self._socket.close()
        self._socket, self.address = None, ""
        if not address:
            return
        with contextlib.suppress(OSError):
            self._socket, self.address = bound_socket(address, ECHO_PORT), address
            loop.add_reader(self._socket, self._read, self._socket)
            if is_ipv6(address):
                self._socket.setsockopt(socket.IPPROTO_IPV6, _IPV6_MTU_DISCOVER, _PMTUDISC_PROBE)
                self._socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_DONTFRAG, 1)
            else:
                self._socket.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _PMTUDISC_PROBE)

    async def ask(
        self, address: str, body: bytes = b"", timeout_s: float = TIMEOUT_S
    ) -> EchoReply | None:
        """Send a request. Return the reply, or None after the whole timeout."""
        key = address, os.urandom(_ID_BYTES)
        reply = self._waiting[key] = asyncio.get_running_loop().create_future()
        sent_at = time.perf_counter()
        try:
            self._send(_REQUEST + key[1] + body, address)
            async with concurrency.timeout(timeout_s):
                return EchoReply(await reply, time.perf_counter() - sent_at)
        except TimeoutError:
            return None
        finally:
            del self._waiting[key]

    def notify(self, address: str) -> None:
        """Send a request whose reply is ignored."""
        self._send(_REQUEST + bytes(_ID_BYTES), address)

    async def find_mtu(self, address: str, ceiling: int, timeout_s: float = TIMEOUT_S) -> int:
        """Return the size of the largest packet that arrives, or 0 if that stays unclear."""

        async def largest(sizes: Iterable[int]) -> int:
            return max(await asyncio.gather(*map(arrived, sizes)))

        async def arrived(size: int) -> int:
            padding = bytes(size - _HEADER_BYTES - (48 if is_ipv6(address) else 28))
            return size if await self.ask(address, padding, timeout_s) else 0

        if await arrived(ceiling):
            return ceiling
        low, high = MTU_MIN, ceiling
        while 0 < low < high:
            step = -(-(high - low) // _SIZES_PER_STEP)
            low = await largest([*range(low, high, step), high])
            high = min(high, low + step - 1)
        if 0 < low < ceiling and await largest([low, low + 1] * _COPIES) != low:
            return 0
        return low

    def _send(self, data: bytes, address: str) -> None:
        if self._socket:
            with contextlib.suppress(OSError):
                self._socket.sendto(data, (address, ECHO_PORT))

    def _read(self, udp_socket: socket.socket) -> None:
        with contextlib.suppress(OSError):
            for _ in range(_READS_MAX):
                data, (sender, port, *_) = udp_socket.recvfrom(_DATAGRAM_BYTES_MAX)
                if port == ECHO_PORT:
                    self._handle(sender, data[:1], data[1:_HEADER_BYTES], data[_HEADER_BYTES:])
                elif data == SERVICE_PROBE and self._is_peer(sender):
                    udp_socket.sendto(_REPLY, (sender, port))

    def _handle(self, sender: str, kind: bytes, request_id: bytes, body: bytes) -> None:
        if kind == _REQUEST:
            if (answer := self._respond(sender, body)) is not None:
                self._send(_REPLY + request_id + answer, sender)
        elif (reply := self._waiting.get((sender, request_id))) and not reply.done():
            reply.set_result(body)
