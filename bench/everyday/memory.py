"""Compare the memory of all processes that each engine needs to run a project."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Collection, Iterator
from pathlib import Path

import psutil

from bench.everyday.lab import Lab
from bench.everyday.table import Row, Sample
from bench.idle import unshared_bytes
from holdfast.runtime._pid_namespaces import is_nested
from holdfast.system.process import heap

MEMORY = Row("memory", "dockerd, containerd and shims", 1.75, unit="MB")
ROWS = (MEMORY,)
_SANDBOX = ["/bin/sh", "/pause"]


def measure(lab: Lab, _wanted: Collection[Row]) -> Iterator[Sample]:
    """Measure both engines once their work on the project is over.

    They share containerd's files, which a plain PSS would split between them.
    """
    _ = lab.running
    time.sleep(heap.STARTUP_S)
    engines = engine_processes(lab.cluster.data_dir), engine_processes(lab.docker.directory)
    yield Sample(MEMORY, *(unshared_bytes(processes) / 1e6 for processes in engines))


def engine_processes(directory: Path) -> set[psutil.Process]:
    """Return the processes that name a directory, and their descendants outside containers.

    Holdfast's sandboxes count too. The runc of a health check, which is soon gone, does not.
    """
    named = [
        process
        for process in psutil.process_iter(["cmdline"])
        if any(str(directory) in word for word in process.info["cmdline"] or ())
    ]
    found = set()
    for process in {member for root in named for member in _family(root)}:
        with contextlib.suppress(psutil.NoSuchProcess, OSError):
            is_engine = not is_nested(process.pid) and not process.name().startswith("runc")
            if is_engine or process.cmdline() == _SANDBOX:
                found.add(process)
    return found


def _family(root: psutil.Process) -> list[psutil.Process]:
    try:
        return [root, *root.children(recursive=True)]
    except psutil.NoSuchProcess:
        return []
