"""A repository is not created where a file system should be mounted, and is not."""

from pathlib import Path

import pytest

from holdfast.control.features.backups.repository_mounts import missing_mount, problem
from holdfast.system.files.mount_table import MountEntry

ROOT = MountEntry("8:1", "/", "/")


@pytest.mark.parametrize(
    ("path", "mount", "declared", "error"),
    [
        ("/srv/backups", None, "/", ""),
        ("/mnt/backups", None, "/", "nothing is mounted at /mnt/backups"),
        ("/media/ada/disk/backups", None, "/", "outside /media"),
        ("/mnt/backups", ("8:1", "/mnt/backups", "/mnt/backups"), "/", "nothing is mounted"),
        ("/mnt/backups", ("8:1", "/srv/backups", "/mnt/backups"), "/mnt/backups", ""),
        ("/mnt/nas/backups", ("0:51", "/", "/mnt/nas"), "/mnt/nas", ""),
        ("/mnt/backups", ("8:16", "/", "/mnt"), "/", ""),
        ("/mnt/nas/backups", ("8:16", "/", "/mnt"), "/mnt/nas", "/mnt/nas is not mounted"),
        ("/backup/holdfast", None, "/backup", "/backup is not mounted"),
        ("/backups", None, "/backup", ""),
    ],
)
def test_a_missing_mount_is_told_from_a_plain_directory(path, mount, declared, error):
    mounts = [ROOT, *([MountEntry(*mount)] if mount else [])]
    found = missing_mount(Path(path), mounts, {Path(declared)})
    assert error in found and bool(found) == bool(error)


def test_fstab_mount_units_and_missing_parents_count(tmp_path):
    (etc := tmp_path / "etc").joinpath("systemd/system").mkdir(parents=True)
    lines = f"# a {tmp_path}/plain b\nnas:/x {tmp_path}/my\\040nas nfs nofail\nfile none swap\n"
    (etc / "fstab").write_text(lines)
    (etc / "systemd/system/disk.mount").write_text(f"[Mount]\nWhere={tmp_path}/disk\n")
    (tmp_path / "link").symlink_to(tmp_path / "disk")
    assert problem(tmp_path / "plain", etc) == ""
    for name in ("my nas", "disk/backups", "link"):
        assert "is not mounted" in problem(tmp_path / name, etc)
    assert f"{tmp_path}/absent does not exist" in problem(tmp_path / "absent/backups", etc)
