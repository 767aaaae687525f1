"""The log archive, which keeps the log files that the agent would otherwise delete.

    log-archive/NAMESPACE_POD_UID/pod.json      the pod's labels and owner
    log-archive/NAMESPACE_POD_UID/CONTAINER/    its segments (see `segments`)

`keep` only renames a file, and deletes it if that fails, so archiving never holds up a pod.
`maintain` compresses the files later and enforces the budget. pod.json is written while the pod
runs, because a pod may be deleted while the agent is down.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import threading
import time
from typing import TYPE_CHECKING, BinaryIO, NamedTuple

import structlog

from holdfast.api.log_files import log_retention
from holdfast.api.log_files.log_retention import ArchiveBudget, ArchivedFile
from holdfast.api.objects.owners import workload_of
from holdfast.node.directories import PRIVATE_MODE
from holdfast.node.logs import segments
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import ORDINARY_MODE, Durability

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.node.logs.segments import LogSegment, SegmentKey

EVERY_S = 10.0
"""The interval at which the agent calls `maintain`."""
EXPIRY_EVERY_S = 600.0
"""How often `maintain` looks for expired files while nothing new is archived."""
BACKLOG_BYTES_MIN = 64 << 20
"""How much may wait for compression, unless a quarter of the budget is more."""
POD_FILE = "pod.json"

log = structlog.get_logger()


class LoggedPod(NamedTuple):
    """What a search needs to know about a pod."""

    namespace: str
    name: str
    uid: str
    created_s: int
    revision: int
    """A store revision at which the pod existed."""
    labels: dict[str, str]
    owner: str
    """The controller as KIND/NAME, or ""."""

    @property
    def directory(self) -> str:
        """The name of the pod's directory, both among the live logs and in the archive."""
        return f"{self.namespace}_{self.name}_{self.uid}"

    @property
    def workload(self) -> str:
        """The workload as KIND/NAME. Deployments and CronJobs are inferred from the owner's name.

        This works after the ReplicaSet or Job in between has been deleted.
        """
        return workload_of(self.owner, self.labels) or f"Pod/{self.name}"


def describe_pod(pod: core.Pod) -> LoggedPod:
    """Return a pod's description. A static pod has no creation time, and counts as new."""
    meta = pod.metadata
    owners = [f"{owner.kind}/{owner.name}" for owner in meta.ownerReferences if owner.controller]
    return LoggedPod(
        meta.namespace,
        meta.name,
        meta.uid,
        meta.creationTimestamp.seconds or int(time.time()),
        int(meta.resourceVersion) if meta.resourceVersion.isdigit() else 0,
        dict(meta.labels),
        owners[0] if owners else "",
    )


