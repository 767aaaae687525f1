"""One tree with everything that a program can leave in a volume, for the tests of promise I13.

`write` needs root. Each way of mounting or copying a volume must keep what `describe` returns.
"""

from __future__ import annotations

import hashlib
import os
import random
import stat
import struct
from pathlib import Path
from typing import Any

LATIN_1 = os.fsdecode(b"caf\xe9")
"""A name that is not UTF-8."""
LARGE_SPARSE = f"sparse/[{LATIN_1}]*\\.img"
LARGE_SPARSE_BYTES = 24 << 20
_BLOCK_BYTES = 4096
_SYSTEM_ATTRIBUTES = ("trusted.holdfast.", "security.selinux", "trusted.SGI_ACL_")
"""No program has written these. The last is a second name under which XFS shows ACLs."""
_NET_BIND_SERVICE = struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0)
"""A value of security.capability."""


def write(root: Path) -> None:
    """Fill an existing directory, and change its own metadata too."""
    rng = random.Random(13)
    for name in ("empty", "sticky", "sparse", "acl", f"{LATIN_1}/deep"):
        (root / name).mkdir(parents=True)
    for name in ("plain", "-odd \n\"name'", f"{LATIN_1}/deep/{LATIN_1}", "setuid", "acl/without"):
        (root / name).write_bytes(rng.randbytes(5000))
    (root / "no-access").touch()
    _write_sparse(root / LARGE_SPARSE, LARGE_SPARSE_BYTES, {0: b"head", 9 << 20: b"middle"})
    _write_sparse(root / "sparse/small", 100_004, {100_000: b"tail"})
    _write_sparse(root / "sparse/only-a-hole", 70_000, {})
    targets = {"to-directory": "empty", "dangling": "/no/such/file", "acl/latin-1": LATIN_1}
    for name, target in targets.items():
        (root / name).symlink_to(target)
    for name in ("fifo", "acl/fifo"):
        os.mkfifo(root / name)
    os.mknod(root / "acl/socket", stat.S_IFSOCK | 0o600)
    os.mknod(root / "null", stat.S_IFCHR | 0o600, os.makedev(1, 3))
    for number, name in enumerate(("plain", LARGE_SPARSE, "sparse/small", "fifo", "dangling")):
        os.link(root / name, root / f"sticky/link-{number}", follow_symlinks=False)
    _write_metadata(root, rng)


def _write_sparse(path: Path, size_bytes: int, data_by_offset: dict[int, bytes]) -> None:
    with path.open("wb") as file:
        file.truncate(size_bytes)
        for offset, data in data_by_offset.items():
            os.pwrite(file.fileno(), data, offset)


def _write_metadata(root: Path, rng: random.Random) -> None:
    for path in _paths(root):
        os.chown(path, rng.randrange(70_000), rng.randrange(70_000), follow_symlinks=False)
        time_ns = rng.randrange(10**18)
        os.utime(path, ns=(time_ns, time_ns), follow_symlinks=False)
    for name, mode in {".": 0o3750, "sticky": 0o1777, "no-access": 0}.items():
        (root / name).chmod(mode)
    for name in ("setuid", LARGE_SPARSE, "sparse/small"):
        (root / name).chmod(0o6750)
        os.setxattr(root / name, "security.capability", _NET_BIND_SERVICE)
    for name in (".", "plain", LARGE_SPARSE):
        os.setxattr(root / name, "user.note", b"\xff\0")
    for name in (".", "empty", "setuid"):
        os.setxattr(root / name, f"user.{LATIN_1}", b"kept")
    # The entries are for the owner, user 70, the group, the mask and others.
    entries = ((1, 7, -1), (2, 5, 70), (4, 4, -1), (16, 5, -1), (32, 0, -1))
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    for name in ("plain", "fifo", "acl"):
        os.setxattr(root / name, "system.posix_acl_access", acl)
    for name in (".", "acl"):
        os.setxattr(root / name, "system.posix_acl_default", acl)


def describe(root: Path) -> dict[tuple[str, str], Any]:
    """Return each property of each file, by the file's path and the property's name."""
    described, first_names = {}, {}
    for path in _paths(root):
        name, status = ascii(str(path.relative_to(root))), path.lstat()
        properties = {
            "mode": stat.filemode(status.st_mode),
            "owner": (status.st_uid, status.st_gid),
            "mtime": status.st_mtime_ns,
            "device": status.st_rdev,
            "first name": first_names.setdefault(status.st_ino, name),
        }
        for attribute in os.listxattr(path, follow_symlinks=False):
            if not attribute.startswith(_SYSTEM_ATTRIBUTES):
                properties[ascii(attribute)] = os.getxattr(path, attribute, follow_symlinks=False)
        if stat.S_ISLNK(status.st_mode):
            properties["target"] = os.fsencode(path.readlink())
        elif stat.S_ISREG(status.st_mode):
            properties["contents"] = hashlib.sha256(path.read_bytes()).hexdigest()
            properties["holes"] = _count_holes(path)
        described.update({(name, key): value for key, value in properties.items()})
    return described


def _count_holes(path: Path) -> int:
    """Return how many whole blocks of a file are holes."""
    with path.open("rb") as file:
        offsets = range(0, path.stat().st_size - _BLOCK_BYTES + 1, _BLOCK_BYTES)
        return sum(os.lseek(file.fileno(), offset, os.SEEK_HOLE) == offset for offset in offsets)


def _paths(root: Path) -> list[Path]:
    entries = (Path(top, name) for top, folders, files in os.walk(root) for name in folders + files)
    return [root, *sorted(entries)]
