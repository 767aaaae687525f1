"""Sends node agents the requests of a VolumeMove, and joins the streams of a sender and a receiver.

Agents serve no port, so the data passes through the leader. Nothing is buffered here.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.rpc.v1.volume_moves_pb2 import VolumeMoveRequest, VolumeMoveSize

if TYPE_CHECKING:
    from holdfast.control.sessions.streams import DialBackStream, StreamBroker

SIZE_BYTES_MAX = 1 << 56
"""Keeps the sum of the sizes that nodes report within an int64."""


@dataclass(slots=True)
class CopyCounters:
    """The progress of the copies of one step."""

    sizes: dict[str, int]
    """The bytes that each volume uses, by its name."""
    sent_bytes: int


class CopyEnd(NamedTuple):
    """The sender or the receiver of a copy."""

    node: str
    request: VolumeMoveRequest


class MoveRelay:
    """The way to the node agents. Its methods raise ApiError, which names the node."""

    def __init__(self, streams: StreamBroker) -> None:
        self._streams = streams

    async def call(self, node: str, request: VolumeMoveRequest) -> None:
        """Have a node carry out an action that transfers no data."""
        async with self._open(node, request) as stream:
            while not (await _read(stream)).HasField("exit_code"):
                pass

    async def copy(
        self, source: str, target: str, request: VolumeMoveRequest, counters: CopyCounters
    ) -> None:
        """Update the target's copy of a volume. `request` needs no action and no size."""
        send = VolumeMoveRequest(action=VolumeMoveRequest.SEND)
        receive = VolumeMoveRequest(action=VolumeMoveRequest.RECEIVE)
        send.MergeFrom(request)
        receive.MergeFrom(request)
        await self.transfer(CopyEnd(source, send), CopyEnd(target, receive), counters)

    async def transfer(self, origin: CopyEnd, destination: CopyEnd, counters: CopyCounters) -> None:
        """Join a sender and a receiver, whose request gets the size that the sender reports."""
        (source, send), (target, receive) = origin, destination
        async with self._open(source, send) as sender:
            try:
                size_bytes = VolumeMoveSize.FromString((await _read(sender)).data).size_bytes
            except DecodeError:
                raise ApiError(Reason.INTERNAL, f'node "{source}" sent an invalid size') from None
            receive.size_bytes = min(max(0, size_bytes), SIZE_BYTES_MAX)
            counters.sizes[send.volume] = receive.size_bytes
            async with self._open(target, receive) as receiver:
                try:
                    async with asyncio.TaskGroup() as group:
                        group.create_task(_forward(sender, receiver, counters))
                        group.create_task(_forward(receiver, sender, None))
                except ExceptionGroup as errors:
                    raise errors.exceptions[0] from None

    @contextlib.asynccontextmanager
    async def _open(self, node: str, request: VolumeMoveRequest) -> AsyncIterator[DialBackStream]:
        stream = await self._streams.open(node, wire.Ticket(volume_move=request))
        try:
            yield stream
        except BaseException:
            stream.cut()  # The node may not be reading, and must stop at once.
            raise
        finally:
            stream.finish()


async def _read(stream: DialBackStream) -> wire.Frame:
    try:
        frame = await stream.read()
    except ApiError as error:
        raise ApiError(error.reason, f'node "{stream.node}": {error.message}') from None
    if frame is None:
        raise ApiError(Reason.UNAVAILABLE, f'node "{stream.node}" sent no result')
    return frame


async def _forward(
    origin: DialBackStream, destination: DialBackStream, counters: CopyCounters | None
) -> None:
    """Pass on frames until the origin reports its success."""
    while not (frame := await _read(origin)).HasField("exit_code"):
        # If the destination's stream has ended, reading it reports why.
        with contextlib.suppress(asyncio.InvalidStateError, ConnectionError):
            await destination.write(wire.Frame(data=frame.data, end=frame.end))
        if counters is not None:
            counters.sent_bytes += len(frame.data)
