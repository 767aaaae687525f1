"""Reads what a program reports about its machine. It blocks, and needs no privilege."""

from __future__ import annotations

import contextlib
import math
import os
import re
import time
from pathlib import Path

from holdfast.api import build_info
from holdfast.api.features.machines import file_systems, installed_files
from holdfast.api.features.machines.spool import RequestSpool
from holdfast.api.features.machines.volume_owners import VolumeOwners
from holdfast.api.features.volumes import forecast
from holdfast.api.local import gateway_files
from holdfast.api.machines.v1.machines_pb2 import MachineStatus
from holdfast.api.rpc.v1.machine_reports_pb2 import MachineReport
from holdfast.system.packages import installed_programs
from holdfast.system.text.phrases import join_first, truncate

ROOT = Path("/")
FIRST_SURVEY_S, SURVEY_INTERVAL_S = 10.0, 600.0
"""When the outside programs are asked for their versions, which must not delay a start."""
_LIBRARIES_INTERVAL_S = 60.0
_FILES_INTERVAL_S = 5.0
_RELEASES_MAX = 20
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
_REPLACED_LIBRARY = re.compile(r"/(lib(?:c|ssl|crypto)\.so\.\d+)[^/\n]* \(deleted\)$", re.MULTILINE)
"""Finds libc and OpenSSL in /proc/PID/maps, if the mapped file is no longer the installed one."""
_SYSTEM_SLICES = ("sys/fs/cgroup/system.slice", "sys/fs/cgroup/systemd/system.slice")
"""Where systemd keeps its services, with cgroup v2 and v1."""


class HostObserver:
    """Observes the machine of the program that keeps its data in `data_dir`."""

    def __init__(self, data_dir: Path, root: Path = ROOT, *, is_node: bool = False) -> None:
        self.spool = RequestSpool(data_dir.parent / "machine")
        self.directories = [data_dir]
        """The directories whose disks are watched."""
        self._root = root
        self._data_dir = data_dir
        self._files = MachineReport()
        self._volume_owners = VolumeOwners(data_dir)
        self._files_at = -math.inf
        self._trends: dict[int, forecast.DiskTrend] = {}  # by device
        self._is_node = is_node
        self._outdated: list[str] = []
        self._haproxy = ""
        self._survey_at = time.monotonic() + FIRST_SURVEY_S
        self._libraries, self._libraries_at = "", -math.inf

    def observe(self) -> MachineReport:
        """Return a report without the clock's offset. Raises OSError."""
        root = self._root
        booted_at = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
        report = MachineReport(
            host=_describe_system(root),
            release=build_info.version(),
            reboot_required=reboot_reason(root, booted_at, time.time()) or self._library_reason(),
            filling_directories=self._filling_directories(),
            # The control node's unit may not ask the kernel.
            clock_synchronized=(root / "run/systemd/timesync/synchronized").exists(),
        )
        report.MergeFrom(self._observe_files())
        report.host.outdatedPrograms.extend(self._outdated_programs())
        if self._haproxy and gateway_files.is_in_use(self._data_dir):
            report.stale_haproxy = installed_programs.haproxy_staleness(self._haproxy, time.time())
        with contextlib.suppress(PermissionError):  # The report must get out to say why.
            self._add_executor(report)
        return report

    def _add_executor(self, report: MachineReport) -> None:
        if self.spool.has_executor():
            report.host.managed = True
            # The result is read first, so that the releases are at least as new as it.
            if (journal := self.spool.journal()).HasField("result"):
                report.host.result.CopyFrom(journal.result)
            _add_releases(self._root / "opt/holdfast", report.host)

    def _observe_files(self) -> MachineReport:
        """Return the fields about files. While one is set, they are measured for each report."""
        if not self._files.ByteSize() and time.monotonic() < self._files_at:
            return self._files
        self._files_at = time.monotonic() + _FILES_INTERVAL_S
        found, cgroups = MachineReport(), _text(self._root / "proc/self/cgroup")
        if installed_files.is_unit(self._data_dir, cgroups):
            found.file_faults.extend(file_systems.find_faults(self._data_dir))
            with contextlib.suppress(OSError):  # One of the faults explains it.
                found.changed_volumes.extend(self._volume_owners.observe() if self._is_node else ())
        try:
            found.lost_files.extend(installed_files.find_lost(self._data_dir, cgroups, self._root))
        except PermissionError as error:
            found.file_faults.append(f"{error.filename} cannot be read")
        self._files = found
        return found

    def _library_reason(self) -> str:
        if time.monotonic() >= self._libraries_at:
            self._libraries_at = time.monotonic() + _LIBRARIES_INTERVAL_S
            self._libraries = _describe_replaced_libraries(self._root)
        return self._libraries

    def _outdated_programs(self) -> list[str]:
        if time.monotonic() >= self._survey_at:
            self._survey_at = time.monotonic() + SURVEY_INTERVAL_S
            installed = installed_programs.survey(is_node=self._is_node)
            self._outdated = [each.problem for each in installed if each.path and each.problem]
            self._haproxy = installed_programs.find_haproxy() if self._is_node else ""
        return self._outdated

    def _filling_directories(self) -> list[str]:
        filling: dict[int, str] = {}
        for directory in self.directories:
            with contextlib.suppress(OSError):
                device, usage = directory.stat().st_dev, os.statvfs(directory)
                sample = forecast.FreeSpace(time.monotonic(), usage.f_bavail * usage.f_frsize)
                trend = self._trends.setdefault(device, forecast.DiskTrend())
                if trend.is_filling(sample, usage.f_blocks * usage.f_frsize):
                    filling.setdefault(device, str(directory))
        return list(filling.values())


