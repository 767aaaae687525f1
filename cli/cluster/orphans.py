"""Find and stop the processes that outlived a killed supervisor.

The supervisor is the `holdfast up` process. When it dies, containerd keeps running, and must be
stopped because two instances must never share a state directory. The other programs get SIGTERM
when the supervisor dies, but can briefly still hold their ports. None of them is a child of this
process, so their exit is awaited through a pidfd.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal

from holdfast.api.errors import ApiError, Reason
from holdfast.cli.cluster import processes
from holdfast.cli.cluster.processes import RunningProcess
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.system.process import concurrency

END_TIMEOUT_S = 10.0
"""How long to wait for an orphaned process to exit."""


async def stop_all(settings: LocalClusterSettings) -> None:
    """Stop the orphaned processes and leave their pods and HAProxy running.

    Raises ApiError if a process does not exit.
    """
    for process in find(settings):
        with contextlib.suppress(ProcessLookupError):
            await _stop(process)


def find(settings: LocalClusterSettings) -> list[RunningProcess]:
    """Return the processes that use this cluster's data directory, except for containerd shims."""
    return [
        process
        for process in processes.list_running()
        if process.name != processes.SHIM and process.path.is_relative_to(settings.data_dir)
    ]


async def _stop(process: RunningProcess) -> None:
    descriptor = os.pidfd_open(process.pid)
    stopped = asyncio.Event()  # A pidfd becomes readable when its process exits.
    loop = asyncio.get_running_loop()
    loop.add_reader(descriptor, stopped.set)
    try:
        if process.name == "containerd":  # The kernel has already signalled the others.
            os.kill(process.pid, signal.SIGTERM)
        async with concurrency.timeout(END_TIMEOUT_S):
            await stopped.wait()
    except TimeoutError:
        description = f"{process.name} (process {process.pid}, files in {process.path})"
        message = f"{description} of an earlier `up` does not exit: kill it"
        raise ApiError(Reason.TIMEOUT, message) from None
    finally:
        loop.remove_reader(descriptor)
        os.close(descriptor)
