"""Fills a new volume in place, once, whichever nodes try at the same time and whatever crashes.

The volume may be mounted elsewhere, so all state is in its own directory, and is gone at the end:

1. The node takes a lock on the file `MARKER`. It is a regular file, because CephFS through FUSE
   and NFS lock directories only within one machine. The kernel releases the lock of a dead agent.
2. If the volume is still empty, the node copies the files into `STAGE`, and flushes them.
3. It renames the copy to `_READY`. Before this step a successor starts over, and after it the
   successor completes the fill, so a volume never gets files of two images.
4. It moves the entries into the volume, where they replace nothing, and sets the owner and mode.
5. It removes the stage and the marker.

The scripts of `compose convert` and of pods from release 0.5.0 copy in place, under a marker of the
same name. Theirs is a file that everyone may read, or a directory that grows every second while
they copy. Only what such a script has left unfinished is ever overwritten.

Everything here blocks, and raises OSError. `volume` is always a descriptor of the directory.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import stat
from collections.abc import Iterator
from pathlib import Path

from holdfast.api.objects.pods.volume_fills import SEEDED_PATH
from holdfast.node.volumedata import inodes, tree_copies
from holdfast.node.volumedata.tree_copies import TreeCopier, exists, opened_directory

MARKER = ".compose-copying"
ABANDONED = ".compose-abandoned"
"""The name that a script's marker directory gets once it has stopped growing."""
STAGE = ".compose-stage"
OWNED = ".owned"
"""The file in a seeded volume whose files have been given to a user."""
_OWN_NAMES = (MARKER, ABANDONED, STAGE)
_DRAFT, _READY = "draft", "ready"


class VolumeBusyError(Exception):
    """Another pod is filling the volume. Try again later."""

    def __init__(self, script_progress: int | None = None) -> None:
        super().__init__()
        self.script_progress = script_progress
        """If a script holds the volume, a number that grows for as long as it lives."""


def needs_fill(volume: int) -> bool:
    """Return whether a volume is empty or partly filled. This takes no lock, and writes nothing."""
    # In this order, files that are seen without a marker after them are complete.
    return _is_empty(volume) or _has_fill_state(volume)


def fill(copier: TreeCopier, source: int | None, volume: int) -> None:
    """Give an empty volume the files, owner and mode of a directory. Raises VolumeBusyError.

    Without a `source`, this only completes a fill that another pod has begun.
    """
    if source is None and not _has_fill_state(volume):
        return
    with locked(volume) as is_script_marker:
        is_torn = is_script_marker or exists(ABANDONED, volume)
        if not _is_ready(volume):
            if source is None or not (is_torn or _is_empty(volume)):
                return
            with new_stage(volume) as stage:
                copier.copy(source, stage, _DRAFT)
                os.rename(_DRAFT, _READY, src_dir_fd=stage, dst_dir_fd=stage)
                tree_copies.sync(stage)
            tree_copies.sync(volume)
        with opened_directory(STAGE, volume) as stage, opened_directory(_READY, stage) as ready:
            for name in tree_copies.names_in(ready):
                if name not in _OWN_NAMES:
                    copier.move(ready, volume, name, replace=is_torn)
            copier.set_access(volume, os.fstat(ready))
        tree_copies.sync(volume)
        for name in (ABANDONED, STAGE):
            _remove_tree(name, volume)
        _unlink_marker(volume)


def abandon_script(volume: int) -> None:
    """Take a volume from a script whose progress has stopped, so that `fill` can go on."""
    with contextlib.suppress(FileNotFoundError, NotADirectoryError):  # Another node was faster.
        with opened_directory(MARKER, volume) as marker:
            has_copied = bool(tree_copies.names_in(marker))
        if has_copied:
            _remove_tree(ABANDONED, volume)
            # With the slash, this cannot take a lock file that has replaced the directory.
            os.rename(f"{MARKER}/", ABANDONED, src_dir_fd=volume, dst_dir_fd=volume)
        else:
            os.rmdir(MARKER, dir_fd=volume)


def give_if_new(copier: TreeCopier, volume: int, uid: int, gid: int) -> None:
    """Set the owner of a volume, unless it has files or an owner other than root (I13)."""
    if _is_empty(volume) and not _has_fill_state(volume) and not os.fstat(volume).st_uid:
        copier.set_owner(volume, uid, gid)
        tree_copies.sync(volume)


