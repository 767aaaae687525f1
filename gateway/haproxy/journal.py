"""Saves the routing table, so that a gateway can start without the control plane.

The file is a sequence of changes. Each has a header with its length and checksum, and is a
RoutingUpdate whose sequence number is the table's generation. A change is appended before HAProxy
gets it, and flushed to disk later. A damaged end is ignored.
"""

from __future__ import annotations

import os
import struct
import zlib
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1.gateways_pb2 import RoutingUpdate
from holdfast.gateway.haproxy.directory import write_private
from holdfast.system.files import atomic_files

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

_HEADER = struct.Struct(">II")
_SLACK_BYTES = 256 * 1024


class TableJournal:
    """The file with the saved table. Call `read` first, and only one method at a time."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.generation = 0
        """Increases with each change, even one that could not be saved."""
        self.needs_rewrite = True
        """Whether the file is missing, damaged, incomplete or mostly outdated."""
        self.needs_flush = False
        self._spare_bytes = 0

    def read(self) -> dict[str, bytes]:
        """Return the saved items by key."""
        data = self._path.read_bytes() if self._path.exists() else b""
        items: dict[str, bytes] = {}
        offset = 0
        while offset + _HEADER.size <= len(data):
            length, checksum = _HEADER.unpack_from(data, offset)
            body = data[offset + _HEADER.size : offset + _HEADER.size + length]
            if not body or zlib.crc32(body) != checksum:
                break
            offset += _HEADER.size + length
            update = RoutingUpdate.FromString(body)
            self.generation = update.sequence
            for key in update.removed:
                items.pop(key, None)
            for item in update.items:
                items[item.key] = item.SerializeToString(deterministic=True)
        return items

    def append(self, changes: Mapping[str, bytes | None]) -> None:
        """Save changed items, with None for the removed ones. Raises OSError."""
        self.generation += 1
        entry = self._entry(changes)
        self._spare_bytes -= len(entry)
        self.needs_rewrite |= self._spare_bytes < 0
        self.needs_flush = True
        try:
            with os.fdopen(os.open(self._path, os.O_WRONLY | os.O_APPEND), "ab") as file:
                file.write(entry)
        except OSError:
            self.needs_rewrite = True
            raise

    def rewrite(self, items: Mapping[str, bytes]) -> None:
        """Replace the file by one with only the current items. Raises OSError."""
        entry = self._entry(items)
        write_private(self._path, entry, durable=True)
        self._spare_bytes = len(entry) + _SLACK_BYTES
        self.needs_rewrite = self.needs_flush = False

    def flush(self) -> None:
        """Write the file to disk. This may run in a thread beside `append`. Raises OSError."""
        self.needs_flush = False
        atomic_files.sync(self._path)

    def _entry(self, changes: Mapping[str, bytes | None]) -> bytes:
        update = RoutingUpdate(sequence=self.generation, complete=not self.generation)
        for key, data in changes.items():
            if data is None:
                update.removed.append(key)
            else:
                update.items.add().MergeFromString(data)
        body = update.SerializeToString()
        return _HEADER.pack(len(body), zlib.crc32(body)) + body
