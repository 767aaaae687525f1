"""Test how missing mounts, wrong owners and changed volumes are found, on real files."""

from __future__ import annotations

import os
import stat
import subprocess
from pathlib import Path

import pytest

from holdfast.api.advice.recovery_steps import disk_usage_step
from holdfast.api.features.machines.file_systems import find_faults
from holdfast.api.features.machines.volume_owners import RECORD, VolumeOwners
from holdfast.system.files import configured_mounts

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
FSTAB = """
# /dev/old {root}/data ext4 defaults 0 0
/dev/root / ext4 defaults 0 1
/dev/swap none swap sw
/dev/b {root}/data/node/volumes ext4 defaults 0 2
/dev/a {root}/data ext4 nofail 0 2
/dev/c {root}/big\\040disk xfs
/dev/d {root}/database ext4 defaults 0 2
nonsense
"""


@pytest.mark.parametrize(
    ("directory", "mounted", "expected"),
    [
        ("data/node", [], ["/dev/a", "/dev/b"]),
        ("data/node", ["data"], ["/dev/b"]),
        ("data/control", ["data"], []),
        ("link/node", [], ["/dev/c"]),
        ("link/node", ["big disk"], []),
        ("unit/node", [], ["/dev/e"]),
        ("elsewhere", [], []),
    ],
)
def test_missing_mounts(tmp_path: Path, directory: str, mounted: list[str], expected) -> None:
    (fstab := tmp_path / "fstab").write_text(FSTAB.format(root=tmp_path))
    (tmp_path / "a.mount").write_text(f"[Mount]\nWhat=/dev/e\nWhere={tmp_path}/unit\n")
    (tmp_path / "link").symlink_to("big disk/holdfast")
    mounts, points = configured_mounts.read(fstab, tmp_path), [f"{tmp_path}/{m}" for m in mounted]
    found = configured_mounts.missing([tmp_path / directory], mounts, points)
    assert [mount.source for mount in found] == expected


def test_the_search_for_inodes_starts_at_the_mount_point() -> None:
    (command,) = disk_usage_step(Path("/dev/pts/ptmx"), of_inodes=True).commands
    assert subprocess.getoutput(command).split()[-1] == "/dev/pts"


def test_a_program_reports_each_kind_of_fault_once(tmp_path: Path) -> None:
    (node := tmp_path / "node").mkdir(0o700)
    (node / "credentials").mkdir(0o700)
    assert find_faults(node, os.geteuid()) == []
    node.chmod(0o777)
    assert find_faults(node, os.geteuid() + 1) == [
        f"{tmp_path} belongs to user {os.geteuid()}",
        f"others may write {node}",
    ]


@pytest.fixture
def volume(tmp_path: Path) -> Path:
    """Return a sampled volume that has more files than its sample, and a link that leads out."""
    (tmp_path / "outside").touch(0o600)
    (tmp_path / "volumes").mkdir(0o700)
    (data := tmp_path / "volumes/pvc-1/data").mkdir(0o700, parents=True)
    data.parent.chmod(0o777)
    for number in range(60):
        (data / str(number)).touch(0o600)
    (data / "link").symlink_to(tmp_path / "outside")
    subprocess.run(["chown", "-R", "999:998", data], check=True)
    assert VolumeOwners(tmp_path).observe() == []
    return data.parent


def owners_in(volume: Path) -> dict[Path, tuple[int, int, int]]:
    statuses = {path: path.lstat() for path in (volume, *volume.rglob("*"))}
    return {
        path: (s.st_uid, s.st_gid, stat.S_IMODE(s.st_mode) & ~0o100) for path, s in statuses.items()
    }


@needs_root
@pytest.mark.parametrize("accident", ["chown -R 1234:1234", "chown -R 1234", "chmod -R 777"])
def test_a_recursive_change_is_reported_until_it_is_undone(volume: Path, accident: str) -> None:
    node, before = volume.parents[1], owners_in(volume)
    subprocess.run([*accident.split(), volume.parent], check=True)
    damaged = owners_in(volume)
    assert VolumeOwners(node).observe() == ["pvc-1"]
    os.chown(volume.parent, 0, 0)
    volume.parent.chmod(0o700)
    assert VolumeOwners(node).observe() == ["pvc-1"]
    assert owners_in(volume) == damaged
    os.chown(node / "outside", 1234, 1234)
    VolumeOwners(node).restore()
    assert owners_in(volume) == before
    assert (node / "outside").stat().st_uid == 1234
    assert VolumeOwners(node).observe() == []


@needs_root
def test_a_program_may_change_the_owners_in_its_volume(volume: Path) -> None:
    subprocess.run(["chown", "-R", "1234", volume], check=True)
    assert VolumeOwners(volume.parents[1]).observe() == []


@needs_root
@pytest.mark.parametrize("text", ["", "[]", '{"pvc-1": [1, 2]}', '{"pvc-1": [{".": [1]}, null]}'])
def test_a_damaged_record_is_replaced(volume: Path, text: str) -> None:
    (record := volume.parents[1] / RECORD).write_text(text)
    assert VolumeOwners(record.parent).observe() == []
    assert "data" in record.read_text()
