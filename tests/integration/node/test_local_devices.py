"""Test formatting and mounting the block devices of local volumes, on a real loop device."""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.volumemanager import mounter
from holdfast.node.volumes import local_devices, mountpoints
from holdfast.node.volumes.files import VolumeError
from tests.node.volumemanager.claims import POD, cluster_with_bound_claim, mount
from tests.support.objects import decoded
from tests.support.volumes import volume

pytestmark = pytest.mark.integration


@pytest.fixture
def device(tmp_path: Path) -> Iterator[Path]:
    image = tmp_path / "image"
    with image.open("wb") as file:
        file.truncate(8 << 20)
    name = subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip()
    try:
        yield Path(name)
    finally:
        mountpoints.unmount_and_remove(tmp_path / "pods")
        subprocess.run(["losetup", "--detach", name], check=True)


async def test_pods_share_a_device_that_is_formatted_once(device: Path, tmp_path: Path) -> None:
    pv = decoded(core.PersistentVolume, volume(node="n1", local={"path": str(device)}))
    pod, cluster = decoded(core.Pod, POD), cluster_with_bound_claim(pv)
    pod.spec.automountServiceAccountToken = False
    pod.spec.securityContext.fsGroup = 1234
    first, second, third = (tmp_path / "pods" / uid for uid in "abc")
    await asyncio.gather(mount(pod, first, cluster), mount(pod, second, cluster))
    await mount(pod, first, cluster)
    assert mountpoints.list_under(first) == [mounter.paths(pod, first)["data"]]
    (mounter.paths(pod, first)["data"] / "file").write_text("kept")
    assert (mounter.paths(pod, second)["data"] / "file").stat().st_gid == 1234
    mountpoints.unmount_and_remove(tmp_path / "pods")
    await mount(pod, third, cluster)
    assert (mounter.paths(pod, third)["data"] / "file").read_text() == "kept"


async def test_a_device_with_other_content_is_left_alone(device: Path, tmp_path: Path) -> None:
    await asyncio.to_thread(subprocess.run, ["mkswap", "--quiet", device], check=True)
    before = await asyncio.to_thread(device.read_bytes)
    with pytest.raises(VolumeError, match=f"^cannot mount {device} as ext4: it contains swap$"):
        await local_devices.mount(device, "", tmp_path / "pods" / "a", readonly=False)
    assert await asyncio.to_thread(device.read_bytes) == before
