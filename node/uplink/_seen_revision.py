"""Keep the leader's latest revision on the node's disk, as evidence of a rewind.

A session reports it in its Hello. Machines are often rebooted together with a restored control
node, so the agent's memory is not enough. A lost or damaged file costs only that evidence.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path

from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

FILE = "seen-revision.json"
_SAVE_EVERY_S = 2.0


class SeenRevision:
    """The revision in the latest ack, and the cluster that it belongs to."""

    def __init__(self, cluster_id: str = "", revision: int = 0) -> None:
        self._cluster_id = cluster_id
        self._revision = revision
        self._changed = asyncio.Event()

    def get(self, cluster_id: str) -> int:
        """Return the revision, or 0 if it is another cluster's and so proves nothing."""
        return self._revision if cluster_id == self._cluster_id else 0

    def set(self, cluster_id: str, revision: int) -> None:
        """Note an ack. After a rewind, its revision may be lower than the previous one."""
        if (cluster_id, revision) != (self._cluster_id, self._revision):
            self._cluster_id, self._revision = cluster_id, revision
            self._changed.set()

    @classmethod
    def load(cls, directory: Path) -> SeenRevision:
        """Return what an earlier agent has saved. It blocks."""
        with contextlib.suppress(OSError, ValueError):
            match json.loads((directory / FILE).read_bytes()):
                case [str(cluster_id), int(revision)] if 0 <= revision < 1 << 63:
                    return cls(cluster_id, revision)
        return cls()

    async def save_changes(self, directory: Path) -> None:
        """Run until cancelled. Nothing is written while the cluster is idle."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            data = json.dumps([self._cluster_id, self._revision]).encode()
            with contextlib.suppress(OSError):  # A full or read-only disk is reported elsewhere.
                await asyncio.to_thread(atomic_files.write, directory / FILE, data, Durability.NONE)
            await asyncio.sleep(_SAVE_EVERY_S)
