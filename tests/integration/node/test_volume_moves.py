"""Test the agents' part of volume moves with a real rsync, over streams in memory."""

from __future__ import annotations

import os
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.node.features.volumes import move_manifests
from holdfast.node.volumedata import directories
from tests.integration.node.volume_movers import MoverNode, copy
from tests.machines.light.disks import small_disk

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


@pytest.fixture
def source(tmp_path: Path) -> MoverNode:
    node = MoverNode(tmp_path / "source")
    node.volume.mkdir()
    return node


@pytest.fixture
def target(tmp_path: Path) -> MoverNode:
    return MoverNode(tmp_path / "target")


def contents(root: Path) -> dict[str, Any]:
    described = {}
    for path in (root, *root.rglob("*")):
        status, is_link = path.lstat(), path.is_symlink()
        data = path.readlink() if is_link else path.is_file() and path.read_bytes()
        attributes = {} if is_link else {n: os.getxattr(path, n) for n in os.listxattr(path)}
        metadata = (status.st_mode, status.st_uid, status.st_gid, status.st_nlink)
        described[str(path.relative_to(root))] = (data, metadata, status.st_mtime_ns, attributes)
    return described


async def test_the_final_copy_is_exact(source: MoverNode, target: MoverNode) -> None:
    root = source.volume
    (root / "dir").mkdir(mode=0o710)
    for name in ("same-time", "linked", "deleted", "dir/-odd\nname", "setuid"):
        (root / name).write_bytes(os.urandom(100_000))
    os.link(root / "linked", root / "unlinked")
    os.link(root / "dir/-odd\nname", root / "still-linked")
    (root / "outside").symlink_to("/etc")
    os.mkfifo(root / "fifo")
    os.chown(root / "setuid", 70, 71)
    (root / "setuid").chmod(0o6750)
    os.setxattr(root / "setuid", "user.note", b"kept")
    with (root / "sparse").open("wb") as file:
        file.truncate(8 << 20)
    await copy(source, target, final=False)
    before = (root / "same-time").stat()
    (root / "same-time").write_bytes(os.urandom(100_000))
    os.utime(root / "same-time", ns=(before.st_atime_ns, before.st_mtime_ns))
    (root / "unlinked").unlink()
    (root / "unlinked").write_bytes(b"no longer the same file")
    (root / "deleted").unlink()
    await copy(source, target, final=True)
    assert not target.volume.exists()
    for _ in range(2):
        await target.serve("INSTALL")
    assert target.expects_volumes.is_set()
    await target.serve("COMMIT")
    assert contents(target.volume) == contents(root)
    assert (target.volume / "sparse").stat().st_blocks < 1024
    assert list(target.volume.parent.iterdir()) == [target.volume]


def test_only_files_with_an_unchanged_entry_are_trusted(tmp_path: Path) -> None:
    original, copied = tmp_path / "original", tmp_path / "copy"
    for root in (original, copied):
        root.mkdir()
        for name in ("same", "replaced"):
            (root / name).touch()
            os.utime(root / name, (1, 1))
    assert not move_manifests.scan(original, (original / "same").stat().st_ctime_ns).manifest
    later_ns = time.time_ns() + 3600 * 10**9
    previous = move_manifests.scan(original, later_ns).manifest
    (original / "new").touch()
    (original / "new").rename(original / "replaced")
    move_manifests.mark_outdated(copied, previous, move_manifests.scan(original, later_ns).manifest)
    assert [path.name for path in copied.iterdir() if path.stat().st_mtime == 1] == ["same"]


async def test_an_incomplete_copy_is_not_installed(source: MoverNode, target: MoverNode) -> None:
    await copy(source, target, final=False)
    with pytest.raises(ApiError, match="final copy of the volume is missing"):
        await target.serve("INSTALL")
    await target.serve("ABORT")
    assert not list(target.volume.parent.iterdir())


async def test_an_existing_directory_is_kept(source: MoverNode, target: MoverNode) -> None:
    target.volume.mkdir()
    with pytest.raises(ApiError, match="already exists"):
        await copy(source, target, final=True)
    await target.serve("ABORT")
    assert target.volume.exists()


async def test_a_missing_directory_is_not_copied(source: MoverNode, target: MoverNode) -> None:
    source.volume.rmdir()
    with pytest.raises(ApiError, match="is missing"):
        await copy(source, target, final=False)


async def test_no_final_copy_is_made_beside_a_pod(source: MoverNode, target: MoverNode) -> None:
    link = source.volume.parents[1] / "pods/lost/volumes/persistentVolumeClaim/data"
    link.parent.mkdir(parents=True)
    link.symlink_to(source.volume)
    with pytest.raises(ApiError, match='pod "lost" still uses the volume'):
        await copy(source, target, final=True)


async def test_a_copy_leaves_the_reserve_of_the_disk(source: MoverNode, tmp_path: Path) -> None:
    (source.volume / "file").write_bytes(os.urandom(3 << 20))
    refused = pytest.raises(ApiError, match=r"needs 3\.0Mi more")
    with small_disk(tmp_path / "small", 4) as disk, refused:
        await copy(source, MoverNode(disk, reserve_bytes=2 << 20), final=False)


def test_a_volume_is_removed_from_a_disk_without_free_inodes(tmp_path: Path) -> None:
    with small_disk(tmp_path / "small", 1) as disk:
        (disk / "pvc-1").mkdir()
        (disk / "pvc-1/file").touch()
        subprocess.run(["mount", "-o", "remount,nr_inodes=3", str(disk)], check=True)
        directories.remove(disk / "pvc-1")
        assert not list(disk.iterdir())


def test_an_interrupted_removal_is_completed(tmp_path: Path) -> None:
    (tmp_path / ".staging-pvc-1/rest").mkdir(parents=True)
    directories.remove(tmp_path / "pvc-1")
    assert not list(tmp_path.iterdir())
