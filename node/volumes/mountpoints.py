"""Mount and unmount with direct system calls, because mount(8) follows symlinks and reads fstab.

Every path here is in the agent's own directory, where nobody else can create a symlink.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import shutil
from collections.abc import Iterable
from pathlib import Path

from holdfast.runtime.interface import ImageMount
from holdfast.system.files import mount_table

_LIBC = ctypes.CDLL(None, use_errno=True)
_LIBC.mount.argtypes = (*(ctypes.c_char_p,) * 3, ctypes.c_ulong, ctypes.c_char_p)
_LIBC.umount2.argtypes = (ctypes.c_char_p, ctypes.c_int)

_READONLY, _REMOUNT, _BIND = 0x1, 0x20, 0x1000  # MS_RDONLY, MS_REMOUNT, MS_BIND of mount(2)
_FLAGS = {"nosuid": 0x2, "nodev": 0x4, "noexec": 0x8}  # MS_NOSUID, MS_NODEV, MS_NOEXEC
_DETACH_NOFOLLOW = 0x2 | 0x8  # MNT_DETACH, UMOUNT_NOFOLLOW of umount(2)


def _check(result: int, path: Path) -> None:
    if result != 0:
        error_number = ctypes.get_errno()
        raise OSError(error_number, os.strerror(error_number), str(path))


def mount_tmpfs(target: Path, options: str, flags: Iterable[str] = ()) -> None:
    """Mount a tmpfs, excluded from swap if the kernel supports that. Raises OSError."""
    encoded_target, bits = os.fsencode(target), sum(_FLAGS[flag] for flag in flags)
    result = _LIBC.mount(b"tmpfs", encoded_target, b"tmpfs", bits, f"{options},noswap".encode())
    if result != 0 and ctypes.get_errno() == errno.EINVAL:  # Linux supports noswap from 6.4 on.
        result = _LIBC.mount(b"tmpfs", encoded_target, b"tmpfs", bits, options.encode())
    _check(result, target)


def huge_pages(target: Path, options: str) -> None:
    """Mount a hugetlbfs. Raises OSError."""
    result = _LIBC.mount(b"nodev", os.fsencode(target), b"hugetlbfs", 0, options.encode())
    _check(result, target)


def mount_device(device: Path, target: Path, fs_type: str) -> None:
    """Mount a block device, read-only if it is write-protected. Raises OSError."""
    arguments = (os.fsencode(device), os.fsencode(target), fs_type.encode())
    result = _LIBC.mount(*arguments, 0, None)
    if result != 0 and ctypes.get_errno() in (errno.EACCES, errno.EROFS):
        result = _LIBC.mount(*arguments, _READONLY, None)
    _check(result, target)


def bind(descriptor: int, target: Path) -> None:
    """Bind-mount an open file or directory, without its submounts, onto a target of the same type.

    Raises OSError.
    """
    source = f"/proc/self/fd/{descriptor}".encode()
    _check(_LIBC.mount(source, os.fsencode(target), None, _BIND, None), target)


def mount_image(target: Path, found: ImageMount) -> None:
    """Mount an image's files read-only at `target`. Raises OSError.

    `found` holds the mount arguments that the runtime returned for the image.
    """
    if found.type == "bind":
        _check(
            _LIBC.mount(os.fsencode(found.source), os.fsencode(target), None, _BIND, None), target
        )
        readonly_flags = _BIND | _REMOUNT | _READONLY
        _check(_LIBC.mount(None, os.fsencode(target), None, readonly_flags, None), target)
        return
    with contextlib.ExitStack() as stack:
        options = [_shorten_lowerdir(option, stack) for option in found.options if option != "ro"]
        data = ",".join(options).encode()
        kind, source = found.type.encode(), os.fsencode(found.source)
        _check(_LIBC.mount(source, os.fsencode(target), kind, _READONLY, data), target)


def _shorten_lowerdir(option: str, stack: contextlib.ExitStack) -> str:
    """Shorten a lowerdir option by naming its layers through file descriptors.

    The kernel accepts one page of options, which the paths of forty layers would fill.
    """
    name, _, paths = option.partition("=")
    if name != "lowerdir":
        return option
    opened = []
    for path in paths.split(":"):
        opened.append(os.open(path, os.O_PATH | os.O_DIRECTORY))
        stack.callback(os.close, opened[-1])
    return f"{name}={':'.join(f'/proc/self/fd/{fd}' for fd in opened)}"


def unmount(target: Path) -> None:
    """Lazily unmount the topmost mount at a path, even if it is busy or its server hangs.

    Raises OSError.
    """
    _check(_LIBC.umount2(os.fsencode(target), _DETACH_NOFOLLOW), target)


def list_under(directory: Path) -> list[Path]:
    """Return the mount points at and below a directory, innermost first."""
    root = os.path.realpath(directory)
    points = mount_table.mount_points()
    return [Path(p) for p in reversed(points) if p == root or p.startswith(f"{root}/")]


def unmount_and_remove(directory: Path) -> None:
    """Unmount everything below a directory and remove it, if it exists.

    If a mount remains, this raises OSError and deletes nothing, because the files below it may
    belong to the host or a server.
    """
    for point in list_under(directory):
        unmount(point)
    if remaining := list_under(directory):
        raise OSError(errno.EBUSY, "something is still mounted there", str(remaining[0]))
    if directory.exists():
        shutil.rmtree(directory)
