"""Wait for changes to a directory with inotify(7), which costs nothing while there are none."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import os
from collections.abc import Iterator
from pathlib import Path

POLL_S = 0.25
"""The interval between checks while no watch can be created, as when a user has too many."""
_CHANGES = 0xBC4  # IN_ATTRIB, IN_MOVED_FROM, IN_MOVED_TO, IN_CREATE, IN_DELETE, IN_MOVE_SELF
_LIBC = ctypes.CDLL(None, use_errno=True)


@contextlib.contextmanager
def watching(directory: Path) -> Iterator[asyncio.Event]:
    """Yield an event that is set whenever the directory's entries change. Raises OSError."""
    loop, changed = asyncio.get_running_loop(), asyncio.Event()
    watch = _checked(_LIBC.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC), directory)

    def drain() -> None:
        os.read(watch, 1 << 16)  # The caller reads the directory again.
        changed.set()

    try:
        _checked(_LIBC.inotify_add_watch(watch, os.fsencode(directory), _CHANGES), directory)
        loop.add_reader(watch, drain)
        yield changed
    finally:
        loop.remove_reader(watch)
        os.close(watch)


async def wait_for_path(path: Path) -> None:
    """Return once a path exists. Its parents may be created later, too."""
    while (nearest := _nearest_existing(path)) != path:
        try:
            with watching(nearest) as changed:
                if _nearest_existing(path) == nearest:
                    await changed.wait()
        except OSError:
            await asyncio.sleep(POLL_S)


def _nearest_existing(path: Path) -> Path:
    return next(filter(Path.exists, (path, *path.parents)))


def _checked(result: int, directory: Path) -> int:
    if result < 0:
        errno = ctypes.get_errno()
        raise OSError(errno, os.strerror(errno), str(directory))
    return result
