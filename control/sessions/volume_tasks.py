"""Gives node agents tasks on the data of volumes, and follows their progress."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeTask, VolumeTaskUpdate

if TYPE_CHECKING:
    from holdfast.control.sessions.streams import StreamBroker

OnProgress = Callable[[VolumeTaskUpdate], None]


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
        self, node: str, task: VolumeTask, on_progress: OnProgress | None = None
    ) -> VolumeTaskUpdate:
        """See `VolumeAgents.run`."""
        try:
            stream = await self._streams.open(node, wire.Ticket(volume_task=task))
        except ApiError as error:  # A timeout, or too many tickets.
            raise ApiError(Reason.UNAVAILABLE, error.message) from None
        try:
            with contextlib.suppress(DecodeError):
                while (frame := await stream.read()) is not None:
                    update = VolumeTaskUpdate.FromString(frame.data)
                    if update.done:
                        return update
                    if on_progress is not None:
                        on_progress(update)
        finally:
            stream.finish()
        raise ApiError(Reason.UNAVAILABLE, f'node "{node}" sent no result')

    async def cancel(self, node: str, task_id: str) -> None:
        """See `VolumeAgents.cancel`."""
        with contextlib.suppress(ApiError):
            await self.run(node, VolumeTask(id=task_id, cancel=True))
