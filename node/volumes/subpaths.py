"""Bind-mount a volume's subPath safely to where the runtime picks it up.

Pods control a volume's contents, and this code runs as root. The path is therefore resolved one
component at a time from the volume's open directory. Symlinks are resolved in the same way and
cannot lead out of the volume. The result is bound by its file descriptor, so it cannot be swapped
meanwhile.

The bind mount is needed only until the container has started, because the container then has its
own mount of the same directory or file.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from collections.abc import Iterable, Iterator
from pathlib import Path

from holdfast.node.specs.mounts import SubPath
from holdfast.node.volumes import mountpoints
from holdfast.node.volumes.files import VolumeError

DEPTH_MAX = 32
"""The maximum depth of a subPath. Each directory on the way is held open."""
LINKS_MAX = 40
"""The most symlinks that are followed, as in the kernel."""

_PATH_FLAGS = os.O_PATH | os.O_NOFOLLOW
_DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW


def bind(sub_paths: Iterable[SubPath]) -> None:
    """Bind the subPaths, replacing any that a killed agent left.

    Raises VolumeError that names the mount.
    """
    for sub_path in sub_paths:
        try:
            _bind(sub_path)
        except (VolumeError, OSError) as error:
            reason = error.strerror if isinstance(error, OSError) else str(error)
            raise VolumeError(
                f'subPath "{sub_path.path}" of volumeMount "{sub_path.mount}": {reason}'
            ) from None


def _bind(sub_path: SubPath) -> None:
    _release(sub_path.target)
    with opened(sub_path.volume, sub_path.path) as fd:
        sub_path.target.parent.mkdir(parents=True, exist_ok=True)
        if stat.S_ISDIR(os.fstat(fd).st_mode):
            sub_path.target.mkdir()
        else:
            sub_path.target.touch()
        mountpoints.bind(fd, sub_path.target)


def release(sub_paths: Iterable[SubPath]) -> None:
    """Undo `bind`, even a partial one. Whatever cannot be undone is removed with the pod."""
    for sub_path in sub_paths:
        with contextlib.suppress(OSError):
            _release(sub_path.target)


def _release(target: Path) -> None:
    with contextlib.suppress(OSError):  # Nothing is mounted there.
        mountpoints.unmount(target)
    # Neither call can remove a mount point or a non-empty directory.
    with contextlib.suppress(FileNotFoundError):
        try:
            target.unlink()
        except IsADirectoryError:
            target.rmdir()


@contextlib.contextmanager
def opened(volume: Path, path: str, *, make: bool = True, is_root: bool = False) -> Iterator[int]:
    """Open a path inside a volume and yield its descriptor.

    With `make`, missing directories are created with the volume's mode. With `is_root`, absolute
    links start at the volume, which is its own parent, as in an image. Raises OSError, or
    VolumeError if the path leads out of the volume.
    """
    # Only the kernel can follow /proc/PID/root. As a link, it reads "/".
    root = f"{volume}/." if is_root else os.path.realpath(volume)
    descriptors = [os.open(root, _PATH_FLAGS | os.O_DIRECTORY)]
    try:
        mode = stat.S_IMODE(os.fstat(descriptors[0]).st_mode) if make else None
        names, links = path.split("/")[::-1], 0
        while names:
            name = names.pop()
            if name in ("", "."):
                continue
            if name == "..":
                if len(descriptors) > 1:
                    os.close(descriptors.pop())
                elif not is_root:
                    raise VolumeError("it leads out of the volume")
                continue
            if len(descriptors) > DEPTH_MAX:
                raise VolumeError(f"it is deeper than {DEPTH_MAX} directories")
            descriptors.append(_open_or_make(descriptors[-1], name, mode))
            if stat.S_ISLNK(os.fstat(descriptors[-1]).st_mode):
                target = os.readlink("", dir_fd=descriptors[-1])
                os.close(descriptors.pop())
                links += 1
                if links > LINKS_MAX:
                    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
                if target.startswith("/"):
                    target = target if is_root else _relative_target(target, root)
                    while len(descriptors) > 1:
                        os.close(descriptors.pop())
                names += target.split("/")[::-1]
        yield descriptors[-1]
    finally:
        for descriptor in descriptors:
            os.close(descriptor)


def _relative_target(target: str, root: str) -> str:
    """Make an absolute symlink target, as hostPath volumes may contain, relative to the volume."""
    root = root.rstrip("/")
    if not f"{target}/".startswith(f"{root}/"):
        raise VolumeError("it leads out of the volume")
    return target[len(root) :]


def _open_or_make(parent: int, name: str, mode: int | None) -> int:
    """Open an entry. If it is missing and `mode` is not None, create it as a directory."""
    try:
        return os.open(name, _PATH_FLAGS, dir_fd=parent)
    except FileNotFoundError:
        if mode is None:
            raise
    try:
        os.mkdir(name, dir_fd=parent)
    except FileExistsError:  # Another pod with this volume created it first.
        return os.open(name, _PATH_FLAGS, dir_fd=parent)
    created = os.open(name, _DIRECTORY_FLAGS, dir_fd=parent)
    os.fchmod(created, mode)
    return created
