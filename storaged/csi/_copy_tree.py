"""Copies a directory's contents into an empty directory, and flushes each file, for `subvolumes`.

It keeps owners, modes, times, hard links, holes, special files and extended attributes, which
include ACLs, and fails if it cannot. It is a program because the calls can block without limit.
`cp` and `sync` promise all this only in GNU's coreutils, and FUSE does not pass on a request to
flush the whole file system.
"""

import errno
import os
import stat
import sys
from pathlib import Path

ARGV = (sys.executable, "-I", "-S", __file__)
"""The command line, to which the caller adds the source and the target."""

_CHUNK_BYTES = 1 << 18
_ZEROS = bytes(_CHUNK_BYTES)


def _copy_tree(source: Path, target: Path) -> None:
    first_names: dict[int, Path] = {}  # The copies of files with several names, by source inode.
    pending = [(source, target, False)]
    while pending:
        old, new, is_filled = pending.pop()
        status = old.lstat()
        if stat.S_ISDIR(status.st_mode) and not is_filled:
            if new != target:
                new.mkdir(0o700)
            # Its attributes come last, or the entries would inherit its ACL and change its time.
            pending.append((old, new, True))
            pending += ((entry, new / entry.name, False) for entry in old.iterdir())
        elif status.st_ino in first_names:
            os.link(first_names[status.st_ino], new, follow_symlinks=False)
        else:
            if not is_filled:
                _create(old, new, status)
                if status.st_nlink > 1:
                    first_names[status.st_ino] = new
            _copy_attributes(old, new, status)
            if is_filled or stat.S_ISREG(status.st_mode):
                _flush(new)


def _create(old: Path, new: Path, status: os.stat_result) -> None:
    if stat.S_ISLNK(status.st_mode):
        os.symlink(os.readlink(old), new)  # noqa: PTH115, PTH211 - a Path would normalize the text
    elif stat.S_ISREG(status.st_mode):
        _copy_data(old, new, status.st_size)
    else:
        os.mknod(new, status.st_mode, status.st_rdev)


def _copy_data(old: Path, new: Path, size_bytes: int) -> None:
    with old.open("rb", buffering=0) as reader, new.open("xb") as writer:
        while chunk := reader.read(_CHUNK_BYTES):
            if _ZEROS.startswith(chunk):
                writer.seek(len(chunk), os.SEEK_CUR)
            else:
                writer.write(chunk)
        writer.truncate(size_bytes)


def _copy_attributes(old: Path, new: Path, status: os.stat_result) -> None:
    # A change of owner clears the setuid bit and file capabilities, so it comes first.
    os.chown(new, status.st_uid, status.st_gid, follow_symlinks=False)
    for name in _attribute_names(old):
        value = os.getxattr(old, name, follow_symlinks=False)
        os.setxattr(new, name, value, follow_symlinks=False)
    if not stat.S_ISLNK(status.st_mode):
        new.chmod(stat.S_IMODE(status.st_mode))
    os.utime(new, ns=(status.st_atime_ns, status.st_mtime_ns), follow_symlinks=False)


def _attribute_names(path: Path) -> list[str]:
    try:
        names = os.listxattr(path, follow_symlinks=False)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return []
    # CephFS shows its own state as attributes, and SELinux labels a volume when it is mounted.
    return [name for name in names if not name.startswith(("ceph.", "security.selinux"))]


def _flush(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


if __name__ == "__main__":
    try:
        _copy_tree(*map(Path, sys.argv[1:]))
    except OSError as failure:
        sys.exit(f"cannot copy the volume: {failure}")
