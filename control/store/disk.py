"""The interface between the Raft engine and the file system.

`FileDisk` is a real data directory, with one thread per connection. The simulation provides an
in-memory disk that runs the same SQL. The calls on a connection run one at a time, in submission
order.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Callable
from pathlib import Path
from typing import Concatenate, ParamSpec, Protocol, TypeVar

from holdfast.control.store import directory
from holdfast.control.store.database import Database
from holdfast.control.store.reserve import DiskReserve

P = ParamSpec("P")
T = TypeVar("T")


class DatabaseConnection(Protocol):
    """An open database. Calls raise DiskFullError (after a rollback) or FatalStoreError."""

    async def run(
        self,
        work: Callable[Concatenate[sqlite3.Connection, P], T],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Run a function on the connection."""

    async def transact(
        self,
        work: Callable[Concatenate[sqlite3.Connection, P], None],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> None:
        """Run a function inside one transaction; it is durable when this returns."""

    async def close(self) -> None:
        """Wait for running calls, then close the connection."""


class Disk(Protocol):
    """The storage of one member. `name` identifies it in error messages."""

    @property
    def name(self) -> str: ...

    async def claim(self) -> None:
        """Lock the disk until `release`. Raise StoreError if another process holds the lock."""

    def release(self) -> None:
        """Release the lock."""

    async def holds_store(self) -> bool:
        """Return whether a store exists.

        Raise FatalStoreError if the database file is not a Holdfast store.
        """

    async def create(self, create: Callable[[sqlite3.Connection], None]) -> None:
        """Atomically create a store that `create` fills. Raise StoreError on failure."""

    async def connect(self, cache_bytes: int, *, reads: bool = False) -> DatabaseConnection:
        """Open the store's database, read-only if `reads` is set.

        Open the writable connection first, because a read-only connection needs it to be open.
        """

    async def open_snapshot(self) -> DatabaseConnection:
        """Open a connection that keeps seeing the current state, whatever is written later."""

    async def keep_copy(self, revision: int) -> str:
        """Keep a copy of the database, which is at `revision`, and return where it is.

        Raises DiskFullError or FatalStoreError.
        """

    def written_at(self) -> float:
        """Return when the store was last written, in Unix seconds, or 0 if there is none."""

    def file_bytes(self) -> int:
        """Return the size on disk in bytes, including the write-ahead log."""

    def wal_bytes(self) -> int:
        """Return the size of the write-ahead log in bytes."""


SNAPSHOT_CACHE_BYTES = 2 << 20


class FileDisk:
    """A `Disk` backed by a data directory, with `reserve_bytes` set aside for a full disk."""

    def __init__(self, path: Path, reserve_bytes: int = 0) -> None:
        self.path = path
        self._reserve = DiskReserve(path, reserve_bytes) if reserve_bytes else None
        self._lock = -1

    @property
    def name(self) -> str:
        """The path of the database file."""
        return str(self.path / directory.FILE)

    async def claim(self) -> None:
        """See Disk."""
        self._lock = await asyncio.to_thread(directory.acquire_lock, self.path)

    def release(self) -> None:
        """See Disk."""
        lock, self._lock = self._lock, -1
        if lock >= 0:
            directory.release(lock)

    async def holds_store(self) -> bool:
        """See Disk."""
        return await asyncio.to_thread(directory.has_store, self.path)

    async def create(self, create: Callable[[sqlite3.Connection], None]) -> None:
        """See Disk."""
        await asyncio.to_thread(directory.create_store, self.path, create)

    async def connect(self, cache_bytes: int, *, reads: bool = False) -> Database:
        """See Disk."""
        path, reserve = self.path / directory.FILE, None if reads else self._reserve
        return await Database.open(path, cache_bytes, reads=reads, reserve=reserve)

    async def open_snapshot(self) -> Database:
        """See Disk."""
        database = await self.connect(SNAPSHOT_CACHE_BYTES, reads=True)
        try:
            await database.run(_begin_reading)
        except BaseException:
            await database.close()
            raise
        return database

    async def keep_copy(self, revision: int) -> str:
        """See Disk."""
        database = await self.open_snapshot()
        try:
            return str(await database.run(directory.keep_copy, self.path, revision))
        finally:
            await database.close()

    def written_at(self) -> float:
        """See Disk."""
        return directory.written_at(self.path)

    def file_bytes(self) -> int:
        """See Disk."""
        return directory.file_bytes(self.path)

    def wal_bytes(self) -> int:
        """See Disk."""
        return directory.wal_bytes(self.path)


def _begin_reading(connection: sqlite3.Connection) -> None:
    """Begin a read transaction, and pin its snapshot with a first read."""
    connection.execute("BEGIN")
    connection.execute("SELECT * FROM meta").fetchall()
