"""Forward DNS queries to upstream servers, trying one after another, without caching.

A query is sent unchanged except for a random ID, on a connected socket with a port that the kernel
chose. A response counts only if it repeats the question. A server that times out moves to the end
of the list. The number of queries in flight is bounded.
"""

from __future__ import annotations

import asyncio
import ipaddress
import secrets
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import cast

import structlog
from dns.flags import Flag
from dns.rcode import Rcode

from holdfast.api.objects.dns_service import PORT, NameServer
from holdfast.netproxy.dns.answers import HEADER_BYTES, question_end
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import TaskSet, cancel_and_wait

TRY_TIMEOUT_S = 1.5
"""The time after which the next try begins. The earlier ones can still succeed."""
TRIES_MAX = 3
"""The most tries per query. Together they stay under the 5 s after which a client retries."""

IN_FLIGHT_MAX = 1024
SOCKETS = 4
"""The sockets per server. A forged response must guess both the ID and one of these ports."""
SOCKET_QUERIES_MAX = 64
"""The queries after which a socket is replaced, so that a discovered port is soon useless."""

log = structlog.get_logger()

RESOLV_CONF_FILES = (Path("/etc/resolv.conf"), Path("/run/systemd/resolve/resolv.conf"))
SERVERS_MAX = 3
"""The limit in resolv.conf(5)."""


class _Socket(asyncio.DatagramProtocol):
    """A connected UDP socket. `waiting` maps query IDs to their question and their future."""

    def __init__(self) -> None:
        self.waiting: dict[bytes, tuple[bytes, asyncio.Future[bytes]]] = {}
        self.transport: asyncio.DatagramTransport | None = None
        self.queries = 0
        self._retired = False

    async def ask(self, wire: bytes) -> bytes:
        """Send a query under a random ID and wait for the response. The caller sets the timeout."""
        self.queries += 1
        identifier = secrets.token_bytes(2)
        while identifier in self.waiting:
            identifier = secrets.token_bytes(2)
        waiter: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self.waiting[identifier] = wire[HEADER_BYTES : question_end(wire)], waiter
        try:
            assert self.transport is not None
            self.transport.sendto(identifier + wire[2:])
            return await waiter
        finally:
            del self.waiting[identifier]
            self._close_when_done()

    def retire(self) -> None:
        """Close the socket once its queries in flight have finished."""
        self._retired = True
        self._close_when_done()

    def _close_when_done(self) -> None:
        if self._retired and not self.waiting and self.transport:
            self.transport.close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.DatagramTransport", transport)

    def datagram_received(self, data: bytes, _address: tuple[str | object, int]) -> None:
        question, waiter = self.waiting.get(data[:2], (b"", None))
        if waiter is None or waiter.done() or not _is_response_to(data, question):
            return
        waiter.set_result(data)

    def error_received(self, exc: Exception) -> None:
        """Fail all waiting queries after a socket error, so that they try the next server."""
        for _question, waiter in self.waiting.values():
            if not waiter.done():
                waiter.set_exception(exc)


def _is_response_to(data: bytes, question: bytes) -> bool:
    """Return whether `data` is a DNS response that repeats `question`."""
    end = len(question) + HEADER_BYTES
    same = data[HEADER_BYTES:end].lower() == question.lower()
    return len(data) >= HEADER_BYTES and bool(data[2] & 0x80) and same


def is_answer(response: bytes) -> bool:
    """Return False for the responses after which glibc asks the next server."""
    flags, code = int.from_bytes(response[2:4]), response[3] & 0xF
    is_referral = not (code or any(response[6:8]) or flags & (Flag.AA | Flag.RA | Flag.TC))
    return code not in (Rcode.SERVFAIL, Rcode.NOTIMP, Rcode.REFUSED) and not is_referral


