"""Test the copies of directory trees."""

from __future__ import annotations

import errno
import os
import shutil
import stat
from pathlib import Path

import pytest

from holdfast.node.volumedata import changes
from holdfast.node.volumedata.mirror import DEPTH_MAX, DirectoryMirror


@pytest.fixture
def source(tmp_path: Path) -> Path:
    (tmp_path / "target").mkdir()
    (tmp_path / "source").mkdir()
    return tmp_path / "source"


def describe(root: Path) -> dict[str, object]:
    """Return all that a copy must keep. Hard links show as the first path with the same inode."""
    tree: dict[str, object] = {}
    first_paths: dict[int, str] = {}
    paths = [Path(top, name) for top, dirs, files in os.walk(root) for name in (*dirs, *files)]
    for path in (root, *sorted(paths)):
        status, name = path.lstat(), str(path.relative_to(root))
        content: object = path.readlink() if path.is_symlink() else None
        if stat.S_ISREG(status.st_mode):
            content = path.read_bytes(), {n: os.getxattr(path, n) for n in os.listxattr(path)}
        link = first_paths.setdefault(status.st_ino, name)
        tree[name] = (status.st_mode, status.st_uid, status.st_mtime_ns, content, link)
    return tree


def test_every_kind_of_file_is_copied(source: Path) -> None:
    target = source.with_name("target")
    (source / "dir").mkdir(0o750)
    (source / "dir" / "file").write_text("text")
    (source / "dir" / "file").chmod(0o4711)
    os.link(source / "dir" / "file", source / "link")
    (source / "outside").symlink_to(source.parent)
    os.mkfifo(source / "pipe")
    with (source / "sparse").open("wb") as file:
        file.seek(4 << 20)
        file.write(b"middle")
        file.truncate(8 << 20)
    assert DirectoryMirror(source, target).sync(changes.now_ns())
    assert describe(target) == describe(source)
    assert (target / "sparse").stat().st_blocks * 512 < 1 << 20


def test_a_later_pass_copies_only_the_changes(source: Path) -> None:
    target = source.with_name("target")
    for name in ("a/file", "b/file", "c/file", "d/file", "same", "edited", "removed"):
        (source / name).parent.mkdir(exist_ok=True)
        (source / name).write_text(name)
        os.utime(source / name, ns=(0, 0))
    mirror = DirectoryMirror(source, target)
    assert mirror.sync(changes.now_ns())
    unchanged_ns = (target / "same").stat().st_ctime_ns
    for old, new in (("a", "swap"), ("b", "a"), ("swap", "b")):
        (source / old).rename(source / new)
    (source / "edited").write_text("EDITED")
    os.utime(source / "edited", ns=(0, 0))
    os.link(source / "edited", source / "d" / "link")
    (source / "removed").unlink()
    shutil.rmtree(source / "c")
    (source / "c").symlink_to("a")
    assert mirror.sync(changes.now_ns())
    assert describe(target) == describe(source)
    assert (target / "same").stat().st_ctime_ns == unchanged_ns


def test_a_change_after_the_start_is_reported(source: Path) -> None:
    (source / "file").touch()
    started_ns = changes.now_ns()
    (source / "file").write_text("late")
    assert not DirectoryMirror(source, source.with_name("target")).sync(started_ns)


def test_a_tree_that_is_too_deep_is_refused(source: Path) -> None:
    source.joinpath(*"d" * (DEPTH_MAX + 1)).mkdir(parents=True)
    with pytest.raises(OSError, match="levels of directories"):
        DirectoryMirror(source, source.with_name("target")).sync(changes.now_ns())


def test_a_pass_can_be_stopped(source: Path) -> None:
    (source / "file").touch()
    mirror = DirectoryMirror(source, source.with_name("target"))
    mirror.stop.set()
    with pytest.raises(OSError, match=os.strerror(errno.ECANCELED)):
        mirror.sync(changes.now_ns())
