"""Rotate container logs that have grown too large, and archive the oldest files.

A log is renamed, and then the runtime reopens it (ReopenContainerLog). Lines written in between go
to the renamed file, so none is lost. Readers find the next file by its name. This module also
maintains the symlinks in /var/log/containers (see `specs.logpaths`).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.log_files.log_retention import ArchiveBudget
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
CHECK_S, FLOOD_CHECK_S = 1.0, 0.1
"""How often the sizes of the logs are read in between: usually, and after a recent rotation."""
FLOOD_S = 60.0
"""A container floods its log if it replaces all of its files within this time."""
FLOOD_MESSAGE = f"it writes over {FILES_MAX * LOG_BYTES_MAX >> 20} MiB of logs a minute"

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


class LogSizeMonitor:
    """Rotates the logs that fill up between two calls of `rotate_all`, and notes the floods."""

    def __init__(self, node_context: NodeContext, machines: Mapping[str, PodMachine]) -> None:
        self._node_context = node_context
        self._machines = machines
        self._paths: dict[str, str] = {}  # by container ID
        self._rotated_at: dict[str, list[float]] = {}  # the last few times, by container ID

    async def check(self, runtime: Runtime, archive: LogArchive, now: float) -> float:
        """Rotate the logs that are too large, and return the seconds until the next check."""
        paths = self._paths = dict(self._running_logs())
        self._rotated_at = {key: times for key, times in self._rotated_at.items() if key in paths}
        if paths:
            for container_id in await asyncio.to_thread(_too_large, paths):
                # `rotate_all` logs a failure, and reopens a log that is missing.
                with contextlib.suppress(OSError, ContainerRuntimeError):
                    if await asyncio.to_thread(_rename, Path(paths[container_id]), archive):
                        earlier = self._rotated_at.get(container_id, [])
                        self._rotated_at[container_id] = [*earlier[-FILES_MAX:], now]
                        await runtime.reopen_log(container_id)
        is_hurried = any(now < times[-1] + 2 * CHECK_S for times in self._rotated_at.values())
        return FLOOD_CHECK_S if is_hurried else CHECK_S

    def is_flooding(self, machine: PodMachine, now: float) -> bool:
        """Return whether a container of this pod floods its log."""
        rotations = (self._rotated_at.get(record.id, []) for record in machine.records())
        return any(len(times) > FILES_MAX and now < times[0] + FLOOD_S for times in rotations)

    def _running_logs(self) -> Iterator[tuple[str, str]]:
        for machine in self._machines.values():
            for record in machine.records():
                if record.stage is ContainerStage.RUNNING:
                    path = self._paths.get(record.id) or str(
                        self._node_context.log_directory(machine.pod)
                        / builder.log_name(record.name, record.restarts)
                    )
                    yield record.id, path


def _too_large(paths: Mapping[str, str]) -> list[str]:
    found = []
    for container_id, path in paths.items():
        with contextlib.suppress(OSError):
            if os.stat(path).st_size >= LOG_BYTES_MAX:  # noqa: PTH116 - a Path costs as much
                found.append(container_id)
    return found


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
    oldest = path.with_name(f"{path.name}.{FILES_MAX - 1}")
    if archive.is_behind:
        oldest.unlink(missing_ok=True)
    else:
        archive.keep(oldest)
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
