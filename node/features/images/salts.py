"""Gives the layers of a namespace's images digests that only this node knows (I15).

A runtime reuses any layer that it has for any image that lists its digest, even one from a registry
that lacks the layer. The agent therefore appends a secret salt to each layer, after the end of its
tar archive, and computes the new digests from the bytes that the namespace has stored. Namespaces
that have stored the same layer still share it.
"""

from __future__ import annotations

import asyncio
import contextlib
import gzip
import hashlib
import hmac
import os
import tarfile
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import IO, NamedTuple, cast

import orjson
import zstandard

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.images import images, oci
from holdfast.system.files import atomic_files
from holdfast.system.text.phrases import size_text

FILE = "image-salts.json"
"""The name in the agent's data directory. Without the file, layers are only downloaded again."""
REMEMBERED_MAX = 4096
UNPACKED_BYTES_MAX = 64 << 30
_GZIP_BITS = zlib.MAX_WBITS | 16


class SaltedLayer(NamedTuple):
    """A layer as the runtime has it."""

    media_type: str
    digest: str
    size: int
    diff_id: str
    """The digest of its uncompressed contents."""
    unsalted_diff_id: str


class LayerSalts:
    """A node's secret key, and the layers that it has salted. The constructor blocks."""

    def __init__(self, path: Path) -> None:
        self._path, self._saving = path, asyncio.Lock()
        self._key = os.urandom(32)
        self._layers: dict[str, SaltedLayer] = {}
        with contextlib.suppress(FileNotFoundError, ValueError, KeyError, TypeError):
            saved = orjson.loads(path.read_bytes())
            self._key = bytes.fromhex(saved["key"])
            self._layers = {digest: SaltedLayer(*fields) for digest, *fields in saved["layers"]}

    def salt(self, digest: str) -> bytes:
        """Return a layer's salt. Each has its own, because a cut-off tar archive can reveal it."""
        return hmac.digest(self._key, digest.encode(), "sha256")

    def get(self, digest: str) -> SaltedLayer | None:
        """Return what has become of the layer with this stored digest."""
        return self._layers.get(digest)

    async def remember(self, layers: dict[str, SaltedLayer]) -> None:
        """Save some layers by their stored digests, and forget the oldest. Raises OSError."""
        others = (item for item in self._layers.items() if item[0] not in layers)
        self._layers = dict([*others, *layers.items()][-REMEMBERED_MAX:])
        async with self._saving:
            rows = [(digest, *layer) for digest, layer in self._layers.items()]
            data = orjson.dumps({"key": self._key.hex(), "layers": rows})
            await asyncio.to_thread(
                atomic_files.write, self._path, data, atomic_files.Durability.OLD_OR_NEW
            )


class LayerSalter:
    """Computes the digests that a layer has once `trailer` follows it. Raises ApiError."""

    def __init__(self, first_chunk: bytes, salt: bytes) -> None:
        self._unpacked = LayerChecksum()
        self._inflater = zlib.decompressobj(_GZIP_BITS)
        # Some tools omit the last file's padding and the end of the archive.
        self._suffix = self.trailer = bytes(tarfile.BLOCKSIZE) + oci.TAR_END + salt
        self._unpack: Callable[[bytes], object] = self._unpacked.write
        self._media_type = oci.LAYER
        if first_chunk.startswith(oci.GZIP_MAGIC):
            self._media_type, self._unpack = oci.GZIP_LAYER, self._inflate
            self.trailer = gzip.compress(self._suffix, mtime=0)
        elif first_chunk.startswith(oci.ZSTD_MAGIC):
            writer = zstandard.ZstdDecompressor().stream_writer(cast("IO[bytes]", self._unpacked))
            self._media_type, self._unpack = oci.ZSTD_LAYER, writer.write
            self.trailer = zstandard.compress(self._suffix)

    def update(self, chunk: bytes) -> None:
        """Take the next part of the layer, beginning with the first. This blocks."""
        try:
            self._unpack(chunk)
        except (zlib.error, zstandard.ZstdError) as error:
            raise ApiError(Reason.BAD_REQUEST, f"a layer cannot be unpacked: {error}") from None

    def finish(self, packed: LayerChecksum) -> SaltedLayer:
        """Return the layer with its trailer. `packed` has had the same parts as `update`."""
        unpacked, unsalted = self._unpacked, self._unpacked.digest()
        packed.write(self.trailer)
        unpacked.write(self._suffix)
        return SaltedLayer(
            self._media_type, packed.digest(), packed.size, unpacked.digest(), unsalted
        )

    def _inflate(self, data: bytes) -> None:
        while data:
            if self._inflater.eof:  # A gzip file can have several members.
                self._inflater = zlib.decompressobj(_GZIP_BITS)
            self._unpacked.write(self._inflater.decompress(data, images.CHUNK_BYTES))
            data = self._inflater.unused_data or self._inflater.unconsumed_tail


class LayerChecksum:
    """The digest and the size of what has been written so far."""

    def __init__(self) -> None:
        self._hash, self.size = hashlib.sha256(), 0

    def write(self, data: bytes) -> int:
        """Add some bytes. Raises ApiError if they make the layer too large."""
        self.size += len(data)
        if self.size > UNPACKED_BYTES_MAX:
            message = f"a layer may have {size_text(UNPACKED_BYTES_MAX)} when it is unpacked"
            raise ApiError(Reason.TOO_LARGE, message)
        self._hash.update(data)
        return len(data)

    def digest(self) -> str:
        """Return the digest as sha256:HEX."""
        return f"sha256:{self._hash.hexdigest()}"


def describe_image(config: bytes, layers: list[SaltedLayer]) -> tuple[bytes, bytes]:
    """Return the configuration and the manifest of a salted image. Raises ApiError.

    No digest that the user has written reaches the runtime, which ignores the case of JSON keys.
    """
    tree = orjson.loads(config)
    rootfs = tree.get("rootfs")
    listed = rootfs.get("diff_ids") if isinstance(rootfs, dict) else None
    if (listed or []) != [layer.unsalted_diff_id for layer in layers]:
        message = "a layer is not the one that the configuration lists in rootfs.diff_ids"
        raise ApiError(Reason.BAD_REQUEST, f"{message}: build and push the image again")
    tree = {key: value for key, value in tree.items() if key.casefold() != "rootfs"}
    tree["rootfs"] = {"type": "layers", "diff_ids": [layer.diff_id for layer in layers]}
    try:
        config = orjson.dumps(tree)
    except orjson.JSONEncodeError:
        raise ApiError(Reason.BAD_REQUEST, "its configuration is nested too deeply") from None
    manifest = {
        "schemaVersion": 2,
        "mediaType": oci.MANIFEST,
        "config": {"mediaType": oci.CONFIG, "digest": oci.digest_of(config), "size": len(config)},
        "layers": [
            {"mediaType": layer.media_type, "digest": layer.digest, "size": layer.size}
            for layer in layers
        ],
    }
    return config, orjson.dumps(manifest)
