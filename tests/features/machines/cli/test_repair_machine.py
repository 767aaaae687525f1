"""Test what `holdfast repair` concludes from a machine's disks, owners and modes."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from holdfast.cli.features.machines import purge
from holdfast.cli.features.machines.repair import disks, permissions
from holdfast.cli.features.machines.repair.permissions import OwnedTree, find_wrong
from holdfast.cli.features.machines.switch import PROGRAMS


def device(name: str, fstype: str | None, mountpoint: str | None = None, *children: dict) -> dict:
    return {"name": name, "fstype": fstype, "mountpoint": mountpoint, "children": children}


def test_an_empty_directory_is_blamed_on_a_disk_that_is_not_mounted() -> None:
    system = device("/dev/a", None, None, device("/dev/a1", "vfat"), device("/dev/a2", "ext4", "/"))
    assert not list(disks.blank_directory(Path("/data"), disks.idle_disks([system])))
    idle = disks.idle_disks([system, device("/dev/b", "xfs")])
    (repair,) = disks.blank_directory(Path("/data"), idle)
    assert repair.advice[0].commands[0] == "mount /dev/b /data"
    assert not repair.perform and not any(step.erases for step in repair.advice)


@pytest.mark.parametrize(
    ("code", "problem", "is_automatic"),
    [(errno.EROFS, "read-only", True), (errno.ENOSPC, "left", False), (errno.EIO, "error", False)],
)
def test_a_directory_that_cannot_be_written(code: int, problem: str, is_automatic: bool) -> None:
    repair = disks.unwritable(Path("/proc/self"), OSError(code, os.strerror(code)))
    assert problem in repair.problem and repair.advice
    assert bool(repair.perform) is is_automatic


def test_only_holdfasts_own_files_are_corrected(tmp_path: Path) -> None:
    (volume := tmp_path / "volumes/pvc-1").mkdir(parents=True)
    (key := tmp_path / "key").touch()
    (locked := tmp_path / "locked").touch(0)
    (tmp_path / "link").symlink_to(volume)
    for path in (volume, volume.parent, key):
        path.chmod(0o777)
    trees = [OwnedTree(tmp_path, 1), OwnedTree(tmp_path / "missing")]
    found = {each.path: each.right_mode for each in find_wrong(trees, {key: 0o600}, os.geteuid())}
    assert found == {key: 0o600, locked: 0o400, volume.parent: 0o755}
    assert next(find_wrong(trees, {}, os.geteuid() + 1)).path == tmp_path


def test_a_linked_data_directory_is_emptied_and_unmounted_through_its_link(tmp_path: Path) -> None:
    (real := tmp_path / "real/pods").mkdir(parents=True)
    (link := tmp_path / "link").symlink_to(real.parent)
    assert purge.contents(link) == [link / "pods"]
    assert purge.mounts_below(link, f"tmpfs {real} tmpfs rw 0 0") == [str(real)]


@pytest.mark.parametrize(
    ("path", "restarted"),
    [
        ("/etc/systemd/system/holdfast-node.service", set()),
        ("/var/lib/holdfast/control/store.db", {"control"}),
        ("/var/lib/holdfast/node/credentials", {"node", "netproxy", "gateway", "storaged"}),
        ("/var/lib/holdfast", {"control", "node", "netproxy", "gateway", "storaged"}),
    ],
)
def test_a_wrong_owner_restarts_only_the_programs_that_use_the_file(
    path: str, restarted: set[str]
) -> None:
    spared = permissions.unaffected_programs([Path(path)])
    assert {*PROGRAMS} - {*spared} == {f"holdfast-{name}.service" for name in restarted}
