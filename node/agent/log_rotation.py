"""Rotate container logs that have grown too large, and archive the oldest files.

A log is renamed, and then the runtime reopens it (ReopenContainerLog). Lines written in between go
to the renamed file, so none is lost. Readers find the next file by its name. This module also
maintains the symlinks in /var/log/containers (see `specs.logpaths`).
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Collection
from pathlib import Path

import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.log_retention import ArchiveBudget
from holdfast.node.logs.archive import LogArchive, describe_pod
from holdfast.node.machine.containers import ContainerStage
from holdfast.node.machine.pod import PodMachine
from holdfast.node.specs import builder, logpaths
from holdfast.node.specs.builder import NodeContext
from holdfast.runtime.interface import ContainerRuntimeError, Runtime

LOG_BYTES_MAX = 10 << 20
FILES_MAX = 4
"""The most files kept for one run of a container, including the current log."""
EVERY_S = 10.0
"""The interval at which the agent calls `rotate_all`."""

log = structlog.get_logger()


async def rotate_all(
    runtime: Runtime,
    node_context: NodeContext,
    machines: Collection[PodMachine],
    archive: LogArchive | None = None,
) -> int:
    """Rotate every log that is too large, and return how many were rotated.

    `machines` are the state machines of the node's pods, which have one record per container.
    Without an `archive`, the oldest files are deleted.
    """
    count = 0
    archive = archive or LogArchive(node_context.data, ArchiveBudget(0, 0))
    await asyncio.to_thread(archive.register, [describe_pod(machine.pod) for machine in machines])
    for machine in machines:
        for record in list(machine.records()):
            if record.stage is not ContainerStage.RUNNING:
                continue
            directory = node_context.log_directory(machine.pod)
            path = directory / builder.log_name(record.name, record.restarts)
            try:
                if await asyncio.to_thread(_rename, path, archive):
                    await runtime.reopen_log(record.id)
                    count += 1
                elif record.stage is ContainerStage.RUNNING and not path.exists():
                    # The runtime would go on writing to the deleted file.
                    path.parent.mkdir(parents=True, exist_ok=True)
                    await runtime.reopen_log(record.id)
                if record.restarts > 1:
                    await asyncio.to_thread(drop_old_runs, path.parent, record.restarts, archive)
            except (OSError, ContainerRuntimeError) as error:
                log.warning("log not rotated", path=str(path), why=str(error))
            # A container that an older Holdfast release started has no symlink yet.
            create_log_symlink(node_context, machine.pod, record.name, record.restarts, record.id)
    await asyncio.to_thread(_drop_stale_links, node_context.data)
    return count


def create_log_symlink(
    node_context: NodeContext, pod: core.Pod, container: str, attempt: int, container_id: str
) -> None:
    """Create the symlink by which log collectors find a container's log. Failures are ignored."""
    path = logpaths.symlink_path(node_context.data, pod, container, container_id)
    target = (
        logpaths.PODS / node_context.log_directory(pod).name / builder.log_name(container, attempt)
    )
    with contextlib.suppress(OSError):
        path.symlink_to(target)


def _drop_stale_links(data_dir: Path) -> None:
    """Remove the links whose logs are gone. New links are kept: their log may not exist yet."""
    for path in (data_dir / logpaths.DIRECTORIES["containers"]).glob("*"):
        with contextlib.suppress(OSError):
            target = logpaths.on_host(str(path.readlink()), data_dir)
            is_new = path.lstat().st_mtime > time.time() - EVERY_S
            if not is_new and (target is None or not target.exists()):
                path.unlink()


def _rename(path: Path, archive: LogArchive) -> bool:
    """Rename the log if it is too large, and return whether it was renamed.

    The newest rotated file has the suffix ".1".
    """
    if not path.exists() or path.stat().st_size < LOG_BYTES_MAX:
        return False
    archive.keep(path.with_name(f"{path.name}.{FILES_MAX - 1}"))
    with archive.lock:
        for number in range(FILES_MAX - 2, 0, -1):
            old = path.with_name(f"{path.name}.{number}")
            if old.exists():
                old.rename(path.with_name(f"{path.name}.{number + 1}"))
        path.rename(path.with_name(f"{path.name}.1"))
    return True


def drop_old_runs(directory: Path, restarts: int, archive: LogArchive | None = None) -> None:
    """Archive a container's logs, except those of the current and the previous run.

    `restarts` is the container's restart count, which is also the number of the current run.
    Without an `archive`, the logs are deleted.
    """
    if not directory.is_dir():
        return
    for path in directory.iterdir():
        run = path.name.partition(".")[0]
        if run.isdigit() and int(run) < restarts - 1:
            if archive is None:
                path.unlink(missing_ok=True)
            else:
                archive.keep(path)
