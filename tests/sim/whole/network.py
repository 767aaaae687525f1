"""The network between simulated control nodes (members) and their clients.

Links are one-way. A link delays messages and may lose, duplicate or reorder them, and a cut link
loses everything. Raft messages travel encoded. Like the real transport, the simulated one reports
dropped messages, refused connections and the outcome of snapshot transfers. `VirtualClock` is the
virtual clock, and a `Host` is a simulated process.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass

from holdfast.control.raft.messages import RaftMessage
from holdfast.control.raft.shell.interfaces import LocalMember, SnapshotLostError
from holdfast.control.raft.wire import codec
from tests.sim.whole.world import Host, VirtualClock

SNAPSHOT_LOST_S = 1.0
"""How long the sender of a snapshot waits for the response before it reports a failure."""


@dataclass
class LinkQuality:
    """The behaviour of all links.

    `delay_s` is the minimum delay, and `jitter_s` the mean of the random delay on top of it. `loss`
    and `duplicate` are probabilities per message.
    """

    delay_s: float = 0.0005
    jitter_s: float = 0.001
    loss: float = 0.0
    duplicate: float = 0.0
    overtake: float = 0.0
    """The probability that a message may arrive before earlier ones."""


class Network:
    """All links. A member's address is its ID, and a client's is a negative number.

    `link_quality` applies to all links.
    """

    def __init__(self, world: VirtualClock, counts: Counter[str], snapshot_s: float = 0.0) -> None:
        """`snapshot_s` is the transfer time of a snapshot of any size."""
        self.world = world
        self.snapshot_s = snapshot_s
        self.link_quality = LinkQuality()
        self.counts = counts
        self.attached: dict[int, SimTransport] = {}
        self._rng = world.streams["network"]
        self._cut: set[tuple[int, int]] = set()  # never iterated, to stay deterministic
        self._last_arrival: dict[tuple[int, int], float] = {}

    def cut(self, links: Sequence[tuple[int, int]]) -> None:
        """Cut exactly these one-way links."""
        self._cut = set(links)

    def is_cut(self, source: int, target: int) -> bool:
        """Return whether the link from `source` to `target` is cut."""
        return (source, target) in self._cut

    def carry(
        self, source: int, target: int, deliver: Callable[[], None], *, whole: bool = False
    ) -> bool:
        """Send a message over a link, and return False if it is lost.

        `deliver` is called when the message arrives. With `whole`, the message is neither reordered
        nor duplicated, as on a TCP stream.
        """
        rng, link_quality = self._rng, self.link_quality
        if (source, target) in self._cut or (
            link_quality.loss and rng.random() < link_quality.loss
        ):
            self.counts["message lost"] += 1
            return False
        arrival = self.world.now + link_quality.delay_s + rng.expovariate(1 / link_quality.jitter_s)
        if whole or rng.random() >= link_quality.overtake:
            arrival = max(arrival, self._last_arrival.get((source, target), 0.0) + 1e-6)
            self._last_arrival[source, target] = arrival
        else:
            self.counts["message reordered"] += 1
        self.world.after(arrival - self.world.now, deliver)
        if not whole and link_quality.duplicate and rng.random() < link_quality.duplicate:
            self.counts["message duplicated"] += 1
            self.world.after(arrival - self.world.now + rng.random() * 0.05, deliver)
        return True

    def process_ended(self, member: int) -> None:
        """Detach a member whose process ended. Peers that can reach it see connection refused."""
        self.attached.pop(member, None)
        for peer_id in sorted(self.attached):
            if not self.is_cut(peer_id, member):
                self.world.after(
                    0.001 + self._rng.random() * 0.01,
                    lambda peer=self.attached[peer_id]: peer.refused(member),
                )


class SimTransport:
    """A Raft `Transport` over the simulated network.

    `port` is not a network port, but the interface of the local member that the transport serves.
    """

    def __init__(self, network: Network, host: Host, member: int) -> None:
        self._network = network
        self._host = host
        self._member = member
        self.port: LocalMember | None = None
        self.addresses: dict[int, str] = {}

    async def attach(self, port: LocalMember) -> None:
        """Start delivering messages to the local member."""
        self.port = port
        self._network.attached[self._member] = self

    async def detach(self) -> None:
        """Stop delivering messages to the local member."""
        self.port = None
        if self._network.attached.get(self._member) is self:
            del self._network.attached[self._member]

    def peers(self, addresses: Mapping[int, str]) -> None:
        """Record the addresses of the peers."""
        self.addresses = dict(addresses)

    def send(self, messages: Sequence[RaftMessage]) -> None:
        """Send messages, and report a peer as unreachable if its link is cut."""
        network, dropped = self._network, {}
        for message in messages:
            data, target = codec.encode([message]), message.to
            if not network.carry(self._member, target, lambda d=data, t=target: self._arrive(t, d)):
                dropped[target] = None
        for target in dropped:
            if network.is_cut(self._member, target):
                self._host.loop.call_later(0.05, self._unreachable, target)

    def _arrive(self, target: int, data: bytes) -> None:
        peer = self._network.attached.get(target)
        if peer is not None and peer.port is not None:
            self._network.counts["message delivered"] += 1
            (message,) = codec.decode(data)
            self._network.world.note(
                f"{self._member}>{target} {message.type} {message.term} {message.index}"
            )
            if peer._host.paused:
                peer._host.loop.call_soon(peer._receive, message)
            else:
                peer._receive(message)

    def _receive(self, message: RaftMessage) -> None:
        if self.port is None:
            return
        if self.port.admits(message.sender):
            self.port.receive(message)
        else:
            peer = self._network.attached.get(message.sender)
            if peer is not None:
                self._network.carry(self._member, message.sender, peer.report_removed)

    def report_removed(self) -> None:
        """Report that a peer rejected this member as removed. The network calls this."""
        if self.port is not None:
            self._host.loop.call_soon(self._deliver_removed)

    def _deliver_removed(self) -> None:
        if self.port is not None:
            self.port.report_removed()

    def _unreachable(self, member: int) -> None:
        if self.port is not None:
            self.port.unreachable(member)

    def refused(self, member: int) -> None:
        """Report that a peer refused the connection. The network calls this."""
        if self.port is not None:
            self._host.loop.call_soon(self._deliver_refused, member)

    def _deliver_refused(self, member: int) -> None:
        if self.port is not None:
            self.port.connection_refused(member)

    def send_snapshot(self, message: RaftMessage) -> None:
        """Read a snapshot, transfer it in one piece, and report the peer's response."""
        self._network.counts["snapshot sent"] += 1
        self._network.world.spawn(self._host, self._send_snapshot(message))

    async def _send_snapshot(self, message: RaftMessage) -> None:
        assert self.port
        port, answered = self.port, self._host.loop.create_future()
        try:
            pieces = [piece async for piece in port.read_snapshot(message)]
        except SnapshotLostError as error:
            self._network.world.note(f"{self._member} snapshot not read: {error}")
            port.snapshot_sent(message.to, False)
            return
        await asyncio.sleep(self._network.snapshot_s)
        data = codec.encode([message])
        reply = self._reply_callback(message.to, answered)
        self._network.carry(
            self._member, message.to, lambda: self._arrive_snapshot(message.to, data, pieces, reply)
        )
        timer = self._host.loop.call_later(SNAPSHOT_LOST_S, _settle, answered, False)
        succeeded = await answered
        timer.cancel()
        if not succeeded:
            self._network.counts["snapshot lost"] += 1
        if self.port is not None:
            port.snapshot_sent(message.to, succeeded)

    def _reply_callback(self, target: int, answered: object) -> Callable[[bool], None]:
        """Return the callback with which the receiver reports the outcome."""

        def reply(succeeded: bool) -> None:
            self._network.carry(
                target,
                self._member,
                lambda: self._host.loop.call_soon(_settle, answered, succeeded) and None,
            )

        return reply

    def _arrive_snapshot(
        self, target: int, data: bytes, pieces: list[bytes], reply: Callable[[bool], None]
    ) -> None:
        peer = self._network.attached.get(target)
        if peer is not None and peer.port is not None:
            self._network.world.spawn(
                peer._host, peer._receive_snapshot(codec.decode(data)[0], pieces, reply)
            )

    async def _receive_snapshot(
        self, message: RaftMessage, pieces: list[bytes], reply: Callable[[bool], None]
    ) -> None:
        if self.port is None or not self.port.admits(message.sender):
            reply(False)
            return
        self._network.world.note(f"{message.sender}>{self._member} snapshot")
        try:
            await self.port.receive_snapshot(message, _pieces(pieces))
        except SnapshotLostError as error:
            self._network.world.note(f"{self._member} snapshot not taken: {error}")
            reply(False)
            return
        reply(True)


async def _pieces(pieces: list[bytes]) -> AsyncIterator[bytes]:
    for piece in pieces:
        yield piece


def _settle(answered: object, succeeded: bool) -> None:
    if not answered.done():  # type: ignore[attr-defined]
        answered.set_result(succeeded)  # type: ignore[attr-defined]
