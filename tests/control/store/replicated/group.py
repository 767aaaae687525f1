"""A Raft group in one process, with real stores and an in-memory network that a test can cut."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from pathlib import Path
from random import Random
from unittest.mock import patch

from holdfast.control.raft.messages import RaftMessage
from holdfast.control.raft.shell.interfaces import LocalMember, RaftTuning, SnapshotLostError
from holdfast.control.raft.wire import codec
from holdfast.control.store.commands import ANY, Commit, CommitResult, Key, StoreWrite
from holdfast.control.store.disk import Disk, FileDisk
from holdfast.control.store.engine import StoreError
from holdfast.control.store.raft_engine import RaftEngine, RaftEngineOptions
from holdfast.control.store.replicated import members
from holdfast.control.store.replicated.writer import LogRetention
from tests.control.store.conformance import RecordingListener
from tests.support.async_waiting import until

TUNING = RaftTuning(tick_s=0.01, election_ticks=10, heartbeat_ticks=2, early_election_delay_s=0.02)
"""Raft timing that is fast enough for tests."""


class MemoryNetwork:
    """The in-memory network.

    `ports` maps each attached member's ID to its `LocalMember`, the interface through which a
    transport delivers messages to it. `cut` lists the IDs of the isolated members.
    """

    def __init__(self) -> None:
        self.ports: dict[int, LocalMember] = {}
        self.cut: list[int] = []

    def port(self, sender: int, target: int) -> LocalMember | None:
        """Return the member `target`, or None if it is detached or either member is isolated."""
        return None if sender in self.cut or target in self.cut else self.ports.get(target)


class MemoryTransport:
    """A Raft transport that sends encoded messages over the in-memory network."""

    def __init__(self, wires: MemoryNetwork) -> None:
        self._wires = wires
        self._port: LocalMember | None = None
        self.known: Mapping[int, str] = {}
        self._tasks: list[asyncio.Task[None]] = []

    async def attach(self, port: LocalMember) -> None:
        """Connect the local member `port` to the network."""
        self._port = self._wires.ports[port.member] = port

    async def detach(self) -> None:
        if self._port:
            self._wires.ports.pop(self._port.member, None)
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def peers(self, addresses: Mapping[int, str]) -> None:
        """Record the addresses of the other members."""
        self.known = addresses

    def send(self, messages: Sequence[RaftMessage]) -> None:
        for message in messages:
            data = codec.encode([message])
            asyncio.get_running_loop().call_soon(self._arrive, message.to, data)

    def _arrive(self, target: int, data: bytes) -> None:
        assert self._port
        port = self._wires.port(self._port.member, target)
        if port is not None and port.admits(self._port.member):
            for message in codec.decode(data):
                port.receive(message)

    def send_snapshot(self, message: RaftMessage) -> None:
        self._tasks.append(asyncio.create_task(self._send_snapshot(message)))

    async def _send_snapshot(self, message: RaftMessage) -> None:
        assert self._port
        port, succeeded = self._wires.port(self._port.member, message.to), False
        pieces = self._port.read_snapshot(message)
        try:
            if port is not None:
                await port.receive_snapshot(message, self._pieces(message.to, pieces))
                succeeded = True
        except SnapshotLostError:
            succeeded = False
        self._port.snapshot_sent(message.to, succeeded)

    async def _pieces(self, target: int, pieces: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        assert self._port
        async for piece in pieces:
            if self._wires.port(self._port.member, target) is None:
                raise SnapshotLostError("cut")
            yield piece


class Group:
    """A Raft group under test.

    `engines` holds each member's store by member ID, and `wires` is the network between them.
    `keep` sets how much of the Raft log each member retains.
    """

    def __init__(
        self, path: Path, keep: LogRetention | None = None, disk: Callable[[Path], Disk] = FileDisk
    ) -> None:
        self.wires = MemoryNetwork()
        self.engines: dict[int, RaftEngine] = {}
        self.listeners: dict[int, RecordingListener] = {}
        self.clock: Callable[[], float] | None = None
        """The clock for the epochs of the members that start from now on."""
        self._path = path
        self._keep = keep or LogRetention()
        self._disk = disk

    async def start(self, member: int, voters: tuple[int, ...] | None = None) -> RaftEngine:
        """Start a member. `voters` lists a new group's voters, or is () to join a group."""
        options = RaftEngineOptions(member, voters, TUNING, self._keep, self.clock)
        engine = RaftEngine(
            self._disk(self._path / str(member)),
            Random(member).randrange,
            cluster_id="test",
            options=options,
            transport=MemoryTransport(self.wires),
        )
        self.listeners[member] = RecordingListener()
        engine.listen(self.listeners[member])
        self.engines[member] = engine
        self.on_created(member, engine)
        await engine.start()
        return engine

    def on_created(self, member: int, engine: RaftEngine) -> None:
        """Let a subclass prepare an engine before it starts."""

    async def found(self, *members: int) -> None:
        """Bootstrap (found) a new group with `members` as its voters, and start them."""
        for member in members:
            await self.start(member, members)

    async def stop(self) -> None:
        """Stop all members, with a short timeout for the leadership transfer."""
        with patch.object(members, "HAND_OVER_S", 0.05):
            for engine in self.engines.values():
                await engine.stop()

    async def leader(self, *but: int) -> RaftEngine:
        """Wait for a leader whose ID is not in `but`, and return it."""
        return await until(lambda: next(
            (e for m, e in self.engines.items() if m not in but and leads(e)), None
        ))  # fmt: skip

    async def wait_until_synced(self, *members: int) -> None:
        """Wait until `members` (by default all) have the same state."""
        chosen = [self.engines[m] for m in members or self.engines]
        await until(lambda: len({(e.revision, str(e.rows("pods"))) for e in chosen}) == 1)


def leads(engine: RaftEngine) -> bool:
    """Return whether the engine is the Raft leader."""
    try:
        return engine.view.leads
    except StoreError:
        return False


async def put(engine: RaftEngine, *names: str, value: bytes = b"v") -> CommitResult:
    """Write `value` under each of the pod names, in one commit."""
    return await engine.commit(
        Commit(b"", [StoreWrite(Key("pods", "", name), value, ANY) for name in names])
    )
