"""Lock, inspect and create the store's data directory, which only its owner can read.

`acquire_lock` takes the lock that keeps other processes out. `has_store` reads the file header
without SQLite, so that a foreign file is rejected before anything can modify it. A new store is
created under a temporary name and then renamed, so a partial one is never visible.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import sqlite3
from typing import TYPE_CHECKING

from holdfast.control.store import formats, image
from holdfast.control.store.engine import (
    CorruptStoreError,
    DiskFullError,
    FatalStoreError,
    StoreError,
)
from holdfast.system.files import atomic_files

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

FILE = "store.db"
DIVERGED = "diverged"
"""The directory with the copies of diverged stores, each in a directory named by its revision."""
COPIES_MAX = 3
"""How many of them are kept. A new one displaces the oldest."""
_LOCK = "store.lock"
_HEADER_BYTES = 100
_MAGIC = b"SQLite format 3\0"


def acquire_lock(directory: Path) -> int:
    """Create the directory if needed, lock it, and return the descriptor to pass to `release`.

    Raises StoreError if another process holds the lock or the directory cannot be created.
    """
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        lock = os.open(directory / _LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise StoreError(f"data directory {directory}: {error.strerror}") from error
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        holder = os.pread(lock, 32, 0).decode("ascii", "replace").strip()
        os.close(lock)
        raise StoreError(f"data directory {directory} is in use by process {holder}") from error
    try:
        os.ftruncate(lock, 0)
        os.pwrite(lock, f"{os.getpid()}\n".encode(), 0)
    except OSError:
        pass  # the disk is full; the lock still holds, without the holder's PID
    return lock


def release(lock: int) -> None:
    """Release the lock on the directory."""
    os.close(lock)


def has_store(directory: Path) -> bool:
    """Return whether the directory has a store. Raise FatalStoreError for a foreign file."""
    path = directory / FILE
    try:
        with path.open("rb") as file:
            header = file.read(_HEADER_BYTES)
    except FileNotFoundError:
        return _check_no_leftovers(directory)
    except OSError as error:
        raise FatalStoreError(f"{path}: {error.strerror}") from error
    version = int.from_bytes(header[60:64], "big")
    application = int.from_bytes(header[68:72], "big")
    is_valid = len(header) == _HEADER_BYTES and header.startswith(_MAGIC)
    if not is_valid or application != image.APPLICATION_ID:
        raise CorruptStoreError(f"{path} is not a Holdfast store")
    formats.check(str(path), formats.file_format(version))
    return True


def _check_no_leftovers(directory: Path) -> bool:
    """Return False, or raise FatalStoreError if SQLite's side files exist without the database."""
    for name in (FILE + "-wal", FILE + "-shm"):
        if (directory / name).exists():
            raise CorruptStoreError(f"{directory} has {name} but no {FILE}")
    return False


def create_store(directory: Path, create: Callable[[sqlite3.Connection], None]) -> None:
    """Create a store, calling `create` to fill the empty database. This blocks, so use a thread.

    On failure it raises StoreError and leaves nothing that looks like a store.
    """
    path, temporary = directory / FILE, directory / f"{FILE}.new"
    try:
        temporary.unlink(missing_ok=True)
        os.close(os.open(temporary, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600))
        connection = sqlite3.connect(temporary, isolation_level=None)
        try:
            connection.execute("PRAGMA auto_vacuum = INCREMENTAL")
            connection.execute("PRAGMA synchronous = FULL")
            connection.execute("BEGIN")
            create(connection)
            connection.execute("COMMIT")
        finally:
            connection.close()
        temporary.rename(path)
        atomic_files.sync(directory)
    except OSError as error:
        raise StoreError(f"creating {path} failed: {error.strerror}") from error
    except sqlite3.Error as error:
        raise StoreError(f"creating {path} failed: {error}") from error


def keep_copy(connection: sqlite3.Connection, directory: Path, revision: int) -> Path:
    """Copy a store durably into DIVERGED, and return the copy's directory. This blocks.

    Raises DiskFullError or sqlite3.Error.
    """
    copies = directory / DIVERGED
    target = copies / str(revision)
    temporary = copies / f"{FILE}.new"
    try:
        copies.mkdir(mode=0o700, exist_ok=True)
        temporary.unlink(missing_ok=True)
        try:
            temporary.touch(mode=0o600)
            with contextlib.closing(sqlite3.connect(temporary)) as copy:
                connection.backup(copy)
            atomic_files.sync(temporary)
            target.mkdir(mode=0o700, exist_ok=True)
            temporary.rename(target / FILE)
        finally:
            temporary.unlink(missing_ok=True)
        for parent in (target, copies, directory):
            atomic_files.sync(parent)
        others = (path for path in copies.iterdir() if path.name.isdecimal() and path != target)
        for old in sorted(others, key=os.path.getmtime, reverse=True)[COPIES_MAX - 1 :]:
            shutil.rmtree(old)
    except OSError as error:  # Like a full disk, this may pass, and the store is unharmed.
        raise DiskFullError(f"copying the store to {target} failed: {error.strerror}") from error
    return target


def written_at(directory: Path) -> float:
    """Return when the store was last written, in Unix seconds, or 0 if there is none."""
    times = [0.0]
    for name in (FILE, FILE + "-wal"):
        with contextlib.suppress(OSError):
            times.append((directory / name).stat().st_mtime)
    return max(times)


def wal_bytes(directory: Path) -> int:
    """Return the size of the write-ahead log in bytes."""
    try:
        return (directory / f"{FILE}-wal").stat().st_size
    except OSError:
        return 0  # not created yet, or just removed


def file_bytes(directory: Path) -> int:
    """Return the combined size of the database and its write-ahead log in bytes."""
    total = 0
    for name in (FILE, FILE + "-wal"):
        try:
            total += (directory / name).stat().st_size
        except OSError:
            continue  # not created yet, or just removed
    return total
