"""Boot, pause, enter and kill a test machine, which is systemd-nspawn in dedicated cgroups.

The cgroups contain every process of the machine, so this module keeps no other state. Any process
on the host can therefore control a machine, given its name.
"""

from __future__ import annotations

import contextlib
import os
import re
import select
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from tests.machines.disks import Disk

BOOT_S = 120.0
END_S = 30.0
"""How long a machine's processes may take to exit after SIGKILL."""
CONSOLE_LINES = 15
"""How many lines of the console log to quote when a machine fails to boot."""
WRITEBACK_S = 30
"""The interval between syncs of a machine's disk.

It matches the kernel's default writeback delay. The host may be configured to wait longer.
"""
_REBOOT = 133
"""The exit status with which systemd-nspawn requests a reboot."""
_SUPERVISOR = f"""
again=$1 disk=$2
shift 2
groups=
until [ "$1" = -- ]; do
    echo 0 >"$1/power/cgroup.procs"
    groups="$groups $1"
    shift
done
shift
{{
    while sleep {WRITEBACK_S}; do sync --file-system "$disk"; done &
    boot=1
    while (
        for group in $groups; do
            mkdir "$group/$boot"
            echo 0 >"$group/$boot/cgroup.procs"
        done
        exec "$@"
    ); [ $? = {_REBOOT} ] && eval "$again"; do boot=$((boot + 1)); done
    trap '' TERM
    kill $(cat "${{groups##* }}/power/cgroup.procs")
}} >&2 &
echo $!
"""
"""A detached shell script that restarts the machine on reboot, and outlives the boot command.

Its arguments are a command to run before each reboot (`again`), the root directory of the disk, the
machine's cgroup directories, `--`, and the systemd-nspawn command. It prints its PID.

The script runs in its own cgroup, "power", and each boot gets a new cgroup next to it, because
cgroup v2 delegates controllers only below a cgroup without processes.
"""
_SYSTEM_CALLS = "@keyring bpf @mount @privileged"
"""The system calls that runc needs beyond the default of systemd-nspawn."""
_ENVIRONMENT = {"SYSTEMD_NSPAWN_API_VFS_WRITABLE": "network"}
"""A machine may set its own net.* sysctls. All others belong to the host."""
_FUSE_MOUNT = re.compile(r"^\d+ \d+ 0:(\d+) .* - fuse[. ]", re.MULTILINE)
"""Finds the number of a FUSE connection in a line of mountinfo."""
_ABORT_FUSE = """
mount -t fusectl none /sys/fs/fuse/connections
for number; do echo 1 >"/sys/fs/fuse/connections/$number/abort"; done
"""