class UpstreamResolver:
    """Forwards queries to the first upstream server, and moves one that fails to the end."""

    def __init__(self, servers: Iterable[NameServer] = ()) -> None:
        self._servers = list(servers)
        self.former_address = ""
        """The first server from before the list became empty, or ""."""
        self._sockets: dict[NameServer, list[_Socket]] = {}
        self._opening = asyncio.Lock()
        self._in_flight = 0

    @property
    def addresses(self) -> list[str]:
        """The servers' addresses, sorted."""
        return sorted({server.address for server in self._servers})

    async def set_servers(self, servers: Sequence[str], port: int = PORT) -> None:
        """Switch to these servers, in this order, and close the existing sockets.

        If they are the ones already in use, nothing changes, not even their order.
        """
        wanted = [NameServer(address, port) for address in servers]
        if set(wanted) != set(self._servers):
            self.former_address = "" if wanted else self._servers[0].address
            self._servers = wanted
            await self.close()

    async def close(self) -> None:
        """Close all sockets, which fails the queries in flight."""
        for sockets in self._sockets.values():
            for socket in sockets:
                socket.error_received(ConnectionAbortedError("closed"))
                socket.retire()
        self._sockets.clear()
        await asyncio.sleep(0)  # A transport closes its socket in the next loop iteration.

    async def ask(self, wire: bytes, *, tcp: bool) -> bytes | None:
        """Return the upstream response, with the ID of the query `wire`.

        Return None if no server responded, or if too many queries are in flight.
        """
        if self._in_flight >= IN_FLIGHT_MAX or not self._servers:
            return None
        self._in_flight += 1
        tries = TaskSet()
        try:
            answer = await self._ask_in_turn(wire, tries, tcp=tcp)
            return answer and wire[:2] + answer[2:]
        finally:
            self._in_flight -= 1
            await cancel_and_wait(*tries)

    async def _ask_in_turn(self, wire: bytes, tries: TaskSet, *, tcp: bool) -> bytes | None:
        """Return the first answer, or else the last response of a server that has none."""
        results = asyncio.Queue[tuple[NameServer, bytes | None]]()

        async def attempt(server: NameServer) -> None:
            results.put_nowait((server, await self._try(server, wire, tcp=tcp)))

        loop, rejection, awaited = asyncio.get_running_loop(), None, 0
        deadline = loop.time() + TRIES_MAX * TRY_TIMEOUT_S
        unasked = (self._servers * TRIES_MAX)[:TRIES_MAX]
        while (unasked or awaited) and loop.time() < deadline:
            if unasked:
                tries.spawn(attempt(latest := unasked.pop(0)))
                awaited += 1
            try:
                async with concurrency.timeout_at(min(loop.time() + TRY_TIMEOUT_S, deadline)):
                    server, response = await results.get()
            except TimeoutError as error:
                self._failed(latest, error)
                continue
            awaited -= 1
            if response and is_answer(response):
                return response
            if response:  # It may have failed for this name alone, so it keeps its place.
                rejection, unasked = response, [each for each in unasked if each != server]
        return rejection

    async def _try(self, server: NameServer, wire: bytes, *, tcp: bool) -> bytes | None:
        try:
            return await (self._tcp(server, wire) if tcp else self._udp(server, wire))
        except (OSError, asyncio.IncompleteReadError) as error:
            self._failed(server, error)
            return None

    def _failed(self, server: NameServer, error: Exception) -> None:
        log.debug("upstream dns failed", server=server, why=str(error) or "no answer in time")
        if server in self._servers:
            self._servers.remove(server)
            self._servers.append(server)
        # Its sockets may be bound to an address that this host no longer has, so open new ones.
        for socket in self._sockets.pop(server, []):
            socket.retire()

    async def _udp(self, server: NameServer, wire: bytes) -> bytes:
        return await (await self._socket(server)).ask(wire)

    async def _socket(self, server: NameServer) -> _Socket:
        # Open sockets under a lock. The server's sockets may be retired while one is being opened.
        async with self._opening:
            sockets = self._sockets.get(server, [])
            for exhausted in [socket for socket in sockets if socket.queries >= SOCKET_QUERIES_MAX]:
                sockets.remove(exhausted)
                exhausted.retire()
            while len(self._sockets.get(server, ())) < SOCKETS:
                loop = asyncio.get_running_loop()
                _transport, socket = await loop.create_datagram_endpoint(
                    _Socket, remote_addr=(server.address, server.port)
                )
                if server not in self._servers:
                    socket.retire()
                    raise ConnectionAbortedError("the server is no longer used")
                self._sockets.setdefault(server, []).append(socket)
            return secrets.choice(self._sockets[server])

    async def _tcp(self, server: NameServer, wire: bytes) -> bytes:
        reader, writer = await asyncio.open_connection(server.address, server.port)
        try:
            identifier = secrets.token_bytes(2)
            message = identifier + wire[2:]
            writer.write(len(message).to_bytes(2) + message)
            await writer.drain()
            answer = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
        finally:
            writer.close()
        question = wire[HEADER_BYTES : question_end(wire)]
        if answer[:2] != identifier or not _is_response_to(answer, question):
            raise ConnectionError("the response does not match the query")
        return answer


def servers_of(text: str) -> list[str]:
    """Return the valid nameserver addresses in a resolv.conf, in order."""
    servers = []
    for line in text.splitlines():
        words = line.split()
        if len(words) >= 2 and words[0] == "nameserver" and _is_address(words[1]):
            servers.append(words[1])
    return servers


def upstreams(ours: Sequence[str], files: Sequence[Path] = RESOLV_CONF_FILES) -> tuple[str, ...]:
    """Return up to three upstream servers, which may be none. `ours` are this proxy's addresses.

    They come from the first file that lists a server other than a loopback address, or else from
    the first that lists any.

    The proxy's own address is excluded, because it would cause a forwarding loop. If the file names
    only a loopback stub (systemd-resolved), the stub's own server list is used, as the kubelet
    does.
    """
    fallback: list[str] = []
    for file in files:
        try:
            text = file.read_text(errors="replace")
        except OSError:
            continue
        servers = [server for server in servers_of(text) if server not in ours]
        fallback = fallback or servers
        if any(not ipaddress.ip_address(server).is_loopback for server in servers):
            return tuple(servers[:SERVERS_MAX])
    return tuple(fallback[:SERVERS_MAX])


def _is_address(text: str) -> bool:
    try:
        return not ipaddress.ip_address(text).is_unspecified
    except ValueError:
        return False
