"""Gives node agents tasks on the data of volumes, and follows their progress."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from typing import TYPE_CHECKING, Protocol

from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeTask, VolumeTaskUpdate

if TYPE_CHECKING:
    from holdfast.control.sessions.streams import DialBackStream, StreamBroker

OnProgress = Callable[[VolumeTaskUpdate], None]
ServeRepository = Callable[
    [Callable[[], Awaitable[bytes]], Callable[[bytes], Awaitable[None]]],
    Coroutine[None, None, None],
]
"""Reads a task's requests for its repository and writes the replies, until it fails."""
FRAMES_WAITING_MAX = 16


class VolumeAgents(Protocol):
    """The way to the node agents, for the components that work on volumes."""

    async def run(
        self, node: str, task: VolumeTask, on_progress: OnProgress | None = None
    ) -> VolumeTaskUpdate:
        """Start or follow a task, and return its last update. Raises ApiError.

        With the reason UNAVAILABLE the node could not be reached, and the task may still run: call
        again with the same ID. NOT_BUILT means that the agent is hollow or too old. With any other
        reason the task has failed. Cancelling the call does not stop the task.
        """

    async def cancel(self, node: str, task_id: str) -> None:
        """Stop a task. If the node cannot be reached, the task soon stops on its own."""


class VolumeTaskCaller:
    """Implements `VolumeAgents` with tickets."""

    def __init__(self, streams: StreamBroker) -> None:
        self._streams = streams

    async def run(
        self,
        node: str,
        task: VolumeTask,
        on_progress: OnProgress | None = None,
        serve: ServeRepository | None = None,
    ) -> VolumeTaskUpdate:
        """See `VolumeAgents.run`. `serve` runs as long as this call, which raises its errors."""
        try:
            stream = await self._streams.open(node, wire.Ticket(volume_task=task))
        except ApiError as error:  # A timeout, or too many tickets.
            raise ApiError(Reason.UNAVAILABLE, error.message) from None
        requests: asyncio.Queue[bytes] = asyncio.Queue(FRAMES_WAITING_MAX)

        async def reply(data: bytes) -> None:
            with contextlib.suppress(asyncio.InvalidStateError):  # `_follow` reports the end.
                await stream.write(wire.Frame(channel=wire.STDIN, data=data))

        try:
            if serve is None:
                update = await _follow(stream, on_progress, None)
            else:
                async with asyncio.TaskGroup() as tasks:
                    serving = tasks.create_task(serve(requests.get, reply))
                    update = await _follow(stream, on_progress, requests)
                    serving.cancel()
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None
        finally:
            stream.finish()
        if update is not None:
            return update
        raise ApiError(Reason.UNAVAILABLE, f'node "{node}" sent no result')

    async def cancel(self, node: str, task_id: str) -> None:
        """See `VolumeAgents.cancel`."""
        with contextlib.suppress(ApiError):
            await self.run(node, VolumeTask(id=task_id, cancel=True))


async def _follow(
    stream: DialBackStream, on_progress: OnProgress | None, requests: asyncio.Queue[bytes] | None
) -> VolumeTaskUpdate | None:
    """Return a task's last update, if it comes. The frames with a channel go to `requests`."""
    with contextlib.suppress(DecodeError):
        while (frame := await stream.read()) is not None:
            if frame.channel and requests is not None:
                await requests.put(frame.data)
            elif (update := VolumeTaskUpdate.FromString(frame.data)).done:
                return update
            elif on_progress is not None:
                on_progress(update)
    return None
