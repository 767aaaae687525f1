"""Brings a volume's assets up to date with an image, while a proxy serves them.

Only what came from an image, and still has the contents that it came with, is ever replaced or
removed (I13). The record of that is an extended attribute on each such entry: moves and backups
keep it, and no proxy serves it. Its name depends on the entry's path, so a copy that a program
makes is the program's. An entry without one counts too if an image has the same at that path. That
covers the volume's first fill, an interrupted update, and file systems without attributes.

1. The files that differ are copied into the stage of `fills`, under its lock, and flushed.
2. New names appear first, so that a page or a manifest never refers to a file that is missing.
3. Changed files are replaced by a rename, so a reader gets the old or the new one in full.
4. What neither this image nor a kept one has is removed.

No symlink in the volume is followed. Everything here blocks, and raises OSError.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import posixpath
import stat
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from holdfast.node.volumedata import fills, image_folders, inodes, tree_copies
from holdfast.node.volumedata.image_folders import DIRECTORY, FolderListing, ImageEntry
from holdfast.node.volumedata.tree_copies import TreeCopier

ATTRIBUTE = "user.holdfast.assets"
"""It is on the top directory once all entries have theirs, whose names begin with it."""
_NO_ATTRIBUTE = (errno.ENODATA, errno.ENOTSUP, errno.ENOSPC, errno.EDQUOT, errno.ERANGE)
_CHANGED = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENOTEMPTY, errno.EWOULDBLOCK)
"""The errors which mean that a program has put something else there, or is using it."""


def has_record(volume: int) -> bool:
    """Return whether an update has completed, after which older images have nothing to add."""
    return bool(_attribute(volume, ATTRIBUTE))


def update(
    copier: TreeCopier,
    root: Path,
    path: str,
    volume: int,
    *,
    kept: Sequence[FolderListing | None] = (),
    older: Sequence[FolderListing] = (),
) -> list[str]:
    """Give a volume what the image at `root` has at a path. Raises VolumeBusyError.

    The files of the `kept` images stay. If one of them is unknown, all files do. `older` images
    only show which files are no program's. Return the paths that a program's files have taken.
    """
    wanted = image_folders.read(root, path, copier.check)
    known = [each for each in kept if each is not None]
    with image_folders.opened(root, path) as source:
        if source is None:
            return []
        if fills.needs_fill(volume):
            fills.fill(copier, source, volume)
        with fills.locked(volume), fills.new_stage(volume) as stage:
            work = _Update(copier, volume, wanted, [*known, *older])
            work.find_placed(volume, "")
            taken = work.place(source, stage)
            if len(known) == len(kept):
                work.remove_all_but([wanted, *known])
            _set_attribute(volume, ATTRIBUTE, "1")
            work.flush()
    return taken


class _Update:
    """One update of a volume, whose lock is held."""

    def __init__(
        self, copier: TreeCopier, volume: int, wanted: FolderListing, others: list[FolderListing]
    ) -> None:
        self._copier, self._volume, self._wanted = copier, volume, wanted
        self._images = [*others, wanted]
        self._placed: FolderListing = {}
        """What the volume has from images, as they had it."""
        self._touched: set[str] = set()
        """The directories whose entries have changed."""

    def find_placed(self, directory: int, prefix: str) -> None:
        """Find the entries that came from images. Other directories cannot have any."""
        self._copier.check(prefix.count("/"))
        with os.scandir(inodes.path_of(directory)) as entries:
            for name in (entry.name for entry in entries):
                with _unless_changed(), inodes.opened(Path(name), parent=directory) as handle:
                    if (entry := self._origin_of(directory, handle, prefix + name)) is None:
                        continue
                    self._placed[prefix + name] = entry
                    if entry.content == DIRECTORY:
                        self.find_placed(handle, f"{prefix}{name}/")

    def place(self, source: int, stage: int) -> list[str]:
        """Add and replace entries, and return the paths at which something else stays."""
        paths = [path for path in self._wanted if not self._is_current(path)]
        self._copier.copy_each(_opened_each(source, paths), stage)
        for path in reversed([*filter(self._is_in_the_way, self._placed)]):
            self._remove(path)
        taken = dict.fromkeys(paths)
        for index, path in sorted(enumerate(paths), key=lambda each: each[1] in self._placed):
            with _unless_changed(), _opened_parent(self._volume, path) as parent:
                if self._move(stage, str(index), parent, path):
                    del taken[path]
        return [path for path in taken if posixpath.dirname(path) not in taken]

    def remove_all_but(self, listings: Sequence[FolderListing]) -> None:
        """Remove the placed entries that none of some images has."""
        for path in reversed([*self._placed]):
            if not any(path in listing for listing in listings):
                self._remove(path)

    def flush(self) -> None:
        """Make the changes durable."""
        for path in self._touched:
            with _unless_changed(), _opened_parent(self._volume, f"{path}/") as directory:
                tree_copies.sync(directory)

    def _origin_of(self, parent: int, handle: int, path: str) -> ImageEntry | None:
        """Return as what an image had an entry, and record that. None means it is a program's."""
        self._copier.check()
        content, _, access = _attribute(*_record_of(parent, handle, path)).partition(" ")
        recorded = [ImageEntry(content, access)] if content else []
        candidates = [*recorded, *(image[path] for image in self._images if path in image)]
        present = image_folders.content_of(handle, self._copier.check) if candidates else ""
        origin = next((each for each in candidates if each.content == present), None)
        if origin is not None and origin not in recorded:
            _set_attribute(*_record_of(parent, handle, path), " ".join(origin))
        return origin

    def _is_current(self, path: str) -> bool:
        placed, wanted = self._placed.get(path), self._wanted[path]
        return placed is not None and (
            placed == wanted or placed.content == wanted.content == DIRECTORY
        )

    def _is_in_the_way(self, path: str) -> bool:
        """Return whether a file must yield to a directory, or a directory and its files to one."""
        while path and path not in self._wanted:
            path = posixpath.dirname(path)
        return bool(path) and (self._placed[path].content == DIRECTORY) != (
            self._wanted[path].content == DIRECTORY
        )

    def _move(self, stage: int, staged: str, parent: int, path: str) -> bool:
        """Give a staged entry its name, and return False if a program's file has that."""
        name = posixpath.basename(path)
        with inodes.opened(Path(staged), parent=stage) as new:
            if not tree_copies.rename_new(staged, stage, name, parent):
                with inodes.opened(Path(name), parent=parent) as old:
                    if tree_copies.is_directory(old) or not self._origin_of(parent, old, path):
                        return False
                    # Proxies and browsers recognize a change by the size and the second.
                    changed_s = max(time.time(), os.fstat(old).st_mtime + 1)
                os.utime(inodes.path_of(new), (changed_s, changed_s))
                os.rename(staged, name, src_dir_fd=stage, dst_dir_fd=parent)
            _set_attribute(*_record_of(parent, new, path), " ".join(self._wanted[path]))
        self._touched.add(posixpath.dirname(path))
        return True

    def _remove(self, path: str) -> None:
        """Remove an entry, unless it has changed meanwhile or is a directory with other files."""
        directory, name = posixpath.split(path)
        with (
            _unless_changed(),
            _opened_parent(self._volume, path) as parent,
            inodes.opened(Path(name), parent=parent) as handle,
        ):
            if self._origin_of(parent, handle, path) is None:
                return
            (os.rmdir if tree_copies.is_directory(handle) else os.unlink)(name, dir_fd=parent)
            holder, attribute = _record_of(parent, handle, path)
            if holder == parent and _attribute(parent, attribute):
                os.removexattr(inodes.path_of(parent), attribute)
            del self._placed[path]
            self._touched.add(directory)


