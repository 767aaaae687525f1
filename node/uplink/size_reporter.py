"""Applies the sizes of a node's built-in volumes as they change, and reports the result.

It also runs for every volume when the agent connects. A file system without project quotas causes
no writes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import structlog

from holdfast.api.client import Client, Event, EventType
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of
from holdfast.api.objects.storage import claims, size_limits
from holdfast.api.objects.storage.size_limits import SizeLimitState

RETRY_S = 5.0

LimitSize = Callable[[core.PersistentVolume], SizeLimitState | None]
"""Applies a volume's size. It blocks, returns None without a directory, and can raise OSError."""

_FINAL = (Reason.NOT_FOUND, Reason.FORBIDDEN, Reason.CONFLICT)
"""After a conflict, the watch brings the new volume. One that has moved away is forbidden."""

log = structlog.get_logger()


class VolumeSizeReporter:
    """Start `run` as a task, and pass it the events of the node's volumes."""

    def __init__(self, client: Client, limit_size: LimitSize) -> None:
        self._client = client
        self._limit_size = limit_size
        self._waiting: dict[str, core.PersistentVolume] = {}  # by name
        self._changed = asyncio.Event()

    def observe(self, batch: list[Event]) -> None:
        """Queue the built-in volumes among these events."""
        for event in batch:
            name = event.object.metadata.name
            if event.type is EventType.DELETED:
                self._waiting.pop(name, None)
            elif claims.is_builtin(event.object):
                self._waiting[name] = event.object
                self._changed.set()

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            has_failed = False
            for name, volume in list(self._waiting.items()):
                try:
                    await self._apply(volume)
                except (OSError, ApiError) as error:
                    if not isinstance(error, ApiError) or error.reason not in _FINAL:
                        log.warning("volume size not applied", volume=name, why=str(error))
                        has_failed = True
                        continue
                if self._waiting.get(name) is volume:
                    del self._waiting[name]
            if has_failed:
                await asyncio.sleep(RETRY_S)
                self._changed.set()

    async def _apply(self, volume: core.PersistentVolume) -> None:
        state = await asyncio.to_thread(self._limit_size, volume)
        if state is not None and state is not size_limits.state(volume):
            annotated = copy_of(volume)
            annotated.metadata.annotations[size_limits.ANNOTATION] = state
            await self._client.update(claims.VOLUMES, annotated)
