"""What the driver needs from a client of Ceph."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from holdfast.storaged.ceph.user import CephUser


class VolumeClient(Protocol):
    """One connection to one volume. Its methods raise EngineError or OSError.

    It keeps no state in memory, because the connection outlives the storage daemon.
    """

    def __init__(self, user: CephUser, directory: Path) -> None:
        """Connect as `user`, and keep any files in `directory`."""

    async def map(self, volume_id: str) -> Path:
        """Make a block volume a device, through a new instance of the client, and return that."""

    def device(self) -> Path | None:
        """Return the device, if there is one."""

    async def grow(self, size_bytes: int) -> None:
        """Make the device as large as its image has become."""

    async def mount(self, path: str, target: Path, options: Sequence[str]) -> None:
        """Mount a directory of the shared file system. It caches writes only with `async`.

        Both clients drop cached writes when they are shut out, and `fsync` then still succeeds.
        """

    async def disconnect(self, *, force: bool) -> None:
        """End the connection, if any. With `force`, do not wait for the pool or for users."""
