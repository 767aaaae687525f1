"""Connects the leader's requests about the data of volumes to the parts that carry them out."""

from __future__ import annotations

from holdfast.node.features.volumes.moves import VolumeMover
from holdfast.node.object_cache import NodeObjectCache
from holdfast.node.streams.dial import Perform
from holdfast.node.volumedata.executor import VolumeTaskExecutor


def performers(tasks: VolumeTaskExecutor, objects: NodeObjectCache) -> dict[str, Perform]:
    """Return the function for each request, by its field in the ticket."""
    mover = VolumeMover(tasks, objects)
    return {
        "volume_task": lambda ticket, stream: tasks.serve(
            ticket.volume_task, stream.write, stream.read
        ),
        "volume_move": lambda ticket, stream: mover.serve(ticket.volume_move, stream),
    }
