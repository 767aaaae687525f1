"""Collect facts about this machine: Python, memory, kernel, cgroups, clock, disks and tools.

`scope.up` is true if `holdfast up` runs, or will run, the whole cluster on this machine.
"""

from __future__ import annotations

import asyncio
import ctypes
import errno
import functools
import os
import platform
import re
import shutil
import statistics
import tempfile
import time
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path
from typing import NamedTuple

from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors.runner import in_daemon_thread
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.program_table import GATEWAY, MachineRole
from holdfast.runtime import endpoints
from holdfast.system.packages import installed_programs, outside_programs

SYSCTLS, CGROUPS = Path("/proc/sys"), Path("/sys/fs/cgroup")
MODULES = {
    "overlay": "overlay",
    "br_netfilter": "net/bridge/bridge-nf-call-iptables",
    "nf_conntrack": "net/netfilter/nf_conntrack_max",
}
"""The kernel modules that pods and Services need.

Each maps to the file system or sysctl whose presence shows that the module is loaded.
"""


class ExternalTool(NamedTuple):
    """An external program that a node needs."""

    package: str
    """The Debian package that provides the program."""
    paths: tuple[str, ...] = ()
    """Where to look for the program. If empty, it is looked up in PATH."""
    version_arguments: tuple[str, ...] | None = None
    """The arguments that make it print its version, or None if it cannot."""


TOOLS = {
    program.name: ExternalTool(program.package, program.paths, program.version_arguments)
    for program in outside_programs.PROGRAMS
    if not program.is_optional and program is not outside_programs.SYSTEMD
}
"""The programs that every node needs, however it is started."""
SYNCS, SYNCED_BYTES = 15, 4096
"""The number and the size of the synced writes with which the disk's latency is measured."""
_NOT_SYNCHRONIZED = 5  # TIME_ERROR of adjtimex(2)


async def collect_python(_scope: CheckScope) -> facts.PythonFact:
    """Collect the Python version and any missing dependencies."""
    distribution = metadata.distribution("holdfast")
    needed = [
        re.split(r"[^\w.-]", text, maxsplit=1)[0]
        for text in distribution.requires or ()
        if "extra ==" not in text
    ]
    required = distribution.metadata["Requires-Python"]
    return facts.PythonFact(platform.python_version(), required, tuple(filter(_is_missing, needed)))


def _is_missing(name: str) -> bool:
    try:
        metadata.distribution(name)
    except metadata.PackageNotFoundError:
        return True
    return False


async def collect_memory(scope: CheckScope) -> facts.MemoryFact:
    """Collect the memory and swap sizes from /proc/meminfo."""
    lines = Path("/proc/meminfo").read_text("ascii").splitlines()
    sizes = {line.split(":")[0]: int(line.split()[1]) << 10 for line in lines}
    cgroups_fact = await collect_cgroups(scope)
    if cgroups_fact is None:  # This machine is not a worker node, so swap does not matter.
        return facts.MemoryFact(sizes["MemTotal"], sizes["MemAvailable"])
    swap = (sizes.get("SwapTotal", 0), platform.release(), cgroups_fact.version)
    return facts.MemoryFact(sizes["MemTotal"], sizes["MemAvailable"], *swap)


async def collect_kernel(scope: CheckScope) -> facts.KernelFact:
    """Collect the kernel's version and settings. A loadable module does not count as missing."""
    release, missing = platform.release(), []
    if MachineRole.NODE in scope.roles:
        loadable = _read_or_empty(Path(f"/lib/modules/{release}/modules.dep"))
        file_systems = _read_or_empty(Path("/proc/filesystems")).split()
        missing = [
            name
            for name, indicator in MODULES.items()
            if indicator not in file_systems
            and not (SYSCTLS / indicator).exists()
            and not re.search(rf"/{name}\.ko", loadable)
        ]
    return facts.KernelFact(
        release,
        tuple(missing),
        _sysctl("vm/panic_on_oom"),
        _sysctl("net/netfilter/nf_conntrack_count"),
        _sysctl("net/netfilter/nf_conntrack_max"),
        MachineRole.NODE in scope.roles and not scope.up and lacks_module("vxlan", release),
    )


def lacks_module(name: str, release: str, root: Path = Path("/")) -> bool:
    """Return whether a module is known to be neither loaded, built in nor loadable.

    A container has no list of the modules, although its host may load them on demand.
    """
    directory = root / "lib/modules" / release
    listed = "".join(_read_or_empty(directory / f"modules.{kind}") for kind in ("dep", "builtin"))
    return (
        bool(listed) and f"/{name}.ko" not in listed and not (root / "sys/module" / name).exists()
    )


def _read_or_empty(path: Path) -> str:
    try:
        return path.read_text("utf-8")
    except OSError:
        return ""


