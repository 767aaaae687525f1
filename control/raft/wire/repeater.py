"""Repeat a member's heartbeats from a thread while its event loop is too busy to send them.

A busy leader thereby stays the leader, and a busy follower does not cost the leader its quorum. The
messages carry neither a commit index nor a read's context, so Raft cannot tell them from old
heartbeats that the network has duplicated. They only reset timers, on peers of any release.

The loop is busy if it is late and its thread still uses the CPU. One that is stopped or blocked
gets no help, so its member is replaced after the ordinary election timeout. Moving all of Raft to a
thread would add two handoffs to every commit, and keep a hung leader in office.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.link import PING_AFTER_S
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.messages import MessageType, RaftMessage
from holdfast.control.raft.wire.peer import SERVICE, PeerRoute
from holdfast.control.raft.wire.stream import PeerStream
from holdfast.system.process.concurrency import cancel_and_wait

if TYPE_CHECKING:
    from holdfast.api.transport.clientcall import BidirectionalCall
    from holdfast.control.raft.shell.interfaces import MemberState

INTERVAL_S = 0.05
"""The loop is late if it has not run a callback within this time."""
BUSY_S_MAX = 10.0
"""A loop that has been busy with one iteration for this long counts as hung."""


def heartbeats(member: int, state: MemberState, peers: Iterable[int]) -> list[RaftMessage]:
    """Return the messages by which a member shows that it is alive."""
    if state.role is RaftRole.LEADER:
        kind, recipients = MessageType.HEARTBEAT, [*peers]
    else:
        kind, recipients = MessageType.HEARTBEAT_RESP, [to for to in peers if to == state.leader]
    return [RaftMessage(kind, to=to, sender=member, term=state.term) for to in recipients]


class HeartbeatRepeater:
    """The thread of one member. Call its methods on the member's event loop.

    `state` and `cpu_clock` are called in the thread. `cpu_clock` returns the CPU time of the event
    loop's thread.
    """

    def __init__(self, state: Callable[[], MemberState], cpu_clock: Callable[[], float]) -> None:
        self._state = state
        self._cpu_clock = cpu_clock
        self._thread: threading.Thread | None = None
        self._is_stopped = False
        self._routes: Mapping[int, PeerRoute] = {}
        self._has_answered = True

    def start(self, member: int, routes: Callable[[], Mapping[int, PeerRoute]]) -> None:
        """Start the thread unless it runs. `routes` is called on the event loop."""

        def answer() -> None:
            self._routes, self._has_answered = routes(), True

        if self._thread is None:
            self._is_stopped, loop = False, asyncio.get_running_loop()
            work = self._run(member, lambda: loop.call_soon_threadsafe(answer))
            self._thread = threading.Thread(
                target=asyncio.run, args=(work,), name="raft-heartbeats", daemon=True
            )
            self._thread.start()

    async def stop(self) -> None:
        """Stop the thread, and wait until it has closed its connections."""
        self._is_stopped = True
        if self._thread is not None:
            await asyncio.to_thread(self._thread.join)
            self._thread = None

    async def _run(self, member: int, ping: Callable[[], object]) -> None:
        clock, links = asyncio.get_running_loop().time, dict[int, _PeerLink]()
        pinged_at = clock()
        try:
            while not self._is_stopped:
                cpu_s = self._cpu_clock()
                if self._has_answered:
                    self._has_answered, pinged_at = False, clock()
                    ping()
                await asyncio.sleep(INTERVAL_S)
                await _sync_links(links, self._routes)
                is_working = self._cpu_clock() > cpu_s and clock() < pinged_at + BUSY_S_MAX
                if not is_working:
                    continue
                for message in heartbeats(member, self._state(), links):
                    # The first message opens the connection before it is needed.
                    if not (self._has_answered and links[message.to].was_used):
                        links[message.to].put(message)
        finally:
            await _sync_links(links, {})


class _PeerLink:
    """The thread's own connection to a peer."""

    def __init__(self, route: PeerRoute) -> None:
        self.route = route
        self.was_used = False
        self._channel = GrpcChannel(route.address, route.tls, ping_after_s=PING_AFTER_S)
        self._stream = PeerStream(self._open, 1, lambda _, why: self._channel.disconnect(why))
        self._task = asyncio.create_task(self._stream.run())

    def _open(self) -> BidirectionalCall[bytes, bytes]:
        return self._channel.stream_stream(f"{SERVICE}Beats")(metadata=self.route.metadata)

    def put(self, message: RaftMessage) -> None:
        self.was_used = True
        self._stream.put(message)

    async def close(self) -> None:
        await cancel_and_wait(self._task)
        self._channel.disconnect("the peer is no longer called here")  # Do not wait for the peer.
        await self._channel.close()


async def _sync_links(links: dict[int, _PeerLink], routes: Mapping[int, PeerRoute]) -> None:
    for peer in [peer for peer, link in links.items() if link.route != routes.get(peer)]:
        await links.pop(peer).close()
    for peer in routes.keys() - links.keys():
        links[peer] = _PeerLink(routes[peer])
