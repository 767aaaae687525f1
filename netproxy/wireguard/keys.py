"""Keep this node's WireGuard keys, in a file that only root can read.

A key is on disk before it is published or used. If the file is lost, the node gets a new key.
"""

from __future__ import annotations

import asyncio
import json
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

import structlog

from holdfast.netproxy.wireguard.device import wg
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class WireGuardKey:
    """A key pair, in base64."""

    private: str = field(repr=False)
    public: str
    rotation: str
    """The value of the Node's rotation annotation at which it was created."""
    generation: int = 0


class WireGuardKeys:
    """The current key, and during a rotation the next one. The methods raise OSError."""

    def __init__(self, path: Path) -> None:
        self.current: WireGuardKey | None = None
        self.next: WireGuardKey | None = None
        self._path = path

    async def load(self, rotation: str) -> WireGuardKey:
        """Return the current key, and create it if there is none."""
        if self.current is None:
            try:
                entries = json.loads(self._path.read_bytes())
                self.current, *later = (WireGuardKey(**entry) for entry in entries)
                self.next = later[0] if later else None
            except (FileNotFoundError, ValueError, TypeError):
                log.info("creating a WireGuard key")
                return await self._save(await _generate(rotation))
        return self.current

    async def prepare(self, rotation: str) -> None:
        """Create the next key, if the current one is from another rotation."""
        current = await self.load(rotation)
        if self.next is None and rotation not in ("", current.rotation):
            new = replace(await _generate(rotation), generation=current.generation + 1)
            await self._save(current, new)

    async def switch(self) -> None:
        """Make the next key the current one, and erase the old."""
        assert self.next
        await self._save(self.next)

    async def _save(self, current: WireGuardKey, new: WireGuardKey | None = None) -> WireGuardKey:
        data = json.dumps([asdict(key) for key in (current, new) if key]).encode()
        await asyncio.to_thread(atomic_files.write, self._path, data, Durability.NEW)
        self.current, self.next = current, new
        return current


async def _generate(rotation: str) -> WireGuardKey:
    private = await wg("genkey")
    return WireGuardKey(private, await wg("pubkey", stdin=private), rotation)
