"""The production Raft transport, which carries messages between control nodes over gRPC.

`RaftPeer` makes the outgoing calls, and the control node's gRPC server serves `handler`. An
incoming call is accepted if its verified certificate names the member that the call claims to be
from, both members belong to the same cluster, and the caller has not been removed. Each call also
carries the caller's address, so that a joining member can respond to the leader before it has any
state, and so that a member whose address has changed is found again.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import Any, NamedTuple

import structlog

from holdfast.api import build_info, release
from holdfast.api.release import Release
from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.transport.status import StatusCode
from holdfast.control.raft.messages import MessageType, RaftMessage
from holdfast.control.raft.shell.interfaces import LocalMember, SnapshotLostError
from holdfast.control.raft.wire import codec
from holdfast.control.raft.wire.peer import REMOVED, Credentials, PeerRoute, RaftPeer
from holdfast.control.raft.wire.repeater import HeartbeatRepeater
from holdfast.system.process.concurrency import TaskSet

log = structlog.get_logger()

NAME = "holdfast.api.raft.v1.Raft"
CLUSTER, FROM, TO, ADDRESS = (
    "holdfast-cluster",
    "holdfast-from",
    "holdfast-to",
    "holdfast-address",
)
VERSION, FORMAT = "holdfast-version", "holdfast-format"
"""Metadata keys for the caller's Holdfast version and storage format.

Holdfast's first release sends neither.
"""

MOVE_AFTER_S = 3.0
"""How long a member must be silent before it may call from another address. A copy of a running
member is thereby kept out."""

Identify = Callable[[ServerCall], Awaitable[int]]
"""Returns the member ID in the caller's certificate. It raises if the caller is not a member."""


class PeerRejectedError(Exception):
    """An incoming call is rejected."""


class PeerRemovedError(Exception):
    """The caller was removed from the group."""


class _Caller(NamedTuple):
    """The address that a member advertised with its latest message, and that message's time."""

    address: str
    received_at: float


