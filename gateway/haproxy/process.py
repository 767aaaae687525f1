"""Starts, finds, reloads and stops HAProxy's master process.

The master is a daemon whose working directory is the data plane's. If the agent is root, so is the
master, which reads the files and accepts no connections. The workers are unprivileged.

To reload, a master executes the path with which it was started. If HAProxy is to run from another
path, a new master takes over the listening sockets, and the old one exits after its last worker.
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

from holdfast.gateway.haproxy.config import ProxyHost
from holdfast.gateway.haproxy.directory import HaproxyError, send_command, write_private
from holdfast.system.packages import installed_programs
from holdfast.system.packages.outside_programs import HAPROXY

CONFIG_FILE = "haproxy.cfg"
MASTER_SOCKET = "master.sock"
_PID_FILE = "master.pid"
"""The agent writes it, because HAProxy's own is empty during a reload."""
_OWN_PID_FILE = "haproxy.pid"
"""HAProxy's own, which names a new master even if the agent was stopped during the takeover."""
_PROGRAM_FILE = "master.program"
"""The master's ID and the path that started it. A script's path is not in the master's argv[0]."""
_LOAD_TIMEOUT_S = 120
_CANCELLED_S = 10
_DESCRIPTORS_MIN = 65536
_BYTES_PER_DESCRIPTOR = 64 << 10
"""Of the machine's memory. HAProxy's tables grow with its limit, even while it is idle."""
_REPLACED_CODE = re.compile(rb" r-xp .* /(?!memfd:|dev/).* \(deleted\)$", re.MULTILINE)
_MASTER = re.compile(r"^(\d+)\s+master\s+(\d+)\s+\[failed: (\d+)\]", re.MULTILINE)
_ADMIN_SOCKET = re.compile(r"^unix@(\S+) admin", re.MULTILINE)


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
    memory_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    affordable = max(memory_bytes // _BYTES_PER_DESCRIPTOR, _DESCRIPTORS_MIN)
    descriptor_limit = min(descriptor_limit, affordable)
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
    for name in (_OWN_PID_FILE, _PID_FILE):
        with contextlib.suppress(OSError, ValueError):
            if _belongs_to(pid := int((directory / name).read_text()), directory):
                return pid
    return None


async def start(directory: Path, executable: str) -> None:
    """Start a master with the configuration in the directory. Raises HaproxyError."""
    await terminate(directory)
    await _start_master(directory, executable)


async def _start_master(directory: Path, executable: str, *arguments: str) -> None:
    program = await asyncio.to_thread(_locate, executable) or executable
    master = f"unix@{MASTER_SOCKET},mode,600"
    await _run(directory, program, "-W", "-D", "-S", master, "-p", _OWN_PID_FILE, *arguments)
    pid, _, _ = await _master_state(directory, 0)
    write_private(directory / _PID_FILE, b"%d" % pid)
    write_private(directory / _PROGRAM_FILE, os.fsencode(f"{pid} {program}"))


async def _replace_master(directory: Path, executable: str) -> None:
    """Start a master that takes the worker's sockets, and tells the old master to finish."""
    pid, _, _ = await _master_state(directory, 0)
    master, saved = directory / MASTER_SOCKET, directory / f"{MASTER_SOCKET}.saved"
    admin = _ADMIN_SOCKET.search(await send_command(master, "@1 show cli sockets"))
    if admin is None:
        raise HaproxyError("HAProxy's worker does not offer its listening sockets")
    # A new master replaces the socket's file even if it then fails to bind a port.
    saved.unlink(missing_ok=True)
    saved.hardlink_to(master)
    try:
        await _start_master(directory, executable, "-x", admin[1], "-sf", str(pid))
    except HaproxyError:
        if master_pid(directory) == pid:
            saved.replace(master)
        raise
    finally:
        saved.unlink(missing_ok=True)


async def reload(directory: Path, executable: str) -> None:
    """Replace the worker by one with the configuration in the directory.

    Raises HaproxyError if that fails. The old worker then keeps serving.
    """
    if await asyncio.to_thread(_runs_other_program, directory, executable):
        await _replace_master(directory, executable)
        return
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


async def needs_update(directory: Path, executable: str) -> bool:
    """Return whether `reload` would change the HAProxy that runs, or one of its libraries."""
    if is_outdated(directory):
        return True
    return await asyncio.to_thread(_runs_other_program, directory, executable)


def _runs_other_program(directory: Path, executable: str) -> bool:
    running, wanted = _master_program(directory), _locate(executable)
    return bool(running and wanted and running != wanted)


def _master_program(directory: Path) -> str:
    """Return the path with which the master was started, or "" if that is unknown."""
    pid = master_pid(directory)
    with contextlib.suppress(OSError):
        owner, _, program = os.fsdecode((directory / _PROGRAM_FILE).read_bytes()).partition(" ")
        if owner == str(pid):
            return program
    with contextlib.suppress(OSError):
        return _first_argument(Path(f"/proc/{pid}"))
    return ""


def _first_argument(process: Path) -> str:
    return os.fsdecode((process / "cmdline").read_bytes().partition(b"\0")[0])


def is_outdated(directory: Path) -> bool:
    """Return whether the master's executable or one of its libraries was replaced on disk.

    Switching a link in its path counts too, as `bin/update-haproxy` does.
    """
    master = Path(f"/proc/{master_pid(directory)}")
    try:
        if _REPLACED_CODE.search((master / "maps").read_bytes()):
            return True
        return not (master / "exe").samefile(_first_argument(master))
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
        status = await _wait(child, _LOAD_TIMEOUT_S)
    except asyncio.CancelledError:
        await _wait(child, _CANCELLED_S)  # It exits as soon as the daemon runs.
        raise
    if status is None:
        return f"it gave no answer in {_LOAD_TIMEOUT_S} s"
    if status:
        alerts = output.read_text(errors="replace").split("[ALERT]")[1:]  # Each may span lines.
        reason = alerts[0] if alerts else f"exit status {status}"
        return " ".join(reason.split())[:500]
    return ""


async def _wait(child: asyncio.subprocess.Process, timeout_s: float) -> int | None:
    """Return a command's exit status, or kill it after the timeout and return None."""
    try:
        return await asyncio.wait_for(child.wait(), timeout_s)
    except TimeoutError:
        with contextlib.suppress(ProcessLookupError):
            child.kill()
        await child.wait()
        return None
