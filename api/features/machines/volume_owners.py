"""Notice that a recursive chown or chmod has gone through a node's built-in volumes, and undo it.

Programs may change the owners in their own volumes, so a change alone proves nothing. But they
cannot reach the directory that contains the volumes. While that one is as Holdfast made it, the
agent keeps a sample of each volume's owners and modes. Once it is not, every volume whose sample
has changed in the same way is marked. Only `restore` changes a volume, on request (I13).

The functions block, and raise OSError.
"""

from __future__ import annotations

import contextlib
import json
import os
import stat
import time
from collections import deque
from collections.abc import Iterator, Mapping
from itertools import islice
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from holdfast.api.features.machines.file_systems import OTHERS_WRITE
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

RECORD = "volume-owners.json"
"""The file in the node's directory that holds the samples."""
SAMPLE_S = 120.0
ENTRIES_MAX, ENTRIES_OF_A_DIRECTORY_MAX = 48, 12
"""The size of a volume's sample. Entries near its root come first."""


class FileAccess(NamedTuple):
    """The owner and the permission bits of a file."""

    uid: int
    gid: int
    mode: int


class VolumeSample(NamedTuple):
    """What is known about one volume."""

    entries: Mapping[str, FileAccess]
    """By path in the volume, which is "." for its root."""
    accident: FileAccess | None = None
    """What the directory of all volumes had when this one was found changed."""


class VolumeOwners:
    """The samples of one node. `owner` is the user ID of the agent."""

    def __init__(self, node_dir: Path, owner: int = 0) -> None:
        self._volumes = node_dir / "volumes"
        self._record = node_dir / RECORD
        self._owner = owner
        self._pending: dict[str, VolumeSample] = {}
        self._sample_at = 0.0
        self._changed: list[str] = []

    def observe(self) -> list[str]:
        """Return the result of `changed`, and renew the samples when that is due."""
        is_due = time.monotonic() >= self._sample_at
        if is_due or self._changed or self._accident():
            self._changed = self.changed()
        if is_due:
            self._sample_at = time.monotonic() + SAMPLE_S
            self.sample()
        return self._changed

    def sample(self) -> None:
        """Take new samples, and store the previous ones.

        A chown reaches the directory of the volumes last, so a sample is trusted only if that
        directory is still intact at the next call. A volume's first one is stored at once.
        """
        names = sorted(path.name for path in self._volumes.glob("[!.]*") if path.is_dir())
        fresh = {name: VolumeSample(_sample(self._volumes / name)) for name in names}
        if self._accident():
            self._pending = {}
            return
        stored = self._load()
        marked = {name: sample for name, sample in stored.items() if sample.accident}
        best = {**fresh, **stored, **self._pending, **marked}
        self._pending = {name: sample for name, sample in fresh.items() if name not in marked}
        if (wanted := {name: best[name] for name in names}) != stored:
            self._save(wanted)

    def changed(self) -> list[str]:
        """Mark and return the volumes that still show an accident."""
        stored, present = self._load(), self._accident()
        updated = {}
        for name, sample in stored.items():
            accident = present or sample.accident
            is_hit = accident is not None and self._shows(name, sample, accident)
            updated[name] = sample._replace(accident=accident if is_hit else None)
        if updated != stored:
            self._save(updated)
        return [name for name, sample in updated.items() if sample.accident]

    def restore(self) -> None:
        """Give the files of the changed volumes their former owners and modes.

        A file that is not in the sample is treated like its neighbors or its directory.
        """
        self.changed()
        for name, sample in self._load().items():
            if sample.accident:
                for path, handle in _walk(self._volumes / name):
                    self._restore_file(path, handle, sample.entries, sample.accident)
        self.changed()

    def _restore_file(
        self, path: str, handle: int, entries: Mapping[str, FileAccess], accident: FileAccess
    ) -> None:
        status, file = os.fstat(handle), f"/proc/self/fd/{handle}"
        now, former = _access(status), entries.get(path) or _likely(path, entries)
        if self._is_given_away(now, accident):
            os.chown(file, former.uid, former.gid if now.gid == accident.gid else -1)
        if _is_opened(now, accident) and not stat.S_ISLNK(status.st_mode):
            Path(file).chmod(former.mode if path in entries else now.mode & (former.mode | 0o700))

    def _accident(self) -> FileAccess | None:
        for path in (self._volumes, self._record):  # A starting agent resets the first one's mode.
            with contextlib.suppress(FileNotFoundError):
                found = _access(path.stat())
                if found.uid != self._owner or found.mode & OTHERS_WRITE:
                    return found
        return None

    def _is_given_away(self, now: FileAccess, accident: FileAccess) -> bool:
        return now.uid == accident.uid != self._owner

    def _shows(self, name: str, sample: VolumeSample, accident: FileAccess) -> bool:
        for path, now in _sample(self._volumes / name).items():
            former = sample.entries.get(path, now)
            if now.uid != former.uid and self._is_given_away(now, accident):
                return True
            if now.mode != former.mode and _is_opened(now, accident):
                return True
        return False

    def _load(self) -> dict[str, VolumeSample]:
        with contextlib.suppress(FileNotFoundError, ValueError, TypeError, AttributeError):
            return {
                name: VolumeSample(
                    {path: FileAccess(*access) for path, access in entries.items()},
                    FileAccess(*accident) if accident else None,
                )
                for name, (entries, accident) in json.loads(self._record.read_bytes()).items()
                if "." in entries
            }
        return {}

    def _save(self, samples: Mapping[str, VolumeSample]) -> None:
        atomic_files.write(self._record, json.dumps(samples).encode(), Durability.OLD_OR_NEW)