class Boot:
    """The processes of a machine. `group` names its cgroups, as "SET/MACHINE".

    A set is a group of test machines that share a network.
    """

    def __init__(self, group: str) -> None:
        self._group = group

    @contextlib.contextmanager
    def starting(
        self, disk: Disk, namespace: Path, console: Path, reboot_command: str
    ) -> Iterator[None]:
        """Start the machine, and wait at the end of the block until it has booted.

        `reboot_command` is a shell command to run whenever the machine reboots.
        """
        folders = [str(folder) for folder in self._create_cgroups()]
        command = [
            "systemd-nspawn", "--quiet", "--boot", "--register=no", "--keep-unit",
            f"--directory={disk.root}", f"--machine={self._group.replace('/', '-')}",
            f"--hostname={self._group.rpartition('/')[2]}",
            f"--network-namespace-path={namespace}", *disk.binds,
            "--capability=all", f"--system-call-filter={_SYSTEM_CALLS}",
            "--resolv-conf=off", "--timezone=off", "--link-journal=no", "--notify-ready=yes",
        ]  # fmt: skip
        with (
            tempfile.TemporaryDirectory(prefix="hfm-") as directory,
            socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as ready,
            console.open("ab") as output,
        ):
            ready.bind(f"{directory}/ready")
            supervisor = subprocess.run(
                ["sh", "-c", _SUPERVISOR, "sh", reboot_command, str(disk.root),
                 *folders, "--", *command],
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=output, check=True,
                start_new_session=True,
                env={**os.environ, **_ENVIRONMENT, "NOTIFY_SOCKET": f"{directory}/ready"},
            )  # fmt: skip
            yield
            _wait_ready(ready, int(supervisor.stdout), console)

    def kill(self) -> None:
        """Kill all processes, wait for them, and remove the cgroups."""
        deadline = time.monotonic() + END_S
        self._abort_fuse_connections()
        self.pause(False)
        while self._cgroup_dirs():
            for pid in self.pids():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            for folder in self._cgroup_dirs():
                _remove(folder)
            if time.monotonic() > deadline:
                raise RuntimeError(f"processes of {self._group} did not exit: {self.pids()}")
            time.sleep(0.02)

    def pause(self, stop: bool) -> None:
        """Freeze all processes if `stop` is true, and otherwise thaw them."""
        for folder in self._cgroup_dirs():
            for file, words in (("freezer.state", "THAWED FROZEN"), ("cgroup.freeze", "0 1")):
                if (folder / file).exists():
                    (folder / file).write_text(words.split()[stop])

    def set_cpu_weight(self, processes: int) -> list[str]:
        """Give the group the CPU weight of this many ordinary processes, from 1 to 100.

        The group is created if its parent exists. Return the command prefix that joins it, which
        is empty on a host without the cpu controller.
        """
        for hierarchy in _hierarchies():
            folder = hierarchy / self._group
            for file, default in (("cpu.shares", 1024), ("cpu.weight", 100)):
                if (folder / file).exists() or (folder.parent / file).exists():
                    folder.mkdir(exist_ok=True)
                    (folder / file).write_text(str(default * processes))
                    return _joining(folder)
        return []

    def limit_processes(self, count: int) -> None:
        """Limit the processes of this boot, in the cgroup that the machine sees as its root."""
        for folder in self._cgroup_dirs():
            for file in folder.glob("[0-9]*/pids.max"):
                file.write_text(str(count))

    @property
    def on(self) -> bool:
        """Return whether the machine has any process."""
        return bool(self.pids())

    def entering(self) -> list[str]:
        """Return the command prefix that runs a program on the machine as root."""
        for pid in self.pids():
            with contextlib.suppress(OSError):
                status = Path(f"/proc/{pid}/status").read_text()
                nspid_line = next(line for line in status.splitlines() if line.startswith("NSpid:"))
                if nspid_line.split()[2:] == ["1"]:
                    return [*self._joining_cpu_share(), "nsenter", "--all", f"--target={pid}"]
        raise RuntimeError(f"{self._group} is off")

    def _abort_fuse_connections(self) -> None:
        """Fail all requests to the FUSE servers that run on this machine.

        A killed server may be the last user of a file system on a loop device that it serves
        itself. It would then wait forever for its own reply.
        """
        connections: set[str] = set()
        for pid in self.pids():
            with contextlib.suppress(OSError):
                is_inside = re.search(r"NSpid:\t\d+\t", Path(f"/proc/{pid}/status").read_text())
                if is_inside:  # The supervisor sees the host's mounts.
                    mounts = Path(f"/proc/{pid}/mountinfo").read_text()
                    connections.update(_FUSE_MOUNT.findall(mounts))
        connections -= set(_FUSE_MOUNT.findall(Path("/proc/self/mountinfo").read_text()))
        if connections:
            command = ["unshare", "--mount", "sh", "-c", _ABORT_FUSE, "sh", *connections]
            subprocess.run(command, capture_output=True, check=False)

    def _joining_cpu_share(self) -> list[str]:
        """Return the prefix that gives a command the machine's CPU share instead of its caller's.

        It is empty with cgroup v2, where pausing the machine would then freeze the command too.
        """
        for folder in self._cgroup_dirs():
            if (folder / "cpu.shares").exists():
                return _joining(folder / "power")
        return []

    def _create_cgroups(self) -> list[Path]:
        """Create the machine's cgroup in every hierarchy, with a child for its supervisor."""
        created = []
        for hierarchy in _hierarchies():
            folder = hierarchy
            for name in (*self._group.split("/"), "power"):
                parent, folder = folder, folder / name
                folder.mkdir(exist_ok=True)
                _inherit_from_parent(parent, folder)
            created.append(folder.parent)
        return created

    def _cgroup_dirs(self) -> list[Path]:
        folders = [hierarchy / self._group for hierarchy in _hierarchies()]
        return [folder for folder in folders if folder.exists()]

    def pids(self) -> list[int]:
        """Return the host's IDs of the machine's processes."""
        pids = set()
        for folder in self._cgroup_dirs():
            for path, _, _ in os.walk(folder):
                with contextlib.suppress(OSError):
                    pids.update(map(int, Path(path, "cgroup.procs").read_text().split()))
        return sorted(pids - {0})


def _joining(folder: Path) -> list[str]:
    return ["sh", "-c", 'echo 0 >"$0" && exec "$@"', f"{folder}/cgroup.procs"]


def _hierarchies() -> list[Path]:
    """Return the mount points of all cgroup v1 and v2 hierarchies."""
    lines = (line.split() for line in Path("/proc/self/mounts").read_text().splitlines())
    return [Path(words[1]) for words in lines if words[2] in ("cgroup", "cgroup2")]


def _inherit_from_parent(parent: Path, folder: Path) -> None:
    """Pass a parent's cpuset (v1) or controllers (v2) to a new cgroup."""
    if (folder / "cgroup.clone_children").exists():  # version 1
        for file in ("cpuset.cpus", "cpuset.mems"):
            if (folder / file).exists():
                (folder / file).write_text((parent / file).read_text())
        (folder / "cgroup.clone_children").write_text("1")
        return
    for controller in (parent / "cgroup.controllers").read_text().split():
        with contextlib.suppress(OSError):  # not every controller can be delegated
            (parent / "cgroup.subtree_control").write_text(f"+{controller}")


def _remove(folder: Path) -> None:
    """Remove a cgroup and its descendants, as far as they are empty."""
    for path, _, _ in os.walk(folder, topdown=False):
        with contextlib.suppress(OSError):
            Path(path).rmdir()


def _wait_ready(ready: socket.socket, supervisor: int, console: Path) -> None:
    deadline = time.monotonic() + BOOT_S
    with contextlib.suppress(ProcessLookupError), _open_pidfd(supervisor) as pidfd:
        while (remaining_s := deadline - time.monotonic()) > 0:
            readable, _, _ = select.select([ready, pidfd], [], [], remaining_s)
            if ready in readable and b"READY=1" in ready.recv(4096):
                return
            if pidfd in readable:
                break
    last = "\n".join(console.read_text(errors="replace").splitlines()[-CONSOLE_LINES:])
    raise RuntimeError(f"{console.parent.name} did not come up; {console} ends:\n{last}")


@contextlib.contextmanager
def _open_pidfd(pid: int) -> Iterator[int]:
    """Yield a pidfd, which becomes readable when the process exits."""
    handle = os.pidfd_open(pid)
    try:
        yield handle
    finally:
        os.close(handle)
