"""The leader's `VolumeAgents`, which keeps a repository's credentials from the nodes."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.system.process.imports import preload

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeTask, VolumeTaskUpdate
    from holdfast.control.features.backups.relay.transfers import RelayedTransfers
    from holdfast.control.sessions.volume_tasks import OnProgress, VolumeTaskCaller


class RelayingAgents:
    """Implements `VolumeAgents`. `work_dir` is restic's."""

    def __init__(
        self,
        caller: VolumeTaskCaller,
        work_dir: Path,
        random_bytes: Callable[[int], bytes],
    ) -> None:
        """`random_bytes` generates passwords, so it must be a secure source."""
        self._random_bytes = random_bytes
        self._caller = caller
        self._work_dir = work_dir
        self._transfers: RelayedTransfers | None = None

    async def run(
        self, node: str, task: VolumeTask, on_progress: OnProgress | None = None
    ) -> VolumeTaskUpdate:
        """See `VolumeAgents.run`."""
        if not (task.backup.repository.url or task.restore.repository.url):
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