def _is_opened(now: FileAccess, accident: FileAccess) -> bool:
    """Return whether a file has the write permissions that the accident has handed out."""
    granted = accident.mode & OTHERS_WRITE
    return bool(granted) and now.mode & granted == granted


def _access(status: os.stat_result) -> FileAccess:
    return FileAccess(status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode))


def _sample(root: Path) -> dict[str, FileAccess]:
    found: dict[str, FileAccess] = {}
    waiting = deque([root])
    while waiting and len(found) < ENTRIES_MAX:
        path = waiting.popleft()
        with contextlib.suppress(OSError):  # The volume's program has just deleted it.
            status = path.lstat()
            if not stat.S_ISLNK(status.st_mode):
                found[str(path.relative_to(root))] = _access(status)
            if stat.S_ISDIR(status.st_mode):
                with os.scandir(path) as entries:
                    waiting += (path / e.name for e in islice(entries, ENTRIES_OF_A_DIRECTORY_MAX))
    return found


def _likely(path: str, entries: Mapping[str, FileAccess]) -> FileAccess:
    """Return the nearest sampled directory's access, or else that of a file in an open one."""
    folder = next(parent for parent in PurePosixPath(path).parents if str(parent) in entries)
    access = entries[str(folder)]
    if access.mode & stat.S_IWOTH:  # Its owner says nothing about who has written there.
        inside = (name for name in entries if name != "." and PurePosixPath(name).parent == folder)
        access = entries[next(inside, str(folder))]
        return access._replace(mode=access.mode | (access.mode & 0o444) >> 2)
    return access


def _walk(root: Path) -> Iterator[tuple[str, int]]:
    """Yield the path and a handle of everything in a volume. No link or mount leads out of it."""
    device = root.lstat().st_dev
    for folder, folders, files, descriptor in os.fwalk(root):
        if os.fstat(descriptor).st_dev != device:
            folders.clear()
            continue
        names = [*folders, *files]
        if folder == str(root):
            names.insert(0, ".")
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                handle = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=descriptor)
                try:
                    if os.fstat(handle).st_dev == device:
                        yield str(Path(folder, name).relative_to(root)), handle
                finally:
                    os.close(handle)
