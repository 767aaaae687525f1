"""The leader's way to a node's executor of VolumeTasks, within one process."""

from __future__ import annotations

import asyncio
from typing import Any

from holdfast.api.errors import ApiError
from holdfast.node.volumedata.executor import VolumeTaskExecutor


class MemoryStream:
    """The leader's end of a ticket's stream, which breaks after `frames_max` frames."""

    def __init__(self, executor: VolumeTaskExecutor, task: Any, frames_max: int) -> None:
        self._up: asyncio.Queue[Any] = asyncio.Queue()
        self._down: asyncio.Queue[Any] = asyncio.Queue()
        self._frames_left = frames_max
        self._serving = asyncio.create_task(self._serve(executor, task))

    async def _serve(self, executor: VolumeTaskExecutor, task: Any) -> None:
        try:
            await executor.serve(task, self._up.put, self._down.get)
        except ApiError as error:
            await self._up.put(error)

    async def read(self) -> Any:
        if isinstance(frame := await self._up.get(), ApiError):
            raise frame
        self._frames_left -= bool(frame.channel)
        return frame if self._frames_left > 0 else None

    async def write(self, frame: Any) -> None:
        self._frames_left -= 1
        if self._frames_left > 0:
            await self._down.put(frame)

    def finish(self) -> None:
        self._serving.cancel()


class MemoryStreams:
    """Takes the place of the `StreamBroker` of a `VolumeTaskCaller`."""

    def __init__(self, executor: VolumeTaskExecutor) -> None:
        self._executor = executor
        self.tickets: list[Any] = []
        self.breaks: list[int] = []
        """After how many frames the next streams break."""

    async def open(self, _node: str, ticket: Any) -> MemoryStream:
        self.tickets.append(ticket)
        frames_max = self.breaks.pop() if self.breaks else 1 << 30
        return MemoryStream(self._executor, ticket.volume_task, frames_max)
