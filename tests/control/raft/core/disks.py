"""Raft log backends for the scenario tests: memory, or the store's SQLite tables.

Every scenario runs on both. `open` is called when a member is added and when it restarts.
It returns the durable log, so with SQLite a restart reads everything back from the file. The
effects of a machine crash on the file are covered by the store's own tests.
"""

from __future__ import annotations

import sqlite3
import tempfile
from collections.abc import Callable, Sequence
from contextlib import closing
from itertools import pairwise
from pathlib import Path
from typing import Protocol

from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import ConfState, EntryType, HardState, RaftEntry, RaftSnapshot
from holdfast.control.raft.storage import CompactedError, LogStorage, MemoryStorage
from holdfast.control.store import image, records
from holdfast.control.store.replicated import log_rows
from holdfast.control.store.replicated.log_rows import LogTransaction
from holdfast.control.store.replicated.tail import ChainedEntry, LogTail


class MemberLog(Protocol):
    """One member's log. `save` is atomic, and its data is durable when it returns."""

    @property
    def reads(self) -> LogStorage:
        """Return the read-only interface through which the Raft core reads this log.

        The configuration and snapshots come from the state machine instead.
        """

    def save(
        self, state: HardState, entries: Sequence[RaftEntry], snapshot: RaftSnapshot | None
    ) -> None:
        """Write a hard state and either entries or a snapshot.

        An all-zero hard state means no change. Entries replace the log from their first index
        onwards. A snapshot replaces the whole log.
        """

    def compact(self, index: int) -> None:
        """Drop entries up to and including `index`. Raise `CompactedError` if they are gone."""


class Logs(Protocol):
    """The logs of one scenario's members."""

    def open(self, member: int) -> MemberLog:
        """Return the member's durable log, which is empty on the first call."""

    def close(self) -> None:
        """Release all logs."""


class _InMemory:
    """A `MemberLog` that is backed by `MemoryStorage`."""

    def __init__(self) -> None:
        self.reads = MemoryStorage()
        self.compact = self.reads.compact

    def save(
        self, state: HardState, entries: Sequence[RaftEntry], snapshot: RaftSnapshot | None
    ) -> None:
        """See MemberLog."""
        if state != HardState():
            self.reads.set_hard_state(state)
        if snapshot is None:
            self.reads.append(entries)
        else:
            self.reads.apply_snapshot(snapshot)


class MemoryLogs:
    """Logs that are kept in memory."""

    def __init__(self) -> None:
        self._logs: dict[int, _InMemory] = {}

    def open(self, member: int) -> MemberLog:
        """See Logs."""
        return self._logs.setdefault(member, _InMemory())

    def close(self) -> None:
        """See Logs."""
        self._logs.clear()


class _InSqlite:
    """A `MemberLog` that uses the store's tables, SQL statements and in-memory log (`LogTail`).

    The log's anchor is the entry just before its first readable one. A snapshot is recorded only as
    a new anchor, because the harness keeps the snapshot's data.
    """

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._connection = connection
        rows = log_rows.load(connection)
        for before, row in pairwise(rows):
            index, term, kind, data = row.entry
            if row.crc != records.chained_checksum(before.crc, index, term, data, kind):
                raise RaftPanic(f"entry {index} does not follow the one before it")
        state = log_rows.load_hard_state(connection)
        if state is None:
            raise RaftPanic("the stored hard state is missing or corrupt")
        self.reads = LogTail(rows, state, ConfState())

    def save(
        self, state: HardState, entries: Sequence[RaftEntry], snapshot: RaftSnapshot | None
    ) -> None:
        """See MemberLog."""
        new_state = None if state == HardState() else state
        if snapshot is None:
            self._write(
                LogTransaction(self.reads.link(entries), new_state, None, self.reads.anchor)
            )
            return
        anchor = ChainedEntry(RaftEntry(snapshot.index, snapshot.term, EntryType.NORMAL, b""), 0)
        stored_state = self.reads.initial_state()[0]
        with self._connection:
            self._connection.execute("DELETE FROM log")
            log_rows.insert(self._connection, [anchor])
            log_rows.save_hard_state(self._connection, new_state or stored_state)
        self.reads.restart(anchor, new_state or stored_state)

    def compact(self, index: int) -> None:
        """See MemberLog."""
        if index <= self.reads.anchor:
            raise CompactedError
        self._write(LogTransaction((), None, None, index))

    def _write(self, transaction: LogTransaction) -> None:
        with self._connection:
            log_rows.save(self._connection, transaction)
        if transaction.hard_state:
            self.reads.set_hard_state(transaction.hard_state)
        self.reads.extend(transaction.entries)
        self.reads.rebase(transaction.anchor)


class SqliteLogs:
    """Logs in one SQLite file per member, in a temporary folder that `close` removes."""

    def __init__(self) -> None:
        self._folder = tempfile.TemporaryDirectory(prefix="holdfast-scenario-")
        self._open: dict[int, sqlite3.Connection] = {}

    def open(self, member: int) -> MemberLog:
        """See Logs."""
        path = Path(self._folder.name) / f"{member}.db"
        if member in self._open:
            self._open.pop(member).close()
        else:
            _create(path)
        connection = self._open[member] = _connect(path)
        return _InSqlite(connection)

    def close(self) -> None:
        """See Logs."""
        for connection in self._open.values():
            connection.close()
        self._open.clear()
        self._folder.cleanup()


def _create(path: Path) -> None:
    """Create the tables of an empty log, with an anchor before the first entry."""
    with closing(_connect(path)) as connection, connection:
        connection.executescript(image.SCHEMA)
        log_rows.insert(connection, [ChainedEntry(RaftEntry(), 0)])
        log_rows.save_hard_state(connection, HardState())


def _connect(path: Path) -> sqlite3.Connection:
    connection = sqlite3.connect(path)
    connection.execute("PRAGMA synchronous = OFF")  # Scenarios do not simulate power loss.
    return connection


KINDS: dict[str, Callable[[], Logs]] = {"memory": MemoryLogs, "sqlite": SqliteLogs}
"""The storage backends, by name."""
