"""Watch the static pod directory, and start, stop or replace pods as their manifests change.

File names, sizes and times are polled every second, and only changed files are read. An invalid or
half-written file leaves its pod unchanged and is reported once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path

import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.messages import copy_of
from holdfast.api.objects.pods import mirrors
from holdfast.node.machine.state import DEFAULT_GRACE_S
from holdfast.node.pod_manager import PodManager
from holdfast.node.static_pods import manifests

POLL_S = 1.0
BYTES_MAX = 3 * 512 * 1024
"""The size limit of a manifest, which is that of an API object."""

Stamp = tuple[int, int, int]
"""A file's mtime in nanoseconds, size and inode, by which changes are detected."""

log = structlog.get_logger()


class ManifestDirectory:
    """The static pods that a directory defines. `node` is the node's name."""

    def __init__(self, path: Path, node: str) -> None:
        self._path = path
        self._node = node
        self._files: dict[str, tuple[Stamp, core.Pod | None]] = {}
        self._directory_error = ""

    def scan(self) -> list[str]:
        """Read the changed files, and return one error message for each invalid one."""
        try:
            stamps = self._stamps()
        except OSError as error:
            previous_error, self._directory_error = (
                self._directory_error,
                f"{self._path} cannot be read: {error.strerror}",
            )
            return [self._directory_error] if self._directory_error != previous_error else []
        self._directory_error = ""
        errors = []
        for name, stamp in stamps.items():
            cached_stamp, pod = self._files.get(name, (None, None))
            if cached_stamp == stamp:
                continue
            try:
                pod = self._read(name, stamp)
            except (ApiError, OSError) as error:
                errors.append(f"{self._path / name}: {error}")
            self._files[name] = stamp, pod
        self._files = {name: self._files[name] for name in stamps}
        return errors

    @property
    def pods(self) -> dict[str, core.Pod]:
        """The desired pods by UID. If two files define the same pod, the first by name wins."""
        by_name: dict[tuple[str, str], core.Pod] = {}
        for _, pod in self._files.values():
            if pod is not None:
                by_name.setdefault(_name(pod), pod)
        return {pod.metadata.uid: pod for pod in by_name.values()}

    def _stamps(self) -> dict[str, Stamp]:
        stamps = {}
        for path in sorted(self._path.iterdir()):
            if path.name.startswith(".") or path.name.endswith("~") or not path.is_file():
                continue  # Skip hidden files and editor backups.
            stat = path.stat()
            stamps[path.name] = stat.st_mtime_ns, stat.st_size, stat.st_ino
        return stamps

    def _read(self, name: str, stamp: Stamp) -> core.Pod:
        if stamp[1] > BYTES_MAX:
            raise OSError(f"the manifest has {stamp[1]} bytes, but the limit is {BYTES_MAX}")
        return manifests.parse((self._path / name).read_bytes(), name, self._node)


def sync_pods(desired: Mapping[str, core.Pod], pods: PodManager, now: float) -> None:
    """Start and stop static pods to match `desired`.

    A replacement starts once its predecessor is gone.
    """
    running = {
        uid: machine.pod for uid, machine in pods.machines.items() if mirrors.is_static(machine.pod)
    }
    for uid, pod in running.items():
        if uid not in desired and not pod.metadata.HasField("deletionTimestamp"):
            pods.upsert(_mark_deleted(pod, now))
    names = set(map(_name, running.values()))
    for uid, pod in desired.items():
        if uid not in running and _name(pod) not in names:
            pods.upsert(pod)


def _name(pod: core.Pod) -> tuple[str, str]:
    return pod.metadata.namespace, pod.metadata.name


def _mark_deleted(pod: core.Pod, now: float) -> core.Pod:
    """Return a copy of the pod that is marked for deletion, as the API server would mark it."""
    deleted = copy_of(pod)
    deleted.metadata.deletionTimestamp.seconds = int(now)
    spec = pod.spec
    has_grace_period = spec.HasField("terminationGracePeriodSeconds")
    deleted.metadata.deletionGracePeriodSeconds = (
        spec.terminationGracePeriodSeconds if has_grace_period else DEFAULT_GRACE_S
    )
    return deleted


async def watch(
    folder: ManifestDirectory,
    pods: PodManager,
    clock: Callable[[], float],
    report: Callable[[str], None],
    loaded: asyncio.Event,
) -> None:
    """Poll and sync forever. `report` receives errors, and `loaded` is set after the first scan."""
    while True:
        for message in await asyncio.to_thread(folder.scan):
            log.warning("invalid static pod manifest", why=message)
            report(message)
        sync_pods(folder.pods, pods, clock())
        loaded.set()
        await asyncio.sleep(POLL_S)
