"""Test mounting local PersistentVolumes. Their data is removed only with the volume."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.volumemanager import mounter, pvc
from holdfast.node.volumes import mountpoints
from holdfast.node.volumes.files import VolumeError
from tests.node.volumemanager.claims import (
    POD,
    FixedObjectCache,
    cluster_with_bound_claim,
    local,
    mount,
)
from tests.support.objects import claim, decoded
from tests.support.volumes import volume

POD["spec"]["automountServiceAccountToken"] = False


async def test_data_outlives_the_pod_and_is_deleted_with_the_volume(tmp_path: Path) -> None:
    pv, pod = local(), decoded(core.Pod, POD)
    for uid in ("first", "second"):
        directory = tmp_path / "pods" / uid
        await mount(pod, directory, cluster_with_bound_claim(pv))
        path = mounter.paths(pod, directory)["data"]
        assert path == tmp_path / "volumes" / "pvc-u"
        (path / uid).write_text("kept")
        assert (path / "first").read_text() == "kept"
        assert pvc.is_used(pv, tmp_path)
        mountpoints.unmount_and_remove(directory)
        assert not pvc.is_used(pv, tmp_path)
    pvc.remove_volume_data(pv, tmp_path)
    pvc.remove_volume_data(pv, tmp_path)
    assert [*(tmp_path / "volumes").iterdir()] == []


async def test_the_mode_of_the_root_is_set_only_when_the_volume_is_created(tmp_path: Path) -> None:
    cluster, pod = cluster_with_bound_claim(local()), decoded(core.Pod, POD)
    path = tmp_path / "volumes" / "pvc-u"
    await mount(pod, tmp_path / "pods" / "first", cluster)
    assert path.stat().st_mode & 0o7777 == 0o777
    path.chmod(0o700)
    await mount(pod, tmp_path / "pods" / "second", cluster)
    assert path.stat().st_mode & 0o7777 == 0o700


async def test_fs_group_is_applied_to_the_data(tmp_path: Path) -> None:
    pv, pod = local(), decoded(core.Pod, POD)
    path = tmp_path / "volumes" / "pvc-u"
    for group, policy in ((2000, "Always"), (3000, "Always"), (3000, "OnRootMismatch")):
        pod.spec.securityContext.fsGroup = group
        pod.spec.securityContext.fsGroupChangePolicy = policy
        await mount(pod, tmp_path / "pods" / "u", cluster_with_bound_claim(pv))
        (path / "old").touch(mode=0o600)
        (path / "link").unlink(missing_ok=True)
        (path / "link").symlink_to("/etc/passwd")
    assert (path / "old").stat().st_gid == 3000
    assert (path / "old").stat().st_mode & 0o777 == 0o660
    assert (path / "link").stat().st_gid == 0, "the target of a symlink must keep its group"


async def test_on_root_mismatch_skips_a_matching_volume(tmp_path: Path) -> None:
    pv, pod = local(), decoded(core.Pod, POD)
    pod.spec.securityContext.fsGroup = 2000
    pod.spec.securityContext.fsGroupChangePolicy = "OnRootMismatch"
    await mount(pod, tmp_path / "pods" / "u", cluster_with_bound_claim(pv))
    own_path = tmp_path / "volumes" / "pvc-u" / "own"
    own_path.touch(mode=0o600)
    await mount(pod, tmp_path / "pods" / "u", cluster_with_bound_claim(pv))
    assert own_path.stat().st_mode & 0o777 == 0o600


async def test_static_volumes_are_used_in_place_and_never_removed(tmp_path: Path) -> None:
    disk_path = tmp_path / "disk"
    pv = decoded(core.PersistentVolume, volume(node="n1", local={"path": str(disk_path)}))
    directory, pod = tmp_path / "pods" / "u", decoded(core.Pod, POD)
    with pytest.raises(VolumeError, match="does not exist"):
        await mount(pod, directory, cluster_with_bound_claim(pv))
    disk_path.mkdir()
    await mount(pod, directory, cluster_with_bound_claim(pv))
    assert mounter.paths(pod, directory)["data"] == disk_path
    pvc.remove_volume_data(pv, tmp_path)
    assert disk_path.is_dir(), "a path outside the node's data directory must never be removed"


async def test_mount_errors_give_the_reason(tmp_path: Path) -> None:
    pod = decoded(core.Pod, POD)
    remote_pv = decoded(core.PersistentVolume, volume(node="n2"))
    unbound = FixedObjectCache(decoded(core.PersistentVolumeClaim, claim()))
    for cluster, message in (
        (FixedObjectCache(), 'persistentvolumeclaim "data" not found'),
        (unbound, "is not bound to a volume yet"),
        (cluster_with_bound_claim(remote_pv), "cannot be reached from the node n1"),
    ):
        with pytest.raises(VolumeError, match=message):
            await mount(pod, tmp_path / "pods" / "u", cluster)


async def test_block_volume_must_be_a_device_and_cannot_be_mounted(tmp_path: Path) -> None:
    disk_path, pod = tmp_path / "disk", decoded(core.Pod, POD)
    disk_path.touch()
    manifest = volume(node="n1", local={"path": str(disk_path)}, volumeMode="Block")
    pv = decoded(core.PersistentVolume, manifest)
    with pytest.raises(VolumeError, match="is not a block device"):
        await mount(pod, tmp_path / "pods" / "u", cluster_with_bound_claim(pv))
    pod.spec.containers.add(name="main").volumeMounts.add(name="data", mountPath="/data")
    with pytest.raises(VolumeError, match="volumeMode Block, but is specified in volumeMounts"):
        await mount(pod, tmp_path / "pods" / "u", cluster_with_bound_claim(pv))


@pytest.mark.parametrize("record", ["Created", "newer pod", "pod that ran"])
async def test_a_missing_data_directory_is_not_recreated(tmp_path: Path, record: str) -> None:
    """`record` is the evidence that the directory once existed.

    It is the volume's annotation "Created", a pod that is newer than the volume, or a pod that has
    already run. In the last two cases, the volume is from an earlier Holdfast release, which did
    not set the annotation.
    """
    pv, pod = local(), decoded(core.Pod, POD)
    if record == "Created":
        pv.metadata.annotations["holdfast.dev/directory"] = record
    elif record == "newer pod":
        pod.metadata.creationTimestamp.seconds = 1
    else:
        pod.status.containerStatuses.add(name="main", containerID="containerd://1")
    directory, path = tmp_path / "pods" / "u", tmp_path / "volumes" / "pvc-u"
    with pytest.raises(VolumeError, match='the data of volume "pvc-u" is missing: node n1 has no'):
        await mount(pod, directory, cluster_with_bound_claim(pv))
    assert not path.exists()
    path.mkdir(parents=True)  # An administrator restores the directory.
    await mount(pod, directory, cluster_with_bound_claim(pv))
    await mounter.remount_missing(pod, directory, mounter.VolumeSources(FixedObjectCache(), {}))
    shutil.rmtree(path)
    with pytest.raises(VolumeError, match="accept-data-loss=true"):
        await mounter.remount_missing(
            pod, directory, mounter.VolumeSources(cluster_with_bound_claim(pv), {})
        )
