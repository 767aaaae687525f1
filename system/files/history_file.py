"""Save a history to a file now and then, and load it at startup.

The file holds compressed lines of JSON. It is expendable: if it is damaged or has another version,
the history starts again, and a failed save is only logged.
"""

from __future__ import annotations

import asyncio
import base64
import gzip
import json
import threading
import zlib
from typing import TYPE_CHECKING, Any, Protocol

import structlog

from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

FILE_NAME = "usage-history.gz"
SAVE_EVERY_S = 600.0
_HEADER = {"version": 1}

log = structlog.get_logger()


class SavedHistory(Protocol):
    """A history that consists of records: JSON values, which may also contain bytes."""

    def dump(self) -> Iterable[Any]:
        """Return records that later changes do not affect. Another thread iterates over them."""

    def load(self, record: Any) -> None:
        """Restore one record. Raises ValueError, TypeError or LookupError if it is malformed."""


class HistoryFile:
    """The file of one history, in a program's data directory."""

    def __init__(self, directory: Path, history: SavedHistory) -> None:
        self._path = directory / FILE_NAME
        self._history = history
        self._write_lock = threading.Lock()  # A cancelled save continues in its thread.

    async def load(self) -> None:
        """Restore the history. Nothing else may change it until this returns."""
        try:
            for count, record in enumerate(await asyncio.to_thread(self._read)):
                self._history.load(record)
                if count % 100 == 99:
                    await asyncio.sleep(0)
        except FileNotFoundError:
            return
        except (OSError, EOFError, zlib.error, ValueError, TypeError, LookupError) as error:
            log.warning("usage history not loaded", path=str(self._path), why=str(error))

    async def save_periodically(self) -> None:
        """Save the history until cancelled, and once more then."""
        try:
            while True:
                await asyncio.sleep(SAVE_EVERY_S)
                await self.save()
        finally:
            await self.save()

    async def save(self) -> None:
        """Replace the file atomically."""
        try:
            await asyncio.to_thread(self._write, self._history.dump())
        except OSError as error:
            log.warning("usage history not saved", path=str(self._path), why=str(error))

    def _read(self) -> list[Any]:
        with gzip.open(self._path) as file:
            if json.loads(file.readline()) != _HEADER:
                raise ValueError("another release wrote it")
            return [json.loads(line, object_hook=_decode_bytes) for line in file]

    def _write(self, records: Iterable[Any]) -> None:
        with (
            self._write_lock,
            atomic_files.replacing(self._path, Durability.NONE) as raw,
            gzip.open(raw, "wt", compresslevel=1) as file,
        ):
            file.write(json.dumps(_HEADER) + "\n")
            for record in records:
                file.write(json.dumps(record, default=_encode_bytes) + "\n")


def _encode_bytes(data: bytes) -> dict[str, str]:
    return {"$bytes": base64.b64encode(data).decode()}  # No label can have this key.


def _decode_bytes(value: dict[str, Any]) -> Any:
    return base64.b64decode(value["$bytes"]) if "$bytes" in value else value
