"""Report the files of this machine that change, in batches, for `compose watch`.

A rule's path may be missing, or be replaced by an editor or by Git. So the nearest directory above
it is watched too, and the watches follow what is there.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import threading
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from watchdog import events
from watchdog.observers import Observer
from watchdog.observers.api import ObservedWatch

from holdfast.api.errors import ApiError, Reason
from holdfast.applications.commands.compose.sync_ledger import PATHS_MAX, too_many_paths
from holdfast.applications.commands.compose.watch_rules import WatchRule
from holdfast.system.process.concurrency import wait_for_event

QUIET_S = 0.2
"""A batch ends after this long without a change, so that it has all that an editor saves."""
BATCH_S_MAX = 5.0
_WANTED: list[type[events.FileSystemEvent]] = [
    events.FileCreatedEvent,
    events.FileModifiedEvent,
    events.FileAttribEvent,
    events.FileDeletedEvent,
    events.FileMovedEvent,
    events.DirCreatedEvent,
    events.DirDeletedEvent,
    events.DirMovedEvent,
    events.EventsLostEvent,
]


class _Directory(NamedTuple):
    path: str
    inode: int
    is_recursive: bool


class FileEvents(events.FileSystemEventHandler):
    """The changes that some rules cover. Get one from `watching`. Methods raise ApiError."""

    def __init__(self, rules: Sequence[WatchRule]) -> None:
        self.observer = Observer()
        self.wake = asyncio.Event()
        """It is set at each change. Its user clears it."""
        self._rules = rules
        self._loop, self._moved = asyncio.get_running_loop(), asyncio.Event()
        self._watches: dict[_Directory, ObservedWatch] = {}
        self._lock, self._pending = threading.Lock(), set[str]()

    def dispatch(self, event: events.FileSystemEvent) -> None:
        """Note an event. The observer calls this in its own thread."""
        is_lost = isinstance(event, events.EventsLostEvent)
        for path in map(os.fsdecode, filter(None, (event.src_path, event.dest_path))):
            is_tree = event.is_directory or is_lost
            if any(rule.reaches(path) if is_tree else rule.covers(path) for rule in self._rules):
                with self._lock:
                    if len(self._pending) <= PATHS_MAX:
                        self._pending.add(path)
                self._loop.call_soon_threadsafe(self._moved.set)
                self._loop.call_soon_threadsafe(self.wake.set)

    async def take(self) -> list[tuple[WatchRule, str]]:
        """Return the paths that changed since the last call, each with a rule that covers it."""
        until = self._loop.time() + BATCH_S_MAX
        while self._moved.is_set() and self._loop.time() < until:
            self._moved.clear()
            await wait_for_event(self._moved, QUIET_S)
        with self._lock:
            paths, self._pending = self._pending, set()
        if len(paths) > PATHS_MAX:
            raise too_many_paths()
        if not paths:
            return []
        # What enters a new directory before it is watched is found by the walk that follows.
        await asyncio.to_thread(self.renew_watches, paths)
        return await asyncio.to_thread(covered, self._rules, paths)

    def renew_watches(self, changed: Iterable[str] = ()) -> None:
        """Watch what exists now. A directory that has `changed` may be new despite its inode."""
        wanted, replaced = {each for r in self._rules for each in _directories(r.path)}, {*changed}
        for stale in [
            each for each in self._watches if each not in wanted or each.path in replaced
        ]:
            with contextlib.suppress(KeyError):
                self.observer.unschedule(self._watches.pop(stale))
        for new in wanted - self._watches.keys():
            try:
                self._watches[new] = self.observer.schedule(
                    self, new.path, recursive=new.is_recursive, event_filter=_WANTED
                )
            except FileNotFoundError:
                continue  # The watch above it reports that.
            except OSError as error:
                is_full = error.errno in (errno.ENOSPC, errno.EMFILE)
                hint = "; watch a smaller path, or raise the sysctls fs.inotify.*" * is_full
                message = f"cannot watch {new.path}: {error.strerror}{hint}"
                raise ApiError(Reason.BAD_REQUEST, message) from None


@contextlib.contextmanager
def watching(rules: Sequence[WatchRule]) -> Iterator[FileEvents]:
    """Watch the paths of some rules. Raises ApiError."""
    changes = FileEvents(rules)
    changes.observer.start()
    try:
        changes.renew_watches()
        yield changes
    finally:
        changes.observer.stop()
        changes.observer.join()


def covered(rules: Sequence[WatchRule], paths: Iterable[str]) -> list[tuple[WatchRule, str]]:
    """Return what each rule covers of some paths, and of all in them. Raises ApiError."""
    found, pending = set[str](), [*paths]
    while pending:
        if (path := pending.pop()) in found:
            continue
        found.add(path)
        if len(found) > PATHS_MAX:
            raise too_many_paths()
        if any(rule.reaches(path) for rule in rules) and not Path(path).is_symlink():
            with contextlib.suppress(OSError):  # It is no directory, or is gone.
                pending += map(str, Path(path).iterdir())
    return [(rule, path) for rule in rules for path in sorted(found) if rule.covers(path)]


def _directories(path: str) -> Iterator[_Directory]:
    """Yield a rule's path if it is a directory, and the nearest directory above it."""
    for each in (Path(path), *Path(path).parents):
        with contextlib.suppress(OSError):
            if each.is_dir():
                yield _Directory(str(each), each.stat().st_ino, is_recursive=str(each) == path)
                if str(each) != path:
                    return
