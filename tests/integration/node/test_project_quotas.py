"""Test the size limits of directories on real file systems, where the kernel has quotas."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.api.objects.storage.size_limits import SizeLimitState
from holdfast.node.volumes import project_quotas
from tests.machines.light.disks import small_disk

pytestmark = pytest.mark.integration

MIB = 1 << 20
MKFS = {"ext4": ("mkfs.ext4", "-q", "-O", "quota,project"), "xfs": ("mkfs.xfs", "-q")}


@pytest.fixture(params=MKFS)
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path]:
    image, mountpoint = tmp_path / "image", tmp_path / "disk"
    mountpoint.mkdir()
    with image.open("wb") as file:
        file.truncate(320 * MIB)
    subprocess.run([*MKFS[request.param], image], check=True)
    mount = ["mount", "-o", "loop,prjquota", str(image), str(mountpoint)]
    if subprocess.run(mount, capture_output=True, check=False).returncode:
        pytest.skip(f"this kernel has no project quotas for {request.param}")
    try:
        yield mountpoint
    finally:
        subprocess.run(["umount", mountpoint], check=True)


def new_volume(disk: Path, name: str = "volume") -> Path:
    (disk / name).mkdir()
    project_quotas.assign(disk / name)
    return disk / name


def can_write(path: Path, megabytes: int) -> bool:
    """Write a file as a container would, which lacks the capability to exceed a quota."""
    command = ["setpriv", "--bounding-set=-sys_resource", "dd", "if=/dev/zero", f"of={path}"]
    options = ["bs=1M", f"count={megabytes}", "conv=fsync"]
    return not subprocess.run([*command, *options], capture_output=True, check=False).returncode


def test_a_nominal_size_lifts_the_limit(disk: Path) -> None:
    project_quotas.enforce(volume := new_volume(disk), 4 * MIB)
    assert project_quotas.enforce(volume, None) is SizeLimitState.NOMINAL
    assert can_write(volume / "file", 6)


def test_a_volume_is_limited_to_its_size_until_it_is_expanded(disk: Path) -> None:
    volume, neighbor = new_volume(disk), new_volume(disk, "neighbor")
    assert project_quotas.enforce(volume, 4 * MIB) is SizeLimitState.ENFORCED
    (volume / "nested").mkdir()
    assert can_write(volume / "nested/file", 3)
    assert not can_write(volume / "nested/file", 6)
    assert project_quotas.enforce(volume, 4 * MIB) is SizeLimitState.ENFORCED
    assert can_write(neighbor / "file", 6)
    project_quotas.enforce(volume, 16 * MIB)
    project_quotas.enforce(volume, 4 * MIB)
    assert can_write(volume / "nested/file", 6)


def test_a_volume_over_its_size_stays_writable(disk: Path) -> None:
    volume = new_volume(disk)
    assert can_write(volume / "file", 6)
    assert project_quotas.enforce(volume, 4 * MIB) is SizeLimitState.OVER_SIZE
    assert can_write(volume / "more", 1)
    assert project_quotas.enforce(volume, 16 * MIB) is SizeLimitState.ENFORCED


def test_a_directory_with_files_is_left_alone(disk: Path) -> None:
    (disk / "old").mkdir()
    (disk / "old/link").symlink_to("target")
    project_quotas.assign(disk / "old")
    assert project_quotas.enforce(disk / "old", MIB) is SizeLimitState.NO_PROJECT


def test_a_filled_directory_keeps_its_project_when_it_is_renamed(disk: Path) -> None:
    (disk / "work").mkdir()
    copy = new_volume(disk / "work")
    assert can_write(copy / "file", 3)
    volume = copy.rename(disk / "volume")
    assert project_quotas.enforce(volume, 4 * MIB) is SizeLimitState.ENFORCED
    assert not can_write(volume / "more", 3)


def test_a_file_system_without_quotas_enforces_nothing(tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", 1) as tmpfs:
        assert project_quotas.enforce(new_volume(tmpfs), MIB) is SizeLimitState.UNSUPPORTED
