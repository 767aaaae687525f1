"""Checks the digests of stored blobs while they are read, at no cost in further reads.

Readers ask for one chunk at a time, in separate calls. Whichever reader is furthest advances a
blob's checksum, and the chunk that completes it is withheld if the digest is wrong.
"""

from __future__ import annotations

import asyncio
import hashlib
from typing import NamedTuple

READS_MAX = 256
"""The most blobs whose checksums are kept. The oldest is then checked at its next read."""


class _PartialRead(NamedTuple):
    size: int
    offset: int
    checksum: hashlib._Hash


class BlobVerifier:
    """The checksums of the blobs that are being read."""

    def __init__(self) -> None:
        self._reads: dict[str, _PartialRead] = {}

    def begin(self, digest: str, size: int) -> None:
        """Note that a blob is read from its beginning."""
        if digest not in self._reads:
            if len(self._reads) >= READS_MAX:
                del self._reads[next(iter(self._reads))]
            self._reads[digest] = _PartialRead(size, 0, hashlib.sha256())

    async def shows_damage(self, digest: str, offset: int, data: bytes) -> bool:
        """Return whether a chunk ends its blob too early, or with another digest."""
        if (read := self._reads.get(digest)) is None or read.offset != offset:
            return False
        del self._reads[digest]
        await asyncio.to_thread(read.checksum.update, data)
        if data and offset + len(data) < read.size:
            self._reads[digest] = read._replace(offset=offset + len(data))
            return False
        return f"sha256:{read.checksum.hexdigest()}" != digest