def _sysctl(setting: str) -> int:
    return int(_read_or_empty(SYSCTLS / setting) or 0)


async def collect_cgroups(scope: CheckScope) -> facts.CgroupsFact | None:
    """Collect the cgroup version and controllers. v1 has a directory per controller, v2 a list."""
    if MachineRole.NODE not in scope.roles:
        return None
    unified = CGROUPS / "cgroup.controllers"
    if unified.exists():
        return facts.CgroupsFact(2, frozenset(unified.read_text("ascii").split()))
    names = (name for folder in CGROUPS.iterdir() for name in folder.name.split(","))
    return facts.CgroupsFact(1, frozenset(names))


async def collect_clock(scope: CheckScope) -> facts.ClockFact:
    """Collect whether the clock is synchronized, with a read-only call of adjtimex(2)."""
    timex = ctypes.create_string_buffer(512)  # struct timex has 208 bytes
    state = ctypes.CDLL(None, use_errno=True).adjtimex(timex)
    if state < 0:
        raise OSError(ctypes.get_errno(), "the kernel does not report its clock status")
    return facts.ClockFact(state != _NOT_SYNCHRONIZED, single_machine=scope.up)


async def collect_disks(scope: CheckScope) -> facts.DisksFact:
    """Collect the free space for the data directories and for the system's runtime."""
    directories = [scope.settings.data_dir, *(instance.directory for instance in scope.programs)]
    if MachineRole.NODE in scope.roles and not scope.up:
        directories.append(endpoints.SYSTEM_ROOT)
    return await in_daemon_thread(lambda: facts.DisksFact(tuple(_disks(directories))))


def _disks(directories: list[Path]) -> Iterator[facts.DiskFact]:
    seen = set()
    for directory in map(nearest_existing, directories):
        if (device := directory.stat().st_dev) in seen:
            continue
        seen.add(device)
        usage, inodes = shutil.disk_usage(directory), os.statvfs(directory)
        free_inode_share = inodes.f_favail / inodes.f_files if inodes.f_files else 1.0
        yield facts.DiskFact(str(directory), usage.total, usage.free, free_inode_share)


def nearest_existing(directory: Path) -> Path:
    """Return the directory, or its nearest ancestor that exists."""
    return next(candidate for candidate in (directory, *directory.parents) if candidate.is_dir())


async def collect_sync_latency(scope: CheckScope) -> facts.SyncLatencyFact | None:
    """Measure the latency of synced writes with an anonymous file in a control node's directory."""
    if MachineRole.CONTROL not in scope.roles:
        return None
    directories = [instance.directory for instance in scope.instances_of("control")] or [
        scope.settings.data_dir
    ]
    directory = nearest_existing(directories[0])
    if not os.access(directory, os.W_OK):  # The runner reports the path, not the text "closed".
        raise PermissionError(errno.EACCES, "closed", str(directory))
    return facts.SyncLatencyFact(
        str(directory), await in_daemon_thread(lambda: _median_sync_s(directory))
    )


def _median_sync_s(directory: Path) -> float:
    durations = []
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        for _ in range(SYNCS):
            started_at = time.perf_counter()
            file.write(bytes(SYNCED_BYTES))
            os.fdatasync(file.fileno())
            durations.append(time.perf_counter() - started_at)
    return statistics.median(durations)


def _kernel_has_wireguard() -> bool:
    module = Path("/lib/modules", os.uname().release, "kernel/drivers/net/wireguard")
    return module.exists() or Path("/sys/module/wireguard").exists()


async def collect_tools(scope: CheckScope) -> facts.ToolsFact | None:
    """Collect which outside programs are installed, and their versions."""
    is_node = MachineRole.NODE in scope.roles
    if not is_node and (scope.up or MachineRole.CONTROL not in scope.roles):
        return None
    required = set(TOOLS)
    has_gateway = bool(scope.instances_of(GATEWAY.name))
    if has_gateway:  # Only a node whose gateway is in use needs HAProxy.
        required.add(outside_programs.HAPROXY.name)
    programs = await asyncio.gather(
        *(
            in_daemon_thread(functools.partial(installed_programs.find, program))
            for program in outside_programs.used_by(is_node=is_node)
            if not (scope.up and program is outside_programs.SYSTEMD)
            and not (program is outside_programs.WIREGUARD_GO and _kernel_has_wireguard())
        )
    )
    missing = [each.program for each in programs if not each.path]
    haproxy = next((each.path for each in programs if each.program is outside_programs.HAPROXY), "")
    return facts.ToolsFact(
        {each.program.name: each.version for each in programs if each.version},
        tuple(program.package for program in missing if program.name in required),
        scope.preflight,
        tuple(program.name for program in missing if program.is_optional),
        has_gateway,
        haproxy and installed_programs.haproxy_staleness(haproxy, time.time()),
    )
