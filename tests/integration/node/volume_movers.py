"""Nodes that copy a real volume to each other."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Any

from holdfast.api.rpc.v1.sessions_pb2 import Frame
from holdfast.api.rpc.v1.volume_moves_pb2 import VolumeMoveRequest, VolumeMoveSize
from holdfast.node.features.volumes.moves import VolumeMover
from holdfast.node.object_cache import NodeObjectCache
from holdfast.node.volumedata.context import VolumeContext
from holdfast.node.volumedata.executor import VolumeTaskExecutor


class QueueStream:
    def __init__(self) -> None:
        self.incoming: asyncio.Queue[Frame] = asyncio.Queue()
        self.outgoing: asyncio.Queue[Frame] = asyncio.Queue()

    async def read(self) -> Frame:
        return await self.incoming.get()

    async def write(self, frame: Frame) -> None:
        await self.outgoing.put(frame)


class MoverNode:
    def __init__(self, data: Path, reserve_bytes: int = 0) -> None:
        self.volume = data / "volumes/pvc-1"
        self.volume.parent.mkdir(parents=True)
        no_cgroups: Any = None
        self.expects_volumes = asyncio.Event()
        context = VolumeContext(
            data.name, data, no_cgroups, {}, lambda _: reserve_bytes, self.expects_volumes.set
        )
        tasks = VolumeTaskExecutor(context)
        self.mover = VolumeMover(tasks, NodeObjectCache(time.time))

    async def serve(self, action: str, stream: QueueStream | None = None, **fields: Any) -> None:
        request = VolumeMoveRequest(action=action, move_uid="m", volume="pvc-1", **fields)
        await self.mover.serve(request, stream or QueueStream())


async def copy(source: MoverNode, target: MoverNode, *, final: bool) -> None:
    sender, receiver = QueueStream(), QueueStream()
    receiver.incoming, receiver.outgoing = sender.outgoing, sender.incoming

    async def receive() -> None:
        size_bytes = VolumeMoveSize.FromString((await receiver.read()).data).size_bytes
        await target.serve("RECEIVE", receiver, final=final, size_bytes=size_bytes)

    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(source.serve("SEND", sender, final=final))
            group.create_task(receive())
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
