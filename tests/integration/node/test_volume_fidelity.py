"""Promise I13: one tree goes through every way in which a node mounts or copies a volume."""

import os
import stat
import subprocess

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.backups.restic.repository import Restic
from holdfast.api.rpc.v1 import volume_tasks_pb2 as tasks
from holdfast.node.features.backups import restore, supplement
from holdfast.node.specs.mounts import SubPath
from holdfast.node.volumedata import changes
from holdfast.node.volumedata.directories import confined
from holdfast.node.volumedata.mirror import DirectoryMirror
from holdfast.node.volumemanager import mounter
from holdfast.node.volumes import mountpoints, ownership, subpaths
from tests.integration.node import volume_movers as moves
from tests.integration.node import volume_nodes
from tests.integration.node.volume_nodes import MOUNTED, SOURCE, access_to
from tests.node.volumedata import sample_tree
from tests.node.volumedata.sample_tree import describe
from tests.node.volumemanager.claims import POD, cluster_with_bound_claim, local, mount
from tests.support.objects import decoded

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

empty_repository, node = volume_nodes.empty_repository, volume_nodes.node


def fill(root):
    sample_tree.write(root)
    return describe(root)


@pytest.fixture
def pods(tmp_path):
    yield tmp_path / "pods"
    mountpoints.unmount_and_remove(tmp_path / "pods")


async def test_a_new_pod_and_its_sub_paths(pods):
    cluster, pod = cluster_with_bound_claim(local()), decoded(core.Pod, POD)
    pod.spec.automountServiceAccountToken = False
    await mount(pod, pods / "first", cluster)
    path = mounter.paths(pod, pods / "first")["data"]
    written = fill(path)
    await mount(pod, pods / "second", cluster)
    subpaths.bind(
        SubPath(mount="data", volume=path, path=name, target=pods / "second" / name)
        for name in ("acl", "setuid")
    )
    mountpoints.unmount_and_remove(pods)
    assert describe(path) == written


@pytest.mark.parametrize("source", ["claim", "emptyDir"])
async def test_an_agent_that_restarts_beside_a_pod_with_an_fs_group(pods, source):
    cluster, pod = cluster_with_bound_claim(local()), decoded(core.Pod, POD)
    pod.spec.automountServiceAccountToken = False
    pod.spec.securityContext.fsGroup = 2000
    if source == "emptyDir":
        pod.spec.volumes[0].volumeSource.CopyFrom(core.VolumeSource(emptyDir={}))
    await mount(pod, pods / "u", cluster)
    path = mounter.paths(pod, pods / "u")["data"]
    assert (path.stat().st_gid, stat.S_IMODE(path.stat().st_mode)) == (2000, 0o2777)
    written = fill(path)
    pod.status.phase = "Running"
    await mount(pod, pods / "u", cluster)
    assert describe(path) == written


def test_fs_group_only_sets_the_group_and_adds_permissions(tmp_path):
    fill(tmp_path)
    before = {path: path.lstat() for path in (tmp_path, *tmp_path.rglob("*"))}
    ownership.apply_fs_group(tmp_path, core.PodSecurityContext(fsGroup=2000))
    for path, old in before.items():
        new, added = path.lstat(), 0o2770 if stat.S_ISDIR(old.st_mode) else 0o660
        assert (new.st_uid, new.st_gid, new.st_mode) == (old.st_uid, 2000, old.st_mode | added)
        assert new.st_mtime_ns == old.st_mtime_ns


async def test_a_move(tmp_path):
    source, target = moves.MoverNode(tmp_path / "source"), moves.MoverNode(tmp_path / "target")
    source.volume.mkdir()
    written = fill(source.volume)
    for final in (False, True):
        await moves.copy(source, target, final=final)
    await target.serve("INSTALL")
    assert describe(target.volume) == written


async def test_a_snapshot_and_its_clone(node):
    written = fill(node.source)
    await node.run(copy=tasks.VolumeCopy(source=SOURCE, target="snapshot"))
    await node.run(copy=tasks.VolumeCopy(source={"directory": "snapshot"}, target="target"))
    assert describe(node.target) == written
    assert describe(node.source) == written


async def test_a_snapshot_that_catches_up_inherits_no_acl(node):
    fill(node.source)
    node.target.mkdir()
    mirror = DirectoryMirror(node.source, node.target)
    mirror.sync(changes.now_ns())
    for name in ("acl/fifo", "acl/without"):
        os.utime(node.source / name)
    assert mirror.sync(changes.now_ns())
    assert describe(node.target) == describe(node.source)


async def test_the_clone_of_an_unused_volume_is_writable_like_a_new_one(node):
    node.source.rmdir()
    request = tasks.VolumeCopy(source=SOURCE, target="target", source_may_be_missing=True)
    await node.run(copy=request)
    assert stat.S_IMODE(node.target.stat().st_mode) == 0o777


async def test_a_restore_and_a_standbys_refresh(node):
    written = fill(node.source)
    first = await node.back_up()
    assert describe(node.source) == written
    await node.restore(first.snapshot)
    assert describe(node.target) == written

    (node.source / sample_tree.LARGE_SPARSE).write_bytes(b"no longer sparse")
    (node.source / "acl/latin-1").rename(node.source / "renamed")
    node.source.chmod(0o700)
    second = await node.back_up(parent=first.snapshot)
    await node.restore(second.snapshot, replace=True)
    assert describe(node.target) == describe(node.source)


@pytest.fixture
def disk(tmp_path):
    """An ext4 file system that is half as large as the tree's largest file."""
    image, path = tmp_path / "image", tmp_path / "disk"
    path.mkdir()
    size = f"{sample_tree.LARGE_SPARSE_BYTES >> 11}k"
    subprocess.run(["mkfs.ext4", "-q", "-b4096", "-I256", image, size], check=True)
    subprocess.run(["mount", "-o", "loop", image, path], check=True)
    (path / "lost+found").rmdir()
    yield path
    subprocess.run(["umount", path], check=True)


async def test_a_repeated_restore_to_a_disk_that_is_smaller_than_a_sparse_file(node, disk):
    written = fill(node.source)
    snapshot = (await node.back_up()).snapshot
    link = node.context.data / "pods/other/volumes/persistentVolumeClaim/disk"
    link.parent.mkdir(parents=True)
    link.symlink_to(disk)
    fill(disk)
    (disk / restore.MARKER).touch()  # As an interrupted attempt leaves it.
    await node.restore(snapshot, MOUNTED)
    assert describe(disk) == written


async def test_files_that_changed_after_they_were_listed_are_restored_as_saved(node, tmp_path):
    fill(node.source)
    for name in ("removed", "grown"):
        (node.source / name).touch()
        os.truncate(node.source / name, 2 << 20)
    listed, outside = tmp_path / "listed", tmp_path / "outside"
    listed.mkdir()
    (listed / supplement.FILE).write_bytes(supplement.scan(node.source)[0].SerializeToString())
    (node.source / "removed").unlink()
    os.truncate(node.source / "grown", 3 << 20)
    (node.source / "acl").rename(outside)
    (node.source / "acl").symlink_to(outside)
    (outside / "socket").unlink()
    (node.source / "dangling").unlink()
    (node.source / "dangling").write_text("now a file")
    saved = await Restic(access_to(node.repository), node.context.work_dir).backup_directory(
        (*confined(node.source, "data"), *confined(listed, supplement.DIRECTORY)),
        host="db",
        tags=(),
        beside=[supplement.DIRECTORY],
    )
    await node.restore(saved.id)
    assert describe(node.target) == describe(node.source)
    assert not (outside / "socket").exists()
