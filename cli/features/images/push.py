"""Sends the layers of an archive that the cluster lacks, and names the image.

An archive's layers are mostly uncompressed. The cluster remembers each one's digest before the
compression, so an unchanged layer is not even read.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import hashlib
import os
import sys
import tempfile
import zlib
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import IO, TYPE_CHECKING, Any

import orjson

from holdfast.api import grpc_status
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.images import images, oci
from holdfast.api.images.v1.images_pb2 import ImageBlob, StoredImage
from holdfast.api.rpc.v1 import image_store_pb2 as wire
from holdfast.api.rpc.v1.image_store_pb2_grpc import ImageStoreStub
from holdfast.api.transport.status import RpcError
from holdfast.cli import session
from holdfast.cli.features.images.archives import ArchivedImage, ImageArchive
from holdfast.cli.progress import StatusLine
from holdfast.system.process.concurrency import read_ahead, uninterrupted
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.client import Client

UNSUPPORTED = (Reason.METHOD_NOT_ALLOWED, Reason.NOT_BUILT)
"""The reasons with which a cluster says that it cannot keep images."""
BAR_CHARACTERS = 20
ZSTD_LEVEL = 1
"""This is as small as gzip's fastest level, in a fraction of its time."""
THREADS_MAX = 4


class ImagePusher:
    """Pushes to one namespace. Its methods raise ApiError."""

    def __init__(self, client: Client, namespace: str) -> None:
        self._client = client
        self._namespace = namespace
        self._sent_bytes = 0
        self._sent_layers: list[ImageBlob] = []  # No image may list them yet.

    async def platforms(self) -> list[str]:
        """Check that the user may push, and return the nodes' platforms, the most common first."""
        return [f"linux/{name}" for name in (await self._find_missing([])).architectures]

    async def push(
        self, archive: ImageArchive, variants: Sequence[ArchivedImage], image: str
    ) -> str:
        """Store the variants for the nodes' platforms under a full name, and return a summary."""
        self._sent_bytes = 0
        async with StatusLine(f"pushing {image}") as status:
            manifest = await self.upload(archive, variants, status.text)
            status.text("copying the image to the other control nodes")
            stored = await self.commit(image, manifest)
        size = sum(blob.size for blob in stored.spec.blobs)
        return f"{image} pushed ({size_text(self._sent_bytes)} sent of {size_text(size)})"

    async def upload(
        self,
        archive: ImageArchive,
        variants: Sequence[ArchivedImage],
        show: Callable[[str], None] = lambda _progress: None,
    ) -> ImageBlob:
        """Send the variants for the nodes' platforms, and return the manifest for `commit`."""
        await self._client.find_leader()
        platforms = await self.platforms()
        usable = {
            each.platform: each for each in variants if each.platform in platforms or not platforms
        }
        if not usable:
            message = (
                f"no node can run an image for {variants[0].platform}: build it with --platform"
                f" {platforms[0]}"
            )
            raise ApiError(Reason.BAD_REQUEST, message)
        entries = []
        for platform, variant in usable.items():
            manifest = await self._send_image(archive, variant, show)
            system, _, architecture = platform.partition("/")
            entries.append(
                oci.descriptor(oci.MANIFEST, manifest)
                | {"platform": {"os": system, "architecture": architecture}}
            )
        if len(entries) > 1:
            return await self._send_manifest(oci.INDEX_TYPES[0], manifests=entries)
        return manifest

    async def commit(self, image: str, manifest: ImageBlob, source: str = "") -> StoredImage:
        """Name a manifest whose blobs were sent, or which the namespace `source` has."""
        request = wire.CommitImageRequest(
            namespace=self._namespace, image=image, manifest=manifest, source_namespace=source
        )
        method, decode = f"/{images.SERVICE}/Commit", StoredImage.FromString
        stored: StoredImage = await self._client.unary(
            method, request, decode, timeout_s=images.TRANSFER_S
        )
        return stored

    async def relay(self, origin: Client, stored: StoredImage) -> None:
        """Send the blobs that the namespace lacks of an image which another cluster has."""
        await self._client.find_leader()
        missing = await self._find_missing([blob.digest for blob in stored.spec.blobs])
        for digest in missing.digests:
            request = wire.BlobChunk(namespace=stored.metadata.namespace, digest=digest)
            method, decode = f"/{images.SERVICE}/Download", wire.BlobChunk.FromString
            with tempfile.TemporaryFile() as file:
                while data := (await origin.unary(method, request, decode)).data:
                    request.offset += file.write(data)
                file.seek(0)
                await self._send(iter(functools.partial(file.read, images.CHUNK_BYTES), b""))

    async def _send_image(
        self, archive: ImageArchive, image: ArchivedImage, show: Callable[[str], None]
    ) -> ImageBlob:
        known = await self.known_layers({diff_id for diff_id, _ in image.layers})
        unsent = {diff_id: path for diff_id, path in image.layers if diff_id not in known}
        total, done = max(sum(map(archive.size, unsent.values())), 1), 0
        loop = asyncio.get_running_loop()

        def advance(size: int) -> None:
            nonlocal done
            done = min(done + size, total)
            bar = "#" * (BAR_CHARACTERS * done // total)
            text = f"pushing [{bar:-<{BAR_CHARACTERS}}] {size_text(done)} of {size_text(total)}"
            loop.call_soon_threadsafe(show, text)

        for diff_id, path in unsent.items():
            known[diff_id] = await self._send(_as_zstd(archive.open(path), diff_id, advance))
            known[diff_id].diffID, known[diff_id].layerType = diff_id, oci.ZSTD_LAYER
            self._sent_layers.append(known[diff_id])
        config = await self._send(_pieces(image.config))
        blobs = (known[diff_id] for diff_id, _ in image.layers)
        layers = [oci.descriptor(blob.layerType or oci.GZIP_LAYER, blob) for blob in blobs]
        return await self._send_manifest(
            oci.MANIFEST, config=oci.descriptor(oci.CONFIG, config), layers=layers
        )

    async def known_layers(self, diff_ids: set[str]) -> dict[str, ImageBlob]:
        """Return the blobs that the namespace has for these digests of uncompressed layers."""
        all_stored = []
        with tolerating(Reason.FORBIDDEN):
            all_stored = (await self._client.list(images.RESOURCE, self._namespace)).objects
        blobs = [*self._sent_layers, *(blob for each in all_stored for blob in each.spec.blobs)]
        known = {blob.diffID: blob for blob in blobs if blob.diffID in diff_ids}
        missing = (await self._find_missing([blob.digest for blob in known.values()])).digests
        return {diff_id: blob for diff_id, blob in known.items() if blob.digest not in missing}

    async def _find_missing(self, digests: list[str]) -> wire.MissingBlobs:
        request = wire.BlobDigests(namespace=self._namespace, digests=digests)
        method = f"/{images.SERVICE}/FindMissing"
        return await session.call(self._client, method, request, wire.MissingBlobs, "image push")

    async def _send_manifest(self, media_type: str, **fields: Any) -> ImageBlob:
        blob = await self._send(
            _pieces(orjson.dumps({"schemaVersion": 2, "mediaType": media_type, **fields}))
        )
        blob.mediaType = media_type
        return blob

    async def _send(self, pieces: Iterator[bytes]) -> ImageBlob:
        """Upload a blob. A thread makes each piece while the one before it is hashed and sent."""

        async def made() -> AsyncIterator[bytes]:
            while piece := await uninterrupted(asyncio.to_thread(next, pieces, b"")):
                yield piece

        stub = ImageStoreStub(self._client.channel)
        call, checksum, size = stub.WriteBlob(metadata=self._client.metadata()), hashlib.sha256(), 0
        try:
            await call.write(wire.BlobChunk(namespace=self._namespace))
            async with contextlib.aclosing(read_ahead(made())) as ready:
                async for piece in ready:
                    await call.write(wire.BlobChunk(data=piece))
                    checksum.update(piece)
                    size += len(piece)
            digest = f"sha256:{checksum.hexdigest()}"
            with contextlib.suppress(asyncio.InvalidStateError):  # It has already succeeded.
                await call.write(wire.BlobChunk(digest=digest))
            await call.read()
        except RpcError as error:
            if grpc_status.has_status(error):
                raise grpc_status.from_rpc_error(error) from None
            message = f"the push to {self._client.address} was interrupted: run the command again"
            raise ApiError(Reason.UNAVAILABLE, message) from None
        finally:
            call.cancel()
        self._sent_bytes += size
        return ImageBlob(digest=digest, size=size)


def _pieces(data: bytes) -> Iterator[bytes]:
    for start in range(0, len(data), images.CHUNK_BYTES):
        yield data[start : start + images.CHUNK_BYTES]


def _as_zstd(file: IO[bytes], diff_id: str, advance: Callable[[int], None]) -> Iterator[bytes]:
    """Compress a layer, and tell `advance` the size of each part that was read.

    Beside gzip, zstd saves most of the time here, and again when each node unpacks the layer. So a
    layer that has gzip is converted too. It is verified, because later pushes would reuse it.
    """
    import gzip

    if sys.version_info >= (3, 14):
        from compression import zstd
    else:
        from backports import zstd

    magic, position = file.read(len(oci.ZSTD_MAGIC)), file.seek(0)
    source: Any = gzip.GzipFile(fileobj=file) if magic.startswith(oci.GZIP_MAGIC) else file
    source = zstd.ZstdFile(file) if magic == oci.ZSTD_MAGIC else source
    setting, checksum = zstd.CompressionParameter, hashlib.sha256()
    threads = min(os.cpu_count() or 1, THREADS_MAX, setting.nb_workers.bounds()[1])
    compressor = zstd.ZstdCompressor(
        options={setting.compression_level: ZSTD_LEVEL, setting.nb_workers: threads}
    )
    with contextlib.suppress(OSError, EOFError, zlib.error, zstd.ZstdError):
        while data := source.read(images.CHUNK_BYTES):
            checksum.update(data)
            yield from _pieces(compressor.compress(data))
            advance(file.tell() - position)
            position = file.tell()
    if f"sha256:{checksum.hexdigest()}" != diff_id:
        message = f"the layer {diff_id} in the archive is damaged: save the image again"
        raise ApiError(Reason.BAD_REQUEST, message)
    yield from _pieces(compressor.flush())
