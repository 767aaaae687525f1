"""Reads and writes the metadata of a volume's files, through descriptors.

A pod can replace any name with a symlink or a device while root works on it. A descriptor that was
opened with `HANDLE` stays with its file, whatever the type. The functions block, and raise OSError.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

from holdfast.api.rpc.v1.volume_files_pb2 import FileMetadata

HANDLE = os.O_PATH | os.O_NOFOLLOW
_HIDDEN_ATTRIBUTES = ("trusted.holdfast.", "trusted.SGI_ACL_")
"""The prefixes of the attributes that describe a volume, and of XFS's second names for ACLs."""
_REMOVABLE_ATTRIBUTES = (b"user.", b"trusted.", b"system.posix_acl_")
"""Security modules and NFS give every file attributes of their own."""
_NS_PER_S = 10**9


@contextlib.contextmanager
def opened(path: Path | bytes, flags: int = HANDLE, parent: int | None = None) -> Iterator[int]:
    """Provide a descriptor. A relative path starts at the directory `parent`."""
    descriptor = os.open(path, flags, 0o600, dir_fd=parent)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def path_of(handle: int) -> Path:
    """Return a path that leads to the very file of a descriptor, even if that is a symlink."""
    return Path(f"/proc/self/fd/{handle}")


def attribute_names(handle: int) -> list[bytes]:
    """Return the names of a file's extended attributes."""
    names = []
    with ignoring(errno.ENOTSUP):
        names = os.listxattr(path_of(handle))
    return [os.fsencode(name) for name in names if not name.startswith(_HIDDEN_ATTRIBUTES)]


def read_metadata(handle: int) -> FileMetadata:
    """Return a file's type, mode, owner, times and extended attributes."""
    status = os.fstat(handle)
    metadata = FileMetadata(mode=status.st_mode, uid=status.st_uid, gid=status.st_gid)
    metadata.atime.seconds, metadata.atime.nanos = divmod(status.st_atime_ns, _NS_PER_S)
    metadata.mtime.seconds, metadata.mtime.nanos = divmod(status.st_mtime_ns, _NS_PER_S)
    for name in attribute_names(handle):
        with ignoring(errno.ENODATA):  # It has just been removed.
            metadata.attributes.add(name=name, value=os.getxattr(path_of(handle), name))
    return metadata


def write_metadata(handle: int, metadata: FileMetadata) -> None:
    """Give a file this metadata, and remove other attributes, such as an inherited ACL."""
    path = path_of(handle)
    # The owner comes first, because setting it clears the setuid bit and the file's capabilities.
    os.chown(path, metadata.uid, metadata.gid)
    for name in attribute_names(handle):
        if name.startswith(_REMOVABLE_ATTRIBUTES):
            os.removexattr(path, name)
    for attribute in metadata.attributes:
        with ignoring(errno.ENOTSUP):  # A backup can be restored to any kind of file system.
            os.setxattr(path, attribute.name, attribute.value)
    if not stat.S_ISLNK(os.fstat(handle).st_mode):
        path.chmod(stat.S_IMODE(metadata.mode))
    times = metadata.atime, metadata.mtime
    atime_ns, mtime_ns = (time.seconds * _NS_PER_S + time.nanos for time in times)
    os.utime(path, ns=(atime_ns, mtime_ns))


@contextlib.contextmanager
def keeping_times(directory: Path) -> Iterator[None]:
    """Let the block add and remove a directory's entries without changing its times."""
    status = directory.stat()
    yield
    os.utime(directory, ns=(status.st_atime_ns, status.st_mtime_ns))


@contextlib.contextmanager
def ignoring(*error_numbers: int) -> Iterator[None]:
    """End the block quietly at an OSError with one of these numbers."""
    try:
        yield
    except OSError as error:
        if error.errno not in error_numbers:
            raise