def needs_seed(volume: int) -> bool:
    """Return whether a volume lacks its seed's files, or has what a crash left beside them."""
    return not exists(SEEDED_PATH, volume) or exists(MARKER, volume)


def seed(copier: TreeCopier, source: int, volume: int) -> None:
    """Copy a file or directory to `SEEDED_PATH`, in one step. Raises VolumeBusyError."""
    with locked(volume):
        if not exists(SEEDED_PATH, volume):
            with new_stage(volume) as stage:
                copier.copy(source, stage, _DRAFT)
                tree_copies.rename_new(_DRAFT, stage, SEEDED_PATH, volume)


def give_seeded(copier: TreeCopier, source: int, volume: int, uid: int, gid: int) -> None:
    """Give the files of a seed to their first writer. Raises VolumeBusyError."""
    with locked(volume):
        if not exists(OWNED, volume):
            with inodes.opened(Path(SEEDED_PATH), parent=volume) as files:
                copier.give(source, files, uid, gid)
            os.close(os.open(OWNED, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644, dir_fd=volume))


@contextlib.contextmanager
def locked(volume: int) -> Iterator[bool]:
    """Hold the lock, and provide whether its file is a script's. Raises VolumeBusyError.

    Afterwards, a copy that is not ready is removed. So is the marker, unless work is left.
    """
    with _opened_marker(volume) as marker:
        try:
            fcntl.flock(marker, fcntl.LOCK_EX | fcntl.LOCK_NB)
            status, named = os.fstat(marker), os.lstat(MARKER, dir_fd=volume)
        except (BlockingIOError, FileNotFoundError):
            raise VolumeBusyError from None
        if not os.path.samestat(status, named):  # The previous holder has removed this one.
            raise VolumeBusyError
        is_script_marker = bool(status.st_mode & stat.S_IROTH)
        try:
            yield is_script_marker
        finally:
            # Once the marker is gone, the stage and the next marker belong to another node.
            if _is_named(marker, volume) and not _is_ready(volume):
                _remove_tree(STAGE, volume)
                if not (is_script_marker or exists(ABANDONED, volume)):
                    _unlink_marker(volume)


@contextlib.contextmanager
def _opened_marker(volume: int) -> Iterator[int]:
    with contextlib.suppress(FileExistsError):
        os.close(os.open(MARKER, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=volume))
    with contextlib.ExitStack() as stack:
        try:
            # A pod could have put a device there, so the type is checked before it is opened.
            handle = stack.enter_context(inodes.opened(Path(MARKER), parent=volume))
            if tree_copies.is_directory(handle):
                raise VolumeBusyError(len(tree_copies.names_in(handle)))
            if not stat.S_ISREG(os.fstat(handle).st_mode):
                raise OSError(f"{MARKER} in the volume is not a regular file")
            marker = stack.enter_context(inodes.opened(inodes.path_of(handle), os.O_RDWR))
        except FileNotFoundError:
            raise VolumeBusyError from None
        yield marker


def _is_named(marker: int, volume: int) -> bool:
    try:
        return os.path.samestat(os.fstat(marker), os.lstat(MARKER, dir_fd=volume))
    except OSError:
        return False


def _unlink_marker(volume: int) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.unlink(MARKER, dir_fd=volume)
    tree_copies.sync(volume)


@contextlib.contextmanager
def new_stage(volume: int) -> Iterator[int]:
    """Provide an empty directory that only root can read. It needs the lock, and ends with it."""
    _remove_tree(STAGE, volume)
    os.mkdir(STAGE, 0o700, dir_fd=volume)
    with opened_directory(STAGE, volume) as stage:
        yield stage


def _is_ready(volume: int) -> bool:
    with contextlib.suppress(FileNotFoundError), opened_directory(STAGE, volume) as stage:
        return exists(_READY, stage)
    return False


def _has_fill_state(volume: int) -> bool:
    return any(exists(name, volume) for name in _OWN_NAMES)


def _is_empty(volume: int) -> bool:
    with os.scandir(inodes.path_of(volume)) as entries:
        return all(entry.name in ("lost+found", *_OWN_NAMES) for entry in entries)


def _remove_tree(name: str, volume: int) -> None:
    if exists(name, volume):
        try:
            shutil.rmtree(name, dir_fd=volume)
        except RecursionError:
            raise OSError(f"{name} in the volume has too many levels of directories") from None
