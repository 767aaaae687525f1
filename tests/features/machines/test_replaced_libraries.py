"""A machine needs a reboot while one of Holdfast's programs maps a replaced libc or OpenSSL."""

from __future__ import annotations

import mmap
from pathlib import Path

import pytest

from holdfast.api.features.machines import host


@pytest.mark.parametrize(
    ("library", "process", "unit", "is_reported"),
    [
        ("libc.so.6", "self", "", True),
        ("libssl.so.3", "7", "system.slice/holdfast-gateway.service", True),
        ("libcrypto.so.3", "7", "systemd/system.slice/holdfast-netproxy.service", True),
        ("libssl.so.3", "7", "system.slice/ssh.service", False),
        ("libcap.so.2", "self", "", False),
    ],
)
def test_a_replaced_library_asks_for_a_reboot(
    tmp_path: Path, library: str, process: str, unit: str, is_reported: bool
) -> None:
    cgroup, proc = tmp_path / "sys/fs/cgroup" / unit, tmp_path / "proc" / process
    for directory in (cgroup, proc):
        directory.mkdir(parents=True)
    (cgroup / "cgroup.procs").write_text("7\n8\n")  # The second process has exited.

    def reason() -> str:
        # An update of the host's own libraries must not affect the test.
        lines = Path("/proc/self/maps").read_text().splitlines(keepends=True)
        (proc / "maps").write_text("".join(line for line in lines if str(tmp_path) in line))
        return host.HostObserver(tmp_path / "node", tmp_path).observe().reboot_required

    old, new = tmp_path / library, tmp_path / "new"
    old.write_text("old")
    new.write_text("new")
    with old.open("r+b") as file, mmap.mmap(file.fileno(), 0):
        assert not reason()
        new.replace(old)
        assert (library in reason()) == is_reported
    assert not reason()
