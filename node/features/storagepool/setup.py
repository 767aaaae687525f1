"""Creates the file that starts the storage daemon, while the Node has the pool's annotation."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from holdfast.api.features.storagepool import pools
from holdfast.api.local import storage_files
from holdfast.node.extensions import NodeHooks
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.api.client import Event

CHECK_S = 10.0
"""The daemon of a deleted pool can remove the file after the next pool was created."""


def register(hooks: NodeHooks) -> None:
    """Declare the feature, and follow the annotation."""
    hooks.declared_features.append(pools.NODE_FEATURE)
    hooks.connected_tasks.append(lambda _client, _ca, directory: StorageStarter(directory))


class StorageStarter:
    """A `ConnectedTask`. The daemon deletes the file itself."""

    def __init__(self, directory: Path) -> None:
        self._marker = directory / storage_files.MARKER
        self._is_wanted = False
        self._changed = asyncio.Event()

    def on_node(self, batch: list[Event]) -> None:
        """Handle the events of this node's Node."""
        is_wanted = pools.NODE_ANNOTATION in batch[-1].object.metadata.annotations
        if is_wanted != self._is_wanted:
            self._is_wanted = is_wanted
            self._changed.set()

    def refresh(self) -> None:
        """Do nothing, because the daemon follows the control nodes itself."""

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            self._changed.clear()
            try:
                if self._is_wanted and not self._marker.exists():
                    self._marker.parent.mkdir(mode=0o700, exist_ok=True)
                    self._marker.touch()
            except OSError as error:
                structlog.get_logger().warning("cannot start the storage daemon", why=str(error))
            await wait_for_event(self._changed, CHECK_S if self._is_wanted else None)
