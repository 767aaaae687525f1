"""The copy of a shared volume keeps everything, and needs no program of the node."""

from __future__ import annotations

import os
import stat
import struct

import pytest

from holdfast.storaged import commands
from holdfast.storaged.csi import _copy_tree

_ENTRIES = ((1, 7, -1), (2, 7, 1234), (4, 5, -1), (16, 7, -1), (32, 5, -1))
ACL = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in _ENTRIES)
"""An ACL that also gives the user 1234 all rights, as the kernel encodes it."""


def describe(root):
    found = {}
    for path in (root, *root.rglob("*")):
        status = path.lstat()
        names = os.listxattr(path, follow_symlinks=False)
        found[path.relative_to(root)] = (
            (status.st_mode, status.st_uid, status.st_gid, status.st_nlink, status.st_mtime_ns),
            {name: os.getxattr(path, name, follow_symlinks=False) for name in names},
            path.read_bytes() if stat.S_ISREG(status.st_mode) else None,
            os.readlink(path) if path.is_symlink() else None,  # noqa: PTH115
        )
    return found


async def test_a_copy_equals_its_source(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    source, target = tmp_path / "source", tmp_path / "target"
    (source / "folder").mkdir(parents=True)
    target.mkdir()
    (program := source / "folder/program").write_text("text")
    if not os.geteuid():
        os.chown(program, 5, 6)
    program.chmod(0o4755)
    os.setxattr(program, "user.color", b"red")
    (source / "second name").hardlink_to(program)
    (source / "dangling").symlink_to("./nowhere//")
    (source / "loop").symlink_to("loop")
    os.mkfifo(source / "pipe")
    with (source / "sparse").open("wb") as file:
        file.seek(2 << 20)
        file.write(b"data")
        file.truncate(4 << 20)
    os.setxattr(source / "folder", "system.posix_acl_default", ACL)
    await commands.run(*_copy_tree.ARGV, source, target)
    assert describe(target) == describe(source)
    assert (target / "sparse").stat().st_blocks * 512 < 1 << 20


async def test_a_failure_is_one_sentence(tmp_path):
    with pytest.raises(commands.EngineError, match=r"^cannot copy the volume: .*No such file"):
        await commands.run(*_copy_tree.ARGV, tmp_path / "missing", tmp_path)