class LogArchive:
    """The archive in `data`, the agent's directory. Its methods block, and are thread-safe."""

    def __init__(self, data: Path, budget: ArchiveBudget) -> None:
        self.lock = threading.RLock()
        """Held while log files are renamed or listed, so that a listing misses none."""
        self._live = data / "logs"
        self._root = data / "log-archive"
        self._budget = budget
        self._pods: dict[str, LoggedPod] = {}  # by directory name
        self._is_loaded = False
        self._is_stopped = False
        self._due_at = 0.0
        self._backlog_bytes = 0

    @property
    def is_behind(self) -> bool:
        """Whether logs arrive faster than they are compressed. A rotation then deletes its file."""
        return self._backlog_bytes >= max(BACKLOG_BYTES_MIN, self._budget.size_bytes // 4)

    def register(self, pods: Iterable[LoggedPod]) -> None:
        """Store the descriptions of pods that have a log directory, if they are new or changed."""
        if not self._budget.enabled:
            return
        for pod in pods:
            known = self._pods.get(pod.directory)
            if known is not None and (known.labels, known.owner) == (pod.labels, pod.owner):
                continue
            with self.lock, contextlib.suppress(OSError):  # The next rotation tries again.
                if (self._live / pod.directory).exists():
                    path = self._create_directory(pod.directory) / POD_FILE
                    data = json.dumps(pod._asdict()).encode()
                    atomic_files.write(path, data, Durability.NONE, ORDINARY_MODE)
                    self._pods[pod.directory] = pod

    def keep(self, path: Path) -> None:
        """Move a file out of a container's log directory. Raises OSError if it remains there."""
        with self.lock:
            try:
                if self._budget.enabled and (segment := segments.describe(path)):
                    directory = self._create_directory(*path.parts[-3:-1])
                    self._backlog_bytes += path.stat().st_size
                    path.rename(directory / f"{segment.key.run}.{segment.key.first_ns}.log")
            except OSError as error:
                log.warning("log not archived", path=str(path), why=str(error))
            self._due_at = 0.0
        path.unlink(missing_ok=True)

    def keep_pod(self, directory: Path) -> None:
        """Archive a pod's logs, and remove its log directory. Raises OSError if that remains."""
        if self._budget.enabled:
            for path in list(directory.glob("*/*.log*")):
                if not path.parent.is_symlink():
                    with contextlib.suppress(OSError):
                        self.keep(path)
        shutil.rmtree(directory)
        self._due_at = 0.0

    def pods(self) -> list[LoggedPod]:
        """Return the registered pods, both live and deleted."""
        if not self._is_loaded:
            for name in _names(self._root):
                with self.lock, contextlib.suppress(OSError, ValueError, TypeError, KeyError):
                    fields = json.loads((self._root / name / POD_FILE).read_bytes())
                    self._pods[name] = LoggedPod(*(fields[field] for field in LoggedPod._fields))
            self._is_loaded = True
        with self.lock:
            return list(self._pods.values())

    def is_live(self, pod: LoggedPod) -> bool:
        """Return whether a pod's logs may still grow."""
        return (self._live / pod.directory).exists()

    def containers(self, pod: LoggedPod) -> set[str]:
        """Return the names of the containers that have logs."""
        names = _names(self._live / pod.directory) + _names(self._root / pod.directory)
        return {name for name in names if "." not in name}

    def list_segments(self, pod: LoggedPod, container: str) -> list[LogSegment]:
        """Return a container's live and archived segments in order. Raises OSError."""
        by_key = {}
        with self.lock:
            for root in (self._live, self._root):
                directory = root / pod.directory / container
                for name in _names(directory):
                    with contextlib.suppress(FileNotFoundError):
                        if segment := segments.describe(directory / name):
                            by_key[segment.key] = segment
        return sorted(by_key.values())

    def open_segment(
        self, pod: LoggedPod, container: str, listed: LogSegment
    ) -> tuple[BinaryIO, LogSegment] | None:
        """Open a segment wherever it is now, or return None if it was deleted. Raises OSError."""
        with self.lock, contextlib.suppress(FileNotFoundError):
            segment = self._locate(pod, container, listed.key, listed.path)
            return None if segment is None else (segment.path.open("rb"), segment)
        return None

    def _locate(
        self, pod: LoggedPod, container: str, key: SegmentKey, last_path: Path
    ) -> LogSegment | None:
        with contextlib.suppress(FileNotFoundError):
            if (segment := segments.describe(last_path)) and segment.key == key:
                return segment
        current = self.list_segments(pod, container)
        return next((segment for segment in current if segment.key == key), None)

    def is_due(self, now: float) -> bool:
        """Return whether `maintain` may have work to do. This does not block."""
        return now >= self._due_at

    def maintain(self, now: float) -> None:
        """Compress new files, and delete those that exceed the budget. Call it in one thread."""
        self._due_at = now + EXPIRY_EVERY_S
        backlog_bytes = self._backlog_bytes
        try:
            self._maintain(now)
        except OSError as error:
            log.warning("log archive not maintained", why=str(error))
        with self.lock:
            self._backlog_bytes -= backlog_bytes

    def _maintain(self, now: float) -> None:
        if not self._budget.enabled:
            shutil.rmtree(self._root, ignore_errors=True)
            return
        pods = {pod.directory: pod for pod in self.pods()}
        files = []
        for name in _names(self._root):
            if self._is_stopped:
                return
            for path in list((self._root / name).glob("*/*")):
                self._compress(path)
            # Without a description, the files are never searched. They still count and expire.
            pod = pods.get(name)
            group = (pod.namespace, pod.workload) if pod else ("", "")
            for path in (self._root / name).glob("*/*"):
                with contextlib.suppress(OSError):
                    status = path.stat()
                    files.append(ArchivedFile(status.st_mtime, path, status.st_size, *group))
        self._delete(log_retention.select_excess(files, self._budget, now))

    def clear(self) -> None:
        """Delete all archived logs, because the disk is nearly full."""
        self._delete(list(self._root.glob("*/*/*")))

    def stop(self) -> None:
        """Make `maintain` return soon, because the agent is stopping."""
        self._is_stopped = True

    def _compress(self, path: Path) -> None:
        try:
            if path.suffix in (atomic_files.TEMPORARY_SUFFIX, segments.TEMPORARY_SUFFIX):
                path.unlink(missing_ok=True)
            elif path.suffix == ".log" and (segment := segments.describe(path)):
                segments.compress(segment, lambda: self._is_stopped)
                # The open file defers the slow part of the deletion until the lock is released.
                with path.open("rb"), self.lock:
                    path.unlink()
        except (FileNotFoundError, InterruptedError):
            pass  # The file was deleted meanwhile, or the agent is stopping.
        except OSError as error:
            log.warning("log not compressed", path=str(path), why=str(error))

    def _delete(self, paths: Iterable[Path]) -> None:
        """Delete files, and then the directories of deleted pods that have no logs left."""
        for path in paths:
            with contextlib.suppress(OSError):
                path.unlink()
        for name in _names(self._root):
            with self.lock:
                if not (self._live / name).exists() and not any((self._root / name).glob("*/*")):
                    shutil.rmtree(self._root / name, ignore_errors=True)
                    self._pods.pop(name, None)

    def _create_directory(self, *names: str) -> Path:
        self._root.mkdir(mode=PRIVATE_MODE, exist_ok=True)
        directory = self._root.joinpath(*names)
        directory.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
        return directory


def _names(directory: Path) -> list[str]:
    try:
        return os.listdir(directory)  # noqa: PTH208 - a follower lists many directories a second
    except (FileNotFoundError, NotADirectoryError):
        return []