def _record_of(parent: int, handle: int, path: str) -> tuple[int, str]:
    """Return the file and the attribute with an entry's record. A symlink can have no attribute."""
    holder = parent if stat.S_ISLNK(os.fstat(handle).st_mode) else handle
    return holder, f"{ATTRIBUTE}.{hashlib.sha256(os.fsencode(path)).hexdigest()[:16]}"


def _attribute(handle: int, name: str) -> str:
    value = b""
    with inodes.ignoring(*_NO_ATTRIBUTE):
        value = os.getxattr(inodes.path_of(handle), name)
    return value.decode(errors="replace")


def _set_attribute(handle: int, name: str, value: str) -> None:
    with inodes.ignoring(*_NO_ATTRIBUTE):
        os.setxattr(inodes.path_of(handle), name, value.encode())


def _unless_changed() -> contextlib.AbstractContextManager[None]:
    return inodes.ignoring(*_CHANGED)


@contextlib.contextmanager
def _opened_parent(top: int, path: str) -> Iterator[int]:
    """Provide the directory that has a path. A symlink on the way is an error."""
    with contextlib.ExitStack() as stack:
        for name in filter(None, path.split("/")[:-1]):
            top = stack.enter_context(tree_copies.opened_directory(name, top))
        yield top


def _opened_each(top: int, paths: Sequence[str]) -> Iterator[int]:
    for path in paths:
        with (
            _opened_parent(top, path) as parent,
            inodes.opened(Path(posixpath.basename(path)), parent=parent) as handle,
        ):
            yield handle
