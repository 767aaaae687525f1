"""The minimum versions of outside programs, and the choice between two copies of a program."""

import os
from pathlib import Path

import pytest

from holdfast.api.features.backups.restic import process
from holdfast.system.packages import installed_programs, outside_programs
from holdfast.system.packages.outside_programs import BY_NAME, RESTIC

EXAMPLE = RESTIC._replace(name="example-restic")


@pytest.mark.parametrize(
    ("name", "output", "version", "is_too_old"),
    [
        ("containerd", "containerd github.com/containerd/containerd 1.6.20~ds1 x", "1.6.20", False),
        ("containerd", "containerd containerd.io v2.1.4 75cb2b7", "2.1.4", False),
        ("containerd", "containerd github.com/containerd/containerd 1.5.9-0ubuntu3", "1.5.9", True),
        ("haproxy", "HAProxy version 2.4.24-0ubuntu0.22.04.1 2023/10/31", "2.4.24", True),
        ("haproxy", "HAProxy version 2.10.1", "2.10.1", False),
        ("restic", "restic 0.12.1 compiled with go1.18.1 on linux/amd64", "0.12.1", True),
        ("restic", "restic unknown compiled with go1.18.1", "", False),
        ("rsync", "rsync  version 3.2.3  protocol version 31", "3.2.3", False),
        ("systemd", "systemd 245 (245.4-4ubuntu3)\n+PAM", "245", True),
        ("ssh", "OpenSSH_8.9p1 Ubuntu-3, OpenSSL 3.0.2", "8.9", False),
        ("busybox", "1:1.35.0-4+b3\n", "1.35.0", False),
    ],
)
def test_versions(name: str, output: str, version: str, is_too_old: bool) -> None:
    assert outside_programs.version_in(output) == version
    assert BY_NAME[name].is_too_old(version) == is_too_old


def write_program(directory: Path, version: str) -> str:
    directory.mkdir(parents=True, exist_ok=True)
    new = directory / "new"
    new.write_text(f"#!/bin/sh\necho restic {version}\n")
    new.chmod(0o755)
    return str(new.replace(directory / EXAMPLE.name))


def test_the_shipped_copy_is_used_only_until_the_machine_has_a_good_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    release = tmp_path / "0.3.0-a"
    assert "is not installed, so backups" in installed_programs.find(EXAMPLE, release).error
    write_program(tmp_path, "0.12.1")
    error = installed_programs.find(EXAMPLE, release).error
    assert "0.12.1 is too old" in error and "install the package restic 0.14 or newer" in error
    shipped = write_program(release / "libexec", "0.14.0")
    assert installed_programs.find(EXAMPLE, release) == (EXAMPLE, shipped, "0.14.0")
    (tmp_path / "current").symlink_to(release)
    assert installed_programs.find(EXAMPLE, tmp_path / "current").path == shipped
    own = write_program(tmp_path, "0.16.4")
    assert installed_programs.find(EXAMPLE, release) == (EXAMPLE, own, "0.16.4")


@pytest.mark.parametrize(
    ("own", "shipped", "chosen"),
    [("2.8", "3.0", "3.0"), ("3.0", "3.2", "3.0"), ("2.8", "2.6", "2.8"), ("2.6", "broken", "2.6")],
)
def test_a_version_with_limits_is_the_last_choice(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, own: str, shipped: str, chosen: str
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    write_program(tmp_path, own)
    write_program(tmp_path / "libexec", shipped)
    assert installed_programs.find(EXAMPLE._replace(recommended="3.0"), tmp_path).version == chosen


@pytest.mark.parametrize(("own", "chosen"), [("3.0.2", "3.0.2"), ("3.2.9", "3.0.11")])
def test_an_untested_series_is_the_second_choice(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, own: str, chosen: str
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    write_program(tmp_path, own)
    write_program(tmp_path / "libexec", "3.0.11")
    program = EXAMPLE._replace(tested_series=("3.0",))
    assert installed_programs.find(program, tmp_path).version == chosen


def test_the_included_haproxy_is_stale_after_90_days(tmp_path: Path) -> None:
    path = str(tmp_path / "haproxy")
    assert not installed_programs.haproxy_staleness(path, 91 * 86400)
    (tmp_path / "haproxy.d").mkdir()
    (tmp_path / "haproxy.d/fetched").write_text("1970-01-01\n")
    assert not installed_programs.haproxy_staleness(path, 90 * 86400)
    assert "since 1970-01-01" in installed_programs.haproxy_staleness(path, 91 * 86400)


def test_only_unused_restic_caches_are_removed(tmp_path: Path) -> None:
    for name, used_at in (("unused", 0), ("used", 2)):
        (tmp_path / "cache" / name / "index").mkdir(parents=True)
        os.utime(tmp_path / "cache" / name, (used_at, used_at))
    process.remove_old_caches(tmp_path, process.CACHE_UNUSED_S_MAX + 1)
    assert [path.name for path in (tmp_path / "cache").iterdir()] == ["used"]
