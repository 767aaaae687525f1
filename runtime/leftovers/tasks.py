"""Remove the containerd bundles and runc state directories of orphaned tasks.

If containerd is killed while it starts or deletes a container, it may leave both directories, and
the next containerd process keeps failing to delete them. Nobody owns a container that containerd
does not know, so its directories can be removed no matter who created it.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Container
from pathlib import Path

from holdfast.runtime import shims

NAMESPACE = "k8s.io"
BUNDLES = Path("io.containerd.runtime.v2.task", NAMESPACE)
STATES = Path("runc", NAMESPACE)
RUNC_S = 30.0
"""The timeout for `runc delete`."""

_INIT_NAME = b"runc:["
"""The prefix of the process name until it executes the container's program: `runc:[2:INIT]`."""


def find_stale(state: Path, known: Container[str], before: float) -> list[Path]:
    """Return the runc state directories and containerd bundles that may be orphaned.

    The state directories come first, because runc needs them to clean up.

    `state` is containerd's state directory. `known` holds the IDs of the containers whose
    directories must stay. Directories newer than `before`, in Unix seconds, are skipped, because
    their container may be starting.
    """
    stale_paths = []
    for path in (*sorted((state / STATES).glob("*")), *sorted((state / BUNDLES).glob("*"))):
        with contextlib.suppress(FileNotFoundError):  # It was deleted meanwhile.
            if container_of(path) not in known and path.stat().st_mtime < before:
                stale_paths.append(path)
    return stale_paths


def container_of(path: Path) -> str:
    """Return a directory's container ID, without the dot that containerd adds before deletion."""
    return path.name.lstrip(".")


def remove(path: Path) -> bool:
    """Delete a directory as containerd would, and return whether it is gone. Blocks.

    A bundle stays as long as its rootfs is not empty.
    """
    if path.parent.parent.name == STATES.parts[0]:
        _runc_delete(path)
    elif path.name.startswith("."):
        shutil.rmtree(path, ignore_errors=True)
    else:
        _remove_bundle(path)
    return not path.exists()


def _runc_delete(path: Path) -> None:
    """Run `runc delete --force`, which kills the container's processes.

    After an interrupted start there may be no process, only the state directory.
    """
    argv = ("runc", "--root", str(path.parent), "delete", "--force", path.name)
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        subprocess.run(argv, capture_output=True, timeout=RUNC_S, check=False)


def _remove_bundle(path: Path) -> None:
    root, work, hidden = path / "rootfs", path / "work", path.with_name(f".{path.name}")
    subprocess.run(["umount", str(root)], capture_output=True, check=False)
    with contextlib.suppress(OSError):
        if root.exists():
            root.rmdir()
        if work.is_symlink():
            shutil.rmtree(work.readlink(), ignore_errors=True)
        path.rename(hidden)
        shutil.rmtree(hidden)


def is_waiting_init(pid: int) -> bool:
    """Return whether a process is a `runc init`, which has not executed the container's program."""
    try:
        return Path(f"/proc/{pid}/comm").read_bytes().startswith(_INIT_NAME)
    except OSError:  # It has exited.
        return False


def end_waiting_inits(group: Path, older_s: float) -> None:
    """Kill the `runc init` processes in the cgroup `group`, where nothing should start any more.

    Processes younger than `older_s` seconds are spared, because they may belong to a container that
    is being started and that the caller does not know of yet.

    Cancelling a CRI call kills `runc create`, whose `runc init` then waits forever. Neither runc
    nor containerd has a record of it. It can be found only through its cgroup, which it keeps from
    being removed.
    """
    started_before = time.time() - older_s
    with contextlib.suppress(OSError):  # The cgroup is being removed.
        for pid in map(int, (group / "cgroup.procs").read_text().split()):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # It has exited.
                is_init = is_waiting_init(pid)
                if is_init and shims.ticks_to_unix(shims.started(pid)) <= started_before:
                    os.kill(pid, signal.SIGKILL)