class GrpcRaftTransport:
    """A `RaftTransport` over gRPC. `address` is where peers can reach this member."""

    def __init__(
        self, address: str, credentials: Credentials, identify: Identify, hints: Sequence[str] = ()
    ) -> None:
        """Create the transport. `credentials` is called for each new outgoing connection.

        `hints` are addresses to which peers may have moved.
        """
        self.repeater: HeartbeatRepeater | None = None
        """If it is set, it runs from the first message on."""
        self._hints = hints
        self._hinted: dict[int, list[RaftPeer]] = {}  # for the members that have not called yet
        self._address = address
        self._credentials = credentials
        self._identify = identify
        self._release = build_info.current()
        self._local_member: LocalMember | None = None
        self._configured_addresses: Mapping[int, str] = {}  # the addresses that `peers` set
        self._callers: dict[int, _Caller] = {}
        self._peers: dict[int, RaftPeer] = {}
        self._trust_changes = 0
        self._closing = TaskSet()  # tasks that close obsolete peers

    async def attach(self, local_member: LocalMember) -> None:
        """See RaftTransport."""
        self._local_member = local_member

    async def detach(self) -> None:
        """See RaftTransport."""
        self._local_member = None
        peers, self._peers = self._peers, {}
        for peer in peers.values():
            self._close_peer(peer)
        for member in [*self._hinted]:
            self._drop_hints(member)
        if self.repeater:
            await self.repeater.stop()
        await asyncio.gather(*self._closing, return_exceptions=True)

    def peers(self, addresses: Mapping[int, str]) -> None:
        """Set the peers' addresses, and close the streams to removed members."""
        for member, old in self._configured_addresses.items():
            if old and addresses.get(member) != old:
                self._callers.pop(member, None)  # It may have moved without calling this member.
        self._configured_addresses = addresses
        for member in [peer_id for peer_id in self._peers if peer_id not in addresses]:
            if self._local_member is not None and not self._local_member.admits(member):
                self._close_peer(self._peers.pop(member))

    def recheck_callers(self) -> None:
        """Verify the certificate of each open incoming stream again, before its next message."""
        self._trust_changes += 1

    def _close_peer(self, peer: RaftPeer) -> None:
        self._closing.spawn(peer.close())

    def send(self, messages: Sequence[RaftMessage]) -> None:
        """See RaftTransport."""
        for message in messages:
            peer = self._peer_for(message.to)
            if peer is not None:
                peer.put(message)
            if self._hints and message.type is MessageType.PRE_VOTE:
                self._send_to_hints(message)

    def _send_to_hints(self, message: RaftMessage) -> None:
        """Look for a silent member. Any other member rejects the call, and this one answers."""
        member, local = message.to, self._local_member
        if local is not None and member not in self._callers:
            if member not in self._hinted:
                self._hinted[member] = [self._connect(local, member, hint) for hint in self._hints]
            for peer in self._hinted[member]:
                peer.put(message)

    def _drop_hints(self, member: int) -> None:
        for peer in self._hinted.pop(member, ()):
            self._close_peer(peer)

    def send_snapshot(self, message: RaftMessage) -> None:
        """See RaftTransport."""
        peer = self._peer_for(message.to)
        if peer is not None:
            peer.put_snapshot(message)
        elif self._local_member:
            self._local_member.snapshot_sent(message.to, done=False)

    def _peer_for(self, member: int) -> RaftPeer | None:
        """Return the streams to a member, or None if its address is unknown."""
        local_member, caller = self._local_member, self._callers.get(member)
        address = (caller and caller.address) or self._configured_addresses.get(member)
        if local_member is None or not address:
            return None
        peer = self._peers.get(member)
        if peer is None or peer.address != address:
            if peer is not None:
                self._close_peer(peer)
            peer = self._peers[member] = self._connect(local_member, member, address)
            if self.repeater:
                self.repeater.start(local_member.member, self._routes)
        return peer

    def _routes(self) -> dict[int, PeerRoute]:
        return {member: route for member, peer in self._peers.items() if (route := peer.route)}

    def _connect(self, local_member: LocalMember, member: int, address: str) -> RaftPeer:
        metadata = (
            (CLUSTER, local_member.cluster_id),
            (FROM, f"{local_member.member:x}"),
            (TO, f"{member:x}"),
            (ADDRESS, self._address),
            (VERSION, self._release.version),
            (FORMAT, str(self._release.format)),
        )
        return RaftPeer(member, address, local_member, self._credentials, metadata)

    def handler(self) -> ServiceHandler:
        """Return the gRPC handler of the Raft service."""
        methods: dict[str, Any] = {
            name: MethodHandler.stream_stream(self._with_caller_check(method))
            for name, method in (
                ("Beats", self._receive_messages),  # heartbeats and other small messages
                ("Appends", self._receive_messages),
                ("Snapshot", self._receive_snapshot),
            )
        }
        return ServiceHandler(NAME, methods)

    def _with_caller_check(
        self, method: Callable[..., Awaitable[None]]
    ) -> Callable[..., Awaitable[None]]:
        """Wrap a gRPC method so that it checks the caller first and maps errors to status codes."""

        async def handle(requests: AsyncIterator[bytes], context: ServerCall) -> None:
            try:
                local_member, sender = await self._check_caller(context)
                await method(local_member, sender, self._while_trusted(requests, context), context)
            except PeerRemovedError as error:
                await context.abort(REMOVED, str(error))
            except PeerRejectedError as error:
                await context.abort(StatusCode.PERMISSION_DENIED, str(error))
            except (codec.RaftCodecError, SnapshotLostError) as error:
                await context.abort(StatusCode.INVALID_ARGUMENT, str(error))

        return handle

    def _while_trusted(
        self, requests: AsyncIterator[bytes], context: ServerCall
    ) -> AsyncIterator[bytes]:
        """Pass on a verified caller's messages, until its certificate is no longer accepted."""

        async def checked(seen: int) -> AsyncIterator[bytes]:
            async for data in requests:
                if seen != self._trust_changes:
                    seen = self._trust_changes
                    await self._identify(context)
                yield data

        return checked(self._trust_changes)

    async def _check_caller(self, context: ServerCall) -> tuple[LocalMember, int]:
        """Verify an incoming call, and return the local member and the caller's member ID."""
        local_member = self._local_member
        metadata = _metadata(context)
        try:
            sender, recipient = int(metadata[FROM], 16), int(metadata[TO], 16)
        except (KeyError, ValueError):
            raise PeerRejectedError("the call does not name its sender and recipient") from None
        if local_member is None:
            raise PeerRejectedError("this control node is not in a group")
        if metadata.get(CLUSTER) != local_member.cluster_id or recipient != local_member.member:
            raise PeerRejectedError(
                f"this is member {local_member.member:x} of cluster {local_member.cluster_id}, "
                f"not member {recipient:x} of cluster {metadata.get(CLUSTER)}"
            )
        if await self._identify(context) != sender:
            raise PeerRejectedError(f"the certificate is not that of member {sender:x}")
        self._require_member(local_member, sender)
        if reason := local_member.check_release(sender, _release(metadata)):
            raise PeerRejectedError(f"member {sender:x} cannot take part: {reason}")
        self._record_caller(sender, metadata.get(ADDRESS, ""))
        self._drop_hints(sender)
        return local_member, sender

    def _record_caller(self, sender: int, address: str) -> None:
        """Record where a member calls from, unless it also runs elsewhere."""
        now, last = asyncio.get_running_loop().time(), self._callers.get(sender)
        if last and last.address != address and now < last.received_at + MOVE_AFTER_S:
            raise PeerRejectedError(f"member {sender:x} is running at {last.address}")
        self._callers[sender] = _Caller(address, now)

    def _require_member(self, local_member: LocalMember, sender: int) -> None:
        if not local_member.admits(sender):
            raise PeerRemovedError(f"member {sender:x} was removed from the group")

    async def _receive_messages(
        self,
        local_member: LocalMember,
        sender: int,
        requests: AsyncIterator[bytes],
        context: ServerCall,
    ) -> None:
        address = _metadata(context).get(ADDRESS, "")
        async for data in requests:
            self._require_member(local_member, sender)
            self._record_caller(sender, address)
            for message in codec.decode(data):
                if message.sender != sender or message.type is MessageType.SNAP:
                    raise codec.RaftCodecError(
                        f"member {sender:x} sent a message with a wrong sender or type"
                    )
                local_member.receive(message)

    async def _receive_snapshot(
        self,
        local_member: LocalMember,
        sender: int,
        requests: AsyncIterator[bytes],
        _context: ServerCall,
    ) -> None:
        head = await anext(requests, b"")
        message = codec.decode_head(head)
        if message.sender != sender or message.type is not MessageType.SNAP:
            raise codec.RaftCodecError(f"member {sender:x} did not send a snapshot of its own")

        async def pieces() -> AsyncIterator[bytes]:
            async for data in requests:
                yield codec.decode_piece(data)

        await local_member.receive_snapshot(message, pieces())


def _metadata(context: ServerCall) -> dict[str, str]:
    pairs = context.invocation_metadata() or ()
    return {key: value for key, value in pairs if isinstance(value, str)}


def _release(metadata: Mapping[str, str]) -> Release:
    """Return the caller's release from its metadata. Reject the call if that is malformed."""
    storage_format = metadata.get(FORMAT, str(release.FIRST))
    if not storage_format.isdecimal():
        raise PeerRejectedError(f"the call's {FORMAT} {storage_format[:20]} is not a number")
    return Release(metadata.get(VERSION, release.UNREPORTED.version), int(storage_format))
