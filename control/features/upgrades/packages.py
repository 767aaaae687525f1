"""The package files on one control node, each named by its checksum.

A file gets its name only once it is verified and on disk. An interrupted upload goes on where it
stopped. The methods block, may be called from several threads, and raise ApiError.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
import shutil
import threading
from collections.abc import Collection, Iterator
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.upgrades.upgrades import CHUNK_BYTES, PACKAGE_BYTES_MAX, SHA256_PATTERN
from holdfast.api.rpc.v1.upgrades_pb2 import PackageChunk
from holdfast.system.files import atomic_files

KEPT_MAX = 4
"""How many files are kept, apart from those of the latest upgrade."""
SPARE_BYTES = 256 << 20
"""The space that an upload leaves for the store, which is on the same disk."""


class PackageStore:
    """The packages in one directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._lock = threading.Lock()

    def write(self, chunk: PackageChunk, needed: Collection[str] = ()) -> int:
        """Add a chunk, and return the offset of the next one. The `needed` checksums are kept."""
        if not 0 < chunk.size_bytes <= PACKAGE_BYTES_MAX:
            raise ApiError(Reason.BAD_REQUEST, f"size_bytes must be 1 to {PACKAGE_BYTES_MAX}")
        if not 0 <= chunk.offset <= chunk.size_bytes - len(chunk.data):
            raise ApiError(Reason.BAD_REQUEST, "offset puts the data outside the file")
        with self._lock, self._path(chunk.sha256) as path:
            if path.exists() and _checksum(path) == chunk.sha256:
                path.touch()
                return chunk.size_bytes
            partial = path.with_suffix(".part")
            if not partial.exists():
                self._make_room(chunk.size_bytes, needed)
            with partial.open("ab") as file:
                if file.tell() == chunk.offset:
                    file.write(chunk.data)
                if file.tell() < chunk.size_bytes:
                    return file.tell()
            if _checksum(partial) != chunk.sha256:
                partial.unlink()
                raise ApiError(Reason.BAD_REQUEST, "the upload does not match sha256: try again")
            atomic_files.sync(partial)
            partial.replace(path)
            atomic_files.sync(self._directory, self._directory.parent)
            return chunk.size_bytes

    def read(self, sha256: str, offset: int) -> PackageChunk:
        """Return the chunk at a position."""
        with self._path(sha256) as path:
            if not path.exists():
                raise ApiError(Reason.NOT_FOUND, "the control node does not have the package")
            size = path.stat().st_size
            if not 0 <= offset < size:
                raise ApiError(Reason.BAD_REQUEST, "offset is outside the file")
            with path.open("rb") as file:
                file.seek(offset)
                data = file.read(CHUNK_BYTES)
        return PackageChunk(sha256=sha256, size_bytes=size, offset=offset, data=data)

    @contextlib.contextmanager
    def _path(self, sha256: str) -> Iterator[Path]:
        if not re.fullmatch(SHA256_PATTERN, sha256):
            raise ApiError(Reason.BAD_REQUEST, "sha256 must be 64 lowercase hexadecimal digits")
        try:
            yield self._directory / f"{sha256}.deb"
        except OSError as error:
            message = f"cannot use {self._directory}: {error.strerror}"
            raise ApiError(Reason.INTERNAL, message) from None

    def _make_room(self, size_bytes: int, needed: Collection[str]) -> None:
        self._directory.mkdir(mode=0o700, exist_ok=True)
        others = [path for path in self._directory.iterdir() if path.stem not in needed]
        for path in sorted(others, key=lambda path: -path.stat().st_mtime_ns)[KEPT_MAX - 1 :]:
            path.unlink()
        if shutil.disk_usage(self._directory).free < size_bytes + SPARE_BYTES:
            message = (
                f"{self._directory} needs {(size_bytes + SPARE_BYTES) >> 20} MiB of free space"
            )
            raise ApiError(Reason.CONFLICT, message)


def _checksum(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
