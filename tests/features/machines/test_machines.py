"""Maintenance windows, the disk forecast, and what a program reads from its machine."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from holdfast.api.features.machines import host, reporter, windows
from holdfast.api.features.volumes import forecast
from holdfast.api.machines.v1.machines_pb2 import Machine, MaintenanceWindow
from holdfast.api.meta.v1.custom_pb2 import CustomObject
from holdfast.api.values.times import parse_time

GIB = 1 << 30


@pytest.mark.parametrize(
    ("start", "moment", "is_open"),
    [
        ("23:00", "2027-01-03T22:59:59+01:00", False),
        ("23:00", "2027-01-03T23:00:00+01:00", True),
        ("23:00", "2027-01-04T00:59:59+01:00", True),
        ("23:00", "2027-01-04T01:00:00+01:00", False),
        ("23:00", "2027-01-04T23:30:00+01:00", False),
        ("02:30", "2027-03-28T05:29:00+02:00", True),  # That day has no 02:30.
        ("02:30", "2027-10-31T03:31:00+01:00", False),  # That day has two.
    ],
)
def test_a_window_follows_its_time_zone(start: str, moment: str, is_open: bool) -> None:
    spec = {"days": ["Sun"], "start": start, "durationMinutes": 120, "timeZone": "Europe/Berlin"}
    stored, now = [MaintenanceWindow(spec=spec)], parse_time(moment)[0]
    assert (windows.open_since(stored, now) is not None) == is_open
    assert windows.next_period(stored, now)


def test_an_older_release_can_decode_the_rows() -> None:
    machine = Machine(spec={"reboot": {"id": "1"}}, status={"clockOffsetSeconds": -9})
    for stored in (machine, MaintenanceWindow(spec={"start": "03:00"})):
        assert not CustomObject.FromString(stored.SerializeToString()).ListFields()


USES: dict[str, tuple[Callable[[float], float], int]] = {
    "idle": (lambda _: 0, 0),
    "one pull": (lambda hours: 15 * min(1, max(0, (hours - 3.04) * 8)) + hours / 1000, 0),
    "rotating logs": (lambda hours: hours % 1, 0),
    "slow growth": (lambda hours: hours / 4, 0),
    "steady growth": (lambda hours: hours, 1),
    "hourly bursts": (lambda hours: hours // 1, 1),
    "a leak until it is full": (lambda hours: min(20, hours * 10), 1),
    "a leak that is cleaned up": (lambda hours: hours * 10 if hours < 1 else 0, 2),
}
"""The GiB used of 20 after some hours, and how often the report then changes."""


@pytest.mark.parametrize("name", USES)
def test_only_lasting_growth_is_reported(name: str) -> None:
    (used_gib, expected), trend, states = USES[name], forecast.DiskTrend(), [False]
    for minute in range(12 * 60):
        sample = forecast.FreeSpace(minute * 60, int((20 - used_gib(minute / 60)) * GIB))
        if trend.is_filling(sample, 20 * GIB) != states[-1]:
            states.append(not states[-1])
    assert len(states) - 1 == expected


def test_a_new_kernel_or_the_flag_asks_for_one_reboot(tmp_path: Path) -> None:
    for directory in ("boot", "run"):
        (tmp_path / directory).mkdir()
    (kernel := tmp_path / "boot/vmlinuz-6.1.0-40-amd64").touch()
    at = kernel.stat().st_ctime
    assert "6.1.0-40-amd64" in host.reboot_reason(tmp_path, at - 9, at + 9)
    assert not host.reboot_reason(tmp_path, at + 1, at + 9)
    assert not host.reboot_reason(tmp_path, at - 9, at - 1)
    (tmp_path / "run/reboot-required").touch()
    (tmp_path / "run/reboot-required.pkgs").write_text("libc6\ndbus\nlibc6\n")
    assert host.reboot_reason(tmp_path, at + 1, at + 9) == "dbus, libc6 changed"


def test_only_an_installed_machine_is_managed(tmp_path: Path) -> None:
    (release := tmp_path / "opt/holdfast/1.0").mkdir(parents=True)
    (release / "manifest.json").touch()
    release.with_name("incomplete").mkdir()
    release.with_name("current").symlink_to(release)
    observer = host.HostObserver(tmp_path / "control", tmp_path)
    assert not observer.observe().host.managed
    (tmp_path / "machine/requests").mkdir(parents=True)
    seen = observer.observe().host
    assert (seen.managed, seen.currentRelease, [*seen.installedReleases]) == (True, "1.0", ["1.0"])


@pytest.mark.parametrize(("remote_at", "expected_s"), [(101, 0), (129, 0), (90, 10), (140, -10)])
def test_a_slow_call_is_no_clock_offset(remote_at: int, expected_s: int) -> None:
    assert reporter.certain_offset_s(100, remote_at, 130) == expected_s
