"""A client of a group of store members, for `bench.failover` and `bench.catchup`.

Each member is a process that runs only the store engine, behind the gRPC methods of `service`.
"""

from __future__ import annotations

import asyncio

from bench.members import calls, service
from bench.members.processes import Processes
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError
from holdfast.control.store import records
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite

LEADER_POLL_S = 0.02
CAUGHT_UP_WITHIN = 200
"""A member counts as caught up when it is at most this many writes behind."""


class LeaderClient:
    """A client that writes to the leader, and polls all members for a new one after a failure.

    Writes are unconditional, so they are safely retried until they are acknowledged.
    """

    def __init__(self, group: Processes) -> None:
        self._group = group
        self._context = calls.tls(group)
        self._channels = [GrpcChannel(address, self._context) for address in group.addresses]
        self._leader_index = -1
        self._leader_known = asyncio.Event()  # set while a leader is known; `put` waits
        self._search: asyncio.Task[None] | None = None

    async def put(self, name: str, value: bytes) -> None:
        """Write one object and wait for the acknowledgement."""
        data = records.encode(
            [Commit(b"", (StoreWrite(Key(service.RESOURCE, "", name), value, ANY),))]
        )
        while True:
            await self.leader()
            channel = self._channels[self._leader_index]
            try:
                reply = await channel.unary_unary(service.COMMIT)(data, timeout=calls.CALL_S)
            except RpcError:
                self._forget_leader(channel)
                continue
            assert len(reply) == 8
            return

    async def leader(self) -> int:
        """Wait for a leader and return its member number, which counts from 1."""
        while not self._leader_known.is_set():
            if self._search is None or self._search.done():
                self._search = asyncio.create_task(self._find())
            await self._leader_known.wait()
        return self._leader_index + 1

    def kill(self, member: int) -> None:
        """Kill a member with SIGKILL."""
        self._group.kill(member)

    def revive(self, member: int) -> None:
        """Restart a killed member."""
        self._group.start(member)

    async def is_caught_up(self, member: int) -> bool:
        """Return whether a member has caught up. Raises RuntimeError if it has exited."""
        if member in self._group.ended():
            raise RuntimeError(f"member {member} ended: {self._group.log(member)}")
        leader_revision = await self.revision(await self.leader())
        return 0 <= leader_revision <= await self.revision(member) + CAUGHT_UP_WITHIN

    async def names(self) -> set[str]:
        """Return the names of all stored keys."""
        await self.leader()
        call = self._channels[self._leader_index].unary_unary(service.NAMES)
        text: bytes = await call(b"", timeout=calls.READY_S)
        return set(text.decode().split("\n"))

    async def revision(self, member: int) -> int:
        """Return a member's applied revision, or -1 if it does not respond."""
        try:
            return int((await calls.member_status(self._channels[member - 1]))["revision"])
        except RpcError:
            return -1

    async def close(self) -> None:
        """Close the connections."""
        if self._search:
            self._search.cancel()
        for channel in self._channels:
            await channel.close()

    def _forget_leader(self, channel: GrpcChannel) -> None:
        if channel is self._channels[self._leader_index]:
            self._leader_known.clear()

    async def _find(self) -> None:
        while True:
            is_leader = await asyncio.gather(
                *(calls.is_leader(channel) for channel in self._channels)
            )
            if any(is_leader):
                self._leader_index = is_leader.index(True)
                self._leader_known.set()
                return
            await asyncio.sleep(LEADER_POLL_S)
