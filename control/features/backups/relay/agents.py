"""The leader's `VolumeAgents`, which decides whether a repository's credentials may leave it."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api.imports import preload
from holdfast.control.features.backups.relay import direct_access

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeTask, VolumeTaskUpdate
    from holdfast.control.cache import Cache
    from holdfast.control.features.backups.relay.transfers import RelayedTransfers
    from holdfast.control.sessions.volume_tasks import OnProgress, VolumeTaskCaller


class RelayingAgents:
    """Implements `VolumeAgents`. `work_dir` is restic's, and `clock` returns Unix seconds."""

    def __init__(
        self,
        caller: VolumeTaskCaller,
        cache: Cache,
        work_dir: Path,
        clock: Callable[[], float],
        random_bytes: Callable[[int], bytes],
    ) -> None:
        """`random_bytes` generates passwords, so it must be a secure source."""
        self._random_bytes = random_bytes
        self._caller = caller
        self._cache = cache
        self._work_dir = work_dir
        self._clock = clock
        self._transfers: RelayedTransfers | None = None

    async def run(
        self, node: str, task: VolumeTask, on_progress: OnProgress | None = None
    ) -> VolumeTaskUpdate:
        """See `VolumeAgents.run`."""
        url = task.backup.repository.url or task.restore.repository.url
        if not url or direct_access.is_needed(self._cache, node, url, self._clock()):
            return await self._caller.run(node, task, on_progress)
        await preload("holdfast.control.features.backups.relay.transfers")
        from holdfast.control.features.backups.relay.transfers import RelayedTransfers

        self._transfers = self._transfers or RelayedTransfers(
            self._caller, self._work_dir, self._random_bytes
        )
        return await self._transfers.run(node, task, on_progress)

    async def cancel(self, node: str, task_id: str) -> None:
        """See `VolumeAgents.cancel`."""
        await self._caller.cancel(node, task_id)