def boot_id(root: Path = ROOT) -> str:
    """Return the ID of this boot."""
    return _text(root / "proc/sys/kernel/random/boot_id")


def reboot_reason(root: Path, booted_at: float, now: float) -> str:
    """Return why the operating system needs a reboot, or "".

    Debian's kernel packages create /run/reboot-required only if unattended-upgrades is installed,
    so a kernel that was installed since the boot also counts. Comparing versions instead would
    reboot a machine again and again whose boot loader chooses an older kernel.
    """
    if (root / "run/reboot-required").exists():
        packages = sorted(set(_text(root / "run/reboot-required.pkgs").split()))
        reason = f"{join_first(packages, 3)} changed" if packages else "/run/reboot-required exists"
        return truncate(reason, 256)
    with contextlib.suppress(OSError):
        for kernel in sorted((root / "boot").glob("vmlinuz-*")):
            if booted_at < kernel.stat().st_ctime <= now:  # dpkg keeps the package's mtime.
                return f"the kernel {kernel.name.removeprefix('vmlinuz-')} was installed"
    return ""


def _describe_replaced_libraries(root: Path) -> str:
    """Return which replaced libraries Holdfast's programs still map, as a reason to reboot, or "".

    needrestart leaves Holdfast's units alone, so nothing else restarts them. This covers the
    calling process, and those of the units that it has the right to inspect.
    """
    processes = {"self"}
    for services in _SYSTEM_SLICES:
        with contextlib.suppress(OSError):
            for unit in (root / services).glob("holdfast-*.service"):
                processes.update(_text(unit / "cgroup.procs").split())
    maps = (_text(root / "proc" / process / "maps") for process in processes)
    names = sorted({name for text in maps for name in _REPLACED_LIBRARY.findall(text)})
    return f"Holdfast's programs still use the replaced {join_first(names, 3)}" if names else ""


def _describe_system(root: Path) -> MachineStatus:
    pairs = (line.partition("=") for line in _text(root / "etc/os-release").splitlines())
    system, processor = {key: value.strip("\"'") for key, _, value in pairs}, os.uname().machine
    return MachineStatus(
        osImage=system.get("PRETTY_NAME") or None,
        osID=system.get("ID") or None,
        osVersion=system.get("VERSION_ID") or None,
        architecture=_ARCHITECTURES.get(processor, processor),
        machineID=_text(root / "etc/machine-id") or None,
        bootID=boot_id(root) or None,
    )


def _add_releases(directory: Path, status: MachineStatus) -> None:
    complete = (manifest.parent for manifest in directory.glob("[!.]*/manifest.json"))
    names = sorted(path.name for path in complete if not path.is_symlink())
    status.installedReleases.extend(names[-_RELEASES_MAX:])
    with contextlib.suppress(OSError):
        status.currentRelease = (directory / "current").readlink().name


def _text(path: Path) -> str:
    try:
        return path.read_text("utf-8", "replace").strip()
    except OSError:
        return ""
