"""The outgoing gRPC streams to one Raft peer, and detection of the peer's exit.

Each peer has two connections, so that heartbeats never queue behind appends. If a stream breaks and
the address refuses connections, the peer's process has exited. The local member is notified
immediately, so a follower need not wait for the election timeout.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from typing import NamedTuple

import structlog

from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.clientcall import BidirectionalCall
from holdfast.api.transport.link import PING_AFTER_S
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.control.raft.messages import MessageType, RaftMessage
from holdfast.control.raft.shell.interfaces import LocalMember, SnapshotLostError
from holdfast.control.raft.wire import codec
from holdfast.control.raft.wire.stream import PeerStream
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import TaskSet, cancel_and_wait

log = structlog.get_logger()

HEARTBEATS_MAX = 256
"""The queue limit of the heartbeat stream, which carries everything but appends and snapshots."""
APPENDS_MAX = 128
"""The queue limit of the append stream."""
PROBES = 4
"""The number of TCP connection attempts that check whether the peer has exited."""
PROBE_INTERVAL_S = 0.03
PROBE_TIMEOUT_S = 0.5
"""The timeout for a probe connection to be accepted or refused."""
REMOVED = StatusCode.NOT_FOUND
"""The status code with which a member rejects a caller that was removed from the group."""
SERVICE = "/holdfast.api.raft.v1.Raft/"

Metadata = tuple[tuple[str, str], ...]
Credentials = Callable[[], ssl.SSLContext | None]


class PeerRoute(NamedTuple):
    """What another thread needs to call a peer."""

    address: str
    tls: ssl.SSLContext | None
    metadata: Metadata


class RaftPeer:
    """The streams to one peer.

    `address` is the peer's host:port, and `metadata` identifies both ends. `port` is not a network
    port: it is the local member, to which failures are reported. The "beats" connection carries
    heartbeats and other small messages, and the "bulk" connection carries appends and snapshots.
    """

    def __init__(
        self,
        member: int,
        address: str,
        port: LocalMember,
        credentials: Credentials,
        metadata: Metadata,
    ) -> None:
        self.address = address
        self._member = member
        self._local_member = port
        self._credentials = credentials
        self._metadata = metadata
        self._channels: dict[str, GrpcChannel] = {}
        self._heartbeats = PeerStream(
            lambda: self._open("Beats"),
            HEARTBEATS_MAX,
            lambda *end: self._on_stream_broken("beats", *end),
        )
        self._appends = PeerStream(
            lambda: self._open("Appends"),
            APPENDS_MAX,
            lambda *end: self._on_stream_broken("bulk", *end),
        )
        self._last_error = ""
        self._probing = False
        self._tasks = TaskSet()
        self._closing = TaskSet()  # tasks that close broken connections
        for stream in (self._heartbeats, self._appends):
            self._tasks.spawn(stream.run())

    @property
    def route(self) -> PeerRoute | None:
        """How the heartbeats reach the peer, or None while they have no connection."""
        channel = self._channels.get("beats")
        if channel is None or not channel.is_connected:
            return None
        return PeerRoute(self.address, channel.tls, self._metadata)

    def put(self, message: RaftMessage) -> None:
        """Send a message, or drop it if the queue is full."""
        # An empty append also carries a log position, so it must not overtake other appends.
        bulk = message.type is MessageType.APP
        if not (self._appends if bulk else self._heartbeats).put(message):
            self._local_member.unreachable(self._member)

    def put_snapshot(self, message: RaftMessage) -> None:
        """Send a snapshot in the background, and report the result to the local member."""
        self._tasks.spawn(self._send_snapshot(message))

    async def close(self) -> None:
        """End the streams, and wait until all connections are closed."""
        await cancel_and_wait(*self._tasks)
        for name in list(self._channels):
            self._reset_channel(name)
        await asyncio.gather(*self._closing, return_exceptions=True)

    def _open(self, method: str) -> BidirectionalCall[bytes, bytes]:
        """Open a call. Heartbeats use their own connection."""
        name = "beats" if method == "Beats" else "bulk"
        channel = self._channels.get(name)
        if channel is None:
            channel = self._channels[name] = GrpcChannel(
                self.address, self._credentials(), ping_after_s=PING_AFTER_S
            )
        return channel.stream_stream(SERVICE + method)(metadata=self._metadata)

    def _on_stream_broken(self, channel: str, code: StatusCode, reason: str) -> None:
        """Handle a broken stream: drop its connection, report the peer and start probing it."""
        self._reset_channel(channel)
        if code is REMOVED:
            self._local_member.report_removed()
        if reason != self._last_error:
            log.info("peer lost", peer=f"{self._member:x}", address=self.address, why=reason)
        self._last_error = reason
        self._local_member.unreachable(self._member)
        if not self._probing:
            self._probing = True
            self._tasks.spawn(self._probe())

    def _reset_channel(self, name: str) -> None:
        """Close a connection, so that the next call opens a new one with fresh credentials."""
        channel = self._channels.pop(name, None)
        if channel is not None:
            self._closing.spawn(channel.close())

    async def _probe(self) -> None:
        """Check whether the peer's process has exited.

        An exiting process closes its listening socket last, so probe several times.
        """
        host, _, port = self.address.rpartition(":")
        try:
            for _ in range(PROBES):
                async with concurrency.timeout(PROBE_TIMEOUT_S):
                    _, writer = await asyncio.open_connection(host.strip("[]"), int(port))
                writer.close()
                await asyncio.sleep(PROBE_INTERVAL_S)
        except ConnectionRefusedError:
            self._local_member.connection_refused(self._member)
        except (OSError, ValueError, TimeoutError):
            return  # slow or partitioned; the election timeout handles that
        finally:
            self._probing = False

    async def _send_snapshot(self, message: RaftMessage) -> None:
        call, succeeded = self._open("Snapshot"), False
        try:
            pieces = self._local_member.read_snapshot(message)
            await call.write(codec.encode_head(message))
            async for piece in pieces:
                await call.write(codec.encode_piece(piece))
            await call.done_writing()
            await call.read()
            succeeded = True
        except (SnapshotLostError, asyncio.InvalidStateError) as error:
            log.warning("snapshot not sent", to=f"{self._member:x}", why=str(error))
        except RpcError as error:
            log.warning("snapshot not sent", to=f"{self._member:x}", why=error.details())
        finally:
            call.cancel()
            self._local_member.snapshot_sent(self._member, succeeded)
