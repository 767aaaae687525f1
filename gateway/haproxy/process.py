"""Starts, finds, reloads and stops HAProxy's master process.

The master is a daemon whose working directory is the data plane's. If the agent is root, so is the
master, which reads the files and accepts no connections. The workers are unprivileged.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import pwd
import re
import resource
import shutil
import signal
import socket
from pathlib import Path

from holdfast.api import installed_programs
from holdfast.api.outside_programs import HAPROXY
from holdfast.gateway.haproxy.config import ProxyHost
from holdfast.gateway.haproxy.directory import HaproxyError, send_command, write_private

CONFIG_FILE = "haproxy.cfg"
MASTER_SOCKET = "master.sock"
_PID_FILE = "master.pid"
"""The agent writes it, because HAProxy's own is empty during a reload."""
_LOAD_TIMEOUT_S = 120
_REPLACED_CODE = re.compile(rb" r-xp .* /(?!memfd:|dev/).* \(deleted\)$", re.MULTILINE)
_MASTER = re.compile(r"^(\d+)\s+master\s+(\d+)\s+\[failed: (\d+)\]", re.MULTILINE)


def inspect_host() -> ProxyHost:
    """Return the facts about this machine that the configuration depends on."""
    account = None
    if os.geteuid() == 0:
        account = (65534, 65534)
        for name in ("nobody", "haproxy"):
            with contextlib.suppress(KeyError):
                user = pwd.getpwnam(name)
                account = (user.pw_uid, user.pw_gid)
    has_ipv6 = not bind_error(socket.AF_INET6, 0)
    _, descriptor_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    return ProxyHost(account, has_ipv6, descriptor_limit, len(os.sched_getaffinity(0)))


def bind_error(family: socket.AddressFamily, port: int) -> str:
    """Return why a TCP port cannot be bound on all addresses, or ""."""
    try:
        with socket.socket(family) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            probe.bind(("", port))
    except OSError as error:
        return error.strerror or str(error)
    return ""


def _belongs_to(pid: int, directory: Path) -> bool:
    with contextlib.suppress(OSError):
        arguments = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        has_config = CONFIG_FILE.encode() in arguments
        try:
            # A master has no arguments for a moment while it executes itself again.
            return (has_config or arguments == [b""]) and directory.samefile(f"/proc/{pid}/cwd")
        except PermissionError:
            # The agent's systemd unit lacks CAP_SYS_PTRACE, which a worker's directory needs.
            return has_config and os.geteuid() == 0 and _cgroups(str(pid)) == _cgroups("self")
    return False


def _cgroups(process: str) -> bytes:
    return Path(f"/proc/{process}/cgroup").read_bytes()


def master_pid(directory: Path) -> int | None:
    """Return the ID of the running master. A stale file, as after a reboot, gives None."""
    try:
        pid = int((directory / _PID_FILE).read_text())
    except (OSError, ValueError):
        return None
    return pid if _belongs_to(pid, directory) else None


async def start(directory: Path, executable: str) -> None:
    """Start a master with the configuration in the directory. Raises HaproxyError."""
    await terminate(directory)
    master = f"unix@{MASTER_SOCKET},mode,600"
    await _run(directory, executable, "-W", "-D", "-S", master)
    pid, _, _ = await _master_state(directory, 0)
    write_private(directory / _PID_FILE, b"%d" % pid)


async def reload(directory: Path, executable: str) -> None:
    """Replace the worker by one with the configuration in the directory.

    Raises HaproxyError if that fails. The old worker then keeps serving.
    """
    if is_outdated(directory):
        # The master executes the new file, and its workers exit if that does not even start.
        await _run(directory, executable, "-c")
    _, reloads_before, _ = await _master_state(directory, 0)
    # Some versions close the connection without a response.
    with contextlib.suppress(HaproxyError):
        await send_command(directory / MASTER_SOCKET, "reload")
    _, _, failures = await _master_state(directory, reloads_before + 1)
    if failures:
        await _run(directory, executable, "-c")
        raise HaproxyError("HAProxy could not load its new configuration")


