"""The DNS server, which listens on UDP and TCP and needs no control plane.

UDP responses are cached in a dictionary from the query's bytes to the response's, both without the
ID. A response with several addresses is cached in several rotations (orders), which are sent in
turn. The cache is cleared when the zone changes. Each query outside the zone goes to `forwarder` in
its own task.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import zlib
from collections.abc import Callable
from typing import cast

import dns.rcode
import structlog

from holdfast.api.local.dns_clients import DnsClients
from holdfast.netproxy.dns import answers
from holdfast.netproxy.dns.answers import CnameChase, DnsAnswer, DnsForward
from holdfast.netproxy.dns.forwarder import AnswerHandler, DnsForwarder
from holdfast.netproxy.dns.sockets import BACKLOG, DnsSocketStore
from holdfast.netproxy.dns.upstream import UpstreamResolver
from holdfast.netproxy.dns.zone import DnsZone
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import TaskSet, cancel_and_wait

CACHE_MAX = 4096
"""The most cached responses. They take about 40 MB at worst, and 1 MB in practice."""
CACHED_QUERY_BYTES_MAX = 512
"""The longest query whose response is cached. The query is the key, so it takes memory too."""

ROTATION_COUNTERS = 256
"""The number of round-robin counters. A hash of the query selects one."""

TASKS_MAX = 2048
"""The most UDP queries that wait for upstream. Further ones get SERVFAIL at once."""

CONNECTIONS_MAX = 256
IDLE_S = 10.0
"""How long a TCP connection may be idle before it is closed."""
STREAM_BYTES_MAX = 65535 + 2
_ACCEPT_S = 0.01
"""The time in which a connection that was just accepted gets its task."""

log = structlog.get_logger()


_Peer = tuple[str | object, int]


class _UdpListener(asyncio.DatagramProtocol):
    """The UDP socket of one address. A response must leave by the socket that got the query."""

    def __init__(
        self, on_query: Callable[[_UdpListener, bytes, _Peer], None], spare: socket.socket
    ) -> None:
        self._spare = spare  # A duplicate of the transport's socket, which outlives the transport.
        self._on_query = on_query
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.DatagramTransport", transport)

    def datagram_received(self, data: bytes, addr: _Peer) -> None:
        self._on_query(self, data, addr)

    def error_received(self, exc: Exception) -> None:
        """Ignore the error from a client that left before its response arrived."""
        log.debug("failed to deliver a DNS response", why=str(exc))

    def send(self, wire: bytes, peer: _Peer) -> None:
        """Send a response, unless the socket has been closed."""
        if self._transport and not self._transport.is_closing():
            self._transport.sendto(wire, peer)
        else:
            with contextlib.suppress(OSError):
                self._spare.sendto(wire, peer)


class DnsServer:
    """Serves a zone between `start` and `stop`, and forwards other names to `upstream`.

    `on_answer` is awaited before each response with the addresses of an outside name is sent. For
    an ExternalName Service, it gets the name that the Service points to. `clients` may leave their
    own namespace out of names.
    """

    def __init__(
        self,
        zone: DnsZone,
        upstream: UpstreamResolver,
        on_answer: AnswerHandler | None = None,
        clients: DnsClients | None = None,
    ) -> None:
        self._zone = zone
        self._clients = clients
        self.forwarder = DnsForwarder(zone, upstream, on_answer)
        self.counters = self.forwarder.counters
        self.probe_source = ""
        """The address of this node's probes, whose queries are not counted."""
        self._cache: dict[bytes, tuple[bytes, ...]] = {}
        self._cache_version = 0
        self._rotation_counters = [0] * ROTATION_COUNTERS
        self._tasks = TaskSet()
        self._connections: set[asyncio.Task[None]] = set()
        self._sockets: list[asyncio.DatagramTransport | asyncio.Server] = []
        self._spares: list[socket.socket] = []

    async def start(self, address: str, port: int, store: DnsSocketStore | None = None) -> None:
        """Listen on UDP and TCP. Call this once for each address.

        Raises OSError if the address or port is unavailable. Other addresses are still served.
        """
        udp, tcp = (store or DnsSocketStore()).open(address, port)
        self._spares.append(udp)
        with tcp:
            transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
                lambda: _UdpListener(self._on_datagram, udp), sock=udp.dup()
            )
            self._sockets.append(transport)
            self._sockets.append(
                await asyncio.start_server(
                    self._connected, sock=tcp.dup(), backlog=BACKLOG, limit=STREAM_BYTES_MAX
                )
            )

    async def stop(self, grace_s: float = 0.0) -> None:
        """Stop listening. Queries that are still in progress after `grace_s` get no response."""
        while self._sockets:
            self._sockets.pop().close()
        if grace_s:
            await asyncio.sleep(_ACCEPT_S)
            with contextlib.suppress(TimeoutError):
                async with concurrency.timeout(grace_s):
                    await asyncio.gather(*self._tasks, *self._connections, return_exceptions=True)
        await cancel_and_wait(*self._tasks, *self._connections)
        while self._spares:
            self._spares.pop().close()
        await self.forwarder.close()
        await asyncio.sleep(0)  # A transport closes its socket in the next loop iteration.

    def _handle(
        self, data: bytes, source: str, *, tcp: bool
    ) -> DnsAnswer | DnsForward | CnameChase | None:
        step = answers.handle_query(data, self._zone, tcp=tcp)
        if isinstance(step, DnsForward) and self._clients and (client := self._clients.get(source)):
            return answers.handle_short_name(data, self._zone, client.namespace, tcp=tcp)
        return step

    # --- UDP --------------------------------------------------------------------------------------

    def _on_datagram(self, listener: _UdpListener, data: bytes, peer: _Peer) -> None:
        """Answer one query from the cache, the zone or an upstream server."""
        self.counters.udp_queries += peer[0] != self.probe_source
        if self._cache_version != self._zone.version:
            self._cache.clear()
            self._cache_version = self._zone.version
        rotations = self._cache.get(data[2:])
        if rotations is None:
            step = self._handle(data, str(peer[0]), tcp=False)
            if step is None:
                return
            if not isinstance(step, DnsAnswer):
                self._spawn(listener, data, step, peer)
                return
            rotations = tuple(rotation[2:] for rotation in step.rotations)
            if step.cacheable and len(data) <= CACHED_QUERY_BYTES_MAX:
                if len(self._cache) >= CACHE_MAX:
                    self._cache.clear()
                self._cache[data[2:]] = rotations
        listener.send(data[:2] + self._next_rotation(data, rotations), peer)

    def _next_rotation(self, query: bytes, rotations: tuple[bytes, ...]) -> bytes:
        if len(rotations) == 1:
            return rotations[0]
        # Resolvers ask for A and AAAA in pairs, so one counter would skip every other rotation.
        index = zlib.crc32(query[2:]) % ROTATION_COUNTERS
        self._rotation_counters[index] += 1
        return rotations[self._rotation_counters[index] % len(rotations)]

    def _spawn(
        self, listener: _UdpListener, data: bytes, step: DnsForward | CnameChase, peer: _Peer
    ) -> None:
        """Forward a query in a task, or reply with SERVFAIL if too many are waiting."""
        if len(self._tasks) >= TASKS_MAX:
            self.counters.rejected += 1
            listener.send(answers.error_reply(data, dns.rcode.SERVFAIL), peer)
            return

        async def forward() -> None:
            listener.send(await self._ask_upstream(data, step, tcp=False), peer)

        self._tasks.spawn(forward())

    async def _ask_upstream(
        self, data: bytes, step: DnsForward | CnameChase, *, tcp: bool
    ) -> bytes:
        if isinstance(step, CnameChase):
            return answers.join(step, await self.forwarder.ask(step.question, tcp=tcp))
        return await self.forwarder.ask(data, tcp=tcp)

    # --- TCP --------------------------------------------------------------------------------------

    async def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        if len(self._connections) >= CONNECTIONS_MAX:
            writer.close()
            return
        self._connections.add(task)
        try:
            with contextlib.suppress(OSError, TimeoutError, asyncio.IncompleteReadError):
                await self._serve(reader, writer)
        finally:
            self._connections.discard(task)
            writer.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection's queries in order, until it is idle or closed."""
        source, *_ = writer.get_extra_info("peername") or ("",)
        while True:
            async with concurrency.timeout(IDLE_S):
                data = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
            self.counters.tcp_queries += 1
            step = self._handle(data, source, tcp=True)
            if step is None:
                return
            if isinstance(step, DnsAnswer):
                wire = self._next_rotation(data, step.rotations)
            else:
                wire = await self._ask_upstream(data, step, tcp=True)
            writer.write(len(wire).to_bytes(2) + wire)
            async with concurrency.timeout(IDLE_S):
                await writer.drain()
