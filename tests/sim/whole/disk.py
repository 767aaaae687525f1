"""A simulated disk that runs the real SQL on in-memory SQLite, with latency and crashes.

A transaction completes when its sync does. A crash before then either loses it, or applies it
without a response. A full disk rejects all writes. The database outlives the simulated process
(`Host`). The classes implement the store's `Disk` and `Connection` protocols.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from holdfast.control.store.engine import DiskFullError, FatalStoreError, StoreError
from tests.sim.whole.world import Host, VirtualClock


@dataclass
class DiskCondition:
    """The state of a disk. Reads and syncs take between one and two times the given seconds."""

    read_s: float = 0.0002
    sync_s: float = 0.001
    full: bool = False


class SimDisk:
    """A simulated `Disk`. `condition` holds its latencies and whether it is full.

    `host` is the process that uses the disk, and is set at each start.
    """

    def __init__(self, world: VirtualClock, name: str) -> None:
        self.name = name
        self.condition = DiskCondition()
        self.host: Host | None = None
        self._world = world
        self._rng = world.streams["disk"]
        self._store: sqlite3.Connection | None = None
        self._claimed: Host | None = None
        self.copies: dict[int, bytes] = {}  # by revision
        self.unsynced: list[Callable[[], None]] = []

    async def claim(self) -> None:
        """Take exclusive use of the disk, or raise StoreError."""
        if self._claimed is not None:
            raise StoreError(f"{self.name} is in use")
        self._claimed = self.host

    def release(self) -> None:
        """Give up exclusive use of the disk."""
        self._claimed = None

    def crash(self) -> bool:
        """Keep a random prefix of the unsynced transactions, and return whether any were lost."""
        self._claimed = None
        waiting, self.unsynced = self.unsynced, []
        surviving = self._rng.randrange(len(waiting) + 1) if not self.condition.full else 0
        for work in waiting[:surviving]:
            work()
        return surviving < len(waiting)

    async def holds_store(self) -> bool:
        """Return whether the database has been created."""
        return self._store is not None

    async def create(self, create: Callable[[sqlite3.Connection], None]) -> None:
        """Create the database, and initialize it with `create` in one transaction."""
        store = sqlite3.connect(":memory:", isolation_level=None)
        store.execute("BEGIN")
        create(store)
        store.execute("COMMIT")
        self._store = store

    async def connect(self, cache_bytes: int, *, reads: bool = False) -> SimConnection:
        """Return a connection to the database."""
        assert self._store
        return SimConnection(self, self._store)

    async def open_snapshot(self) -> SimConnection:
        """Return a connection to a point-in-time copy of the database."""
        assert self._store
        copy = sqlite3.connect(":memory:", isolation_level=None)
        copy.deserialize(self._store.serialize())
        return SimConnection(self, copy)

    async def keep_copy(self, revision: int) -> str:
        """Keep the database's content in `copies`."""
        if self.condition.full:
            raise DiskFullError(f"the disk of {self.name} is full: free space and try again")
        self.copies[revision] = self.image()
        return f"copy {revision} of {self.name}"

    def image(self) -> bytes:
        """Return what a provider's snapshot of the disk would hold."""
        assert self._store
        return self._store.serialize()

    def restore(self, image: bytes) -> None:
        """Put back an earlier `image`. No process may be using the disk."""
        self._store = sqlite3.connect(":memory:", isolation_level=None)
        self._store.deserialize(image)

    def written_at(self) -> float:
        """Return 0, because the database has no file."""
        return 0

    def file_bytes(self) -> int:
        """Return 0, because the database has no file."""
        return 0

    def wal_bytes(self) -> int:
        """Return 0, because the database has no write-ahead log."""
        return 0

    def time_of(self, least_s: float) -> float:
        """Return a random duration between `least_s` and twice that."""
        return least_s * (1 + self._rng.random())


class SimConnection:
    """A simulated `Connection`, whose calls complete in the order in which they were made."""

    def __init__(self, disk: SimDisk, store: sqlite3.Connection) -> None:
        self._disk = disk
        self._store = store
        self._free_at = 0.0  # on the process's local clock

    async def run(self, work: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        """Call `work` with the SQLite connection after the read latency, and return its result."""
        await self._wait(self._disk.condition.read_s)
        return self._do(lambda: work(self._store, *args, **kwargs))

    async def transact(self, work: Callable[..., None], *args: Any, **kwargs: Any) -> None:
        """Call `work` with the SQLite connection in a transaction, after the sync latency."""
        disk = self._disk

        def commit() -> None:
            """Perform the whole transaction."""
            if disk.condition.full:
                raise DiskFullError(f"the disk of {disk.name} is full: free space and try again")
            self._store.execute("BEGIN IMMEDIATE")
            try:
                work(self._store, *args, **kwargs)
            except BaseException:
                self._store.execute("ROLLBACK")
                raise
            self._store.execute("COMMIT")

        disk.unsynced.append(commit)
        await self._wait(disk.condition.sync_s)
        disk.unsynced.remove(commit)
        self._do(commit)

    async def close(self) -> None:
        """Wait for earlier calls to complete."""
        await self._wait(0.0)

    async def _wait(self, least_s: float) -> None:
        host = self._disk.host
        assert host
        loop = host.loop
        self._free_at = max(self._free_at, loop.time()) + self._disk.time_of(least_s) + 1e-6
        future = loop.create_future()
        loop.call_at(self._free_at, _settle, future)
        await future

    def _do(self, work: Callable[[], Any]) -> Any:
        try:
            return work()
        except sqlite3.Error as error:
            raise FatalStoreError(f"{self._disk.name}: {error}") from error


def _settle(future: Any) -> None:
    if not future.done():
        future.set_result(None)