def is_outdated(directory: Path) -> bool:
    """Return whether the master's executable or one of its libraries was replaced on disk.

    An upgrade replaces the HAProxy in Holdfast's package by switching a link in its path.
    """
    master = Path(f"/proc/{master_pid(directory)}")
    try:
        if _REPLACED_CODE.search((master / "maps").read_bytes()):
            return True
        program = os.fsdecode((master / "cmdline").read_bytes().partition(b"\0")[0])
        return not (master / "exe").samefile(program)
    except OSError:
        return False


async def replaced_workers(directory: Path) -> list[str]:
    """Return the process IDs of the workers that are finishing their connections."""
    response = await send_command(directory / MASTER_SOCKET, "show proc")
    return re.findall(r"^(\d+)\s+worker", response.partition("# old workers")[2], re.MULTILINE)


async def terminate(directory: Path) -> None:
    """Kill the master and the workers that run in a directory, and wait until they have exited."""
    while pids := await asyncio.to_thread(_processes, directory):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        await asyncio.sleep(0.01)


def _processes(directory: Path) -> list[int]:
    pids = (int(path.name) for path in Path("/proc").iterdir() if path.name.isdigit())
    return [pid for pid in pids if _belongs_to(pid, directory)]


async def _master_state(directory: Path, reloads_min: int) -> tuple[int, int, int]:
    """Return the master's ID, its number of reloads, and how many of the latest ones failed.

    This waits for `reloads_min` reloads. The master has no socket while it executes itself again.
    """
    deadline = asyncio.get_running_loop().time() + _LOAD_TIMEOUT_S
    while asyncio.get_running_loop().time() < deadline:
        with contextlib.suppress(HaproxyError):
            row = _MASTER.search(await send_command(directory / MASTER_SOCKET, "show proc"))
            if row and int(row[2]) >= reloads_min:
                return int(row[1]), int(row[2]), int(row[3])
        if master_pid(directory) is None:
            pids = await asyncio.to_thread(_processes, directory)
            if not pids:
                break
        await asyncio.sleep(0.005)
    raise HaproxyError("HAProxy's master process does not respond")


async def config_error(directory: Path, executable: str, name: str) -> str:
    """Return why HAProxy rejects a configuration file, or "". Raises HaproxyError."""
    return await _execute(directory, executable, "-f", name, "-c")


async def _run(directory: Path, executable: str, *arguments: str) -> None:
    if error := await _execute(directory, executable, "-f", CONFIG_FILE, *arguments):
        raise HaproxyError(f"HAProxy does not start: {error}")


def _locate(executable: str) -> str | None:
    """Return an executable's absolute path. The name "haproxy" stands for the best copy."""
    if executable == HAPROXY.name:
        executable = installed_programs.find_haproxy()
    search_path = os.pathsep.join([*os.get_exec_path(), "/usr/local/sbin", "/usr/sbin"])
    program = shutil.which(executable, path=search_path)
    return program and str(Path(program).absolute())


async def _execute(directory: Path, executable: str, *arguments: str) -> str:
    program = await asyncio.to_thread(_locate, executable)
    installed = await asyncio.to_thread(installed_programs.examine, HAPROXY, program)
    if program is None:
        raise HaproxyError(f"{executable} was not found: {installed.cure}")
    if installed.error:
        raise HaproxyError(installed.error)
    output = directory / "haproxy.out"
    with output.open("wb") as file:
        child = await asyncio.create_subprocess_exec(
            program,
            *arguments,
            cwd=directory,
            env={},  # HAProxy would use the agent's NOTIFY_SOCKET.
            stdin=asyncio.subprocess.DEVNULL,
            stdout=file,
            stderr=file,
            start_new_session=True,
            extra_groups=[] if os.geteuid() == 0 else None,
        )
    try:
        status = await child.wait()
    except asyncio.CancelledError:
        await child.wait()  # It exits as soon as the daemon runs.
        raise
    if status:
        alerts = output.read_text(errors="replace").split("[ALERT]")[1:]  # Each may span lines.
        reason = alerts[0] if alerts else f"exit status {status}"
        return " ".join(reason.split())[:500]
    return ""
