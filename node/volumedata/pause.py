"""Pauses pods with the cgroup freezer, so that their volumes do not change for a moment.

A paused pod must never stay paused. A small shell process, the guard, resumes the pods when its
standard input closes, as it does when the agent dies, or when the time limit has passed. If both
are killed, the next agent resumes the pods from a record on disk.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api.objects.storage import writable
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeLocation
    from holdfast.node.cgroups import CgroupManager
    from holdfast.node.volumedata.context import VolumeContext

_RECORD = "paused"
_POLL_S = 0.005
_GUARD_LAG_S = 1.0
_GUARD = 'timeout "$1" cat; value=$2; shift 2; for file; do echo "$value" > "$file"; done'
_V1_FILE, _V2_FILE = "freezer.state", "cgroup.freeze"
_FROZEN = {_V1_FILE: "FROZEN", _V2_FILE: "1"}
_THAWED = {_V1_FILE: "THAWED", _V2_FILE: "0"}


@contextlib.asynccontextmanager
async def paused(
    context: VolumeContext, locations: Sequence[VolumeLocation], limit_s: float
) -> AsyncIterator[Callable[[], int]]:
    """Pause the pods that can write to the volumes, for the duration of the block.

    It provides a function that returns the milliseconds since the pause began. After `limit_s` the
    pods resume, the block is cancelled and TimeoutError is raised. Raises OSError if the pods
    cannot be paused. One pause at a time runs on a node, and waiting for it does not count against
    the limit.
    """
    async with context.pause_lock:
        files = _freezer_files(context.cgroups, _writers(context, locations))
        record = context.work_dir / _RECORD
        record.write_text("".join(f"{file}\n" for file in files))
        thawed = _THAWED[_V2_FILE if context.cgroups.version == 2 else _V1_FILE]
        guard = await asyncio.create_subprocess_exec(
            *("sh", "-c", _GUARD, "sh", f"{limit_s + _GUARD_LAG_S:g}", thawed, *map(str, files)),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.DEVNULL,
            start_new_session=True,
        )
        # The cancelled block may need time to clean up, for which the pods need not wait.
        loop = asyncio.get_running_loop()
        began = loop.time()
        deadline = began + limit_s
        resuming = loop.call_at(deadline, _set_state, files, _THAWED)
        try:
            async with concurrency.timeout_at(deadline):
                _set_state(files, _FROZEN)
                while not all(map(_is_frozen, files)):  # noqa: ASYNC110 (cgroup v1 has no event)
                    await asyncio.sleep(_POLL_S)
                yield lambda: round((loop.time() - began) * 1000)
            if loop.time() >= deadline:
                raise TimeoutError
        finally:
            resuming.cancel()
            assert guard.stdin is not None
            guard.stdin.close()
            resume_all(context.work_dir)
            await guard.wait()


def is_paused(cgroups: CgroupManager, uid: str) -> bool:
    """Return whether a pod is paused, or is being paused."""
    try:
        files = _freezer_files(cgroups, [uid])
        return any(file.read_text().strip() != _THAWED[file.name] for file in files)
    except OSError:
        return False


def resume_all(work_dir: Path) -> None:
    """Resume the pods that are recorded as paused. Raises OSError."""
    record = work_dir / _RECORD
    with contextlib.suppress(FileNotFoundError):
        files = map(Path, record.read_text().splitlines())
        _set_state([file for file in files if file.name in _THAWED], _THAWED)
        record.unlink()


def _writers(context: VolumeContext, locations: Sequence[VolumeLocation]) -> list[str]:
    """Return the UIDs of the node's pods that mount any of the volumes for writing."""
    wanted = {(location.namespace, location.claim) for location in locations}
    pods = ((uid, context.machines[uid].pod) for uid in context.pods_using(locations))
    return [
        uid
        for uid, pod in pods
        if any((pod.metadata.namespace, name) in wanted for name in writable.claims_of(pod))
    ]


def _freezer_files(cgroups: CgroupManager, uids: Sequence[str]) -> list[Path]:
    """Return the files that freeze the pods. A pod without a cgroup has no processes."""
    if cgroups.version == 2:
        files = [cgroups.mount / cgroups.path(uid) / _V2_FILE for uid in uids]
    elif cgroups.has("freezer"):
        files = [cgroups.mount / "freezer" / cgroups.path(uid) / _V1_FILE for uid in uids]
    else:
        raise OSError("the kernel has no cgroup freezer")
    return [file for file in files if file.exists()]


def _set_state(files: Sequence[Path], values: dict[str, str]) -> None:
    for file in files:
        try:
            file.write_text(values[file.name])
        except OSError:
            if file.exists():  # Otherwise the pod has ended.
                raise


def _is_frozen(file: Path) -> bool:
    try:
        if file.name == _V1_FILE:
            return file.read_text().strip() == "FROZEN"
        return "frozen 1" in file.with_name("cgroup.events").read_text()
    except OSError:
        return not file.exists()
