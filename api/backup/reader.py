"""Streaming reader for backup files, which verifies their integrity.

Only the end of the file proves that it is complete. A caller must therefore stage whatever it does
with the frames, and commit only after the iteration has finished. `summarize` verifies a whole file
and counts its objects.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Any, BinaryIO, NamedTuple

from google.protobuf.message import DecodeError

from holdfast.api import build_info, release
from holdfast.api.backup.format import (
    DIGEST_BYTES,
    FRAME_BYTES_MAX,
    HEAD,
    MAGIC,
    VERSION,
    BackupFrameKind,
    checksum,
)
from holdfast.api.backup.v1.backup_pb2 import End, Header, Objects


class CorruptBackupError(Exception):
    """The file is not an intact backup.

    Print the message after the file's name, as in "FILE is empty".
    """


class BackupSummary(NamedTuple):
    """A summary of a backup that passed verification."""

    header: Header
    """The header, without the CA, which is secret."""
    counts: dict[str, int]
    """The number of objects of each resource, in file order."""
    bytes: int
    """The size of the file."""
    sha256: str
    """The hash of the whole file, as `sha256sum` prints it."""

    @property
    def objects(self) -> int:
        """The total number of objects, including internal records (resources starting with "~")."""
        return sum(self.counts.values())


_MESSAGES: dict[int, Any] = {
    BackupFrameKind.HEADER: Header,
    BackupFrameKind.OBJECTS: Objects,
    BackupFrameKind.END: End,
}


class BackupReader:
    """Reads a backup once, from the start of `file`.

    `bytes` and `sha256` describe what has been read so far. They cover the whole file once
    `frames` is exhausted.
    """

    def __init__(self, file: BinaryIO) -> None:
        self.bytes = 0
        self._file = file
        self._digest = hashlib.sha256()

    @property
    def sha256(self) -> str:
        """The hexadecimal hash of the bytes read so far."""
        return self._digest.hexdigest()

    def header(self) -> Header:
        """Read the header frame. Call this once, before `frames`. Raises `CorruptBackupError`."""
        start = self._file.read(len(MAGIC) + VERSION.size)
        if not start:
            raise CorruptBackupError("is empty")
        if not start.startswith(MAGIC):
            raise CorruptBackupError("is not a Holdfast backup")
        self._track_read(start)
        if len(start) < len(MAGIC) + VERSION.size:
            raise self._cut_off()
        (version,) = VERSION.unpack(start[len(MAGIC) :])
        if not release.FIRST <= version <= release.KNOWN:
            current = build_info.current()
            raise CorruptBackupError(
                f"is a backup of format {version}, and this program (holdfast {current.version}) "
                f"knows formats {release.FIRST} to {current.format}: use the program that wrote it"
            )
        kind, message = self._frame()
        if kind != BackupFrameKind.HEADER:
            raise CorruptBackupError("is damaged: it does not begin with its header")
        header: Header = message
        return header

    def frames(self) -> Iterator[Objects]:
        """Yield the objects, resource by resource, and then verify the whole file.

        Raises `CorruptBackupError`.
        """
        count = 0
        while True:
            offset = self.bytes
            kind, message = self._frame()
            if kind == BackupFrameKind.END:
                break
            if kind != BackupFrameKind.OBJECTS:
                raise CorruptBackupError(f"is damaged: a second header at byte {offset}")
            count += len(message.objects)
            yield message
        if message.objects != count:
            raise CorruptBackupError(f"is damaged: it has {count} of {message.objects} objects")
        self._finish()

    def _finish(self) -> None:
        stored = self._file.read(DIGEST_BYTES)
        self.bytes += len(stored)
        if len(stored) < DIGEST_BYTES:
            raise self._cut_off()
        if stored != self._digest.digest():
            raise CorruptBackupError("is damaged: its SHA-256 does not match the one at its end")
        self._digest.update(stored)
        if self._file.read(1):
            raise CorruptBackupError(
                f"is damaged: there is more data after its end at byte {self.bytes}"
            )

    def _frame(self) -> tuple[int, Any]:
        offset = self.bytes
        head = self._take(HEAD.size)
        kind, length, crc = HEAD.unpack(head)
        if kind not in _MESSAGES or length > FRAME_BYTES_MAX:
            raise CorruptBackupError(f"is damaged at byte {offset}: no frame begins there")
        body = self._take(length)
        if checksum(kind, body) != crc:
            raise CorruptBackupError(f"is damaged: the frame at byte {offset} fails its checksum")
        try:
            return kind, _MESSAGES[kind].FromString(body)
        except DecodeError:
            raise CorruptBackupError(
                f"is malformed: the frame at byte {offset} cannot be read"
            ) from None

    def _take(self, count: int) -> bytes:
        """Read exactly `count` bytes. Raise CorruptBackupError if the file ends first."""
        data = self._file.read(count)
        self._track_read(data)
        if len(data) < count:
            raise self._cut_off()
        return data

    def _track_read(self, data: bytes) -> None:
        """Add bytes that were read to the running size and hash."""
        self.bytes += len(data)
        self._digest.update(data)

    def _cut_off(self) -> CorruptBackupError:
        """Return the error for a truncated file."""
        return CorruptBackupError(f"is cut off after {self.bytes} bytes: its end is missing")


def summarize(file: BinaryIO) -> BackupSummary:
    """Read and verify a whole backup, and return its summary. Raises `CorruptBackupError`."""
    reader = BackupReader(file)
    header = reader.header()
    header.ClearField("authority")
    counts: dict[str, int] = {}
    for frame in reader.frames():
        counts[frame.resource] = counts.get(frame.resource, 0) + len(frame.objects)
    return BackupSummary(header, counts, reader.bytes, reader.sha256)
