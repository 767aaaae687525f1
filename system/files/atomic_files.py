"""Replace files atomically, so that a reader sees either the old content or all of the new.

The new content is written to a hidden file beside the target, which has its final mode from its
creation. An error removes that file. Its name is fixed, so the next write removes what a killed
process has left, and a path must have only one writer at a time.

All functions block, and raise OSError.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from enum import Enum, auto
from pathlib import Path
from typing import BinaryIO

PRIVATE_MODE = 0o600
ORDINARY_MODE = 0o666
"""The mode that `open` gives a new file. The umask applies to it, as it does to every mode."""
TEMPORARY_SUFFIX = ".new"


class Durability(Enum):
    """What a replaced file holds after a power cut."""

    NONE = auto()
    """Anything, including nothing. The write does not wait for the disk."""
    OLD_OR_NEW = auto()
    """One of the two contents. It costs one fsync."""
    NEW = auto()
    """The new content. It costs a second fsync, of the directory."""


def write(path: Path, data: bytes, durability: Durability, mode: int = PRIVATE_MODE) -> None:
    """Create or replace a file."""
    with replacing(path, durability, mode) as file:
        file.write(data)


@contextlib.contextmanager
def replacing(
    path: Path,
    durability: Durability,
    mode: int = PRIVATE_MODE,
    *,
    modified_ns: int | None = None,
    exclusive: bool = False,
) -> Iterator[BinaryIO]:
    """Yield an empty file, which takes the place of `path` unless the block raises.

    `modified_ns` is its modification time. With `exclusive`, an existing `path` is an error.
    """
    with staging(path, exclusive=exclusive) as temporary:
        descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
        with os.fdopen(descriptor, "wb") as file:
            yield file
            file.flush()
            if modified_ns is not None:
                os.utime(descriptor, ns=(modified_ns, modified_ns))
            if durability is not Durability.NONE:
                os.fsync(descriptor)
    if durability is Durability.NEW:
        sync(path.parent)


@contextlib.contextmanager
def staging(path: Path, *, exclusive: bool = False) -> Iterator[Path]:
    """Yield an unused name, and rename what the block creates there to `path`.

    Use it for what `replacing` cannot write, such as a symbolic link. It syncs nothing.
    """
    temporary = path.with_name(f".{path.name}{TEMPORARY_SUFFIX}")
    temporary.unlink(missing_ok=True)
    try:
        yield temporary
        if exclusive:
            path.hardlink_to(temporary)
            temporary.unlink()
        else:
            temporary.replace(path)
    except BaseException:
        temporary.unlink(missing_ok=True)
        raise


def sync(*paths: Path) -> None:
    """Flush files or directories. A new name is durable only once its directory is flushed."""
    for path in paths:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)


def is_lost(path: Path) -> bool:
    """Return whether a file is missing or empty, or a link leads nowhere."""
    try:
        return not (path.is_dir() or path.stat().st_size)
    except (FileNotFoundError, NotADirectoryError):
        return True
