"""Streams an image from the control plane into the runtime, as an archive of the blobs it lacks."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import tarfile
from collections.abc import AsyncIterator, Sequence
from typing import TYPE_CHECKING

import orjson

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.images import images, oci
from holdfast.api.images.v1.images_pb2 import ImageBlob, StoredImage
from holdfast.api.rpc.v1.image_store_pb2 import BlobChunk, PodImageRequest
from holdfast.api.values import names
from holdfast.node.features.images import salts as layer_salts
from holdfast.node.features.images.salts import LayerChecksum, LayerSalter, LayerSalts, SaltedLayer
from holdfast.system.packages.package_files import own_architecture
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import read_ahead

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.node.dependencies import NodeDependencies

RESOLVE_S = 3.0
"""This is short, because pulls from registries wait for it, and must work without a leader."""
LISTED_S = 30.0
"""How long the runtime may take to list an image that it has imported."""


class ImageDownload:
    """One pull for one pod. Its methods raise ApiError or ContainerRuntimeError."""

    def __init__(
        self, deps: NodeDependencies, pod: Pod, image: str, salts: LayerSalts | None = None
    ) -> None:
        self._salts = salts or LayerSalts(deps.node_context.data / layer_salts.FILE)
        self._objects, self._runtime = deps.objects, deps.runtime
        namespace = pod.metadata.namespace
        self._request = PodImageRequest(namespace=namespace, pod=pod.metadata.name, image=image)
        self._name = names.image_name(names.image_on_node(namespace, image))
        self._stored = StoredImage()
        self._image_id = ""
        self._reads = contextlib.AsyncExitStack()

    async def resolve(self) -> None:
        """Find the image."""
        self._stored = await self._objects.require_client().unary(
            f"/{images.SERVICE}/Resolve", self._request, StoredImage.FromString, timeout_s=RESOLVE_S
        )

    async def run(self) -> None:
        """Import the image that `resolve` has found."""
        async with self._reads:
            manifest, (config, *layers) = await self._select_manifest()
            if self._name.startswith(names.STORED_IMAGES):
                archive = self._salted_archive(config, layers)
            else:  # An administrator has imported it for all namespaces.
                archive = self._archive(manifest, config, layers)
            await self._runtime.import_images(archive)
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(LISTED_S):
                while True:  # CRI learns of an import from an event.
                    status = await self._runtime.image_status(self._name)
                    if status is not None and self._image_id.endswith(status.id):
                        return
                    await asyncio.sleep(0.02)
        raise ApiError(Reason.INTERNAL, "the runtime has imported it, but does not list it")

    async def _select_manifest(self) -> tuple[ImageBlob, list[ImageBlob]]:
        """Return the manifest for this node's platform, and its configuration and layers."""
        wanted, digest = f"linux/{own_architecture()}", self._request.image.partition("@")[2]
        blob = next(each for each in self._stored.spec.blobs if digest in ("", each.digest))
        for _ in range(images.BLOBS_MAX):
            children = oci.children(blob.mediaType, await self._read_json(blob))
            if blob.mediaType not in oci.INDEX_TYPES:
                offered = [oci.platform_of(orjson.loads(await self._read_json(children[0].blob)))]
                if wanted in offered:
                    return blob, [child.blob for child in children]
                break
            offered = [child.platform or wanted for child in children]
            if wanted not in offered:
                break
            blob = children[offered.index(wanted)].blob
        message = f"it is for {', '.join(offered[:5])}: build it with --platform {wanted}"
        raise ApiError(Reason.BAD_REQUEST, message)

    async def _archive(
        self, manifest: ImageBlob, config: ImageBlob, layers: Sequence[ImageBlob]
    ) -> AsyncIterator[bytes]:
        self._image_id = config.digest
        cached = await self._runtime.cached_blobs([layer.digest for layer in layers])
        blobs = {
            blob.digest: blob for blob in (manifest, config, *layers) if blob.digest not in cached
        }
        yield oci.archive_start(self._name, manifest)
        for blob in blobs.values():
            yield oci.tar_header(oci.blob_path(blob.digest), blob.size)
            async for chunk in self._read(blob):
                yield chunk
            yield oci.tar_padding(blob.size)
        yield oci.TAR_END

    async def _salted_archive(
        self, config: ImageBlob, layers: Sequence[ImageBlob]
    ) -> AsyncIterator[bytes]:
        salted: dict[str, SaltedLayer] = {}
        for digest, layer in {layer.digest: layer for layer in layers}.items():
            known = self._salts.get(digest)
            if known and await self._runtime.cached_blobs([known.digest]):
                # Knowing the digest of another team's layer must not be enough to get it.
                await self._read_chunk(digest, layer.size)
                salted[digest] = known
            else:
                async for chunk in self._salted_file(layer, salted):
                    yield chunk
        await self._salts.remember(salted)
        own_config, manifest = layer_salts.describe_image(
            await self._read_json(config), [salted[layer.digest] for layer in layers]
        )
        self._image_id = oci.digest_of(own_config)
        for data in (own_config, manifest):
            yield oci.tar_file(oci.blob_path(oci.digest_of(data)), data)
        top = ImageBlob(digest=oci.digest_of(manifest), size=len(manifest), mediaType=oci.MANIFEST)
        yield oci.archive_start(self._name, top) + oci.TAR_END

    async def _salted_file(
        self, layer: ImageBlob, salted: dict[str, SaltedLayer]
    ) -> AsyncIterator[bytes]:
        """Yield a layer's part of the archive, and add it to `salted`."""
        packed, salt = LayerChecksum(), self._salts.salt(layer.digest)
        chunks = self._read(layer, packed)
        chunk = await anext(chunks, b"")
        salter = LayerSalter(chunk, salt)
        # The runtime resumes an interrupted file by its path, which must thus tell the contents.
        path = hashlib.sha256(salter.trailer).hexdigest()
        yield oci.tar_header(path, layer.size + len(salter.trailer))
        while chunk:
            yield chunk
            await asyncio.to_thread(salter.update, chunk)
            chunk = await anext(chunks, b"")
        result = salted[layer.digest] = salter.finish(packed)
        link = tarfile.TarInfo(oci.blob_path(result.digest))  # skopeo finds a blob by this name.
        link.type, link.linkname = tarfile.LNKTYPE, path
        yield salter.trailer + oci.tar_padding(result.size) + link.tobuf(tarfile.GNU_FORMAT)

    async def _read_json(self, blob: ImageBlob) -> bytes:
        if blob.size > oci.JSON_BYTES_MAX:
            raise ApiError(Reason.TOO_LARGE, f"{blob.digest} exceeds {oci.JSON_BYTES_MAX} bytes")
        return b"".join([chunk async for chunk in self._read(blob)])

    def _read(self, blob: ImageBlob, checksum: LayerChecksum | None = None) -> AsyncIterator[bytes]:
        """Yield a verified blob, and add it to `checksum`. The next chunk is always on its way."""
        chunks = read_ahead(self._verified(blob, checksum or LayerChecksum()))
        self._reads.push_async_callback(chunks.aclose)
        return chunks

    async def _verified(self, blob: ImageBlob, checksum: LayerChecksum) -> AsyncIterator[bytes]:
        """Yield exactly the stated size, because more would become further files of the archive."""
        offset = 0
        while offset < blob.size and (data := await self._read_chunk(blob.digest, offset)):
            if (offset := offset + len(data)) <= blob.size:
                await asyncio.to_thread(checksum.write, data)
                yield data
        if offset != blob.size or checksum.digest() != blob.digest:
            raise ApiError(Reason.INTERNAL, f"the blob {blob.digest} has arrived damaged")

    async def _read_chunk(self, digest: str, offset: int) -> bytes:
        self._request.digest, self._request.offset = digest, offset
        reply: BlobChunk = await self._objects.require_client().unary(
            f"/{images.SERVICE}/Pull",
            self._request,
            BlobChunk.FromString,
            timeout_s=images.TRANSFER_S,
        )
        return reply.data
