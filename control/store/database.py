"""An SQLite connection that runs on its own thread. Only this module imports aiosqlite.

Each public aiosqlite call costs a round trip to the thread, so this module uses the private
`_execute` to run a whole transaction in one round trip. It maps SQLite errors to DiskFullError (the
transaction was rolled back and can be retried) and FatalStoreError (the state on disk is unknown
and the process must exit). Because of the private call, pyproject.toml pins aiosqlite's version.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Concatenate, ParamSpec, TypeVar

import aiosqlite

from holdfast.control.store.engine import CorruptStoreError, DiskFullError, FatalStoreError
from holdfast.control.store.reserve import SLICE_BYTES, DiskReserve

P = ParamSpec("P")
T = TypeVar("T")

STATEMENTS_KEPT = 256
"""The size of the prepared statement cache, which fits all of the store's statements."""

_DISK_FULL_CODES = {
    sqlite3.SQLITE_FULL,
    4874,  # SQLITE_IOERR_SHMSIZE: the shared-memory index could not grow
}
WAL_KEPT_BYTES = 16 << 20
"""The size to which SQLite truncates the write-ahead log when it rewinds it after a checkpoint.

This is more than the log receives between two checkpoints, so the file normally does not grow. A
growing file is slower to sync. The log gets larger only if a reader prevents the rewind.
"""
_PRAGMAS = (
    "PRAGMA synchronous = FULL",
    "PRAGMA wal_autocheckpoint = 0",  # automatic checkpoints hide fsync failures
    "PRAGMA secure_delete = OFF",
    "PRAGMA temp_store = MEMORY",
    "PRAGMA busy_timeout = 5000",
)


class Database:
    """An open SQLite connection. Calls run one at a time, in submission order."""

    def __init__(
        self, connection: aiosqlite.Connection, path: Path, reserve: DiskReserve | None = None
    ) -> None:
        self._connection = connection
        self._path = path
        self._reserve = reserve

    @classmethod
    async def open(
        cls,
        path: Path,
        cache_bytes: int,
        *,
        reads: bool = False,
        reserve: DiskReserve | None = None,
    ) -> Database:
        """Open an existing database file. Raise FatalStoreError if SQLite rejects it.

        `reads` makes the connection read-only: it never writes or checkpoints, even when it closes.
        Only one connection may write or checkpoint, because SQLite before 3.51.3 can lose pages if
        a second one checkpoints. With a `reserve`, a call that finds the disk full is repeated.
        """
        try:
            connection = await aiosqlite.connect(
                _uri(path, "ro" if reads else "rw"),
                uri=True,
                isolation_level=None,
                cached_statements=STATEMENTS_KEPT,
            )
        except sqlite3.Error as error:
            raise _translate_error(error, path) from error
        database = cls(connection, path, reserve)
        try:
            mode = () if reads else ("PRAGMA journal_mode = WAL",)
            sizes = (
                f"PRAGMA cache_size = {-(cache_bytes // 1024)}",
                f"PRAGMA journal_size_limit = {WAL_KEPT_BYTES}",
            )
            for pragma in (*mode, *_PRAGMAS, *sizes):
                await database.run(_pragma, pragma)
        except BaseException:
            await database.close()
            raise
        return database

    async def run(
        self,
        work: Callable[Concatenate[sqlite3.Connection, P], T],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Run a function on the connection in its thread."""
        connection = self._connection
        try:
            call = partial(work, connection._conn, *args, **kwargs)  # noqa: SLF001
            if self._reserve is not None:
                call = partial(
                    _call_with_reserve, call, self._reserve, asyncio.get_running_loop().time()
                )
            return await connection._execute(call)  # type: ignore[no-any-return,no-untyped-call]  # noqa: SLF001
        except sqlite3.Error as error:
            raise _translate_error(error, self._path) from error

    async def transact(
        self,
        work: Callable[Concatenate[sqlite3.Connection, P], None],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> None:
        """Run a function inside one transaction; it is durable when this returns."""

        def transaction(connection: sqlite3.Connection) -> None:
            connection.execute("BEGIN IMMEDIATE")
            try:
                work(connection, *args, **kwargs)
                connection.execute("COMMIT")
            except BaseException:
                if connection.in_transaction:
                    connection.execute("ROLLBACK")
                raise

        await self.run(transaction)

    async def close(self) -> None:
        """Wait for running calls, then close the connection and stop its thread."""
        await self._connection.close()


def _call_with_reserve(call: Callable[[], T], reserve: DiskReserve, now: float) -> T:
    """Repeat a call while the disk is full, and release twice as much of the reserve each time."""
    reserve.refill(now)
    release_bytes = SLICE_BYTES
    while True:
        try:
            return call()
        except sqlite3.Error as error:
            is_full = getattr(error, "sqlite_errorcode", 0) in _DISK_FULL_CODES
            if not is_full or not reserve.release(release_bytes):
                raise
        release_bytes *= 2


def _uri(path: Path, mode: str) -> str:
    """Return a URI that opens an existing file and never creates one."""
    return f"{path.absolute().as_uri()}?mode={mode}"


def _pragma(connection: sqlite3.Connection, text: str) -> None:
    connection.execute(text).fetchall()


def _translate_error(error: sqlite3.Error, path: Path) -> DiskFullError | FatalStoreError:
    code = getattr(error, "sqlite_errorcode", 0)
    if code in _DISK_FULL_CODES:
        return DiskFullError(f"the disk of {path.parent} is full: free space and try again")
    if code & 0xFF in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB):
        return CorruptStoreError(f"{path} is corrupt ({error})")
    return FatalStoreError(f"writing {path} failed ({error}): check the disk, then restart")
